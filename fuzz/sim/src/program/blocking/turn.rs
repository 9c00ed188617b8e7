//! Checks what a turn has written, and names the duty.
//!
//! A restart that lacks something doesn't tell why. So the check is repeated with milder crashes. If even
//! all files at the end of the turn lack it, it was never stored. If only the synced ones do, a sync is
//! missing. If only those of an earlier moment do, the order is wrong.

use raft_core::{AppendEntriesReply, Body, HardState, Index, Message, VoteReply};

use super::duty::{Duty, Neglect, Verdict, require};
use super::event_loop::EventLoop;
use super::files::{Files, Loss};
use super::guard::is_own_error;
use super::history::History;
use super::io::Effect;
use super::restart::Identity;
use super::view::View;

/// A finished turn of a node.
pub(super) struct Turn<'a, L: EventLoop> {
    pub(super) identity: Identity,
    pub(super) history: &'a History<L>,
    pub(super) before: &'a View,
    pub(super) after: &'a View,
    pub(super) files_before: &'a Files,
    pub(super) effects: &'a [Effect],
    pub(super) has_received_snapshot: bool,
    /// Whether changes of a killed process are still unsynced.
    pub(super) has_inherited_changes: bool,
}

/// Returns the files after some effects.
pub(super) fn files_after<'a>(effects: &'a [Effect], before: &'a Files) -> &'a Files {
    let files = |effect: &'a Effect| if let Effect::Disk(_, _, files) = effect { Some(files) } else { None };
    effects.iter().rev().find_map(files).unwrap_or(before)
}

impl<L: EventLoop> Turn<'_, L> {
    /// Returns whether the turn has done more than to append and commit entries.
    pub(super) fn is_unusual(&self) -> bool {
        let Turn { before, after, .. } = self;
        HardState { commit: after.hard_state.commit, ..before.hard_state } != after.hard_state
            || before.compacted != after.compacted
            || !after.holds(before.last)
    }

    fn has_compacted(&self) -> bool {
        self.after.compacted > self.before.compacted && !self.has_received_snapshot
    }

    fn files(&self, moment: usize) -> &Files {
        files_after(&self.effects[..moment], self.files_before)
    }

    fn restart(&self, moment: usize, loss: Loss) -> Verdict<View> {
        self.identity.restart(self.files(moment).after(loss), self.history)
    }

    /// Returns the duty to blame for a log that differs from the node's.
    pub(super) fn log_duty(&self) -> Duty {
        if self.has_received_snapshot {
            Duty::StoreSnapshot
        } else if !self.after.holds(self.before.last) {
            Duty::TruncateConflicts
        } else if self.has_compacted() || self.after.last == self.before.last {
            Duty::CompactSafely
        } else {
            Duty::StoreEntries
        }
    }

    /// Names the duty for data that the files lack, synced or not.
    fn unwritten(&self, moment: usize, neglect: Neglect) -> Neglect {
        let duty = match neglect.duty {
            Some(duty @ (Duty::StoreMembers | Duty::RestoreAtStart | Duty::BootstrapOnce)) => duty,
            _ if self.files(moment).has_torn_append() => Duty::DropTornWrite,
            duty => duty.unwrap_or(self.log_duty()),
        };
        neglect.blame(duty)
    }

    /// Names the duty for data that only the synced files lack.
    fn unsynced(&self, moment: usize, neglect: Neglect) -> Neglect {
        let what = format!("{}. Not synced: {}", neglect.what, self.files(moment).unsynced().join(", "));
        Neglect { duty: Some(if self.has_inherited_changes { Duty::SyncAtStart } else { Duty::Sync }), what }
    }

    /// Checks that everything is durable at the end. `stored` is the restart from the last synced files.
    pub(super) fn check_end(&self, stored: &mut Option<View>) -> Verdict {
        let (end, change) = (self.effects.len(), self.history.at(self.after.applied).change);
        let known = stored.take().filter(|_| self.files(end).syncs == self.files_before.syncs);
        let view = known.map_or_else(|| self.restart(end, Loss::All), Ok);
        let Err(neglect) = view.and_then(|view| stored.insert(view).equals(self.after, change)) else {
            return Ok(());
        };
        self.check_written()?;
        Err(self.unsynced(end, neglect).when("has finished its turn. Restarted from its synced files, it"))
    }

    /// Checks that everything is written at the end, synced or not.
    fn check_written(&self) -> Verdict {
        let (end, change) = (self.effects.len(), self.history.at(self.after.applied).change);
        self.restart(end, Loss::Nothing).and_then(|view| view.equals(self.after, change)).map_err(|neglect| {
            self.unwritten(end, neglect)
                .when("has finished its turn. Restarted from all that it has written, it")
        })
    }

    /// Checks that each vote and acknowledgement was durable when it was sent.
    pub(super) fn check_messages(&self) -> Verdict {
        let syncs = self.files(self.effects.len()).syncs;
        // `check_end` covers the messages after the last sync.
        for (moment, effect) in
            self.effects.iter().enumerate().take_while(|(at, _)| self.files(*at).syncs < syncs)
        {
            let Effect::Send(message) = effect else { continue };
            let Some((state, index)) = promise(message) else { continue };
            let keeps = |view: View| {
                view.remembers(state)?;
                // The leader of a later term may have replaced the entry.
                let entry = self.after.position(index).filter(|_| self.after.hard_state.term == state.term);
                require!(entry.is_none_or(|it| view.holds(it)), None, "lacks the entry at index {index}");
                Ok(())
            };
            let Err(neglect) = self.restart(moment, Loss::All).and_then(keeps) else { continue };
            // A later compaction rewrites the files, and so can hide a faulty write from `check_end`.
            let files = self.files(moment);
            let follows_write = files.syncs > self.files_before.syncs && files.unsynced().is_empty();
            let neglect = if self.has_compacted() && follows_write {
                self.unwritten(moment, neglect)
            } else {
                neglect.blame(Duty::PersistBeforeSend)
            };
            return Err(
                neglect.when(format!("{effect}. Restarted from the files that were synced by then, it"))
            );
        }
        Ok(())
    }

    /// Checks that the node survives a crash after this number of effects.
    pub(super) fn check_crash(&self, moment: usize, seed: u64) -> Verdict {
        let survives = |loss| self.restart(moment, loss)?.is_between(self.before, self.after);
        let when = |how| format!("may {how} after operation {moment} of its turn. Restarted, it");
        if let Err(neglect) = survives(Loss::Nothing) {
            self.check_written()?;
            return Err(neglect.blame(self.order_duty(moment)).when(when("be killed")));
        }
        let files = self.files(moment);
        if files.unsynced().is_empty() {
            return Ok(());
        }
        let Err(neglect) = survives(Loss::Torn(seed)) else { return Ok(()) };
        survives(Loss::Some(seed)).map_err(|neglect| self.unsynced(moment, neglect).when(when("crash")))?;
        let neglect = if files.has_renamed_unsynced_file() {
            self.unsynced(moment, neglect)
        } else if files.after(Loss::Torn(seed)).has_torn_append() && is_own_error(&neglect) {
            neglect.blame(Duty::DropTornWrite)
        } else {
            neglect.blame(self.order_duty(moment))
        };
        Err(neglect.when(when("crash and tear a write")))
    }

    /// Returns the duty to blame for files that are inconsistent at a moment.
    fn order_duty(&self, moment: usize) -> Duty {
        let was_complete =
            |at| self.restart(at, Loss::Nothing).and_then(|it| it.equals(self.after, Index::ZERO)).is_ok();
        if self.files(moment).has_torn_append() && self.after.last != self.before.last {
            Duty::DropTornWrite
        } else if self.has_compacted() && (0..moment).any(was_complete) {
            Duty::CompactSafely
        } else {
            Duty::WriteInOrder
        }
    }
}

/// Returns the term, the vote and the last index that a message promises to remember.
fn promise(message: &Message) -> Option<(HardState, Index)> {
    let (vote, index) = match message.body {
        Body::RequestVote(_) => (Some(message.from), Index::ZERO),
        Body::RequestVoteReply(VoteReply::Granted | VoteReply::Provisional) => {
            (Some(message.to), Index::ZERO)
        }
        Body::AppendEntriesReply(
            AppendEntriesReply::Accepted { index } | AppendEntriesReply::AcceptedProvisionally { index },
        ) if !index.is_zero() => (None, index),
        _ => return None,
    };
    Some((HardState { term: message.term, vote, ..HardState::default() }, index))
}
