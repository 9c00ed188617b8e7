//! Checks that no command takes effect more often than its callers must expect.
//!
//! Commands needn't be unique, so this counts equal ones together. With unique commands it is exact.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_proto::Index;

use super::outcome::Check;

#[derive(Default)]
struct Tally {
    sent: u64,
    /// The writes that were reported as never applied, and the last such report.
    denied: u64,
    denial: String,
    committed: u64,
}

/// The writes and the log entries with each command.
#[derive(Default)]
pub(super) struct Ledger {
    tallies: BTreeMap<Bytes, Tally>,
    /// The entries that were acknowledged to a caller.
    claimed: BTreeSet<Index>,
}

impl Ledger {
    pub(super) fn on_sent(&mut self, command: &Bytes) {
        self.tally(command).sent += 1;
    }

    /// Notes that a write was reported as never applied.
    pub(super) fn on_denied(&mut self, command: &Bytes, denial: String) -> Check {
        let tally = self.tally(command);
        (tally.denied, tally.denial) = (tally.denied + 1, denial);
        tally.check(command)
    }

    pub(super) fn on_committed(&mut self, command: &Bytes) -> Check {
        let tally = self.tally(command);
        tally.committed += 1;
        tally.check(command)
    }

    /// Notes that a write was acknowledged with this index. Returns whether no other one was.
    pub(super) fn claim(&mut self, index: Index) -> bool {
        self.claimed.insert(index)
    }

    fn tally(&mut self, command: &Bytes) -> &mut Tally {
        self.tallies.entry(command.clone()).or_default()
    }
}

impl Tally {
    fn check(&self, command: &Bytes) -> Check {
        let Tally { sent, denied, denial, committed } = self;
        if committed > sent {
            Err(format!(
                "the command {command:?} is committed more often ({committed}) than written ({sent})"
            ))
        } else if committed + denied > *sent {
            Err(format!("the command {command:?} is committed, but was reported as never applied: {denial}"))
        } else {
            Ok(())
        }
    }
}
