//! Handles the `Ready`s of the nodes.

use bytes::Bytes;
use raft_core::{ConfState, Entry, Index, ReadError, Ready, RoleKind, Snapshot, TransferEnd};

use super::world::World;
use crate::cancel::applied_change;
use crate::cluster::{CrashPoint, Raw};
use crate::coverage::{InputMark, Mark};
use crate::invariant::Invariant;
use crate::oracle::{Cause, Outcome};
use crate::parts::{Command, Parts, StateMachine, is_recognised_by};
use crate::store::Store;
use crate::violation::{Check, broken};

impl<P: Parts> World<P> {
    fn check_call(&mut self, at: usize, cause: Cause) -> Check {
        let (oracle, cx) = self.look(at);
        oracle.on_call(&cx, cause)
    }

    /// Handles all pending `Ready`s of a node after a call of its core.
    pub(super) fn drain(&mut self, at: usize, cause: Cause) -> Check {
        self.check_call(at, cause)?;
        loop {
            let Some(raw) = &mut self.nodes[at].raw else { return Ok(()) };
            if !raw.has_ready() {
                break;
            }
            let mut ready = std::mem::take(&mut self.ready);
            raw.ready_into(&mut ready);
            self.handle_ready(at, &mut ready)?;
            self.ready = ready;
        }
        let node = &self.nodes[at];
        if node.raw.as_ref().is_some_and(|raw| raw.inspect().hard_state() != node.last_hard_state) {
            return broken(
                Invariant::ReadyContract,
                format!("node {} has changed its hard state without handing it out", node.id),
            );
        }
        if !P::Storage::NONE {
            node.disk.check_reads()?;
        }
        let (oracle, cx) = self.look(at);
        oracle.after_event(&cx, cause)
    }

    /// Like [`drain`](World::drain), but if the node's caller is busy, everything waits for another call.
    /// Only leaders with `batch_messages` may wait, because they build their messages when the `Ready` is
    /// taken. Other nodes' messages would be older than the state with which the oracle compares them.
    pub(super) fn drain_unless_busy(&mut self, at: usize, cause: Cause) -> Check {
        let node = &mut self.nodes[at];
        let busy = std::mem::take(&mut node.busy);
        let waits = |raw: &Raw<P>| raw.role() == RoleKind::Leader && raw.inspect().config().batch_messages;
        if busy && node.raw.as_ref().is_some_and(waits) {
            self.coverage.hit(Mark::CallerBusy);
            return self.check_call(at, cause);
        }
        self.drain(at, cause)
    }

    /// Handles a `Ready`. A synchronous node writes and applies it at once. An asynchronous node hands it to
    /// the disk and continues.
    fn handle_ready(&mut self, at: usize, ready: &mut Ready) -> Check {
        if ready.is_empty() {
            return broken(
                Invariant::ReadyContract,
                format!("has_ready() of node {} returned true, but the `Ready` is empty", self.nodes[at].id),
            );
        }
        self.check_sync(at, ready)?;
        let (oracle, cx) = self.look(at);
        oracle.on_ready(&cx, ready)?;
        self.check_wanted(at, ready)?;
        self.handle_notifications(at, ready)?;
        let needs_write = ready.needs_acknowledgement();
        if needs_write && self.crash_if_set(at, CrashPoint::Taken)? {
            return Ok(());
        }
        for message in ready.messages.drain(..) {
            self.send(at, message)?;
        }
        let node = &mut self.nodes[at];
        if node.is_async() {
            let committed = std::mem::take(&mut ready.committed_entries);
            if !committed.is_empty() {
                node.to_apply.push_back(committed);
            }
            if !needs_write {
                return Ok(());
            }
            node.disk.submit(std::mem::take(ready));
            return Ok(());
        }
        if needs_write && self.crash_if_set(at, CrashPoint::Sent)? || self.tear_if_set(at, ready)? {
            return Ok(());
        }
        self.finish(at, ready, needs_write)
    }

    /// Handles the rest of a synchronous node's `Ready`.
    fn finish(&mut self, at: usize, ready: &mut Ready, needs_write: bool) -> Check {
        if needs_write {
            self.write_now(at, ready)?;
            if self.crash_if_set(at, CrashPoint::Written)? {
                return Ok(());
            }
        }
        for message in ready.persisted_messages.drain(..) {
            self.send(at, message)?;
        }
        if needs_write && self.crash_if_set(at, CrashPoint::Released)? {
            return Ok(());
        }
        self.apply_batch(at, &ready.committed_entries)?;
        if needs_write && self.crash_if_set(at, CrashPoint::Applied)? {
            return Ok(());
        }
        let node = &mut self.nodes[at];
        let Some(raw) = &mut node.raw else { return Ok(()) };
        if node.options.advances {
            let result = raw.advance(std::mem::take(ready));
            if let Err(error) = result {
                return broken(Invariant::ReadyContract, format!("node {}: {error}", node.id));
            }
            self.check_call(at, Cause::Persisted)?;
            return Ok(());
        }
        if needs_write {
            self.acknowledge_written(at, ready.number)?;
        }
        if !ready.committed_entries.is_empty() {
            self.acknowledge_applied(at)?;
        }
        Ok(())
    }

    /// Checks that `must_sync` is set if the `Ready` contains anything that must be durable.
    fn check_sync(&mut self, at: usize, ready: &Ready) -> Check {
        let node = &mut self.nodes[at];
        let before = node.last_hard_state;
        node.last_hard_state = ready.hard_state.unwrap_or(before);
        let promises = (before.term, before.vote) != (node.last_hard_state.term, node.last_hard_state.vote);
        if (promises || !ready.entries.is_empty() || ready.snapshot.is_some()) && !ready.must_sync {
            return broken(
                Invariant::MustSync,
                format!(
                    "node {} must write durable data, but `must_sync` isn't set; its hard state is {:?}",
                    node.id, node.last_hard_state
                ),
            );
        }
        Ok(())
    }

    /// Checks that a node whose state machine waits for a snapshot gets no entries to apply, and no snapshot
    /// that is older than what it was given before (`SnapshotRequest`).
    fn check_wanted(&self, at: usize, ready: &Ready) -> Check {
        let node = &self.nodes[at];
        if !node.damaged {
            return Ok(());
        }
        let given = node.to_apply.back().and_then(|batch| batch.last()).map(|entry| entry.index);
        let given = given.unwrap_or_default().max(node.machine.index());
        let (id, comes) = (node.id, ready.snapshot.as_ref().map(|snapshot| snapshot.metadata.index));
        if comes.is_some_and(|index| index < given) || !ready.committed_entries.is_empty() {
            let count = ready.committed_entries.len();
            return broken(
                Invariant::SnapshotRequest,
                format!(
                    "node {id} waits for a snapshot at {given} or later, but gets one at {comes:?} and {count} entries to apply"
                ),
            );
        }
        self.coverage.hit_if(comes.is_some() && !ready.entries.is_empty(), Mark::SnapshotWithTail);
        Ok(())
    }

    /// Handles the notifications in a `Ready`: errors, finished transfers and reads.
    fn handle_notifications(&mut self, at: usize, ready: &mut Ready) -> Check {
        let World { coverage, nodes, oracle, report, .. } = self;
        let Some(raw) = &nodes[at].raw else { return Ok(()) };
        coverage.hit_if(ready.data_loss.is_some(), Mark::LossNoticed);
        coverage.hit_if(ready.storage_error.is_some(), Mark::ReadFailed);
        let is_owed = ready.snapshot_needed.is_some() && nodes[at].disk.is_hung();
        coverage.hit_input(is_owed, InputMark::SnapshotFromHungDisk);
        for outcome in ready.transfers.drain(..) {
            coverage.hit(match outcome.end {
                TransferEnd::SteppedDown => Mark::TransferDone,
                TransferEnd::TimedOut => Mark::TransferTimedOut,
                TransferEnd::TargetRemoved => Mark::TransferTargetRemoved,
                TransferEnd::Superseded => Mark::TransferSuperseded,
            });
            report.transfers += u64::from(outcome.end == TransferEnd::SteppedDown);
        }
        for read in ready.dropped_reads.drain(..) {
            coverage.hit_if(read.reason == ReadError::LeaderChanged, Mark::ReadDropped);
            coverage.hit_if(read.reason == ReadError::TimedOut, Mark::ReadTimedOut);
            oracle.clients.on_dropped(at, &read.context)?;
        }
        if ready.read_states.is_empty() {
            return Ok(());
        }
        for read in ready.read_states.drain(..) {
            let local = raw.role() == RoleKind::Leader;
            coverage.hit(if local { Mark::ReadByQuorum } else { Mark::ReadForwarded });
            report.reads += 1;
            oracle.clients.on_confirmed(at, &read.context, read.index)?;
        }
        let machine = &nodes[at].machine;
        let waits = oracle.clients.serve(at, machine.index(), machine)?;
        coverage.hit_if(waits, Mark::ReadWaits);
        Ok(())
    }

    fn write_now(&mut self, at: usize, ready: &Ready) -> Check {
        self.nodes[at].disk.write_now(ready)?;
        if let Some(snapshot) = &ready.snapshot {
            self.restore(at, snapshot)?;
        }
        let (oracle, cx) = self.look(at);
        oracle.on_durable(&cx, !ready.entries.is_empty())
    }

    /// Restores the state machine from a snapshot.
    fn restore(&mut self, at: usize, snapshot: &Snapshot) -> Check {
        let node = &mut self.nodes[at];
        let snapshot = node.disk.with_state(snapshot)?;
        node.restore(&snapshot)?;
        // The state machine may have been damaged again since the snapshot arrived.
        node.damaged =
            node.raw.as_ref().is_some_and(|raw| raw.inspect().basic_status().snapshot_wanted.is_some());
        self.oracle.on_restored(node.id, node.machine.index(), node.tested.digest())?;
        self.coverage.hit(Mark::SnapshotRestored);
        self.coverage.hit_if(!node.to_apply.is_empty(), Mark::SnapshotWhileApplying);
        self.report.snapshots += 1;
        node.to_apply.clear();
        Ok(())
    }

    /// Completes the oldest pending write and tells the core.
    pub(super) fn complete_one(&mut self, at: usize) -> Check {
        let Some(write) = self.nodes[at].disk.take_oldest() else { return Ok(()) };
        if self.tear_if_set(at, &write)? {
            return Ok(());
        }
        self.nodes[at].disk.write_now(&write)?;
        if let Some(snapshot) = &write.snapshot {
            self.restore(at, snapshot)?;
        }
        if let Some(last) = write.entries.last() {
            let replaced = self.oracle.log(at).term(last.index) != Some(last.term);
            self.coverage.hit_if(replaced, Mark::LateAck);
        }
        let (oracle, cx) = self.look(at);
        oracle.on_durable(&cx, !write.entries.is_empty())?;
        for message in write.persisted_messages {
            self.send(at, message)?;
        }
        self.acknowledge_written(at, write.number)
    }

    fn acknowledge_written(&mut self, at: usize, number: u64) -> Check {
        let Some(raw) = &mut self.nodes[at].raw else { return Ok(()) };
        if let Err(error) = raw.on_persisted(number) {
            return broken(Invariant::ReadyContract, format!("node {}: {error}", self.nodes[at].id));
        }
        self.check_call(at, Cause::Persisted)
    }

    /// Tells the core which entries are applied.
    pub(super) fn acknowledge_applied(&mut self, at: usize) -> Check {
        let node = &mut self.nodes[at];
        let Some(raw) = &mut node.raw else { return Ok(()) };
        if let Err(error) = raw.on_applied(node.machine.index()) {
            return broken(Invariant::ReadyContract, format!("node {}: {error}", node.id));
        }
        self.check_call(at, Cause::Other)
    }

    /// Applies committed entries.
    pub(super) fn apply_batch(&mut self, at: usize, batch: &[Entry]) -> Check {
        if batch.is_empty() {
            return Ok(());
        }
        for entry in batch {
            let node = &mut self.nodes[at];
            let applied = node.machine.index();
            if entry.index != applied.next() {
                return broken(
                    Invariant::CursorOrder,
                    format!("node {} is given entry {} to apply after {applied}", node.id, entry.index),
                );
            }
            let done = node.machine.apply(entry);
            let (oracle, cx) = self.look(at);
            oracle.on_applied(&cx, entry)?;
            let changed = if entry.payload.is_conf_change() { self.configure(at, entry)? } else { None };
            self.apply_tested(at, entry, done, changed.as_ref())?;
            if let Some((command, index)) = done {
                self.coverage.hit_if(index < entry.index, Mark::SentTwice);
                self.oracle.clients.on_applied(at, command, index)?;
            }
        }
        let node = &mut self.nodes[at];
        node.make_snapshot_if_due(batch.len())?;
        self.oracle.clients.serve(at, node.machine.index(), &node.machine)?;
        Ok(())
    }

    /// Applies an entry to the tested state machine, after the simulator's own. Both must store the same
    /// value, and the answer and the state must be the same on all nodes. `done` is the client's command,
    /// with the index at which it took effect.
    fn apply_tested(
        &mut self,
        at: usize,
        entry: &Entry,
        done: Option<(Command, Index)>,
        changed: Option<&ConfState>,
    ) -> Check {
        let node = &mut self.nodes[at];
        let answer = match (done, entry.data()) {
            (Some(_), Some(data)) => node.tested.apply(entry.index, Command::tested(data)),
            _ => {
                node.tested.skip(entry, changed);
                Bytes::new()
            }
        };
        let value = node.tested.read();
        // Only the last command of each client is remembered, so only that one gets the same answer again.
        let again = |(command, first): (Command, Index)| {
            let last = node.machine.sessions[usize::from(command.client)].sequence;
            (command.sequence == last && first < entry.index).then_some(first)
        };
        let is_known = |(command, _): &(Command, Index)| is_recognised_by::<P::Machine>(*command);
        let first = done.filter(is_known).and_then(again);
        let outcome = Outcome { answer, digest: node.tested.digest() };
        self.oracle.on_outcome(node.id, entry.index, outcome, first)?;
        if let Some(value) = value.filter(|value| *value != node.machine.register) {
            let expected = node.machine.register;
            return broken(
                Invariant::Linearizability,
                format!(
                    "node {} reads {value} after entry {}, but {expected} was written",
                    node.id, entry.index
                ),
            );
        }
        node.tested.check().or_else(|why| {
            broken(
                Invariant::StateMachineSafety,
                format!("node {} after entry {}: {why}", node.id, entry.index),
            )
        })
    }

    /// Applies a membership change. Returns the new configuration if the change took effect.
    fn configure(&mut self, at: usize, entry: &Entry) -> Check<Option<ConfState>> {
        let node = &mut self.nodes[at];
        let (Some(change), Some(raw)) = (applied_change(entry), &mut node.raw) else {
            return Ok(None);
        };
        let before = raw.status();
        let asked = node.disk.snapshots_asked();
        let result = raw.apply_conf_change(&change);
        if node.disk.snapshots_asked() > asked {
            // A snapshot made now could combine the state before the change with the configuration after it.
            return broken(
                Invariant::SnapshotContents,
                format!("node {} asks for a snapshot while it applies a membership change", node.id),
            );
        }
        if let Err(error) = &result
            && raw.status() != before
        {
            return broken(
                Invariant::ConfigurationAgreement,
                format!("a rejected membership change ({error}) modified node {}", node.id),
            );
        }
        let state = result.ok();
        if let Some(state) = &state {
            node.on_configured(&change, state);
            self.report.changes_applied += 1;
            self.activity[at].restart();
        }
        let (oracle, cx) = self.look(at);
        oracle.on_configured(&cx, entry.index, &change, state.as_ref())?;
        self.check_call(at, Cause::Configured)?;
        Ok(state)
    }
}
