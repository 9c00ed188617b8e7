//! The commands of simulated clients, and the state machines for which raft-sim encodes them.

use std::fmt;

use std::cell::Cell;

use bytes::{BufMut, Bytes, BytesMut};
use fastrand::Rng;
use raft_core::{ConfState, Entry, Index};

use crate::hash::mix;

/// A state machine to test.
///
/// The simulated clients send the commands that [`write`](StateMachine::write) encodes. The simulator checks
/// that:
///
/// - every node returns the same answer to a command and is in the same state after it
///   (`StateMachineSafety`);
/// - a command that a client repeats at once gets the same answer (thesis §6.3, `Linearizability`), if its
///   encoding differs from that of the next command;
/// - a snapshot holds the complete state;
/// - the state passes your own [`check`](StateMachine::check) (`StateMachineSafety`).
///
/// If your state machine can store a number, let [`write`](StateMachine::write) encode the command that
/// stores [`Command::value`], and [`read`](StateMachine::read) return it. The simulator then also checks that
/// reads and writes are linearizable. Otherwise let [`write`](StateMachine::write) choose any command with
/// the numbers of [`Command::rng`], and add the client and the sequence number, by which your state machine
/// recognises a command that it has applied.
pub trait StateMachine {
    /// The error for a snapshot that can't be restored.
    type Error: fmt::Display;

    /// Encodes a client's command, with about `padding` extra bytes. A repeated command has the same client
    /// and sequence number, but its padding may differ.
    fn write(command: Command, padding: usize) -> Bytes;

    /// Applies the command at this index. Returns the answer to the client.
    fn apply(&mut self, index: Index, command: Bytes) -> Bytes;

    /// Takes note of an entry without a command. If the entry is a membership change that took effect,
    /// `members` is the new configuration.
    fn skip(&mut self, _entry: &Entry, _members: Option<&ConfState>) {}

    /// Returns the number that the last command wrote, or zero before the first command. Return `None` if the
    /// state machine has no such number.
    fn read(&self) -> Option<u64>;

    /// Checks what must hold after each entry, such as the sum of all accounts.
    ///
    /// # Errors
    /// Returns a description of what is wrong. The run then fails.
    fn check(&self) -> Result<(), String> {
        Ok(())
    }

    /// Returns the complete state, encoded.
    fn snapshot(&mut self) -> Bytes;

    /// Replaces the state by that of a snapshot.
    ///
    /// # Errors
    /// Returns an error if the bytes aren't a valid state. The run then fails.
    fn restore(&mut self, state: &[u8]) -> Result<(), Self::Error>;

    /// Returns a hash of the state, which the simulator compares between nodes after each entry. Override
    /// this if equal states can have different snapshots, or if snapshots are large.
    fn digest(&mut self) -> u64 {
        let state = self.snapshot();
        let (words, rest) = state.as_chunks();
        let hash = words.iter().fold(state.len() as u64, |hash, word| mix(hash, u64::from_le_bytes(*word)));
        rest.iter().fold(hash, |hash, byte| mix(hash, u64::from(*byte)))
    }
}

/// Tests nothing: only the simulator's own state machine stores the numbers.
impl StateMachine for () {
    type Error = fmt::Error;

    fn write(_: Command, padding: usize) -> Bytes {
        Bytes::from(vec![0; padding])
    }

    fn apply(&mut self, _: Index, _: Bytes) -> Bytes {
        Bytes::new()
    }

    fn read(&self) -> Option<u64> {
        None
    }

    fn snapshot(&mut self) -> Bytes {
        Bytes::new()
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), fmt::Error> {
        Ok(())
    }

    fn digest(&mut self) -> u64 {
        0
    }
}

thread_local! {
    static SALT: Cell<u64> = const { Cell::new(0) };
}

/// Varies [`Command::rng`] on this thread until it is dropped. Programs construct commands, so those can't
/// gain a field.
#[derive(Debug)]
pub struct Salt(u64);

impl Salt {
    /// Begins a run. Zero gives the commands of a plan without the step `commands`.
    pub fn set(number: u64) -> Salt {
        Salt(SALT.replace(number.wrapping_mul(0x9e37_79b9_7f4a_7c15)))
    }
}

impl Drop for Salt {
    fn drop(&mut self) {
        SALT.set(self.0);
    }
}

/// The number of simulated clients.
pub const CLIENTS: usize = 4;

/// A client's command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Command {
    /// The client, counted from 0.
    pub client: u8,
    /// The sequence number. A repeated command has the same one.
    pub sequence: u32,
}

impl Command {
    /// Returns the value that the command writes to the register.
    pub fn value(self) -> u64 {
        u64::from(self.client) << 32 | u64::from(self.sequence)
    }

    /// Returns random numbers from which to make the command. They are the same whenever a run repeats it,
    /// and vary with the seed or the fuzzer's input.
    pub fn rng(self) -> Rng {
        Rng::with_seed(self.value() ^ SALT.get())
    }

    /// Encodes the command as an entry's payload, with about `padding` extra bytes for the tested state
    /// machine.
    pub fn encode<M: StateMachine>(self, padding: usize) -> Bytes {
        let tested = M::write(self, padding);
        let mut data = BytesMut::with_capacity(8 + tested.len());
        data.put_u64(self.value());
        data.put(tested);
        data.freeze()
    }

    /// Returns the part of a payload that belongs to the tested state machine.
    pub fn tested(data: &Bytes) -> Bytes {
        data.slice(8.min(data.len())..)
    }

    /// Decodes the command in an entry. Returns `None` if the entry holds no client command.
    pub fn decode(entry: &Entry) -> Option<Command> {
        let value = entry.data()?.first_chunk().copied().map(u64::from_be_bytes)?;
        let client = u8::try_from(value >> 32).ok()?;
        Some(Command { client, sequence: value as u32 })
            .filter(|command| usize::from(command.client) < CLIENTS)
    }
}
