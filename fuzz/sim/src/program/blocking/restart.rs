//! Starts copies of a node, to see what its files are worth.

use std::num::NonZeroU64;

use fastrand::Rng;
use raft_core::{AppendEntries, Body, HeartbeatReply, LogPosition, Message, NodeId};

use super::duty::{Duty, Verdict, require};
use super::event_loop::{EventLoop, Input};
use super::files::Files;
use super::guard::{guarded, lacks_stored_data};
use super::history::History;
use super::io::Io;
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
}

impl Identity {
    pub(super) fn io(self, seed: u64, files: Files) -> Io {
        Io::new(self.id, seed, self.is_initial && files.is_empty(), files)
    }

    /// Starts a copy whose effects are dropped.
    fn copy<L: EventLoop>(self, seed: u64, files: Files) -> Verdict<L> {
        guarded(|| L::start(self.io(seed, files)))
    }

    /// Starts a copy and examines it.
    pub(super) fn restart<L: EventLoop>(self, files: Files, history: &History<L>) -> Verdict<View> {
        self.examine(&self.copy(0, files)?, history)
    }

    /// Checks that a node that has just started agrees with the history.
    pub(super) fn examine<L: EventLoop>(self, program: &L, history: &History<L>) -> Verdict<View> {
        let (node, view) = (program.node(), View::of(program.node()));
        history.check_log(node, view.position(view.compacted).unwrap_or_default())?;
        history.check_committed(view.position(view.hard_state.commit).unwrap_or_default())?;
        let members = Members::of(node.membership());
        if self.is_initial || !view.applied.is_zero() {
            history.check_members(members, view.applied, Duty::StoreMembers)?;
        } else {
            require!(
                members.all().is_empty(),
                Duty::BootstrapOnce,
                "has ({members}) like a node of a new cluster, although it joins or has lost its disk"
            );
        }
        history.check_state(program, Duty::RestoreAtStart)?;
        Ok(view)
    }

    /// Checks that the node's seed depends on the lent one, and on nothing else.
    pub(super) fn check_seed<L: EventLoop>(self, files: &Files) -> Verdict {
        let seed = |lent| self.copy::<L>(lent, files.clone()).map(|copy| copy.node().inspect().config().seed);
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
            let verdict = match self.copy::<L>(0, files) {
                Ok(copy) if View::of(copy.node()).is_full => self.examine(&copy, history).and_then(|view| {
                    let (term, real) = (view.hard_state.term, running.hard_state.term);
                    require!(term <= real, None, "has term {term} instead of {real}");
                    if is_settled { view.is_between(running, running) } else { Ok(()) }
                }),
                // The loop has dropped data. The core noticed it this time, but can't always.
                Err(neglect) if is_settled && lacks_stored_data(&neglect) => Err(neglect),
                Ok(_) | Err(_) => Ok(()),
            };
            verdict.map_err(|mut neglect| {
                neglect.what += ". If your files have no checksums, set `EventLoop::CHECKSUMS` to false";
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
            guarded(|| program.handle(input).and_then(|()| program.work()))
        };
        deliver(NonZeroU64::MAX.into(), term.prev(), Body::HeartbeatReply(HeartbeatReply::default()))
            .map_err(|neglect| {
                neglect.blame(Duty::StopOnFatalError).when("gets an error from `step` that isn't fatal, and")
            })?;
        let append = AppendEntries { prev: LogPosition::new(term, commit), ..AppendEntries::default() };
        require!(
            deliver(peer, term, Body::AppendEntries(append)).is_err(),
            Duty::StopOnFatalError,
            "continues after `step` has returned `ConflictsWithCommitted`"
        );
        Ok(())
    }
}
