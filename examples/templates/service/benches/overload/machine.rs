//! A counter whose command names the function that is slow.

use std::io::{self, Read};
use std::thread::sleep;
use std::time::Duration;

use raft_host::{Bytes, Index, StateMachine, WriteSnapshot};

const COST: Duration = Duration::from_millis(10);

pub(crate) struct Slow(pub(crate) usize);

impl StateMachine for Slow {
    type Output = ();

    fn check(&self, command: &Bytes) -> Result<(), String> {
        sleep(COST * u32::from(command == "check"));
        Ok(())
    }

    fn apply(&mut self, _: Index, command: &Bytes) {
        sleep(COST * u32::from(command == "apply"));
        self.0 += 1;
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let count = self.0;
        Box::new(move |to| write!(to, "{count}"))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Slow> {
        io::read_to_string(from)?.parse().map(Slow).map_err(io::Error::other)
    }
}
