//! Follows one process from turn to turn, and decides what to check.

use std::cell::RefCell;

use bytes::Bytes;
use fastrand::Rng;
use raft_core::{
    Body, HardState, Index, LogPosition, Message, NodeId, PeerState, RawNode, Storage, StorageError,
};

use crate::clients::Clients;
use crate::contents::Loss;
use crate::contract;
use crate::duty::{Cause, Duty, Neglect, Verdict, require};
use crate::event_loop::{EventLoop, Input};
use crate::files::Files;
use crate::finding::Journal;
use crate::guard::caught;
use crate::history::History;
use crate::members::Members;
use crate::random::AnyIndex;
use crate::recorder::Effect;
use crate::restart::Identity;
use crate::turn::{Turn, files_after};
use crate::view::{View, is_own};

/// The number of election timeouts in which a repaired cluster must recover.
pub(crate) const RECOVERY_TIMEOUTS: u32 = 100;

/// Crashes are tried in every unusual turn, and in one of this many others.
const SAMPLED_TURNS: u32 = 8;

/// The number of moments of a long turn at which crashes are tried, on average.
const SAMPLED_MOMENTS: usize = 2;

/// The observers of a run, and what else its nodes share.
pub(crate) struct Shared<L: EventLoop> {
    pub(crate) history: History<L>,
    pub(crate) clients: Clients,
    pub(crate) journal: Journal,
    /// The messages that were sent with a file, and its contents.
    pub(crate) transfers: Vec<(Message, Bytes)>,
    pub(crate) threads_lag: bool,
    /// The verdict on crashes during first starts, which is reported last.
    pub(crate) first_start: Verdict,
}

impl<L: EventLoop> Shared<L> {
    /// Returns the input for a message, with the file that was sent along.
    pub(crate) fn arrival(&self, message: Message) -> Input {
        match self.transfers.iter().rfind(|(it, _)| *it == message) {
            Some((_, contents)) => Input::File(message, contents.clone()),
            None => Input::Message(message),
        }
    }
}

/// The events of a turn.
pub(crate) struct Record<'a> {
    pub(crate) files_before: &'a Files,
    pub(crate) inputs: Vec<Input>,
    pub(crate) effects: Vec<Effect>,
    pub(crate) is_idle: bool,
    /// Whether the loop has stopped after an error of the disk.
    pub(crate) has_stopped: bool,
    /// The number of effects after which the process ends, if it does, and what is lost.
    pub(crate) end: Option<(usize, Loss)>,
}

impl Record<'_> {
    /// Returns the number of effects after each operation on the disk.
    pub(crate) fn writes(&self) -> Vec<usize> {
        (1..=self.effects.len()).filter(|at| matches!(self.effects[at - 1], Effect::Disk(..))).collect()
    }
}

pub(crate) struct Monitor {
    identity: Identity,
    /// The node when it was last idle.
    pub(crate) view: View,
    /// The node after the last turn, unless it was idle then.
    busy: Option<View>,
    has_received_snapshot: bool,
    has_truncated: bool,
    /// The number of syncs before the last turn that has given the loop something to sync.
    syncs_before: u64,
    stored: RefCell<Option<(u64, View)>>,
    /// The files that the previous process left unsynced, and that still are.
    inherited: Vec<String>,
    pub(crate) is_starting: bool,
    rng: Rng,
}

impl Monitor {
    pub(crate) fn new(identity: Identity, view: View, files: &Files, rng: Rng) -> Monitor {
        let (stored, inherited) = (RefCell::default(), files.unsynced());
        Monitor {
            identity,
            view,
            busy: None,
            has_received_snapshot: false,
            has_truncated: false,
            syncs_before: files.syncs,
            stored,
            inherited,
            is_starting: true,
            rng,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.busy.is_none()
    }

    pub(crate) fn check<L: EventLoop>(
        &mut self,
        program: &L,
        record: &Record<'_>,
        shared: &mut Shared<L>,
    ) -> Verdict {
        // A loop that works only in `handle` hasn't had its chance at the start.
        let may_wait = record.inputs.is_empty() || !record.is_idle;
        require!(!program.node().has_ready() || may_wait, Duty::Drive, "doesn't take its `Ready`");
        let has_written = record.effects.iter().any(|effect| matches!(effect, Effect::Disk(..)));
        let is_same = self.is_idle() && !has_written && self.view.shows(program.node());
        if !is_same || self.is_starting || record.end.is_some() {
            self.check_changes(program, record, shared)?;
        }
        self.is_starting = false;
        if record.is_idle && needs_snapshot_reports(program.node()) {
            check_reports(program.node(), &shared.transfers)?;
        }
        Ok(())
    }

    /// Looks for the reason why a loop has failed, in the node that it has left.
    pub(crate) fn explain<L: EventLoop>(
        &self,
        program: &L,
        record: &Record<'_>,
        history: &mut History<L>,
        neglect: Neglect,
    ) -> Neglect {
        let (node, commit) = (program.node(), program.node().commit_index());
        if let Err(wrong) = contract::check_last_term(node) {
            return wrong;
        }
        let is_stranger =
            |it: &Input| matches!(it, Input::Message(it) if !node.membership().members().contains(&it.from));
        let lacks_data = neglect.is_unstored();
        // The loop's own storage may refuse the rest of a `Ready` whose snapshot it hasn't got.
        let is_left_out = |index: Index| {
            let is_accepted = neglect.cause == Cause::Loop && index <= commit;
            let first = || caught(|| Ok(node.storage().first_index().unwrap_or_default()));
            lacks_data || (is_accepted && first().is_ok_and(|first| first <= index))
        };
        let mut snapshots = record.inputs.iter().filter_map(snapshot_index);
        let duty = if snapshots.any(|index| index > self.view.applied && is_left_out(index)) {
            Duty::StoreSnapshot
        } else if lacks_data && !View::of(node).holds(self.view.last) {
            Duty::TruncateConflicts
        } else if lacks_data && !self.is_idle() {
            Duty::KeepWriteOrder
        } else if neglect.cause != Cause::Loop || node.membership().is_empty() {
            return neglect;
        } else if record.effects.is_empty() && record.inputs.iter().any(is_stranger) {
            Duty::StopOnFatalError
        } else if learn_commit(node, history).is_ok()
            && history.at(commit).members != Members::of(node.membership())
            && history.at(commit).state == program.state()
        {
            Duty::ApplyConfChange
        } else {
            return neglect;
        };
        neglect.blame(duty)
    }

    /// Checks a turn that may have changed the node or its files.
    fn check_changes<L: EventLoop>(
        &mut self,
        program: &L,
        record: &Record<'_>,
        shared: &mut Shared<L>,
    ) -> Verdict {
        let (id, node, after) = (self.identity.id, program.node(), View::of(program.node()));
        let (learned, previous) =
            (learn_commit(node, &mut shared.history), self.busy.as_ref().unwrap_or(&self.view));
        let is_new = |index: &Index| previous.applied < *index && *index <= after.hard_state.commit;
        if let Some(index) = record.inputs.iter().filter_map(snapshot_index).find(is_new) {
            self.has_received_snapshot = true;
            shared.clients.summary.snapshots += 1;
            shared.journal.note(format!("node {id} receives a snapshot at index {index}"));
        } else if after.compacted > previous.compacted {
            shared.journal.note(format!("node {id} compacts its log up to index {}", after.compacted));
        }
        self.inherited.retain(|name| {
            record
                .writes()
                .into_iter()
                .all(|at| files_after(&record.effects[..at], record.files_before).unsynced().contains(name))
        });
        self.has_truncated |= !after.holds(previous.last);
        let durable = |it: &View| {
            (HardState { commit: shared.history.at(it.hard_state.commit).change, ..it.hard_state }, it.last)
        };
        if self.busy.is_none() || durable(previous) != durable(&after) {
            self.syncs_before = record.files_before.syncs;
        }
        let turn = Turn {
            identity: &self.identity,
            history: &shared.history,
            before: &self.view,
            after: &after,
            kept: previous.kept_in(&after),
            files_before: record.files_before,
            effects: &record.effects,
            stored: &self.stored,
            is_idle: record.is_idle,
            has_received_snapshot: self.has_received_snapshot,
            has_truncated: self.has_truncated,
            has_queued: self.busy.is_some(),
            syncs_before: self.syncs_before,
            is_in_database: &|| is_in_database(node),
            has_inherited_changes: !self.inherited.is_empty(),
        };
        learned.map_err(|it| Neglect { duty: it.duty.or(Some(turn.log_duty())), ..it })?;
        let is_thorough = self.is_starting || turn.is_unusual() || self.rng.u32(0..SAMPLED_TURNS) == 0;
        if record.is_idle {
            check_memory(program, &turn, is_thorough)?;
        }
        if L::DURABLE {
            check_promises(&turn, record)?;
            let writes = if is_thorough { record.writes() } else { Vec::new() };
            for moment in writes.iter().copied() {
                let loss =
                    if self.rng.u32(0..3) == 0 { Loss::Nothing } else { Loss::random(self.rng.u64(..)) };
                // Until a start has synced the files, a crash may lose what the node has found in them.
                let is_exposed = self.is_starting && !record.files_before.unsynced().is_empty();
                if is_exposed || self.rng.index(0..writes.len()) >= SAMPLED_MOMENTS {
                    continue;
                } else if self.is_starting && record.files_before.is_empty() {
                    // A torn log may fail in the same way, so let the run show that first.
                    shared.first_start =
                        shared.first_start.clone().and_then(|()| turn.check_first_crash(moment, loss));
                } else {
                    turn.check_crash(moment, loss)?;
                }
            }
            record.end.map_or(Ok(()), |(moment, loss)| turn.check_crash(moment, loss))?;
            if self.is_starting {
                self.identity.check_failing_start(record.files_before, turn.history, self.rng.u64(..))?;
            }
        }
        if record.is_idle {
            (self.view, self.busy, self.has_received_snapshot, self.has_truncated) =
                (after, None, false, false);
        } else {
            self.busy = Some(after);
        }
        Ok(())
    }
}

/// Checks a turn's replies to clients, and the snapshots that it has sent.
pub(crate) fn check_output<L: EventLoop>(
    node: NodeId,
    record: &Record<'_>,
    shared: &mut Shared<L>,
) -> Verdict {
    for effect in &record.effects {
        match effect {
            Effect::Reply(number, reply) => shared.clients.on_reply(node, *number, reply, &shared.history)?,
            Effect::Send(message) => {
                let Body::InstallSnapshot(install) = &message.body else { continue };
                let (history, metadata) = (&shared.history, &install.snapshot.metadata);
                let members = Members::of_state(&metadata.conf_state);
                let verdict = history.check_committed(install.snapshot.position());
                verdict
                    .map_err(|neglect| neglect.blame(Duty::ProvideSnapshot))
                    .and_then(|()| history.check_members(members, metadata.index, Duty::StoreMembers))
                    .map_err(|neglect| neglect.when("sends a snapshot that"))?;
            }
            Effect::Disk(..) => {}
        }
    }
    Ok(())
}

/// Returns whether a lost snapshot would outlast the recovery of a cluster, unless the loop reports its end.
pub(crate) fn needs_snapshot_reports<S: Storage>(node: &RawNode<S>) -> bool {
    let config = node.inspect().config();
    config.snapshot_retry_ticks >= config.election_ticks.saturating_mul(RECOVERY_TIMEOUTS)
}

/// Checks that an idle leader knows of the end of each stream that it has sent.
fn check_reports<S: Storage>(node: &RawNode<S>, transfers: &[(Message, Bytes)]) -> Verdict {
    for (message, _) in transfers.iter().filter(|(it, _)| (it.from, it.term) == (node.id(), node.term())) {
        let Body::InstallSnapshot(install) = &message.body else { continue };
        let in_flight = PeerState::Snapshot { pending: install.snapshot.metadata.index };
        require!(
            node.inspect().peer(message.to).is_none_or(|peer| peer.state != in_flight),
            Duty::ReportSnapshot,
            "has sent node {} a stream, and hasn't reported its end. If the stream is lost, the leader waits \
             for {} ticks",
            message.to,
            node.inspect().config().snapshot_retry_ticks
        );
    }
    Ok(())
}

/// Checks what the loop has told its peers and its node.
fn check_promises<L: EventLoop>(turn: &Turn<'_, L>, record: &Record<'_>) -> Verdict {
    let messages = turn.check_messages();
    match (record.has_stopped, record.is_idle) {
        (true, _) => messages,
        // Data that is missing even at the end wasn't merely late.
        (false, true) => turn.check_end().and(messages),
        (false, false) => messages.and_then(|()| turn.check_end()),
    }
}

fn learn_commit<L: EventLoop>(node: &RawNode<L::Storage>, history: &mut History<L>) -> Verdict {
    let (commit, term) = (node.commit_index(), node.inspect().term_at(node.commit_index()));
    term.map_or(Ok(()), |term| history.on_committed(LogPosition::new(term, commit)))
}

/// Returns whether the hard state is in a storage that is meant to be durable by itself.
fn is_in_database<S: Storage>(node: &RawNode<S>) -> bool {
    let HardState { term, vote, .. } = node.inspect().hard_state();
    is_own::<S>()
        && node
            .storage()
            .initial_state()
            .is_ok_and(|it| (it.hard_state.term, it.hard_state.vote) == (term, vote))
}

/// Checks an idle node, its storage and its state machine.
fn check_memory<L: EventLoop>(program: &L, turn: &Turn<'_, L>, is_thorough: bool) -> Verdict {
    let (node, history) = (program.node(), turn.history);
    let status = node.inspect().basic_status();
    let (applied, commit, last) = (status.applied, status.commit, status.last);
    contract::check_end(node)
        .map_err(|it| if turn.has_queued { it.blame(Duty::KeepWriteOrder) } else { it })?;
    let stored = node.storage().last_index().unwrap_or(last);
    require!(
        stored == last,
        turn.log_duty(),
        "has a `Storage` that ends at index {stored} instead of {last}"
    );
    contract::check_start(node.storage(), history)?;
    if is_thorough {
        contract::check_entries(node.storage())?;
    }
    if status.snapshot_wanted.is_none() && !node.has_ready() {
        let commit = if waits_for_fetch(node) { applied } else { commit };
        let has_seen_all = applied == commit || program.state() == history.at(commit).state;
        if has_seen_all && !commit.is_zero() && !node.membership().is_empty() {
            history.check_members(Members::of(node.membership()), commit, Duty::ApplyConfChange)?;
        }
        require!(
            applied == commit,
            Duty::Advance,
            "hasn't acknowledged the committed entries after index {applied}"
        );
    }
    require!(
        status.writes_in_flight == 0,
        Duty::Advance,
        "hasn't acknowledged a `Ready` that it has taken{}",
        if L::THREADS == 0 { ". If it writes in the background, set `EventLoop::THREADS`" } else { "" }
    );
    require!(
        turn.after.compacted <= applied,
        Duty::CompactSafely,
        "has removed entries after its applied index {applied}"
    );
    let duty = if !turn.has_received_snapshot {
        Duty::ApplyCommitted
    } else if history.since(applied.next()).iter().any(|later| later.state == program.state()) {
        Duty::ProvideSnapshot
    } else {
        Duty::RestoreSnapshot
    };
    history.check_state(program, duty)
}

/// Returns whether an idle node has applied all that it could read. It reads the next committed entry at the
/// next tick at the latest, so the fetch may have ended by now.
fn waits_for_fetch<S: Storage>(node: &RawNode<S>) -> bool {
    let next = node.applied_index().next();
    next > node.inspect().delivered_index()
        && next <= node.commit_index()
        && matches!(node.storage().entries(next..next.next(), u64::MAX), Ok(_) | Err(StorageError::Fetching))
}

fn snapshot_index(input: &Input) -> Option<Index> {
    let (Input::Message(message) | Input::File(message, _)) = input else { return None };
    let Body::InstallSnapshot(install) = &message.body else { return None };
    Some(install.snapshot.metadata.index)
}
