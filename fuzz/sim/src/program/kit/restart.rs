//! Starts copies of a node, to see what its files are worth.

use std::num::NonZeroU64;

use fastrand::Rng;
use raft_core::{AppendEntries, Body, HeartbeatReply, Index, LogPosition, Message, NodeId, Storage};

use super::contents::Loss;
use super::contract;
use super::duty::{Cause, Duty, Neglect, Verdict, require};
use super::event_loop::{EventLoop, Input};
use super::files::Files;
use super::guard::{caught, discard, guarded};
use super::history::History;
use super::io::Io;
use super::recorder::{DiskFault, SharedRecorder};
use super::threads::drain;
use super::view::View;
use crate::members::Members;

/// The number of places at which the files of a node are damaged, one at a time.
const DAMAGES: usize = 8;

/// The operator's knowledge of a node.
#[derive(Clone, Copy)]
pub(super) struct Identity {
    pub(super) id: NodeId,
    /// Whether the node is an initial voter with its first disk.
    pub(super) is_initial: bool,
    /// The most bytes that [`Io::limit`] returns.
    pub(super) limit: u64,
}

/// Starts a copy whose effects are dropped.
fn copy<L: EventLoop>(io: Io) -> Verdict<L> {
    io.recorder().is_copy = true;
    guarded(|| L::start(io))
}

impl Identity {
    pub(super) fn io(self, seed: u64, files: Files) -> Io {
        let is_new_cluster = self.is_initial && files.is_empty();
        Io {
            id: self.id,
            seed,
            is_new_cluster,
            limit: self.limit,
            recorder: SharedRecorder::new(files, seed),
        }
    }

    /// Starts a copy and examines it.
    pub(super) fn restart<L: EventLoop>(self, files: Files, history: &History<L>) -> Verdict<View> {
        let program = copy(self.io(0, files))?;
        caught(|| self.examine(&program, history).inspect(|_| discard(program)))
    }

    /// Starts a copy after an unfinished first start. The operator may have to repeat the bootstrap.
    pub(super) fn resume<L: EventLoop>(self, files: Files, history: &History<L>) -> Verdict<View> {
        let repeated = Io { is_new_cluster: self.is_initial, ..self.io(0, files.clone()) };
        self.restart(files, history).or_else(|_| caught(|| self.examine(&copy(repeated)?, history)))
    }

    /// Checks that a copy that gets an error of the disk doesn't start as if it had got none.
    pub(super) fn check_failing_start<L: EventLoop>(
        self,
        files: &Files,
        history: &History<L>,
        rng: &mut Rng,
    ) -> Verdict {
        let io = self.io(rng.u64(..), files.clone());
        let fault = [DiskFault::Sync, DiskFault::DirectorySync, DiskFault::Write, DiskFault::Full]
            [rng.u32(0..4) as usize];
        io.recorder().fault = Some((fault, rng.u32(0..6).saturating_sub(2)));
        let Ok(mut program) = copy::<L>(io.clone()) else { return Ok(()) };
        if !io.recorder().has_failed || guarded(|| drain(&mut program)).is_err() {
            return Ok(());
        }
        let left = io.recorder().files.after(Loss::All);
        self.restart(left, history).and_then(|it| it.equals(&View::of(program.node()), Index::ZERO)).map_err(
            |it| {
                let when =
                    "may get an error of the disk at its start, and continues. Restarted after a crash, it";
                it.blame(Duty::StopOnWriteError).when(when)
            },
        )
    }

    /// Checks that a node that has just started agrees with the history.
    pub(super) fn examine<L: EventLoop>(self, program: &L, history: &History<L>) -> Verdict<View> {
        let (node, view) = (program.node(), View::of(program.node()));
        history.check_log(node, view.position(view.compacted).unwrap_or_default()).map_err(|it| {
            let advice = "It has no members: begin the log with a snapshot, or join with the initial voters";
            if L::VOUCHES && node.membership().is_empty() {
                it.blame(Duty::StoreMembers).note(advice)
            } else {
                it
            }
        })?;
        history.check_committed(view.position(view.hard_state.commit).unwrap_or_default()).map_err(|it| {
            let is_ahead = node.storage().initial_state().is_ok_and(|it| it.hard_state.commit < view.applied)
                && view.applied > view.compacted;
            if is_ahead { Neglect { cause: Cause::StateAhead, ..it } } else { it }
        })?;
        history.check_state(program, Duty::RestoreAtStart)?;
        let members = Members::of(node.membership());
        if self.is_initial || !view.applied.is_zero() {
            history.check_members(members, view.applied, Duty::StoreMembers)?;
        } else if !L::VOUCHES {
            require!(
                members.all().is_empty(),
                Duty::BootstrapOnce,
                "has ({members}) like a node of a new cluster, although it joins or has lost its disk"
            );
        }
        contract::check_start(node.storage(), history)?;
        Ok(view)
    }

    /// Checks that the node's seed depends on the lent one, and on nothing else.
    pub(super) fn check_seed<L: EventLoop>(self, files: &Files) -> Verdict {
        let seed =
            |lent| copy::<L>(self.io(lent, files.clone())).map(|copy| copy.node().inspect().config().seed);
        let first = seed(1)?;
        require!(
            first != seed(u64::MAX)?,
            Duty::NewSeed,
            "has the seed {first} at each start, whatever `Io::seed` returns"
        );
        require!(first == seed(1)?, None, "has a seed that makes runs unrepeatable: use `Io::seed` in tests");
        Ok(())
    }

    /// Checks that a copy with a damaged file doesn't start as if it had forgotten nothing.
    pub(super) fn check_damage<L: EventLoop>(
        self,
        files: &Files,
        running: &View,
        history: &History<L>,
        rng: &mut Rng,
    ) -> Verdict {
        // Damage in the last write looks like a torn write. The copy may then forget data, but invent none.
        for is_settled in [true, false].into_iter().cycle().take(DAMAGES) {
            let Some((files, place)) = files.damaged(is_settled, rng) else { continue };
            let verdict = caught(|| {
                Ok(match copy::<L>(self.io(0, files)) {
                    Ok(copy) if View::of(copy.node()).is_full => {
                        self.examine(&copy, history).and_then(|view| {
                            let (term, real) = (view.hard_state.term, running.hard_state.term);
                            require!(term <= real, None, "has term {term} instead of {real}");
                            if is_settled { view.is_between(running, running, running.last) } else { Ok(()) }
                        })
                    }
                    // The loop has dropped data. The core noticed it this time, but can't always.
                    Err(neglect) if is_settled && neglect.cause == Cause::LostData => Err(neglect),
                    Ok(_) | Err(_) => Ok(()),
                })
            });
            // A panic stops the node too.
            verdict.unwrap_or(Ok(())).map_err(|neglect| {
                let neglect =
                    neglect.note("If your files have no checksums, set `EventLoop::CHECKSUMS` to false");
                neglect.blame(Duty::RefuseDamage).when(format!("overlooks a flipped bit in {place}, and"))
            })?;
        }
        Ok(())
    }

    /// Sends a node that the run no longer needs a reply from a stranger, and then a fatal message.
    pub(super) fn check_step_errors<L: EventLoop>(self, program: &mut L) -> Verdict {
        let (term, commit) = (program.node().term().next(), program.node().commit_index());
        let Some(peer) = program.node().membership().members().into_iter().find(|id| *id != self.id) else {
            return Ok(());
        };
        let mut deliver = |from, term, body| {
            let input = Input::Message(Message { from, to: self.id, term, body });
            guarded(|| program.handle(input).and_then(|()| drain(program)))
        };
        deliver(NonZeroU64::MAX.into(), term.prev(), Body::HeartbeatReply(HeartbeatReply::default()))
            .map_err(|neglect| {
                neglect.blame(Duty::StopOnFatalError).when("gets an error from `step` that isn't fatal, and")
            })?;
        let append = AppendEntries { prev: LogPosition::new(term, commit), ..AppendEntries::default() };
        require!(
            L::VOUCHES || deliver(peer, term, Body::AppendEntries(append)).is_err(),
            Duty::StopOnFatalError,
            "continues after `step` has returned `ConflictsWithCommitted`"
        );
        Ok(())
    }
}
