//! Lab 3D: log compaction. Servers make a snapshot after every ten commands.

use super::lab::{Lab, lab};
use super::server::SNAPSHOT_INTERVAL;

/// The largest log that a server may store, in bytes.
const MAX_LOG_SIZE: u64 = 2_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    Disconnect,
    Crash,
}

/// One server misses some commands, and needs a snapshot because the others have compacted their logs.
fn snapshots(lab: &mut Lab, fault: Fault) {
    lab.one(3);
    let mut leader = lab.check_one_leader();
    for round in 0..30 {
        let follower = (leader + 1) % 3;
        let (victim, sender) = if round % 3 == 1 { (leader, follower) } else { (follower, leader) };
        match fault {
            Fault::None => {}
            Fault::Disconnect => lab.disconnect(&[victim]),
            Fault::Crash => lab.crash(victim),
        }
        let present = if fault == Fault::None { 3 } else { 2 };
        lab.one(present);
        let count = SNAPSHOT_INTERVAL / 2 + lab.rng.u64(0..SNAPSHOT_INTERVAL);
        lab.start_many(sender, count);
        lab.one(present);
        assert!(lab.log_size() < MAX_LOG_SIZE, "log size too large: {}", lab.log_size());

        match fault {
            Fault::None => continue,
            Fault::Disconnect => lab.connect(&[victim]),
            Fault::Crash => lab.restart(victim),
        }
        lab.one(3);
        leader = lab.check_one_leader();
    }
}

#[test]
fn snapshots_basic() {
    lab(3, |lab| snapshots(lab, Fault::None));
}

#[test]
fn install_snapshots_disconnect() {
    lab(3, |lab| snapshots(lab, Fault::Disconnect));
}

#[test]
fn install_snapshots_disconnect_unreliable() {
    lab(3, |lab| {
        lab.unreliable();
        snapshots(lab, Fault::Disconnect);
    });
}

#[test]
fn install_snapshots_crash() {
    lab(3, |lab| snapshots(lab, Fault::Crash));
}

#[test]
fn install_snapshots_unreliable_crash() {
    lab(3, |lab| {
        lab.unreliable();
        snapshots(lab, Fault::Crash);
    });
}

#[test]
fn crash_and_restart_all_servers() {
    lab(3, |lab| {
        lab.one(3);
        for _ in 0..5 {
            for _ in 0..SNAPSHOT_INTERVAL / 2 + lab.rng.u64(0..SNAPSHOT_INTERVAL) {
                lab.one(3);
            }
            let before = lab.one(3);
            lab.restart_all();
            assert!(lab.one(3) > before, "the index has decreased");
        }
    });
}

#[test]
fn snapshot_initialization_after_crash() {
    lab(3, |lab| {
        for _ in 0..SNAPSHOT_INTERVAL + 2 {
            lab.one(3);
        }
        lab.restart_all();
        // A single command, so that the servers write something.
        lab.one(3);
        lab.restart_all();
        lab.one(3);
    });
}
