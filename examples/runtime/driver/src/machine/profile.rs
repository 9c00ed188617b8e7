//! The constants of a state machine, for the code that doesn't know its type.

use super::either::Machine;
use crate::answer::{Answer, KeptOutput};

/// The properties of a type of state machine.
#[derive(Clone, Copy)]
pub(crate) struct Profile {
    /// The latest version of commands that it knows.
    pub(crate) commands: u32,
    /// The version of its digests.
    pub(crate) digests: u32,
    pub(crate) has_codec: bool,
    pub(crate) is_on_disk: bool,
    pub(crate) output: OutputType,
}

impl Profile {
    pub(crate) fn of<M: Machine>() -> Profile {
        Profile {
            commands: M::KNOWN_COMMANDS,
            digests: M::DIGESTS,
            has_codec: M::OUTPUTS.is_some(),
            is_on_disk: M::IS_ON_DISK,
            output: OutputType::of::<M::Output>(),
        }
    }
}

/// The means to keep an output until its caller is known.
#[derive(Clone, Copy)]
pub(crate) struct OutputType {
    /// The size of an output, in bytes.
    pub(crate) size: usize,
    pub(crate) keep: fn() -> (Answer, Box<dyn KeptOutput>),
}

impl OutputType {
    pub(crate) fn of<T: Send + 'static>() -> OutputType {
        OutputType { size: size_of::<T>(), keep: Answer::kept::<T> }
    }
}
