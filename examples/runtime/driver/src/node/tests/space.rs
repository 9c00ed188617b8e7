//! The disk follows the data, not the writes.

use super::*;

fn small_log(settings: &mut NodeSettings) {
    settings.tuning.disk.as_mut().unwrap().log_file_bytes = 16_000;
    settings.tuning.log_ceiling = Some(200_000);
}

fn log_bytes(world: &World, node: u64) -> u64 {
    let files = std::fs::read_dir(world.site.dir.path().join(node.to_string())).unwrap().map(Result::unwrap);
    let logs = files.filter(|file| file.file_name().to_string_lossy().starts_with("log-"));
    logs.map(|file| file.metadata().unwrap().len()).sum()
}

#[test]
fn the_logs_of_all_groups_share_one_budget_and_lose_nothing() {
    let _system = crate::disk::internal::simulated::Guard::new(1);
    let mut world = World::tuned(1, small_log);
    let add_groups = |world: &mut World| {
        let node = world.nodes.get_mut(&1).unwrap();
        (1..=10).for_each(|group| node.add_group(GroupId(group), [id(1)], Text::default()).unwrap());
    };
    // Some groups write so little that they take no snapshot, and have entries in each file.
    let size = |group| if group < 4 { 1 } else { 2_000 };
    add_groups(&mut world);
    for round in 1..=80 {
        for group in 1..=10 {
            let write = |done| Request::write(vec![1; size(group)], done).in_group(GroupId(group));
            assert_eq!(world.ask(1, write), Ok(round * size(group)));
            assert!(log_bytes(&world, 1) < 200_000);
        }
        if round % 25 == 0 {
            world.nodes.clear();
            world.start(1, 1);
            add_groups(&mut world);
        }
    }
}

#[test]
fn a_snapshot_on_request_discards_the_log_but_not_what_a_follower_needs() {
    let _system = crate::disk::internal::simulated::Guard::new(1);
    let mut world = World::tuned(3, small_log);
    let (leader, follower) = world.settle();
    let before = world.nodes[&leader].status(FIRST).unwrap().last;
    world.loses = Box::new(move |it| it.to() == id(follower) && it.encode().len() > 2_000);
    (0..20).for_each(|_| _ = world.write(leader, vec![1; 3_000]).unwrap());
    assert_eq!(world.ask(leader, Request::snapshot), Ok(Index::new(before + 20)));
    assert!(world.nodes[&leader].status(FIRST).unwrap().first <= before + 1);
    world.loses = Box::new(|_| false);
    assert_eq!(world.read(follower), Ok(60_000));
    for node in [follower, leader] {
        assert_eq!(world.ask(node, Request::snapshot), Ok(Index::new(before + 20)));
        assert!(log_bytes(&world, node) < 5_000);
    }
}

#[test]
fn a_full_list_of_groups_refuses_a_new_one_by_name() {
    let mut world = World::new(1);
    let first = world.nodes.get_mut(&1).unwrap().engine.groups.touch(FIRST).unwrap();
    let delete = |group| {
        let (answer, answered) = futures_channel::oneshot::channel();
        first.driver.delete_group(GroupId(group), answer);
        answered
    };
    let mut deletions = Vec::from_iter((u64::MAX - 38_000..u64::MAX).map(delete));
    world.run(2);
    assert_eq!(deletions[37_000].try_recv(), Ok(Some(Ok(()))));
    assert!(matches!(deletions[37_999].try_recv(), Ok(Some(Err(AdminError::Refused(_))))));
    let added = world.nodes.get_mut(&1).unwrap().add_group(GroupId(1), [id(1)], Text::default());
    assert!(added.unwrap_err().to_string().starts_with("the list of groups is full"));
}

#[test]
fn a_stated_size_warns_on_a_large_volume_and_needs_its_unit() {
    let mut world = World::tuned(1, |it| it.max_disk_bytes = Some(1 << 20));
    assert!(!world.nodes[&1].health().has(ProblemKind::DiskNearlyFull));
    world.write(1, vec![1; 400_000]).unwrap();
    world.until(|it| it.nodes[&1].health().has(ProblemKind::DiskNearlyFull).then_some(()));

    let mut settings = world.settings(2, 2);
    settings.max_disk_bytes = Some(376);
    let refused = Node::start(settings, Text::default(), world.now).err().unwrap();
    assert!(refused.to_string().contains("give it in bytes"), "{refused}");
}

#[test]
fn a_snapshot_that_finds_no_space_is_retried_as_soon_as_the_covered_entries_are_gone() {
    use crate::disk::internal::simulated::{Fault, Guard, with_fault};

    let _system = Guard::new(1);
    let mut world = World::tuned(1, |it| {
        it.tuning.disk.as_mut().unwrap().log_file_bytes = 16_000;
        it.snapshot_every = 30;
    });
    let snapshot = |world: &World| world.nodes[&1].status(FIRST).unwrap().snapshot;
    while snapshot(&world) == 0 {
        world.write(1, vec![1; 3_000]).unwrap();
    }
    let (first, long) = (snapshot(&world), log_bytes(&world, 1));
    world.write(1, "more").unwrap();
    let (now, node) = (world.now, world.nodes.get_mut(&1).unwrap());
    node.engine.groups.touch(FIRST).unwrap().driver.request_snapshot();
    while !node.health().has(ProblemKind::SnapshotFailed) {
        let Some(Action::Run(job)) = node.poll(now).unwrap() else { panic!("no snapshot has begun") };
        let fault = (job.kind() == JobKind::Snapshot).then_some(Fault::Full);
        node.handle(now, Input::Done(with_fault(fault, || job.run())));
    }
    world.run(2);
    assert!(snapshot(&world) > first && log_bytes(&world, 1) < long / 2);
}
