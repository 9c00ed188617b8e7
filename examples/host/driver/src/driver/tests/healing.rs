//! A follower whose disk has lost an entry.

use raft_proto::{AppendEntries, Entry};

use super::*;
use crate::disk::Need;

#[test]
fn a_lost_entry_takes_one_snapshot_if_it_is_applied_and_a_repair_otherwise() {
    let disk = Disk(Rc::new(RefCell::new(MemoryStorage::new_cluster((1..=NODES).map(id)))));
    let options = DriverOptions::new(Config::new(id(1), 1), Uid(1));
    let (mut driver, mut applier) =
        Driver::open_storage(options, disk.clone(), None, List::default()).unwrap();
    let (term, [applied, open]) = (Term::new(1), [1, 2].map(Index::new));
    let entries = [applied, open].map(|index| Entry::normal(term, index, Bytes::from(vec![0; 8])));
    let append = AppendEntries { prev: LogPosition::ZERO, entries: entries.to_vec().into(), commit: applied };
    driver.step(Message { from: id(2), to: id(1), term, body: Body::AppendEntries(append) });
    while let Some(work) = driver.work().unwrap() {
        if let Some(write) = work.write {
            disk.write(&write.batch);
            driver.written(write.number, None).unwrap();
        }
    }
    let need = |index| Need { group: GroupId::FIRST, index, is_snapshot: false };
    let mut made = Vec::new();
    for _ in 0..9 {
        driver.heal(need(applied)).unwrap();
        if let Some(job) = driver.due_snapshot() {
            made.push(job.metadata.index);
            driver.snapshot_made(Ok(&Snapshot { metadata: job.metadata, data: Bytes::new() }));
        }
        while applier.run_next() {}
    }
    assert_eq!(made, [applied]);

    for _ in 0..2 * driver.raft.config().election_ticks {
        driver.heal(need(open)).unwrap();
        driver.tick();
    }
    assert!(matches!(driver.heal(need(open)), Err(Fatal::Damaged { .. })));
}
