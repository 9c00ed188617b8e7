//! The type of the handles that never touch the state machine.

use std::io::{self, Read};

use bytes::Bytes;
use raft_proto::Index;

use super::in_memory::{StateMachine, WriteSnapshot};

/// Takes the place of the user's type in a handle, so that the code for it is compiled once, and not in each
/// user's crate. Such a handle panics if it reads, writes or asks for the machine, and its constants aren't
/// the user's.
pub enum Untyped {}

impl StateMachine for Untyped {
    type Output = ();

    fn apply(&mut self, _: Index, _: &Bytes) {
        match *self {}
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        match *self {}
    }

    fn restore(_: &mut dyn Read) -> io::Result<Untyped> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
