//! Synchronous and asynchronous writes use one protocol: equal inputs give equal outputs.

use proptest::bool::ANY;
use proptest::prelude::Strategy;
use raft_core::{Config, Message};

use crate::cluster::{Cluster, Disk, figure_2};
use crate::helpers::*;
use crate::random_schedule::{Faults, check_converged, events, recover, run_event};

fn cluster(plain: bool, async_writes: bool) -> Cluster {
    Cluster::of(&[1, 2, 3, 4], &[5], move |config: &mut Config| {
        if plain {
            figure_2(config);
        }
        config.async_writes = async_writes;
        config.max_inflight_messages = 3;
        config.max_message_bytes = 60;
        config.max_committed_bytes = 100;
    })
}

#[test]
fn with_immediate_writes_both_modes_send_the_same_messages() {
    for_all(40, &(events(Faults::Network, 300), ANY), |(schedule, plain)| {
        let run = |async_writes| {
            let mut cluster = cluster(plain, async_writes);
            for event in &schedule {
                run_event(&mut cluster, *event);
            }
            recover(&mut cluster);
            cluster
        };
        let (sync, asynchronous) = (run(false), run(true));
        let first = sync.sent.iter().zip(&asynchronous.sent).find(|(a, b)| a != b);
        assert_eq!(first, None, "the first message that differs");
        assert_eq!(sync.sent.len(), asynchronous.sent.len());
        for n in sync.numbers() {
            assert_eq!(sync.slot(n).applied, asynchronous.slot(n).applied);
            assert_eq!(sync.slot(n).reads, asynchronous.slot(n).reads);
        }
        Ok(())
    });
}

#[test]
fn the_committed_log_does_not_depend_on_when_disks_write() {
    // The leader is stable. The schedule decides when commands are proposed and when disks write.
    let turn = (0..5_u64, 0..6_u32);
    for_all(60, &(proptest::collection::vec(turn, 10..120), ANY), |(turns, plain)| {
        let run = |held: bool, async_writes: bool| {
            let mut cluster = cluster(plain, async_writes);
            cluster.elect(1);
            for n in cluster.numbers() {
                cluster.set_disk(n, if held { Disk::Held } else { Disk::Immediate });
            }
            for (n, what) in &turns {
                match what {
                    0 | 1 => {
                        cluster.propose(1, "x").unwrap();
                    }
                    2 | 3 => {
                        cluster.persist_one(n + 1);
                    }
                    4 => {
                        cluster.deliver_next();
                    }
                    _ => cluster.deliver_if(|message: &Message| message.to == id(n + 1)),
                }
            }
            for _ in 0..3 {
                for n in cluster.numbers() {
                    cluster.release_disk(n);
                }
                cluster.rounds(3);
            }
            check_converged(&cluster);
            cluster.slot(1).applied.clone()
        };
        let expected = run(false, false);
        for (held, async_writes) in [(false, true), (true, false), (true, true)] {
            assert_eq!(run(held, async_writes), expected);
        }
        Ok(())
    });
}

#[test]
fn random_schedules_lose_no_committed_entry_and_nodes_converge() {
    for_all(80, &(events(Faults::All, 500), ANY, ANY), |(schedule, plain, async_writes)| {
        let mut cluster = cluster(plain, async_writes);
        for event in &schedule {
            run_event(&mut cluster, *event);
        }
        recover(&mut cluster);
        Ok(())
    });
}

#[test]
fn a_cluster_with_nodes_in_both_modes_converges() {
    let strategy = events(Faults::All, 400).prop_map(|schedule| (schedule, ()));
    for_all(40, &strategy, |(schedule, ())| {
        let mut cluster = cluster(false, false);
        for n in [2, 4, 5] {
            cluster.crash(n);
            cluster.start(n, |config| config.async_writes = true);
        }
        for event in &schedule {
            run_event(&mut cluster, *event);
        }
        recover(&mut cluster);
        Ok(())
    });
}
