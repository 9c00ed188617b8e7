//! A single follower, whose applier runs only when the test says so.

use bytes::Bytes;
use raft_core::Config;
use raft_proto::{AppendEntries, AppendEntriesReply, ConfState, Entry, Heartbeat, LogPosition, Snapshot};

use super::*;
use crate::applier::{AnyMachine, NewMachine};
use crate::disk::internal::Need;
use crate::disk::{self, Disk, Identity};
use crate::fixtures::scratch;
use crate::protocol::relay::Relay;
use crate::protocol::report::{Report, VotersHash};

fn open_disk(dir: &tempfile::TempDir) -> Disk {
    let identity = Identity { node: id(1), cluster: String::new() };
    if !Disk::exists(dir.path()) {
        Disk::bootstrap(dir, &identity, ConfState::of_voters([1, 2, 3].map(id))).unwrap();
    }
    Disk::open(dir, &identity, disk::Options::default()).unwrap()
}

fn open(disk: &Disk, config: Config) -> (Driver, AnyMachine) {
    let (group, directory, log) = (GroupId::FIRST, Uid(1), Logger::root(slog::Discard, slog::o!()));
    let machine = NewMachine::new(Sum(0)).assign(directory, group, log.clone());
    let options = DriverOptions {
        group,
        config,
        directory,
        snapshot_every: 10_000,
        commit_on_followers: false,
        output_memory: Default::default(),
        log,
    };
    (Driver::open(options, disk.reader.clone(), &disk.snapshots, &machine).unwrap(), machine)
}

fn from_leader(body: Body) -> Message {
    Message { from: id(2), to: id(1), term: Term::new(1), body }
}

/// Offers the next command of eight bytes this many times, each with the commit of the previous one. Returns
/// the last index.
fn offer(driver: &mut Driver, disk: &mut Disk, times: u32) -> u64 {
    for _ in 0..times {
        let (last, term) = (driver.raft.inspect().last_index(), Term::new(1));
        let entries = vec![Entry::normal(term, last.next(), Bytes::from(vec![1; 8]))].into();
        let prev = if last.is_zero() { LogPosition::ZERO } else { LogPosition::new(term, last) };
        driver.step(from_leader(Body::AppendEntries(AppendEntries { prev, entries, commit: last })));
        while let Some(work) = driver.work().unwrap() {
            if let Some(write) = work.write {
                disk.writer.write(&[write.batch], true).unwrap();
                driver.written(write.number, None).unwrap();
            }
        }
    }
    driver.raft.inspect().last_index().get()
}

#[test]
fn the_entries_that_wait_for_a_slow_machine_are_bounded() {
    let dir = scratch();
    let mut disk = open_disk(&dir);
    let config = Config { max_uncommitted_bytes: 400, max_committed_bytes: 100, ..Config::new(id(1), 1) };
    let (mut driver, machine) = open(&disk, config);
    assert_eq!(offer(&mut driver, &mut disk, 500), 101, "the log stops growing after twice the limit");
    while machine.applier.run_next() {}
    let applied = machine.shared::<Sum>().read().0;
    assert!((1..=13).contains(&applied), "{applied} commands were in memory");
    assert_eq!(offer(&mut driver, &mut disk, 500), 101 + applied);
}

#[test]
fn a_lost_entry_takes_one_snapshot_if_it_is_applied_and_a_repair_otherwise() {
    let dir = scratch();
    let mut disk = open_disk(&dir);
    let (mut driver, machine) = open(&disk, Config::new(id(1), 1));
    offer(&mut driver, &mut disk, 2);
    let [applied, open] = [1, 2].map(Index::new);
    let need = |index| Need { group: GroupId::FIRST, index, is_snapshot: false };
    let mut made = Vec::new();
    for _ in 0..9 {
        driver.heal(need(applied)).unwrap();
        if let Some(job) = driver.due_snapshot() {
            made.push(job.metadata.index);
            driver.snapshot_made(Ok(&Snapshot { metadata: job.metadata, data: Bytes::new() }));
        }
        while machine.applier.run_next() {}
    }
    assert_eq!(made, [applied]);

    for _ in 0..2 * SECOND {
        driver.heal(need(open)).unwrap();
        driver.tick();
    }
    assert!(matches!(driver.heal(need(open)), Err(Fatal::Damaged { .. })));
}

#[test]
fn a_message_can_not_end_all_elections() {
    let dir = scratch();
    let (mut driver, _) = open(&open_disk(&dir), Config::new(id(1), 1));
    for (term, expected) in [(u64::MAX / 2, 0), (1 << 32, 1 << 32)] {
        driver.step(Message { term: Term::new(term), ..from_leader(Body::Heartbeat(Heartbeat::default())) });
        assert_eq!(driver.raft.term().get(), expected);
    }
}

#[test]
fn a_log_begins_only_on_top_of_the_leaders_initial_voters() {
    let reported = |last, since| VotersHash::of(&ConfState::of_voters((1..=last).map(id)), Index::new(since));
    for (voters, commit, expected) in [
        (None, 0, "report"),
        (Some(reported(3, 0)), 9, "entries"),
        (Some(reported(2, 0)), 0, "snapshot"),
        (Some(reported(3, 5)), 9, "snapshot"),
        // The leader may report no voters.
        (Some(None), 0, "entries"),
        (Some(None), 9, "snapshot"),
    ] {
        let (dir, term) = (scratch(), Term::new(1));
        let disk = open_disk(&dir);
        let (mut driver, _machine) = open(&disk, Config::new(id(1), 1));
        driver.on_connected(id(2), Uid(2));
        if let Some(voters) = voters {
            driver.on_relay(id(2), Relay::Report(Box::new(Report { term, voters, ..Report::default() })));
        }
        let entries = vec![Entry::normal(term, Index::new(1), Bytes::from(vec![1]))].into();
        let append = AppendEntries { prev: LogPosition::ZERO, entries, commit: Index::new(commit) };
        driver.step(from_leader(Body::Heartbeat(Default::default())));
        driver.step(from_leader(Body::AppendEntries(append)));

        let ready = driver.raft.ready();
        let request =
            Body::AppendEntriesReply(AppendEntriesReply::SnapshotWanted { at_least: Index::new(1) });
        let mut sent = ready.messages.iter().chain(&ready.persisted_messages);
        assert_eq!(sent.any(|it| it.body == request), expected == "snapshot", "{voters:?}");
        assert_eq!(!ready.entries.is_empty(), expected == "entries", "{voters:?}");
        assert_eq!(!driver.relays().is_empty(), expected == "report", "{voters:?}");
    }
}
