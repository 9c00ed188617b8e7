//! The type of the handles that never touch the state machine.

use std::io::{self, Read};

use bytes::Bytes;
use raft_driver::{StateMachine, WriteSnapshot};
use raft_proto::Index;

/// Takes the place of the user's type, so that code for a `Host<Untyped>` is compiled once, in this crate.
/// Such a handle must not write, read the state, or add a group.
pub(crate) enum Untyped {}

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
