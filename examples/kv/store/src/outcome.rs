//! The outcome of a command.

use bytes::Bytes;

/// The outcome of a command. A retry of a session's latest serial gets the original outcome.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The value was set, or the command was empty.
    Done,
    /// The key had the expected value and was changed.
    Swapped,
    /// The key had another value. Nothing changed.
    ///
    /// From [`Machine::apply`](crate::machine::Machine::apply), this also carries the encoded answers to
    /// [writes of etcd's protocol](crate::command::etcd).
    /// [`Machine::answer`](crate::machine::Machine::answer) returns them as they are.
    NotSwapped {
        /// The current value, or the answer for [`etcd::answer`](crate::command::etcd::answer).
        current: Option<Bytes>,
    },
    /// The key is absent now.
    Deleted {
        /// Whether the key existed.
        existed: bool,
    },
    /// The session has already used a later serial. Nothing changed, and the original outcome is no longer
    /// known.
    StaleSerial,
    /// Another request has used this serial. Nothing changed.
    ReusedSerial,
    /// The request may have been applied before its session was forgotten. Nothing changed now.
    Forgotten,
    /// The command couldn't be decoded. Nothing changed.
    Malformed,
    /// This index or a later one was already applied, which is a mistake of the caller. Nothing changed.
    AlreadyApplied,
}
