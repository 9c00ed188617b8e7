//! Lab 3C: persistence.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::lab::{ELECTION_TIMEOUT, Lab, lab};

#[test]
fn basic_persistence() {
    lab(3, |lab| {
        lab.one(3);
        lab.restart_all();
        lab.one(3);

        let leader = lab.check_one_leader();
        lab.restart(leader);
        lab.one(3);

        let leader = lab.check_one_leader();
        lab.disconnect(&[leader]);
        lab.one(2);
        lab.restart(leader);
        lab.one(3);

        let follower = (lab.check_one_leader() + 1) % 3;
        lab.disconnect(&[follower]);
        lab.one(2);
        lab.restart(follower);
        assert_eq!(lab.one(3), 7);
    });
}

#[test]
fn more_persistence() {
    lab(5, |lab| {
        for _ in 0..5 {
            lab.one(5);
            let leader = lab.check_one_leader();
            let follower = |number| (leader + number) % 5;
            lab.disconnect(&[follower(1), follower(2)]);
            lab.one(3);

            lab.disconnect(&[leader, follower(3), follower(4)]);
            lab.restart(follower(1));
            lab.restart(follower(2));
            lab.sleep(ELECTION_TIMEOUT);
            lab.restart(follower(3));
            lab.one(3);
            lab.connect(&[leader, follower(4)]);
        }
        lab.one(5);
    });
}

#[test]
fn partitioned_leader_and_one_follower_crash_leader_restarts() {
    lab(3, |lab| {
        lab.one(3);
        let leader = lab.check_one_leader();
        let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
        lab.disconnect(&[other]);
        lab.one(2);

        lab.crash(leader);
        lab.crash(one);
        lab.connect(&[other]);
        lab.restart(leader);
        lab.one(2);
        lab.restart(one);
        lab.one(3);
    });
}

/// Sleeps for up to half an election timeout, or more often for a few milliseconds.
fn pause(lab: &mut Lab) {
    let longest = if lab.rng.u32(0..1_000) < 100 { ELECTION_TIMEOUT / 2 } else { 13 };
    let wait = lab.rng.u64(0..longest);
    lab.sleep(wait);
}

/// Leaders crash soon after they got a command, as in figure 8 of the paper. A leader may count only entries
/// of its own term.
#[test]
fn figure_8() {
    lab(5, |lab| {
        lab.one(1);
        for _ in 0..1_000 {
            let leader = lab.start_anywhere();
            pause(lab);
            leader.into_iter().for_each(|leader| lab.crash(leader));
            let server = lab.rng.usize(0..5);
            if (0..5).filter(|server| lab.is_running(*server)).count() < 3 && !lab.is_running(server) {
                lab.restart(server);
            }
        }
        (0..5).filter(|server| !lab.is_running(*server)).collect::<Vec<_>>().into_iter().for_each(|server| {
            lab.restart(server);
        });
        lab.one(5);
    });
}

#[test]
fn unreliable_agreement() {
    lab(5, |lab| {
        lab.unreliable();
        for _ in 1..50 {
            let commands = (0..5).map(|_| lab.command()).collect();
            lab.agree(commands, 1);
        }
        lab.reliable();
        lab.one(5);
    });
}

/// Like figure 8, but leaders are disconnected, and the network loses and reorders messages.
#[test]
fn figure_8_unreliable() {
    lab(5, |lab| {
        lab.unreliable();
        lab.one(1);
        for round in 0..1_000 {
            if round == 200 {
                lab.long_reordering();
            }
            let leader = lab.start_anywhere();
            pause(lab);
            if let Some(leader) = leader
                && lab.rng.bool()
            {
                lab.disconnect(&[leader]);
            }
            let server = lab.rng.usize(0..5);
            if (0..5).filter(|server| lab.cluster.is_connected(*server)).count() < 3 {
                lab.connect(&[server]);
            }
        }
        lab.connect_all();
        lab.one(5);
    });
}

/// Three clients propose commands while servers crash, restart and lose their connections. No command may
/// vanish after a client has seen it committed.
fn churn(lab: &mut Lab) {
    // A new cluster needs all its servers for its first election.
    lab.one(5);
    let mut clients = vec![None; 3];
    let mut seen: BTreeSet<Bytes> = BTreeSet::new();
    for _ in 0..20 {
        let server = lab.rng.usize(0..5);
        if lab.rng.u32(0..1_000) < 200 {
            lab.disconnect(&[server]);
        }
        let server = lab.rng.usize(0..5);
        if lab.rng.bool() {
            if !lab.is_running(server) {
                lab.restart(server);
            }
            lab.connect(&[server]);
        }
        let server = lab.rng.usize(0..5);
        if lab.rng.u32(0..1_000) < 200 {
            lab.crash(server);
        }
        for _ in 0..ELECTION_TIMEOUT * 7 / 10 / 10 {
            for client in &mut clients {
                propose_and_watch(lab, client, &mut seen);
            }
            lab.sleep(10);
        }
    }
    lab.sleep(ELECTION_TIMEOUT);
    lab.reliable();
    (0..5).for_each(|server| lab.restart(server));
    lab.one(5);
    let committed: BTreeSet<Bytes> = lab.cluster.history().values().cloned().collect();
    assert!(seen.len() > 20 && seen.is_subset(&committed), "{} commands", seen.len());
}

/// A client's command, its index, and the time until which the client waits for it.
type Proposed = (Bytes, raft_core::Index, u64);

fn propose_and_watch(lab: &mut Lab, client: &mut Option<Proposed>, seen: &mut BTreeSet<Bytes>) {
    if let Some((command, index, until)) = client {
        if lab.committed(*index).is_some() || lab.cluster.now() > *until {
            seen.extend(lab.committed(*index).filter(|committed| *committed == command).cloned());
            *client = None;
        }
        return;
    }
    let (command, until) = (lab.command(), lab.cluster.now() + 380_000);
    let started = (0..5).filter_map(|server| lab.start(server, command.clone())).last();
    *client = started.map(|(index, _)| (command, index, until));
}

#[test]
fn reliable_churn() {
    lab(5, churn);
}

#[test]
fn unreliable_churn() {
    lab(5, |lab| {
        lab.unreliable();
        churn(lab);
    });
}
