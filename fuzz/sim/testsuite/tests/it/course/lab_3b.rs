//! Lab 3B: the log.

use bytes::Bytes;

use super::lab::{ELECTION_TIMEOUT, lab};

#[test]
fn basic_agreement() {
    lab(3, |lab| {
        for place in 1..=3 {
            assert_eq!(
                lab.cluster.history().len(),
                place - 1,
                "a command is committed before it is proposed"
            );
            assert_eq!(lab.one(3), place);
        }
    });
}

/// Each command is sent to each server once.
#[test]
fn rpc_byte_count() {
    lab(3, |lab| {
        lab.one(3);
        let (before, mut sent) = (lab.traffic().bytes, 0);
        for place in 2..12 {
            let command = Bytes::from(vec![lab.rng.u8(..); 5_000]);
            sent += command.len() as u64;
            assert_eq!(lab.agree(vec![command], 3), [place]);
        }
        let bytes = lab.traffic().bytes - before;
        assert!(bytes <= 3 * sent + 50_000, "too many RPC bytes: {bytes}");
    });
}

#[test]
fn progressive_failure_of_followers() {
    lab(3, |lab| {
        lab.one(3);
        let leader = lab.check_one_leader();
        lab.disconnect(&[(leader + 1) % 3]);
        lab.one(2);
        lab.sleep(ELECTION_TIMEOUT);
        lab.one(2);

        let leader = lab.check_one_leader();
        lab.disconnect(&[(leader + 1) % 3, (leader + 2) % 3]);
        let command = lab.command();
        let (index, _) = lab.start(leader, command).expect("the leader doesn't know yet that it is alone");
        lab.sleep(2 * ELECTION_TIMEOUT);
        assert_eq!(lab.n_committed(index), 0, "committed without a majority");
    });
}

#[test]
fn failure_of_leaders() {
    lab(3, |lab| {
        lab.one(3);
        let leader = lab.check_one_leader();
        lab.disconnect(&[leader]);
        lab.one(2);
        lab.sleep(ELECTION_TIMEOUT);
        lab.one(2);

        let leader = lab.check_one_leader();
        lab.disconnect(&[leader]);
        for server in 0..3 {
            let command = lab.command();
            lab.start(server, command);
        }
        lab.sleep(2 * ELECTION_TIMEOUT);
        assert_eq!(lab.cluster.history().len(), 3, "committed without a majority");
    });
}

#[test]
fn agreement_after_follower_reconnects() {
    lab(3, |lab| {
        lab.one(3);
        let follower = (lab.check_one_leader() + 1) % 3;
        lab.disconnect(&[follower]);
        lab.one(2);
        lab.one(2);
        lab.sleep(ELECTION_TIMEOUT);
        lab.one(2);
        lab.one(2);

        lab.connect(&[follower]);
        lab.one(3);
        lab.sleep(ELECTION_TIMEOUT);
        lab.one(3);
    });
}

#[test]
fn no_agreement_if_too_many_followers_disconnect() {
    lab(5, |lab| {
        lab.one(5);
        let leader = lab.check_one_leader();
        let three = [(leader + 1) % 5, (leader + 2) % 5, (leader + 3) % 5];
        lab.disconnect(&three);
        let command = lab.command();
        let (index, _) = lab.start(leader, command).expect("the leader doesn't know yet about its followers");
        lab.sleep(2 * ELECTION_TIMEOUT);
        assert_eq!(lab.n_committed(index), 0, "committed without a majority");

        // The majority may have elected a leader whose log lacks the command.
        lab.connect(&three);
        let leader = lab.check_one_leader();
        let command = lab.command();
        lab.start(leader, command).expect("it leads");
        assert!((3..=4).contains(&lab.one(5)));
    });
}

#[test]
fn concurrent_starts() {
    lab(3, |lab| {
        let leader = lab.check_one_leader();
        let commands: Vec<Bytes> = (0..5).map(|_| lab.command()).collect();
        let started: Vec<_> =
            commands.iter().map(|command| lab.start(leader, command.clone()).expect("it leads")).collect();
        lab.sleep(2 * ELECTION_TIMEOUT);
        for ((index, _), command) in started.into_iter().zip(&commands) {
            assert_eq!((lab.n_committed(index), lab.committed(index)), (3, Some(command)));
        }
    });
}

#[test]
fn rejoin_of_partitioned_leader() {
    lab(3, |lab| {
        lab.one(3);
        let first = lab.check_one_leader();
        lab.disconnect(&[first]);
        lab.start_many(first, 3);
        lab.one(2);

        let second = lab.check_one_leader();
        lab.disconnect(&[second]);
        lab.connect(&[first]);
        lab.one(2);
        lab.connect(&[second]);
        lab.one(3);
    });
}

#[test]
fn leader_backs_up_quickly_over_incorrect_follower_logs() {
    lab(5, |lab| {
        lab.one(5);

        // A leader with one follower gets 50 commands that can't be committed.
        let first = lab.check_one_leader();
        let pair = [first, (first + 1) % 5];
        let three = [(first + 2) % 5, (first + 3) % 5, (first + 4) % 5];
        lab.disconnect(&three);
        lab.start_many(first, 50);
        lab.sleep(ELECTION_TIMEOUT / 2);

        // The others commit 50 commands.
        lab.disconnect(&pair);
        lab.connect(&three);
        for _ in 0..50 {
            lab.one(3);
        }

        // Their leader, too, gets 50 commands that can't be committed.
        let second = lab.check_one_leader();
        let other = if second == three[0] { (second + 1) % 5 } else { three[0] };
        lab.disconnect(&[other]);
        lab.start_many(second, 50);
        lab.sleep(ELECTION_TIMEOUT / 2);

        // The first pair comes back, with one server that knows better.
        lab.disconnect(&[0, 1, 2, 3, 4]);
        lab.connect(&[pair[0], pair[1], other]);
        for _ in 0..50 {
            lab.one(3);
        }
        lab.connect_all();
        lab.one(5);
    });
}

#[test]
fn rpc_counts_are_not_too_high() {
    lab(3, |lab| {
        let leader = lab.check_one_leader();
        let elected = lab.traffic().requests;
        assert!((1..=30).contains(&elected), "{elected} RPCs to elect the first leader");

        let commands = 10;
        lab.start_many(leader, commands + 2);
        while (0..3).any(|server| lab.cluster.applied(server) < lab.last_index(leader)) {
            lab.sleep(1);
        }
        let agreed = lab.traffic().requests - elected;
        assert!(agreed <= (commands + 1 + 3) * 3, "{agreed} RPCs for {commands} entries");

        lab.sleep(ELECTION_TIMEOUT);
        let idle = lab.traffic().requests - elected - agreed;
        assert!(idle <= 3 * 20, "{idle} RPCs for one second of idleness");
    });
}
