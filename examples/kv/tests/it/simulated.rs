//! Tests the server in simulated clusters.
//!
//! * [`machine`]: connects the state machine to the simulator, as an example of how to test your own
//! * [`answers`]: simulates whole servers, to check what they tell their clients
//! * [`leases`], [`watches`]: their promises, on a [cluster with delays](timed)

mod answers;
mod leases;
mod machine;
mod timed;
mod watches;

use raft_core::{ConfState, NodeId};
use raft_sim::parts::Parts;
use raft_sim::{Options, Report, run_with};

use machine::KeyValue;

/// Simulated nodes with the server's state machine. The storage is the simulator's own.
#[derive(Clone, Copy)]
struct Server;

impl Parts for Server {
    type Machine = KeyValue;
    type Storage = ();

    fn machine(&self, _: NodeId) -> KeyValue {
        KeyValue::default()
    }

    fn storage(&self, _: NodeId, _: &ConfState) -> Result<(), String> {
        Ok(())
    }
}

#[test]
fn all_state_machines_agree_and_keep_what_clients_wrote() {
    let mut sum = Report::default();
    for seed in 1..=cases::of(24) {
        sum.add(&run_with(seed, &Options::default(), &Server).unwrap_or_else(|failure| panic!("{failure}")));
    }
    for (found, least) in [(sum.crashes, 80), (sum.snapshots, 10), (sum.reads, 80), (sum.committed, 400)] {
        assert!(found > cases::of(least), "{sum:?}");
    }
}
