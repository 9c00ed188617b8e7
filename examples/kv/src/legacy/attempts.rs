//! Decides whether a server tries a request again, and what it then tells the client.

use raft_host::WriteError;

/// The result of an attempt, each with the answer for the client if no other attempt follows.
#[derive(Clone, Debug, PartialEq, Eq)]
#[deprecated(note = "use `raft_host::Host::write_with`")]
pub enum Attempt<A> {
    /// The outcome of the request is known, whatever happened to earlier attempts: for example, it was
    /// applied now, or the session shows that it was applied before.
    Decided(A),
    /// This attempt had no effect and never will. The client should know the reason at once.
    Refused(A),
    /// This attempt had no effect and never will. Another one may soon succeed.
    NotDone(A),
    /// This attempt may have taken effect, in whole or in part, or still may.
    Unknown {
        /// The answer, which says so.
        answer: A,
        /// Whether the request can be sent again without being carried out twice.
        repeatable: bool,
    },
}

impl<A> Attempt<A> {
    /// Returns what a failed write on this node says about the outcome. `answer` reports the failure, and
    /// `repeatable` says whether the write has a session.
    pub fn of_write(error: &WriteError, answer: A, repeatable: bool) -> Attempt<A> {
        match error {
            WriteError::NotProposed(_) => Attempt::NotDone(answer),
            WriteError::Overloaded
            | WriteError::DiskFull
            | WriteError::Refused(_)
            | WriteError::MachineFailed(_)
            | WriteError::IdReused
            | WriteError::TooLarge { .. }
            | WriteError::Superseded { .. } => Attempt::Refused(answer),
            // An error of a later version says nothing about the outcome.
            _ => Attempt::Unknown { answer, repeatable },
        }
    }
}

/// The attempts to carry out one request. A refused one says nothing about an earlier one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[deprecated(note = "use `raft_host::Host::write_with`")]
pub enum Attempts<A> {
    /// No attempt has had an effect, and none will.
    #[default]
    NothingDone,
    /// An attempt may have taken effect, or still may. Contains its answer.
    InDoubt(A),
}

impl<A> Attempts<A> {
    /// Takes the result of an attempt. Returns the answer for the client, or `None` if the server should try
    /// again. There is always an answer after the `last` attempt.
    pub fn after(&mut self, attempt: Attempt<A>, last: bool) -> Option<A> {
        let (answer, again) = match attempt {
            Attempt::Decided(answer) => return Some(answer),
            // In doubt, another attempt may find out the outcome.
            Attempt::Refused(answer) => (answer, matches!(self, Attempts::InDoubt(_))),
            Attempt::NotDone(answer) => (answer, true),
            Attempt::Unknown { answer, repeatable } if last || !repeatable => return Some(answer),
            Attempt::Unknown { answer, .. } => {
                *self = Attempts::InDoubt(answer);
                return None;
            }
        };
        if again && !last {
            return None;
        }
        match std::mem::take(self) {
            Attempts::NothingDone => Some(answer),
            Attempts::InDoubt(unknown) => Some(unknown),
        }
    }
}
