//! Clients whose requests go through a node's `Pending`. Each is named by a text.

use raft_core::{ConfChangeV2, Entry, Pending, ReadError, ReadMode, WriteFailure};

use super::Cluster;

/// A write's client, and the index of its entry or its failure.
pub type Answer = (&'static str, Result<u64, WriteFailure>);

#[derive(Default)]
pub struct Clients {
    pub pending: Pending<&'static str>,
    done: Vec<Answer>,
}

impl Clients {
    pub fn on_entry(&mut self, entry: &Entry) {
        self.done
            .extend(self.pending.on_entry(entry.position()).map(|client| (client, Ok(entry.index.get()))));
    }
}

impl Cluster {
    /// Writes the client's name as a command.
    pub fn client_writes(&mut self, n: u64, client: &'static str) {
        let slot = self.slot_mut(n);
        slot.clients.pending.propose(slot.node.as_mut().unwrap(), client.into(), client);
        self.pump(n);
    }

    pub fn client_changes(&mut self, n: u64, client: &'static str, change: ConfChangeV2) {
        let slot = self.slot_mut(n);
        slot.clients.pending.propose_change(slot.node.as_mut().unwrap(), change, client);
        self.pump(n);
    }

    pub fn client_reads(&mut self, n: u64, client: &'static str) {
        let slot = self.slot_mut(n);
        slot.clients.pending.read(slot.node.as_mut().unwrap(), ReadMode::Quorum, client);
        self.pump(n);
    }

    /// Takes the answers to writes: first those with a result, then the others.
    pub fn answers(&mut self, n: u64) -> Vec<Answer> {
        let Clients { pending, done } = &mut self.slot_mut(n).clients;
        let failed = std::iter::from_fn(|| pending.next_failed_write());
        done.drain(..).chain(failed.map(|(client, failure)| (client, Err(failure)))).collect()
    }

    /// Takes the answers to reads.
    pub fn read_answers(&mut self, n: u64) -> Vec<(&'static str, Result<(), ReadError>)> {
        let applied = self.node(n).applied_index();
        std::iter::from_fn(|| self.slot_mut(n).clients.pending.next_read(applied)).collect()
    }
}
