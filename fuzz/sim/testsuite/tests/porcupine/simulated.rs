//! Checks with an independent tool, porcupine, that the operations of simulated clients are linearizable.

use std::collections::BTreeSet;

use porcupine_rs::{Model, check_operations};
use raft_sim::oracle::Operation;
use raft_sim::{Options, run};

/// A register with reads and writes.
#[derive(Clone, Debug)]
struct Register;

#[derive(Clone, Debug)]
enum Access {
    Write(u64),
    Read(u64),
}

impl Model for Register {
    type State = u64;
    type Op = Access;
    type Metadata = ();

    fn init() -> u64 {
        0
    }

    fn step(state: &u64, access: &Access) -> (bool, u64) {
        match access {
            Access::Write(value) => (true, *value),
            Access::Read(value) => (value == state, *state),
        }
    }
}

/// Converts the operations of the clients.
///
/// A write without an answer may take effect at any time after it was sent, or never. It is left out if no
/// client read its value.
fn history(operations: &[Operation]) -> Vec<porcupine_rs::Operation<Register>> {
    let time = |clock: u64| i64::try_from(clock).unwrap();
    let end = time(operations.iter().filter_map(|operation| operation.returned).max().unwrap_or(0)) + 1;
    let seen = |operation: &&Operation| {
        let read = |other: &Operation| other.read.is_some() && other.read == operation.written;
        operation.returned.is_some() || operations.iter().any(read)
    };
    let access = |operation: &Operation| porcupine_rs::Operation {
        client_id: Some(u32::try_from(operation.client).unwrap()),
        call_time: time(operation.called),
        return_time: operation.returned.map_or(end, time),
        op: operation.written.map(Access::Write).unwrap_or(Access::Read(operation.read.unwrap_or(0))),
        metadata: None,
    };
    operations.iter().filter(seen).map(access).collect()
}

#[test]
fn client_operations_are_linearizable() {
    let mut checked = 0;
    for seed in 50_000..50_080 {
        let report = run(seed, &Options::default()).unwrap_or_else(|failure| panic!("{failure}"));
        let history = history(&report.operations);
        checked += history.len();
        assert!(check_operations(&history), "seed {seed}");
    }
    assert!(checked > 3_000, "{checked}");
}

#[test]
fn a_stale_read_is_detected() {
    let of_seed =
        |seed| run(seed, &Options::default()).unwrap_or_else(|failure| panic!("{failure}")).operations;
    let has_many_values =
        |all: &Vec<Operation>| all.iter().map(|it| it.read).collect::<BTreeSet<_>>().len() > 10;
    let mut operations = (50_000..50_100).map(of_seed).find(has_many_values).unwrap();
    let last = operations.iter().rposition(|operation| operation.read.is_some()).unwrap();
    let first =
        operations.iter().find(|operation| operation.written.is_some() && operation.returned.is_some());
    operations[last].read = first.unwrap().written;
    assert!(!check_operations(&history(&operations)));
}
