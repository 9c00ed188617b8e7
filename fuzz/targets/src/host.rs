//! A state machine of raft-host in a simulated cluster. Copy this to fuzz your own.

use std::io::{self, Read};

use raft_driver::simulation::simulate_bytes;
use raft_driver::{Bytes, Codec, Index, StateMachine, WriteSnapshot};

/// Checks that raft-host applies each write once and reports its outcome truthfully, whatever happens.
#[inline] // The other targets then don't compile its generic code.
pub fn host_machine(data: &[u8]) {
    simulate_bytes(data, |_| Ok(Hash(0)), |rng| rng.u64(..).to_string(), |hash| hash.0).unwrap();
}

/// A hash of all commands, which depends on their order.
struct Hash(u64);

impl StateMachine for Hash {
    type Output = u64;

    const OUTPUT_CODEC: Option<Codec<u64>> = Some(Codec::JSON);

    fn apply(&mut self, _: Index, command: &Bytes) -> u64 {
        self.0 = command.iter().fold(self.0, |hash, byte| raft_sim::hash::mix(hash, u64::from(*byte)));
        self.0
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let hash = self.0;
        Box::new(move |to| to.write_all(&hash.to_be_bytes()))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Hash> {
        let mut hash = [0; 8];
        from.read_exact(&mut hash).map(|()| Hash(u64::from_be_bytes(hash)))
    }
}
