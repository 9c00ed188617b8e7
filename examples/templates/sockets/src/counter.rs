//! The state machine. Replace it by your own.

use std::io::{self, Read};

use raft_driver::{Bytes, Index, StateMachine, WriteSnapshot};

/// The number of applied commands.
#[derive(Debug)]
pub struct Counter(pub u64);

impl StateMachine for Counter {
    type Output = u64;

    fn apply(&mut self, _: Index, _command: &Bytes) -> u64 {
        self.0 += 1;
        self.0
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let count = self.0;
        Box::new(move |to| write!(to, "{count}"))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Counter> {
        io::read_to_string(from)?.parse().map(Counter).map_err(io::Error::other)
    }

    fn digest(&mut self) -> Option<WriteSnapshot> {
        Some(self.snapshot())
    }
}
