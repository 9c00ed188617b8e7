//! A follower whose applier doesn't run.

use raft_proto::{AppendEntries, Entry, Payload};

use super::*;

#[test]
fn the_entries_that_wait_for_a_slow_machine_are_bounded() {
    let disk = Disk(Rc::new(RefCell::new(MemoryStorage::new_cluster((1..=NODES).map(id)))));
    let config = Config { max_uncommitted_bytes: 400, max_committed_bytes: 100, ..Config::new(id(1), 1) };
    let options = DriverOptions::new(config, Uid(1));
    let (mut driver, mut applier) =
        Driver::open_storage(options, disk.clone(), None, List::default()).unwrap();
    // Offers the next command of eight bytes this many times, and returns the last index.
    let mut offer = |times| {
        for _ in 0..times {
            let (last, term) = (driver.raft().last_index(), Term::new(1));
            let entry = Entry { term, index: last.next(), payload: Payload::Normal(vec![0; 8].into()) };
            let prev = if last.is_zero() { LogPosition::ZERO } else { LogPosition::new(term, last) };
            let body = Body::AppendEntries(AppendEntries { prev, entries: vec![entry].into(), commit: last });
            driver.step(Message { from: id(2), to: id(1), term, body });
            while let Some(work) = driver.work().unwrap() {
                if let Some(write) = work.write {
                    disk.write(&write.batch);
                    driver.written(write.number, None).unwrap();
                }
            }
        }
        driver.raft().last_index().get()
    };
    assert_eq!(offer(500), 101, "the log stops growing after twice the limit");
    while applier.run_next() {}
    let applied = applier.machine.read().0.len() as u64;
    assert!((1..=13).contains(&applied), "{applied} commands were in memory");
    assert_eq!(offer(500), 101 + applied);
}
