//! The commands that a state machine applies in one transaction.

use std::fmt;
use std::io;

use bytes::Bytes;
use raft_proto::{Index, LogPosition};

use super::codec::Codec;
use super::envelope::Envelope;
use super::record::{Bookmark, Record};
use super::sessions::{Seen, Sessions};
use crate::request::write::{Answer, WriteError};

/// A committed command.
pub(crate) struct Command<T> {
    pub(crate) position: LogPosition,
    pub(crate) bytes: Bytes,
    /// The number of the write that waits for it on this node, and its caller.
    pub(crate) caller: Option<(u64, Answer<T>)>,
}

/// Committed commands for [`DurableMachine::apply`](crate::DurableMachine::apply). They have about 1 MiB in
/// all, unless a single one is larger. A batch without commands only moves the applied index.
pub struct Batch<'a, T> {
    commands: &'a [Command<T>],
    sessions: &'a mut Sessions,
    codec: Option<Codec<T>>,
    /// Taken when the batch runs.
    bookmark: Option<Bookmark>,
    outputs: Vec<Result<T, WriteError>>,
}

impl<T> fmt::Debug for Batch<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batch").field("commands", &self.commands.len()).finish_non_exhaustive()
    }
}

impl<'a, T> Batch<'a, T> {
    pub(crate) fn new(
        commands: &'a [Command<T>],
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
        }
    }

    /// Calls `apply` for each command and its index, in order, except for those that repeat an earlier
    /// `write_once`. Returns the records to store in the same transaction.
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
        records.push(bookmark.encode());
        Ok(records)
    }

    /// Runs the batch for a state machine that stores no records.
    pub(super) fn run_in_memory<E>(
        &mut self,
        apply: impl FnMut(Index, &Bytes) -> Result<T, E>,
    ) -> Result<(), E> {
        self.bookmark = None;
        self.each(apply)?;
        self.sessions.forget_changes();
        Ok(())
    }

    fn each<E>(&mut self, mut apply: impl FnMut(Index, &Bytes) -> Result<T, E>) -> Result<(), E> {
        for Command { position: LogPosition { index, .. }, bytes, .. } in self.commands {
            let once = self.codec.as_ref().and_then(|codec| Some((codec, Envelope::open(bytes)?)));
            let Some((codec, (envelope, command))) = once else {
                self.outputs.push(Ok(apply(*index, bytes)?));
                continue;
            };
            self.outputs.push(match self.sessions.look_up(envelope, &command) {
                Seen::New => {
                    let output = apply(*index, &command)?;
                    self.sessions.note(envelope, &command, *index, (codec.encode)(&output));
                    Ok(output)
                }
                Seen::Repeated(output) => (codec.decode)(output).ok_or(WriteError::Expired(
                    "the write was applied before, but its output can't be decoded",
                )),
                Seen::Reused => Err(WriteError::IdReused),
                Seen::Expired(why) => Err(WriteError::Expired(why)),
            });
        }
        Ok(())
    }

    /// Returns the commands as the state machine sees them.
    pub(super) fn commands(&self) -> impl Iterator<Item = (Index, Bytes)> {
        self.commands.iter().map(|Command { position, bytes, .. }| {
            let inner = self.codec.as_ref().and_then(|_| Envelope::open(bytes));
            (position.index, inner.map_or_else(|| bytes.clone(), |(_, command)| command))
        })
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
