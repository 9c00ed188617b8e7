//! The commands that a state machine applies in one transaction.

use std::fmt;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use raft_core::sessions::envelope::Envelope;
use raft_core::sessions::{Expiry, Outcome, Record, Sessions};
use raft_proto::{Index, LogPosition};

use super::codec::Codec;
use super::record::Bookmark;
use super::stopwatch::Stopwatch;
use crate::answer::Answer;
use crate::write::WriteError;

const FORGOTTEN: &str = "the write may have been applied, because the group has forgotten clients \
                         that wrote since it was first sent: raise `remembered_clients`";

/// A committed command.
pub(crate) struct Command {
    pub(crate) position: LogPosition,
    pub(crate) bytes: Bytes,
    /// The number of the write that waits for it on this node, if that is known yet, and its caller.
    pub(crate) caller: Option<(Option<u64>, Answer)>,
}

/// Committed commands for [`DurableMachine::apply`](crate::DurableMachine::apply). They have at most about
/// 1 MiB in all, unless a single one is larger. A batch without commands only moves the applied index.
///
/// A batch ends early once its commands have taken 50 ms, so that reads get their turn. If the rest of
/// `apply` is slow, they get ten times as long as that, and at most 500 ms.
pub struct Batch<'a, T> {
    commands: &'a [Command],
    sessions: &'a mut Sessions,
    codec: Option<Codec<T>>,
    /// Taken when the batch runs.
    bookmark: Option<Bookmark>,
    outputs: Vec<Result<T, WriteError>>,
    stopwatch: Stopwatch,
    /// The time after which no further command begins, and the time that the commands have taken.
    limit: Duration,
    pub(crate) spent: Duration,
    /// The last index that [`check_ahead`](Batch::check_ahead) has passed, here or in an earlier batch.
    pub(crate) checked: Index,
}

impl<T> fmt::Debug for Batch<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batch").field("commands", &self.commands.len()).finish_non_exhaustive()
    }
}

impl<'a, T> Batch<'a, T> {
    pub(crate) fn new(
        commands: &'a [Command],
        sessions: &'a mut Sessions,
        codec: Option<Codec<T>>,
        bookmark: Bookmark,
    ) -> Batch<'a, T> {
        Batch {
            commands,
            sessions,
            codec,
            bookmark: Some(bookmark),
            outputs: Vec::with_capacity(commands.len()),
            stopwatch: Stopwatch::Simulated(Duration::ZERO),
            limit: Duration::MAX,
            spent: Duration::ZERO,
            checked: Index::ZERO,
        }
    }

    pub(crate) fn within(self, limit: Duration, stopwatch: Stopwatch, checked: Index) -> Batch<'a, T> {
        Batch { limit, stopwatch, checked, ..self }
    }

    /// Calls `apply` for each command and its index, in order, except for those that repeat an earlier
    /// `write_once`. Returns the records to store in the same transaction. The one with the key 0 says up to
    /// which index the machine has applied the log, and whose log that is.
    ///
    /// The callers get the outputs after [`DurableMachine::apply`](crate::DurableMachine::apply) has
    /// returned.
    ///
    /// # Errors
    /// Returns the first error of `apply`, or an error if the batch has run before.
    pub fn run(&mut self, apply: impl FnMut(Index, &Bytes) -> io::Result<T>) -> io::Result<Vec<Record>> {
        let bookmark = self.bookmark.take().ok_or_else(|| io::Error::other("a batch can run only once"))?;
        self.each(apply)?;
        let mut records = self.sessions.take_changes();
        let position = self.commands.last().map_or(bookmark.position, |last| last.position);
        records.push(Bookmark { position, ..bookmark }.encode());
        Ok(records)
    }

    /// Runs the batch for a state machine that stores no records.
    pub(super) fn run_in_memory<E>(
        &mut self,
        apply: impl FnMut(Index, &Bytes) -> Result<T, E>,
    ) -> Result<(), E> {
        self.bookmark = None;
        self.each(apply)
    }

    fn each<E>(&mut self, mut apply: impl FnMut(Index, &Bytes) -> Result<T, E>) -> Result<(), E> {
        let start = self.stopwatch.elapsed(0);
        for (done, Command { position: LogPosition { index, .. }, bytes, .. }) in
            self.commands.iter().enumerate()
        {
            if done > 0 && self.stopwatch.elapsed(done) - start >= self.limit {
                self.commands = &self.commands[..done];
                break;
            }
            let Some(codec) = self.codec.as_ref().filter(|_| Envelope::open(bytes).is_some()) else {
                self.outputs.push(Ok(apply(*index, bytes)?));
                continue;
            };
            let mut applied = None;
            let outcome = self.sessions.try_apply_with_any_since(*index, bytes, |command| {
                apply(*index, command).map(|output| (codec.encode)(applied.insert(output)))
            })?;
            self.outputs.push(match outcome {
                Outcome::Applied(output) | Outcome::Repeated(output) => {
                    applied.or_else(|| (codec.decode)(&output)).ok_or(WriteError::Expired(
                        "the write was applied before, but its output can't be decoded",
                    ))
                }
                Outcome::Reused => Err(WriteError::IdReused),
                Outcome::Expired(Expiry::Forgotten) => Err(WriteError::Expired(FORGOTTEN)),
                Outcome::Expired(why) => Err(WriteError::Expired(why.as_str())),
            });
        }
        self.spent += self.stopwatch.elapsed(self.commands.len()) - start;
        Ok(())
    }

    /// Checks the commands before the batch runs. Leaves out those for which there is no time.
    pub(super) fn check_ahead<E>(&mut self, check: impl Fn(Index, &Bytes) -> Result<(), E>) -> Result<(), E> {
        let start = self.stopwatch.elapsed(0);
        let first = self.commands.partition_point(|command| command.position.index <= self.checked);
        for (done, Command { position, bytes, .. }) in self.commands.iter().enumerate().skip(first) {
            if self.spent >= self.limit {
                self.commands = &self.commands[..done];
                break;
            }
            let inner = self.codec.as_ref().and_then(|_| Envelope::open(bytes));
            check(position.index, inner.as_ref().map_or(bytes, |(_, command)| command))?;
            (self.checked, self.spent) = (position.index, self.stopwatch.elapsed(0) - start);
        }
        Ok(())
    }

    /// Returns the position of the last command that belongs to the batch.
    pub(crate) fn last(&self) -> Option<LogPosition> {
        self.commands.last().map(|last| last.position)
    }

    /// Returns the index of the command at which the batch has stopped, if it has stopped at one.
    pub(crate) fn interrupted_at(&self) -> Option<Index> {
        self.commands.get(self.outputs.len()).filter(|_| self.bookmark.is_none()).map(|it| it.position.index)
    }

    /// Returns the result of each command, or `None` if the batch hasn't run to its end.
    pub(crate) fn finish(self) -> Option<Vec<Result<T, WriteError>>> {
        (self.bookmark.is_none() && self.outputs.len() == self.commands.len()).then_some(self.outputs)
    }
}
