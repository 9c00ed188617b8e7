//! The caller's loop of each node, and the checks after each event.

use std::collections::BTreeMap;

use raft_core::{AckError, ConfChangeV2, Entry, Index, MemoryStorage, Message, NodeId, Ready};

use super::{Cluster, Disk, Log};
use crate::helpers::id;
use crate::oracle;

impl<S: Log> Cluster<S> {
    /// Handles every `Ready` of a node, and checks its invariants.
    pub fn pump(&mut self, n: u64) {
        if !self.is_up(n) {
            return;
        }
        self.check(n);
        self.apply_waiting(n);
        let mut taken = 0;
        while self.node(n).has_ready() {
            taken += 1;
            assert!(taken < 10_000, "node {n} never runs out of `Ready`s");
            let mut ready = self.node_mut(n).ready();
            assert!(!ready.is_empty(), "has_ready() of node {n} was true for an empty `Ready`");
            self.send(n, std::mem::take(&mut ready.messages));
            for read in &ready.read_states {
                let floor = self.floors.get(&read.context).copied().unwrap_or(Index::ZERO);
                assert!(read.index >= floor, "stale read on node {n}: {read:?}, commit index was {floor}");
            }
            let slot = self.slot_mut(n);
            slot.clients.pending.on_ready(&ready);
            slot.reads.append(&mut ready.read_states);
            slot.dropped.append(&mut ready.dropped_reads);
            slot.transfers.append(&mut ready.transfers);
            slot.needs_snapshot |= ready.snapshot_needed.is_some();
            if slot.config.async_writes {
                if ready.snapshot.is_some() {
                    slot.unapplied.clear();
                }
                slot.unapplied.extend(std::mem::take(&mut ready.committed_entries).iter().cloned());
                self.apply_waiting(n);
            }
            match self.slots[&n].disk {
                Disk::Immediate if self.held_writes(n) == 0 => self.persist(n, ready),
                Disk::Immediate | Disk::Held => {
                    self.slot_mut(n).writes.push_back(ready);
                    self.check(n);
                }
            }
        }

        assert!(
            !self.is_checked || self.node(n).clone().ready().is_empty(),
            "has_ready() of node {n} was false, but a `Ready` was due"
        );
    }

    fn apply_waiting(&mut self, n: u64) {
        let slot = self.slot_mut(n);
        if let Some(last) = slot.unapplied.last().map(|entry| entry.index).filter(|_| !slot.is_hung) {
            let committed = std::mem::take(&mut slot.unapplied);
            self.apply(n, &committed);
            self.node_mut(n).on_applied(last).unwrap();
        }
    }

    pub(super) fn persist(&mut self, n: u64, mut ready: Ready) {
        self.node_mut(n).storage_mut().store(&ready);
        if ready.must_sync {
            self.sync(n);
        }
        if let Some(snapshot) = &ready.snapshot {
            let state = self.oracle.state_at(snapshot.metadata.index);
            let slot = self.slot_mut(n);
            (slot.applied, slot.restored) = (state, snapshot.metadata.index);
        }
        self.send(n, std::mem::take(&mut ready.persisted_messages));
        if !self.slots[&n].config.async_writes {
            self.apply(n, &ready.committed_entries);
        }
        let result: Result<(), AckError> = self.node_mut(n).advance(ready);
        result.unwrap();
        self.check(n);
    }

    fn send(&mut self, n: u64, messages: Vec<Message>) {
        for message in messages {
            // A forwarded message keeps its original sender.
            if self.is_checked && message.from == id(n) {
                self.oracle.on_sent(&message, &self.slots[&n].durable);
            }
            self.sent.push(message.clone());
            let link = (n, message.to.get());
            let lost = self.lose.as_mut().is_some_and(|lose| lose(&message));
            if !lost && !self.cut.contains(&link) {
                self.network.push_back(message);
            }
        }
    }

    fn apply(&mut self, n: u64, committed: &[Entry]) {
        for entry in committed {
            self.oracle.on_applied(id(n), entry);
            let slot = self.slot_mut(n);
            let next = slot.applied.len() as u64 + 1;
            assert_eq!(entry.index.get(), next, "node {n} skipped or repeated an entry");
            slot.applied.push(entry.clone());
            slot.clients.on_entry(entry);
            if let Some(change) = entry.payload.as_conf_change() {
                self.configure(n, entry.index, &change);
            }
        }
    }

    fn configure(&mut self, n: u64, index: Index, change: &ConfChangeV2) {
        self.check(n);
        let before = self.status(n);
        let mut change = change.clone();
        if change.context == "cancel" {
            change.changes.iter_mut().for_each(|step| step.node = None);
        }
        let configured = self.node_mut(n).apply_conf_change(&change);
        if configured.is_err() {
            assert_eq!(self.status(n), before, "an invalid change has no effect");
        }
        self.oracle.on_configured(id(n), index, configured.ok());
        self.check(n);
    }

    fn check(&mut self, n: u64) {
        if !self.is_checked {
            return;
        }
        self.node(n).check_invariants().unwrap_or_else(|violation| panic!("node {n}: {violation}"));
        let disks: BTreeMap<NodeId, &MemoryStorage> =
            self.slots.iter().map(|(n, slot)| (id(*n), &slot.durable)).collect();
        let status = self.slots[&n].node.as_ref().unwrap().status();
        self.oracle.on_event(&status, &disks);
    }

    pub(super) fn check_logs(&self) {
        oracle::check_log_matching(self.slots.iter().map(|(n, slot)| (id(*n), &slot.durable)));
    }
}
