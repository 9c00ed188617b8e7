//! The caller of a write, without the type of its output. Any part can fail a write, but only the applier
//! can answer with an output.

use std::any::Any;

use bytes::Bytes;
use futures_channel::oneshot::{self, Canceled, Receiver, Sender};

use crate::write::{Applied, Write, WriteError};

pub(crate) type WriteResult<T> = Result<Applied<T>, WriteError>;

trait AnySender: Any + Send + Sync {
    fn is_closed(&self) -> bool;
    fn fail(self: Box<Self>, error: WriteError) -> bool;
}

impl<T: Send + 'static> AnySender for Sender<WriteResult<T>> {
    fn is_closed(&self) -> bool {
        self.is_canceled()
    }

    fn fail(self: Box<Self>, error: WriteError) -> bool {
        self.send(Err(error)).is_ok()
    }
}

/// Receives the outcome of a write.
pub(crate) struct Answer(Box<dyn AnySender>);

impl Answer {
    /// Returns an answer for which no caller waits.
    pub(crate) fn closed() -> Answer {
        Answer::kept::<()>().0
    }

    /// Returns an answer whose outcome is kept for a caller that isn't known yet.
    pub(crate) fn kept<T: Send + 'static>() -> (Answer, Box<dyn KeptOutput>) {
        let (sender, receiver) = oneshot::channel::<WriteResult<T>>();
        (Answer(Box::new(sender)), Box::new(receiver))
    }

    /// Returns whether the caller has stopped waiting.
    pub(crate) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// Ends the write with an error. Returns whether the caller was still waiting.
    pub(crate) fn fail(self, error: WriteError) -> bool {
        self.0.fail(error)
    }

    /// Ends the write. `T` is the output of the group's state machine.
    pub(crate) fn send<T: 'static>(self, result: WriteResult<T>) {
        let sender: Box<dyn Any> = self.0;
        match sender.downcast::<Sender<WriteResult<T>>>() {
            Ok(sender) => drop(sender.send(result)),
            Err(other) => {
                let is_closed = other.downcast_ref().is_some_and(Sender::<WriteResult<()>>::is_canceled);
                debug_assert!(is_closed, "only `Answer::closed` has another type than the state machine");
            }
        }
    }
}

/// The other end of [`Answer::kept`].
pub(crate) trait KeptOutput: Send + Sync {
    /// Passes the outcome to its caller. Returns the caller if the entry isn't applied yet.
    fn pass_to(&mut self, caller: Answer) -> Option<Answer>;
}

impl<T: Send + 'static> KeptOutput for Receiver<WriteResult<T>> {
    fn pass_to(&mut self, caller: Answer) -> Option<Answer> {
        match self.try_recv() {
            Ok(Some(result)) => caller.send(result),
            Ok(None) => return Some(caller),
            Err(Canceled) => {}
        }
        None
    }
}

/// A [`Write`] without the type of its output.
pub struct AnyWrite {
    pub(crate) number: u64,
    pub(crate) command: Bytes,
    pub(crate) answer: Answer,
}

impl<T: Send + 'static> From<Write<T>> for AnyWrite {
    fn from(write: Write<T>) -> AnyWrite {
        AnyWrite { number: write.number, command: write.command, answer: Answer(Box::new(write.answer)) }
    }
}
