//! State machines that keep their state in memory, or should.

use std::cell::Cell;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::{fs, mem};

use bytes::Buf;
use raft_host::{Bytes, Codec, Index, StateMachine, WriteSnapshot};
use raft_sim::hash::mix;

fn write_number(number: u64) -> WriteSnapshot {
    if has(Bug::ShortWrite) {
        return Box::new(move |to| to.write(&number.to_be_bytes()).map(drop));
    }
    Box::new(move |to| to.write_all(&number.to_be_bytes()))
}

fn read_number(from: &mut dyn Read) -> io::Result<u64> {
    let mut number = [0; 8];
    if has(Bug::ShortRead) {
        return from.read(&mut number).map(|_| u64::from_be_bytes(number));
    }
    from.read_exact(&mut number).map(|()| u64::from_be_bytes(number))
}

/// Counts the commands "+1", and refuses all others. It has no codec.
pub(super) struct Counter {
    pub(super) count: u64,
    file: Option<PathBuf>,
}

impl Counter {
    pub(super) fn in_memory() -> Counter {
        Counter { count: 0, file: None }
    }

    /// Returns a counter that continues with the count in its file. The node applies its log again, so 10
    /// becomes 20.
    pub(super) fn in_file(directory: &Path) -> io::Result<Counter> {
        let file = directory.join("count");
        let count = if file.try_exists()? { read_number(&mut fs::File::open(&file)?)? } else { 0 };
        Ok(Counter { count, file: Some(file) })
    }
}

impl StateMachine for Counter {
    type Output = u64;

    fn check(&self, command: &Bytes) -> Result<(), String> {
        if command == "+1" { Ok(()) } else { Err("an unknown command".to_owned()) }
    }

    fn apply(&mut self, _: Index, _: &Bytes) -> u64 {
        self.count += 1;
        self.file.iter().for_each(|file| fs::write(file, self.count.to_be_bytes()).unwrap());
        self.count
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        write_number(self.count)
    }

    fn restore(from: &mut dyn Read) -> io::Result<Counter> {
        Ok(Counter { count: read_number(from)?, file: None })
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Bug {
    /// The output is the previous command, which snapshots lack.
    HiddenState,
    /// The codec keeps only half of an output.
    LossyCodec,
    /// The digest differs between equal states.
    UnstableDigest,
    /// Snapshots use `read` in place of `read_exact`, or `write` in place of `write_all`.
    ShortRead,
    ShortWrite,
    /// Snapshots lose one state in 200.
    RareValue,
    /// `check` reads the state.
    StatefulCheck,
}

thread_local! {
    /// The bug of each `Chain`.
    pub(super) static BUG: Cell<Option<Bug>> = const { Cell::new(None) };
}

fn has(bug: Bug) -> bool {
    BUG.get() == Some(bug)
}

/// Hashes its commands, so that its state depends on their order.
#[derive(Default)]
pub(super) struct Chain {
    pub(super) hash: u64,
    previous: u64,
}

impl StateMachine for Chain {
    type Output = u64;

    const COMMAND_VERSION: u32 = 2;

    const OUTPUT_CODEC: Option<Codec<u64>> = Some(Codec::new(
        |hash| if has(Bug::LossyCodec) { hash >> 32 } else { *hash }.to_string().into_bytes(),
        |text| str::from_utf8(text).ok()?.parse().ok(),
    ));

    fn check(&self, command: &Bytes) -> Result<(), String> {
        let is_taken = has(Bug::StatefulCheck) && (self.hash ^ u64::from(command[0])).is_multiple_of(3);
        if is_taken { Err("it is taken".to_owned()) } else { Ok(()) }
    }

    fn apply(&mut self, _: Index, command: &Bytes) -> u64 {
        let number = command.clone().get_u64();
        self.hash = mix(self.hash, number);
        if has(Bug::HiddenState) { mem::replace(&mut self.previous, number) } else { self.hash }
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        write_number(if has(Bug::RareValue) && self.hash.is_multiple_of(200) { 0 } else { self.hash })
    }

    fn digest(&mut self) -> Option<WriteSnapshot> {
        if has(Bug::UnstableDigest) {
            return Some(write_number(fastrand::u64(..)));
        }
        Some(write_number(self.hash))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Self> {
        Ok(Chain { hash: read_number(from)?, previous: 0 })
    }
}
