//! Nodes that can't use their files.

use std::fs;
use std::path::Path;

use super::*;

const SECOND: GroupId = GroupId(1);

impl World {
    /// Returns a cluster whose nodes have a snapshot of each of these groups.
    fn with_snapshots(voters: u64, groups: &[GroupId]) -> World {
        let mut world = World::new(voters);
        let all = Vec::from_iter(1..=voters);
        for group in groups {
            if *group != FIRST {
                world.add_group(group.0, &all, &all);
            }
            world.ask(1, |done| Request::write("a", done).in_group(*group)).unwrap();
            world.run(1);
            for node in &all {
                world.ask(*node, |done| Request::snapshot(done).in_group(*group)).unwrap();
            }
        }
        world.run(5);
        world
    }

    /// Ends a node, and damages each of its files whose name has this prefix.
    fn damage(&mut self, node: u64, prefix: &str, how: fn(&Path)) {
        self.nodes.remove(&node);
        let files = self.data_dir(node).read_dir().unwrap().flatten();
        let files = Vec::from_iter(files.filter(|it| it.file_name().to_string_lossy().starts_with(prefix)));
        assert!(!files.is_empty(), "{prefix}");
        for file in files {
            how(&file.path());
        }
    }

    #[track_caller]
    fn assert_waits(&mut self, node: u64, reason: &str) {
        let before = self.repairs(node);
        self.lines_of(node);
        self.run(25);
        let told = format!("{:?} {:?}", self.nodes[&node].health(), self.lines_of(node));
        assert!(told.contains(reason), "{told}");
        assert_eq!(self.repairs(node), before);
    }

    #[track_caller]
    fn await_data(&mut self, node: u64) {
        self.until(|it| it.nodes[&node].status(FIRST).filter(|status| status.standing == "full"));
        assert_eq!(self.read(node), Ok(1));
        self.run(5);
    }
}

fn remove(path: &Path) {
    fs::remove_file(path).unwrap();
}

fn truncate(path: &Path) {
    fs::File::options().write(true).open(path).unwrap().set_len(100).unwrap();
}

fn flip_last(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn a_node_repairs_each_kind_of_file_up_to_the_limit() {
    let mut world = World::with_snapshots(3, &[FIRST]);
    let faults = [("log-", truncate as fn(&Path)), ("snapshot-0-", flip_last), ("IDENTITY", remove)];
    for (count, (prefix, how)) in (1..).zip(faults) {
        world.damage(3, prefix, how);
        world.start(3, 3);
        world.await_data(3);
        assert_eq!(world.repairs(3), count);
    }
    assert!(world.nodes[&3].health().has(ProblemKind::RepairLimit));
    world.damage(3, "log-", remove);
    world.start(3, 3);
    world.assert_waits(3, "which is the limit");
    fs::remove_dir_all(world.data_dir(3).join("set-aside-1")).unwrap();
    world.await_data(3);
}

#[test]
fn one_of_two_voters_is_repaired() {
    let mut world = World::with_snapshots(2, &[FIRST]);
    world.damage(2, "log-", remove);
    world.start(2, 2);
    world.await_data(2);
    assert_eq!(world.repairs(2), 1);
}

#[test]
fn a_single_voter_is_not_repaired() {
    let mut world = World::with_snapshots(1, &[FIRST]);
    world.damage(1, "log-", remove);
    let mut node = Node::start(world.settings(1, 1), Text::default(), world.now).unwrap();
    while !matches!(node.poll(world.now).unwrap(), Some(Action::Restart)) {
        world.now = world.now.max(node.next_deadline());
        assert!(world.now < Duration::from_secs(100));
    }
    let error = node.restart(Text::default(), world.now).unwrap_err();
    assert!(error.to_string().contains("recover the cluster"), "{error}");
    assert_eq!(world.repairs(1), 0);
}

#[test]
fn a_repair_waits_for_each_group_and_bootstraps_none() {
    let mut world = World::with_snapshots(3, &[FIRST, SECOND]);
    world.damage(3, "snapshot-1-", flip_last);
    world.nodes.remove(&2);
    world.start(2, 3);
    let mut alone = world.settings(3, 3);
    alone.vouch = true;
    alone.members.retain(|id, _| *id == 3);
    world.start_with(3, alone);
    world.assert_waits(3, "group 1 has no healthy majority");
    world.add_group(1, &[2], &[]);
    world.await_data(3);
    world.nodes.retain(|node, _| *node == 3);
    world.add_group(1, &[3], &[3]);
    let status = world.nodes[&3].status(SECOND).unwrap();
    assert_eq!((status.standing.as_str(), status.conf_state.voters), ("blank", Vec::new()));
}

#[test]
fn a_group_that_has_removed_the_node_does_not_block_its_repair() {
    let mut world = World::with_snapshots(3, &[FIRST, SECOND]);
    world.damage(3, "log-", remove);
    world.run(5);
    world.ask(1, |done| Request::remove(id(3), done).in_group(SECOND)).unwrap();
    world.start(3, 3);
    world.await_data(3);
}

#[test]
fn a_group_without_another_voter_blocks_a_repair_until_it_is_deleted() {
    for loses_manifest in [false, true] {
        let mut world = World::with_snapshots(3, &[FIRST]);
        world.add_group(1, &[3], &[3]);
        world.damage(3, "log-", remove);
        if loses_manifest {
            world.damage(3, "MANIFEST", remove);
        }
        world.start(3, 3);
        world.assert_waits(3, "group 1 has no healthy majority");
        world.ask(1, |done| Request::delete_group(SECOND, done)).unwrap();
        world.await_data(3);
    }
}

#[test]
fn a_node_without_a_manifest_waits_for_the_peers_in_its_settings() {
    let mut world = World::empty();
    world.settings(1, 3).bootstrap().unwrap();
    world.damage(1, "IDENTITY", flip_last);
    world.start(1, 3);
    world.assert_waits(1, "has no healthy majority");
}

#[test]
fn a_node_that_lost_its_disk_does_not_bootstrap_its_group_again() {
    let mut world = World::new(3);
    world.add_group(1, &[1, 2, 3], &[1]);
    for voter in [2, 3] {
        world
            .ask(1, |done| Request::set_member(Member::new(id(voter), true), done).in_group(SECOND))
            .unwrap();
    }
    let write = |done: Reply<_>| Request::write("a", done).in_group(SECOND);
    assert_eq!(world.ask(1, write), Ok(1));
    world.settle();
    world.nodes.clear();
    world.wipe(1);
    for node in 1..=3 {
        world.start(node, 3);
    }
    world.add_group(1, &[1], &[1]);
    assert!(world.ask(1, write).is_err());
    world.add_group(1, &[2, 3], &[]);
    assert_eq!(world.ask(1, write), Ok(2));
}

#[test]
fn a_group_begins_although_a_voter_lost_its_disk_before_the_first_election() {
    let mut world = World::new(3);
    world.add_group(1, &[1, 2], &[1, 2, 3]);
    world.wipe(3);
    world.start(3, 3);
    world.add_group(1, &[3], &[3]);
    world.settle();
    assert_eq!(world.ask(1, |done| Request::write("a", done).in_group(SECOND)), Ok(1));
    assert_eq!(world.members(3, 1), [vec![1, 2, 3], vec![]]);
}

#[test]
fn a_failed_snapshot_is_retried_without_another_write() {
    let mut world = World::tuned(1, |it| it.snapshot_every = 20);
    // The first snapshot fails because a directory has the name of its temporary file.
    fs::create_dir(world.data_dir(1).join("snapshot-0.tmp")).unwrap();
    for _ in 0..20 {
        world.write(1, "a").unwrap();
    }
    world.until(|it| it.nodes[&1].status(FIRST).filter(|status| status.snapshot >= 20));
    assert_eq!(world.lines_of(1).iter().filter(|line| line.contains("can't make a snapshot")).count(), 1);
}
