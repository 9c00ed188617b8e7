//! Checks what a turn has written, and names the duty.
//!
//! A restart that lacks something doesn't tell why. So the check is repeated with milder crashes. If even
//! all files at the end of the turn lack it, it was never stored. If only the synced ones do, a sync is
//! missing. If only those of an earlier moment do, the order is wrong.

use std::cell::RefCell;

use raft_core::{AppendEntriesReply, Body, HardState, Index, LogPosition, Message, VoteReply};

use crate::contents::{Contents, Loss};
use crate::duty::{Cause, Duty, Neglect, Verdict, require};
use crate::event_loop::EventLoop;
use crate::evidence::show_crash;
use crate::files::Files;
use crate::history::History;
use crate::recorder::Effect;
use crate::restart::Identity;
use crate::view::View;

/// A finished turn of a node.
pub(crate) struct Turn<'a, L: EventLoop> {
    pub(crate) identity: &'a Identity,
    pub(crate) history: &'a History<L>,
    /// The node when it was last idle.
    pub(crate) before: &'a View,
    pub(crate) after: &'a View,
    /// The last entry that must be durable throughout the turn.
    pub(crate) kept: LogPosition,
    pub(crate) files_before: &'a Files,
    pub(crate) effects: &'a [Effect],
    /// The last restart from synced files, and their number of syncs.
    pub(crate) stored: &'a RefCell<Option<(u64, View)>>,
    pub(crate) is_idle: bool,
    pub(crate) has_received_snapshot: bool,
    pub(crate) has_truncated: bool,
    /// Whether writes have waited for the background since the node was last idle.
    pub(crate) has_queued: bool,
    /// The number of syncs before the node last had something to sync.
    pub(crate) syncs_before: u64,
    /// Returns whether the `Storage` is the loop's own, and has the node's hard state.
    pub(crate) is_in_database: &'a dyn Fn() -> bool,
    /// Whether changes of a killed process are still unsynced.
    pub(crate) has_inherited_changes: bool,
}

/// Returns the files after some effects.
pub(crate) fn files_after<'a>(effects: &'a [Effect], before: &'a Files) -> &'a Files {
    let files = |effect: &'a Effect| if let Effect::Disk(_, files) = effect { Some(files) } else { None };
    effects.iter().rev().find_map(files).unwrap_or(before)
}

impl<L: EventLoop> Turn<'_, L> {
    /// Returns whether the turn has done more than to append and commit entries.
    pub(crate) fn is_unusual(&self) -> bool {
        let Turn { before, after, .. } = self;
        HardState { commit: after.hard_state.commit, ..before.hard_state } != after.hard_state
            || before.compacted != after.compacted
            || self.has_truncated
            || self.history.at(after.hard_state.commit).change > before.applied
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

    /// Restarts from the synced files, which must work at any moment.
    fn durable(&self, moment: usize) -> Verdict<View> {
        let syncs = self.files(moment).syncs;
        let known = self.stored.take().filter(|(known, _)| *known == syncs).map(|(_, view)| view);
        let view = known.map_or_else(|| self.restart(moment, Loss::All), Ok)?;
        self.stored.replace(Some((syncs, view.clone())));
        Ok(view)
    }

    /// Returns the duty to blame for a log that differs from the node's.
    pub(crate) fn log_duty(&self) -> Duty {
        if self.has_received_snapshot {
            Duty::StoreSnapshot
        } else if self.has_truncated {
            Duty::TruncateConflicts
        } else if self.has_compacted() || self.after.last == self.before.last {
            Duty::CompactSafely
        } else {
            Duty::StoreEntries
        }
    }

    /// Names the duty for data that the files lack, synced or not.
    fn unwritten(&self, moment: usize, neglect: Neglect) -> Neglect {
        let files = self.files(moment);
        let duty = match neglect.duty {
            Some(Duty::RestoreAtStart)
                if neglect.cause == Cause::StateBehind && self.has_received_snapshot =>
            {
                Duty::StoreSnapshot
            }
            Some(duty @ (Duty::RestoreAtStart | Duty::BootstrapOnce | Duty::StorageContract)) => duty,
            _ if (self.is_in_database)()
                && (files.syncs == self.syncs_before || files.has_unsynced_commit())
                && neglect.cause == Cause::Check =>
            {
                return only_in_storage(neglect);
            }
            Some(Duty::StoreMembers) if (self.is_in_database)() => {
                return neglect.note("If they are in a database, its commit must be durable");
            }
            Some(Duty::StoreMembers) => Duty::StoreMembers,
            _ if files.any(Contents::has_torn_append) => Duty::DropTornWrite,
            // The last compaction has removed a file, which the synced directory has hidden so far.
            None if neglect.cause == Cause::LostData
                && self.files_before.has_unsynced_names()
                && self.log_duty() == Duty::StoreEntries =>
            {
                Duty::CompactSafely
            }
            duty => duty.unwrap_or(self.log_duty()),
        };

        let is_plain = matches!(duty, Duty::StoreHardState | Duty::StoreEntries);
        neglect.blame(if is_plain && self.has_queued { Duty::KeepWriteOrder } else { duty })
    }

    /// Names the duty for data that only the synced files lack.
    fn unsynced(&self, moment: usize, neglect: Neglect) -> Neglect {
        let files = self.files(moment);
        let neglect = neglect.note(format!("Not durable: {}", files.unsynced().join(", ")));
        if files.any(Contents::is_stale) {
            let advice = "Data whose sync has failed stays readable, but no later sync writes it. If you \
                          can't copy the file, see `File::drop_cache`";
            return neglect.blame(Duty::SyncAtStart).note(advice);
        }
        let is_replacing = files.has_unsynced_names() || files.has_renamed_unsynced_file();
        let is_mixed = match neglect.duty {
            Some(Duty::RestoreAtStart) => !files.has_renamed_unsynced_file(),
            Some(Duty::StoreMembers) => !is_replacing && !self.before.applied.is_zero(),
            _ => false,
        };
        let duty = match neglect.cause {
            _ if self.has_inherited_changes => Duty::SyncAtStart,
            Cause::NotRestored => Duty::RestoreAtStart,
            Cause::Core if neglect.duty == Some(Duty::CompactSafely) => Duty::CompactSafely,
            Cause::StateBehind if !self.has_received_snapshot && !is_replacing => Duty::CompactSafely,
            Cause::StateAhead if !is_replacing => Duty::ApplyAfterWrite,
            Cause::Check | Cause::Core if is_mixed && !self.has_received_snapshot => Duty::ApplyAtomically,
            Cause::Check if neglect.duty == Some(Duty::RestoreAtStart) && !is_replacing => {
                Duty::RestoreSnapshot
            }
            _ => Duty::Sync,
        };
        neglect.blame(duty)
    }

    /// Checks that a restarted node has all that the running one takes for durable.
    fn check_complete(&self, view: View) -> Verdict {
        if self.is_idle {
            let change = if L::VOUCHES { Index::ZERO } else { self.history.at(self.after.applied).change };
            return view.equals(self.after, change);
        }
        let entry = self.after.position(self.after.durable).unwrap_or_default();
        require!(view.holds(entry), None, "lacks the entry {entry}");
        // The node doesn't count a write with only a vote. `check_messages` covers those.
        let term = HardState { vote: None, ..self.after.hard_state };
        if self.after.is_acknowledged { view.remembers(term) } else { Ok(()) }
    }

    /// Checks that everything that was acknowledged is durable at the end.
    pub(crate) fn check_end(&self) -> Verdict {
        let end = self.effects.len();
        let Err(neglect) = self.durable(end).and_then(|view| self.check_complete(view)) else {
            return Ok(());
        };
        if !self.is_idle {
            self.check_crash(end, Loss::All)?;
            let is_written =
                self.restart(end, Loss::Nothing).and_then(|view| self.check_complete(view)).is_ok();
            let neglect = if is_written {
                self.unsynced(end, neglect)
            } else if self.files(end).has_unsynced_commit() {
                only_in_storage(neglect)
            } else {
                neglect.blame(Duty::AcknowledgeDurable)
            };
            return Err(neglect.when("has acknowledged a write. Restarted from its synced files, it"));
        }
        self.check_written()?;
        Err(self.unsynced(end, neglect).when("has finished its turn. Restarted from its synced files, it"))
    }

    /// Checks that an idle node has written everything, synced or not.
    fn check_written(&self) -> Verdict {
        let end = self.effects.len();
        self.restart(end, Loss::Nothing).and_then(|view| self.check_complete(view)).map_err(|neglect| {
            self.unwritten(end, neglect)
                .when("has finished its turn. Restarted from all that it has written, it")
        })
    }

    /// Checks that each vote and acknowledgement was durable when it was sent.
    pub(crate) fn check_messages(&self) -> Verdict {
        for (moment, effect) in self.effects.iter().enumerate() {
            let Effect::Send(message) = effect else { continue };
            let Some((state, index)) = promise(message) else { continue };
            let keeps = |view: View| {
                view.remembers(state)?;
                // The leader of a later term may have replaced the entry.
                let entry = self.after.position(index).filter(|_| self.after.hard_state.term == state.term);
                require!(entry.is_none_or(|it| view.holds(it)), None, "lacks the entry at index {index}");
                Ok(())
            };
            let Err(neglect) = self.durable(moment).and_then(keeps) else { continue };
            let files = self.files(moment);
            let follows_write = files.syncs > self.files_before.syncs && files.unsynced().is_empty();
            let next = self.effects[moment..].iter().position(|it| matches!(it, Effect::Disk(..)));
            let precedes_sync = next.is_some_and(|at| self.files(moment + at + 1).syncs > files.syncs);
            // A later write can hide a faulty one from `check_end`.
            let neglect = if self.has_compacted() && follows_write && !self.has_queued {
                self.unwritten(moment, neglect)
            } else if !precedes_sync && self.restart(moment, Loss::Nothing).and_then(keeps).is_ok() {
                self.unsynced(moment, neglect)
            } else if !precedes_sync && files.has_unsynced_commit() {
                only_in_storage(neglect)
            } else {
                self.check_crash(moment, Loss::All)?;
                neglect.blame(Duty::PersistBeforeSend)
            };
            return Err(
                neglect.when(format!("{effect}. Restarted from the files that were synced by then, it"))
            );
        }
        Ok(())
    }

    /// Checks that the node survives a crash after this number of effects. Reports the mildest that it
    /// doesn't.
    pub(crate) fn check_crash(&self, moment: usize, loss: Loss) -> Verdict {
        let survives = |loss| self.restart(moment, loss)?.is_between(self.before, self.after, self.kept);
        let Err(neglect) = survives(loss) else { return Ok(()) };
        if self.is_idle {
            self.check_written()?;
        }
        // A crash can expose the files of an earlier moment, for which a missing sync isn't to blame.
        if !matches!(loss, Loss::Nothing) {
            let mut earlier = (1..moment).filter(|at| matches!(self.effects[at - 1], Effect::Disk(..)));
            earlier.try_for_each(|at| self.check_crash(at, Loss::Nothing))?;
        }
        let mut milder = [Loss::Nothing, Loss::All]
            .into_iter()
            .chain((0..8).map(Loss::Some))
            .chain((0..8).map(Loss::Torn));
        let (loss, neglect) =
            milder.find_map(|it| Some((it, survives(it).err()?))).unwrap_or((loss, neglect));
        let files = self.files(moment);
        let is_torn = files.after(loss).any(Contents::has_torn_append);
        let neglect = match loss {
            Loss::All | Loss::Some(_) => self.unsynced(moment, neglect),
            Loss::Torn(_) | Loss::Reordered(_) if files.has_renamed_unsynced_file() => {
                self.unsynced(moment, neglect)
            }
            _ if is_torn && neglect.cause == Cause::Loop => neglect.blame(Duty::DropTornWrite),
            Loss::Reordered(_) if files.has_unsynced_names() => self.unsynced(moment, neglect),
            Loss::Reordered(_) if is_torn => neglect.blame(Duty::DropTornWrite),
            _ => self.disordered(moment, neglect),
        };
        let how = match loss {
            Loss::Nothing => "be killed",
            Loss::All | Loss::Some(_) => "crash",
            Loss::Torn(_) => "crash and tear a write",
            Loss::Reordered(_) => "crash and keep only scattered parts of its unsynced changes",
        };
        let neglect = show_crash(neglect, files, loss);
        Err(neglect.when(format!("may {how} after operation {moment} of its turn. Restarted, it")))
    }

    /// Checks that the node survives a crash after this number of effects of its first start.
    pub(crate) fn check_first_crash(&self, moment: usize, loss: Loss) -> Verdict {
        let Err(neglect) = self.identity.resume(self.files(moment).after(loss), self.history) else {
            return Ok(());
        };
        let (id, effect) = (self.identity.id, &self.effects[moment - 1]);
        let when = format!("Node {id} may crash during its first start, after it {effect}. Restarted, it");
        Err(show_crash(neglect, self.files(moment), loss).blame(Duty::CreateAtomically).when(when))
    }

    /// Names the duty for files that are inconsistent at a moment.
    fn disordered(&self, moment: usize, neglect: Neglect) -> Neglect {
        let was_complete =
            |at| self.restart(at, Loss::Nothing).and_then(|it| it.equals(self.after, Index::ZERO)).is_ok();
        let duty = match (neglect.cause, neglect.duty) {
            (Cause::NotRestored, _) => Duty::RestoreAtStart,
            _ if self.files_before.any(Contents::has_torn_append)
                && self.files(moment).any(Contents::has_torn_append)
                && self.after.last != self.before.last =>
            {
                Duty::DropTornWrite
            }
            (Cause::StateAhead, _) if L::THREADS > 0 || !self.has_received_snapshot => Duty::ApplyAfterWrite,
            _ if self.has_received_snapshot => Duty::WriteInOrder,
            (Cause::StateBehind, _) => Duty::CompactSafely,
            (_, Some(Duty::StoreMembers)) if L::VOUCHES && self.before.applied.is_zero() => {
                Duty::StoreMembers
            }
            (_, Some(Duty::RestoreAtStart)) => Duty::ApplyAtomically,
            // The state is right, but its members are right only once the compaction has stored them.
            (_, Some(Duty::StoreMembers)) if self.has_compacted() => Duty::StoreMembers,
            (_, Some(Duty::StoreMembers)) if self.has_queued => Duty::ApplyAtomically,
            _ if self.has_compacted() && (0..moment).any(was_complete) => Duty::CompactSafely,
            (_, Some(Duty::StoreMembers)) if self.after.applied > self.before.applied => {
                Duty::ApplyAtomically
            }
            _ if self.has_queued => Duty::KeepWriteOrder,
            _ => Duty::WriteInOrder,
        };
        neglect.blame(duty)
    }
}

fn only_in_storage(neglect: Neglect) -> Neglect {
    neglect.blame(Duty::Sync).note("Its `Storage` has the data, but nothing was synced")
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
