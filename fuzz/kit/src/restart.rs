//! Starts copies of a node, to see what its files are worth.

use std::num::NonZeroU64;
use std::rc::Rc;

use fastrand::Rng;
use raft_core::{AppendEntries, Body, HeartbeatReply, Index, LogPosition, Message, NodeId, Storage};

use crate::checked::Checked;
use crate::contents::Loss;
use crate::contract;
use crate::duty::{Cause, Duty, Neglect, Verdict, require};
use crate::event_loop::{EventLoop, Input};
use crate::files::Files;
use crate::guard::{caught, discard, guarded};
use crate::hash::mix_all;
use crate::history::History;
use crate::io::Io;
use crate::members::Members;
use crate::recorder::{DiskFault, SharedRecorder};
use crate::threads::drain;
use crate::view::View;

/// The operator's knowledge of a node.
#[derive(Clone)]
pub(crate) struct Identity {
    pub(crate) id: NodeId,
    /// Whether the node is an initial voter with its first disk.
    pub(crate) is_initial: bool,
    /// The most bytes that [`Io::limit`] returns.
    pub(crate) limit: u64,
    pub(crate) checked: Rc<Checked>,
}

/// Starts a copy whose effects are dropped.
fn copy<L: EventLoop>(io: Io) -> Verdict<L> {
    io.recorder().is_copy = true;
    guarded(|| L::start(io))
}

impl Identity {
    pub(crate) fn io(&self, seed: u64, files: Files) -> Io {
        let is_new_cluster = self.is_initial && files.is_empty();
        Io {
            id: self.id,
            seed,
            is_new_cluster,
            limit: self.limit,
            directory: "".into(),
            recorder: SharedRecorder::new(files, seed),
        }
    }

    /// Hashes everything that a copy can see, except for its seed.
    fn digest(&self, files: &Files) -> u64 {
        mix_all([files.digest(), self.id.get(), self.is_initial.into(), self.limit])
    }

    /// Starts a copy and examines it.
    pub(crate) fn restart<L: EventLoop>(&self, files: Files, history: &History<L>) -> Verdict<View> {
        let key = self.digest(&files);
        let restart = || {
            let io = self.io(0, files);
            let program = copy(io.clone())?;
            caught(|| self.examine(&program, history).inspect(|_| discard(program, &io)))
        };
        self.checked.view(key, |view| history.digest(view), restart)
    }

    /// Starts a copy after an unfinished first start. The operator may have to repeat the bootstrap.
    pub(crate) fn resume<L: EventLoop>(&self, files: Files, history: &History<L>) -> Verdict {
        self.checked.once(self.digest(&files), || {
            let repeated = Io { is_new_cluster: self.is_initial, ..self.io(0, files.clone()) };
            self.restart(files, history)
                .or_else(|_| caught(|| self.examine(&copy(repeated)?, history)))
                .map(drop)
        })
    }

    /// Checks that a copy that gets an error of the disk doesn't start as if it had got none.
    pub(crate) fn check_failing_start<L: EventLoop>(
        &self,
        files: &Files,
        history: &History<L>,
        seed: u64,
    ) -> Verdict {
        self.checked.once(mix_all([self.digest(files), seed]), || self.fail_start(files, history, seed))
    }

    fn fail_start<L: EventLoop>(&self, files: &Files, history: &History<L>, seed: u64) -> Verdict {
        let mut rng = Rng::with_seed(seed);
        let io = self.io(rng.u64(..), files.clone());
        let fault = [DiskFault::Sync, DiskFault::DirectorySync, DiskFault::Write, DiskFault::Full]
            [rng.u32(0..4) as usize];
        io.recorder().fault = Some((fault, rng.u32(0..6).saturating_sub(2)));
        let Ok(mut program) = copy::<L>(io.clone()) else { return Ok(()) };
        if !io.recorder().has_failed || guarded(|| drain(&mut program, &io)).is_err() {
            discard(program, &io);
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
    pub(crate) fn examine<L: EventLoop>(&self, program: &L, history: &History<L>) -> Verdict<View> {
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
    pub(crate) fn check_seed<L: EventLoop>(&self, files: &Files) -> Verdict {
        let seed =
            |lent| copy::<L>(self.io(lent, files.clone())).map(|copy| copy.node().inspect().config().seed);
        self.checked.once(files.is_empty().into(), || {
            let first = seed(1)?;
            require!(
                first != seed(u64::MAX)?,
                Duty::NewSeed,
                "has the seed {first} at each start, whatever `Io::seed` returns"
            );
            require!(
                first == seed(1)?,
                None,
                "has a seed that makes runs unrepeatable: use `Io::seed` in tests"
            );
            Ok(())
        })
    }

    /// Checks that two copies with a damaged file don't start as if they had forgotten nothing.
    pub(crate) fn check_damage<L: EventLoop>(
        &self,
        files: &Files,
        running: &View,
        history: &History<L>,
        rng: &mut Rng,
    ) -> Verdict {
        // Damage in the last write looks like a torn write. The copy may then forget data, but invent none.
        for is_settled in [true, false] {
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
    pub(crate) fn check_step_errors<L: EventLoop>(&self, program: &mut L, io: &Io) -> Verdict {
        let (term, commit) = (program.node().term().next(), program.node().commit_index());
        let Some(peer) = program.node().membership().members().into_iter().find(|id| *id != self.id) else {
            return Ok(());
        };
        let mut deliver = |from, term, body| {
            let input = Input::Message(Message { from, to: self.id, term, body });
            guarded(|| program.handle(input).and_then(|()| drain(program, io)))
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
