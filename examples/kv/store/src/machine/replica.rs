//! The state machine with typed answers, as the server runs it.

use std::io::{self, Read};
use std::ops::Deref;

use bytes::Bytes;
use raft_host::{StateMachine, WriteSnapshot};
use raft_proto::Index;

use super::{Answer, Machine};

/// A [`Machine`] whose output is an [`Answer`]. Both have the same commands and snapshots.
#[derive(Debug, Default)]
pub struct Replica(pub Machine);

impl Deref for Replica {
    type Target = Machine;

    fn deref(&self) -> &Machine {
        &self.0
    }
}

impl StateMachine for Replica {
    type Output = Answer;
    const COMMAND_VERSION: u32 = Machine::COMMAND_VERSION;
    const DIGEST_VERSION: u32 = Machine::DIGEST_VERSION;

    fn check(&self, command: &Bytes) -> Result<(), String> {
        self.0.check(command)
    }

    fn apply(&mut self, index: Index, command: &Bytes) -> Answer {
        self.0.answer(index, command)
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        self.0.snapshot()
    }

    fn digest(&mut self) -> Option<WriteSnapshot> {
        self.0.digest()
    }

    fn restore(from: &mut dyn Read) -> io::Result<Replica> {
        <Machine as StateMachine>::restore(from).map(Replica)
    }
}
