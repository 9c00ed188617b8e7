//! A counter in memory and one on disk, which a test can stall and break.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Condvar, Mutex};

use raft_host::{
    Batch, Bytes, Codec, DurableMachine, Index, Machine, OnDisk, Record, StateMachine, WriteSnapshot,
};

use super::super::LIMIT;

/// Makes threads wait while it is closed.
#[derive(Default)]
pub(super) struct Gate {
    is_closed: Mutex<bool>,
    opened: Condvar,
    waiting: AtomicUsize,
}

impl Gate {
    pub(super) fn set_closed(&self, closed: bool) {
        *self.is_closed.lock().unwrap() = closed;
        self.opened.notify_all();
    }

    pub(super) fn pass(&self) {
        self.waiting.fetch_add(1, SeqCst);
        drop(self.opened.wait_timeout_while(self.is_closed.lock().unwrap(), LIMIT * 2, |closed| *closed));
        self.waiting.fetch_sub(1, SeqCst);
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.load(SeqCst)
    }
}

/// The count, and the node's records.
pub(super) type Files = (u64, BTreeMap<u32, Vec<u8>>);

/// Everything that outlives a node's state machine.
#[derive(Default)]
pub(super) struct Surroundings {
    /// Stalls commands, the writing of snapshots, and their installation.
    pub(super) applying: Gate,
    pub(super) sending: Gate,
    pub(super) installing: Gate,
    pub(super) files: Mutex<Files>,
    /// The files as of the last sync.
    pub(super) synced: Mutex<Files>,
    pub(super) snapshots: AtomicUsize,
    pub(super) is_full: AtomicBool,
    pub(super) drops_records: AtomicBool,
}

pub(super) type Place = Arc<Surroundings>;

/// A kind of counter. Each command adds one, and returns the count.
pub(super) trait Kind: Machine<Output = u64> {
    fn at(place: &Place) -> Self;
    fn count(state: &Self::State) -> u64;
}

fn check(command: &Bytes) -> Result<(), String> {
    if command == "+1" || command == "+01" { Ok(()) } else { Err("it isn't +1".to_owned()) }
}

pub(super) struct InMemory(u64, Place);

impl Kind for InMemory {
    fn at(place: &Place) -> InMemory {
        InMemory(0, place.clone())
    }

    fn count(state: &InMemory) -> u64 {
        state.0
    }
}

impl StateMachine for InMemory {
    type Output = u64;
    const COMMAND_VERSION: u32 = 2;
    const OUTPUT_CODEC: Option<Codec<u64>> = Some(Codec::JSON);

    fn check(&self, command: &Bytes) -> Result<(), String> {
        check(command)
    }

    fn apply(&mut self, _: Index, _: &Bytes) -> u64 {
        self.1.applying.pass();
        self.0 += 1;
        assert!(!self.1.is_full.load(SeqCst), "the memory is full");
        self.0
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let count = self.0;
        Box::new(move |to| to.write_all(&count.to_be_bytes()))
    }

    fn restore(from: &mut dyn Read) -> io::Result<InMemory> {
        let mut count = [0; 8];
        from.read_exact(&mut count)?;
        Ok(InMemory(u64::from_be_bytes(count), Place::default()))
    }
}

pub(super) struct Database(pub(super) Place);

pub(super) type Durable = OnDisk<Database>;

/// The number of spaces before the state in a snapshot, so that it has many chunks.
pub(super) const PADDING: u64 = 1 << 20;

impl Kind for Durable {
    fn at(place: &Place) -> Durable {
        OnDisk::new(Database(place.clone()))
    }

    fn count(state: &Database) -> u64 {
        state.0.files.lock().unwrap().0
    }
}

impl Database {
    fn store(&self, files: Files) -> io::Result<()> {
        if self.0.is_full.load(SeqCst) {
            return Err(io::Error::other("the database is full"));
        }
        *self.0.files.lock().unwrap() = files;
        Ok(())
    }
}

impl DurableMachine for Database {
    type Output = u64;
    const COMMAND_VERSION: u32 = 2;
    const OUTPUT_CODEC: Option<Codec<u64>> = Some(Codec::JSON);

    fn check(&self, command: &Bytes) -> Result<(), String> {
        check(command)
    }

    fn records(&mut self) -> io::Result<Vec<Record>> {
        let (_, records) = self.0.files.lock().unwrap().clone();
        Ok(records.into_iter().map(|(key, value)| Record { key, value }).collect())
    }

    fn apply(&mut self, batch: &mut Batch<'_, u64>) -> io::Result<()> {
        let (mut count, mut records) = self.0.files.lock().unwrap().clone();
        let changed = batch.run(|_, _| {
            self.0.applying.pass();
            count += 1;
            Ok(count)
        })?;
        if !self.0.drops_records.load(SeqCst) {
            records.extend(changed.into_iter().map(|record| (record.key, record.value)));
        }
        self.store((count, records))
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.synced.lock().unwrap().clone_from(&self.0.files.lock().unwrap());
        Ok(())
    }

    fn snapshot(&mut self) -> io::Result<WriteSnapshot> {
        self.0.snapshots.fetch_add(1, SeqCst);
        let (place, files) = (self.0.clone(), self.0.files.lock().unwrap().clone());
        Ok(Box::new(move |to| {
            to.write_all(&vec![b' '; PADDING as usize])?;
            place.sending.pass();
            Ok(serde_json::to_writer(to, &files)?)
        }))
    }

    fn digest(&mut self) -> io::Result<Option<WriteSnapshot>> {
        let count = Durable::count(self);
        Ok(Some(Box::new(move |to| to.write_all(&count.to_be_bytes()))))
    }

    fn install(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.0.installing.pass();
        self.store(serde_json::from_str(io::read_to_string(from)?.trim_start())?)
    }
}
