//! A node could begin a cluster without the members in its settings.

use super::*;

impl World {
    /// Bootstraps a node as the only voter, and starts it with this many members.
    fn start_alone(&mut self, node: u64, members: u64) {
        let mut alone = self.settings(node, node);
        alone.members.retain(|id, _| *id == node);
        alone.bootstrap().unwrap();
        self.start(node, members);
    }

    fn start_vouching(&mut self, node: u64, pre_vote: bool) {
        let mut settings = self.settings(node, 3);
        settings.vouch = true;
        settings.pre_vote = pre_vote;
        settings.bootstrap().unwrap();
        self.start_with(node, settings);
    }
}

#[test]
fn a_lone_voter_begins_if_its_members_are_empty_or_absent() {
    for empty in [&[][..], &[1], &[1, 2]] {
        let mut world = World::empty();
        empty.iter().for_each(|node| world.start(*node, 3));
        world.start_alone(3, 3);
        assert_eq!(world.write(3, "a"), Ok(1));
        assert!(world.now < Duration::from_millis(2_200), "{:?}", world.now);
    }
}

#[test]
fn a_lone_voter_that_lists_no_peer_waits_for_its_former_ones_only_at_its_first_start() {
    for downtime in [0, 1, 5, 30] {
        let mut world = World::new(3);
        assert_eq!(world.write(1, "a"), Ok(1));
        world.wipe(1);
        world.run(downtime);
        world.start_alone(1, 1);
        assert!(matches!(world.write(1, "b"), Err(WriteError::NotProposed(_))), "{downtime} s");
        assert!(matches!(world.failed.remove(&1), Some(Fatal::SecondCluster { .. })));
    }
    let mut world = World::empty();
    world.site.tune = |settings| settings.election_ticks = 5;
    world.start_alone(1, 1);
    assert_eq!((world.write(1, "a"), world.now.as_secs()), (Ok(1), 2));
    world.nodes.clear();
    let restarted = world.now;
    world.start(1, 1);
    assert_eq!(world.write(1, "b"), Ok(2));
    assert!(world.now - restarted < Duration::from_secs(2), "{:?}", world.now - restarted);
}

#[test]
fn a_lone_voter_takes_no_write_beside_a_member_with_a_cluster() {
    // Node 4 was never a member, so no other node greets it.
    for (node, peers) in [(1, "running"), (3, "running"), (4, "running"), (4, "restarted"), (4, "damaged")] {
        let mut world = World::new(3);
        if node < 4 {
            world.wipe(node);
        }
        if peers != "running" {
            world.nodes.clear();
            if peers == "damaged" {
                std::fs::remove_file(world.site.dir.path().join("2/log-1")).unwrap();
            }
            world.start(2, 3);
        }
        world.start_alone(node, 4);
        assert!(matches!(world.write(node, "a"), Err(WriteError::NotProposed(_))), "{node}, {peers}");
        assert!(world.failed.remove(&node).unwrap().is_divergence());
        assert!(Node::start(world.settings(node, 4), Text::default(), world.now).is_err());
    }
}

#[test]
fn a_lone_voter_stops_beside_a_member_that_was_bootstrapped_into_another_cluster() {
    // The others wait for each other, for the lone voter, or for a node that is down.
    for (voters, running) in [(2, 2), (3, 2), (2, 1)] {
        let mut world = World::empty();
        for node in 1..=running {
            world.settings(node, voters).bootstrap().unwrap();
            world.start(node, 3);
        }
        world.start_alone(3, 3);
        assert!(matches!(world.write(3, "a"), Err(WriteError::NotProposed(_))), "{voters}, {running}");
        assert!(matches!(world.failed.remove(&3), Some(Fatal::ClusterExists { .. })));
    }
}

#[test]
fn a_lone_voter_stops_beside_a_damaged_member_that_has_lost_its_manifest() {
    let mut world = World::new(3);
    world.nodes.clear();
    for file in ["2/log-1", "2/MANIFEST"] {
        std::fs::remove_file(world.site.dir.path().join(file)).unwrap();
    }
    world.start(2, 3);
    world.start_alone(4, 4);
    world.run(5);
    assert_eq!(world.failed.remove(&4), Some(Fatal::ClusterExists { member: id(2) }));
}

#[test]
fn a_bootstrap_is_refused_as_soon_as_a_member_has_an_entry() {
    let mut world = World::empty();
    for node in 1..=3 {
        world.settings(node, 3).bootstrap().unwrap();
        world.start(node, 3);
    }
    while world.nodes[&1].status(FIRST).unwrap().applied < 2 {
        let identity = world.nodes[&1].engine.known.introduce(&world.nodes[&1].engine.own, id(2));
        let is_empty = world.nodes[&1].status(FIRST).unwrap().last == 0;
        assert_eq!(files::bootstrap::Bootstrap::check_member(id(1), "", Ok(identity)).is_ok(), is_empty);
        world.step();
    }
}

#[test]
fn of_several_lone_voters_one_begins() {
    for order in [[1, 2, 3], [3, 2, 1], [2, 3, 1]] {
        for pause in [0, 300, 1_000, 1_900, 2_000, 2_100] {
            let mut world = World::empty();
            for node in order {
                world.start_alone(node, 3);
                let next = world.now + Duration::from_millis(pause);
                world.until(|it| (it.now >= next).then_some(()));
            }
            world.run(5);
            assert_eq!(std::mem::take(&mut world.failed).len(), 2, "{order:?}, {pause} ms");
            assert_eq!(world.write(*world.nodes.keys().next().unwrap(), "a"), Ok(1));
        }
    }
}

#[test]
fn a_lone_voter_yields_to_a_higher_one_that_does_not_list_it() {
    let mut world = World::empty();
    world.start_alone(1, 2);
    world.run(1);
    world.start_alone(2, 3);
    world.nodes.remove(&2);
    let mut settings = world.settings(2, 3);
    settings.members.remove(&1);
    world.start_with(2, settings);
    world.run(5);
    assert_eq!(world.failed.remove(&1), Some(Fatal::ClusterExists { member: id(2) }));
}

#[test]
fn empty_nodes_that_vouch_elect_the_member_with_the_data() {
    for round in 0..8 {
        let mut world = World::new(3);
        assert_eq!(world.write(3, "a"), Ok(1));
        [1, 2].into_iter().for_each(|node| world.wipe(node));
        world.run(3);
        [1, 2].into_iter().for_each(|node| world.start_vouching(node, round % 2 == 0));
        world.settle();
        assert_eq!(world.read(1), Ok(1));
    }
}

#[test]
fn empty_nodes_that_vouch_begin_without_an_absent_member() {
    let mut world = World::empty();
    [1, 2].into_iter().for_each(|node| world.start_vouching(node, true));
    assert_eq!(world.write(1, "a"), Ok(1));
}

#[test]
fn a_node_that_has_lost_its_disk_ignores_a_leftover_vouch() {
    let mut world = World::new(3);
    if world.settle().0 != 1 {
        world.ask(1, |done| Request::transfer(Some(id(1)), done)).unwrap();
    }
    world.nodes.remove(&3);
    assert_eq!(world.write(1, "a"), Ok(1));
    world.nodes.clear();
    world.wipe(2);
    for node in [2, 3] {
        let mut settings = world.settings(node, 3);
        settings.vouch = true;
        world.start_with(node, settings);
    }
    world.run(30);
    assert!(world.read(3).is_err());
    world.start(1, 3);
    world.settle();
    assert_eq!(world.read(3), Ok(1));
}
