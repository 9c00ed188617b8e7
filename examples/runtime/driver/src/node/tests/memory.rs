//! A node in memory is deterministic.

use super::*;
use crate::disk::MemoryDisk;

/// Returns all datagrams of a run with a crash, a lost disk and a repair.
fn history(seed: u64) -> Vec<(u64, Bytes)> {
    let (mut world, disks) = (World::empty(), [(); 3].map(|()| MemoryDisk::new(seed)));
    world.site.tune = |settings| settings.snapshot_every = 4;
    let mut all = [1, 2, 3].map(|node| world.settings(node, 3).in_memory(disks[node as usize - 1].clone()));
    for settings in &all {
        settings.bootstrap().unwrap();
        world.start_with(settings.id, settings.clone());
    }
    world.settle();
    disks[1].wipe();
    all[2].restored_copy = Some("first".to_owned());
    for settings in all {
        let node = settings.id;
        (0..10).for_each(|_| _ = world.write(node, "a").unwrap());
        (1..=3).for_each(|node| _ = world.ask(node, Request::snapshot).unwrap());
        world.start_with(node, settings);
        world.settle();
        assert_eq!(world.read(node), Ok(10 * node as usize));
    }
    assert_eq!(std::fs::read_dir(&world.site.dir).unwrap().count(), 0);
    std::mem::take(&mut world.site.sent)
}

#[test]
fn equal_inputs_give_equal_datagrams() {
    let [first, again, other] = [1, 1, 2].map(history);
    assert!(first == again && first != other);
}
