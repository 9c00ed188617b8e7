//! A counter in memory and one on disk, which a test can stall and break.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Condvar, Mutex};

use raft_host::{
    Batch, Bytes, Codec, DurableMachine, Index, Machine, MachineSource, OnDisk, Record, StateMachine,
    WriteSnapshot, on_disk,
};

use crate::LIMIT;

/// Makes threads wait while it is closed.
#[derive(Default)]
pub(crate) struct Gate {
    is_closed: Mutex<bool>,
    opened: Condvar,
    waiting: AtomicUsize,
    /// The time that it takes to pass the open gate.
    pub(crate) millis: AtomicUsize,
}

impl Gate {
    pub(crate) fn set_closed(&self, closed: bool) {
        *self.is_closed.lock().unwrap() = closed;
        self.opened.notify_all();
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.is_closed.lock().unwrap()
    }

    pub(crate) fn pass(&self) {
        self.waiting.fetch_add(1, SeqCst);
        drop(self.opened.wait_timeout_while(self.is_closed.lock().unwrap(), LIMIT * 2, |closed| *closed));
        std::thread::sleep(std::time::Duration::from_millis(self.millis.load(SeqCst) as u64));
        self.waiting.fetch_sub(1, SeqCst);
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waiting.load(SeqCst)
    }
}

/// The count, and the node's records.
pub(crate) type Files = (u64, BTreeMap<u32, Vec<u8>>);

/// Everything that outlives a node's state machine.
#[derive(Default)]
pub(crate) struct Surroundings {
    /// Stalls commands, the writing of snapshots, and their installation.
    pub(crate) applying: Gate,
    pub(crate) sending: Gate,
    pub(crate) installing: Gate,
    /// Stalls only the commands that run on the thread of the event loop.
    pub(crate) applying_in_loop: Gate,
    /// Whether `has_data` has a bug, and always returns false.
    pub(crate) overlooks_data: AtomicBool,
    /// The number of zeros after the count in a snapshot of the counter in memory.
    pub(crate) zeros: AtomicUsize,
    pub(crate) files: Mutex<Files>,
    /// The files as of the last sync.
    pub(crate) synced: Mutex<Files>,
    pub(crate) snapshots: AtomicUsize,
    pub(crate) is_full: AtomicBool,
    pub(crate) drops_records: AtomicBool,
}

pub(crate) type Place = Arc<Surroundings>;

/// A kind of counter. Each command adds one, and returns the count.
pub(crate) trait Kind: Machine<Output = u64> {
    fn at(place: &Place) -> Self;
    fn source(place: &Place) -> MachineSource<'static, Self>;
    fn count(state: &Self::State) -> u64;
}

/// Accepts `+1`, with any text after a space. Version 2 brought the spelling `+01`.
fn check(command: &Bytes, version: u32) -> Result<(), String> {
    assert!(command != "panic", "a bug in check");
    let is_known = command == "+1" || command.starts_with(b"+1 ") || (command == "+01" && version >= 2);
    if is_known { Ok(()) } else { Err("it isn't +1".to_owned()) }
}

/// A count that the counter in memory panics to restore.
pub(crate) const POISON: u64 = 1 << 60;

/// The counter in memory, in a release that knows this version of commands.
#[derive(Default)]
pub(crate) struct Counter<const VERSION: u32>(pub(crate) u64, pub(crate) Place);

pub(crate) type InMemory = Counter<2>;

impl<const VERSION: u32> Kind for Counter<VERSION> {
    fn at(place: &Place) -> Self {
        Counter(0, place.clone())
    }

    fn source(place: &Place) -> MachineSource<'static, Self> {
        Self::at(place).into()
    }

    fn count(state: &Self) -> u64 {
        state.0
    }
}

impl<const VERSION: u32> StateMachine for Counter<VERSION> {
    type Output = u64;
    const COMMAND_VERSION: u32 = VERSION;
    const OUTPUT_CODEC: Option<Codec<u64>> = if VERSION >= 2 { Some(Codec::JSON) } else { None };

    fn check(&self, command: &Bytes) -> Result<(), String> {
        check(command, Self::COMMAND_VERSION)
    }

    fn apply(&mut self, _: Index, _: &Bytes) -> u64 {
        self.1.applying.pass();
        if std::thread::current().name() == Some("raft") {
            self.1.applying_in_loop.pass();
        }
        self.0 += 1;
        assert!(!self.1.is_full.load(SeqCst), "the memory is full");
        self.0
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let state = [&self.0.to_be_bytes()[..], &vec![0; self.1.zeros.load(SeqCst)]].concat();
        Box::new(move |to| to.write_all(&state))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Self> {
        let (mut count, mut rest) = ([0; 8], Vec::new());
        from.read_exact(&mut count)?;
        // The reason doesn't reach the caller, as with many parsers.
        from.read_to_end(&mut rest).map_err(|_| io::Error::other("syntax error"))?;
        if let Some(version @ 1..) = rest.first() {
            return Err(io::Error::other(format!("unknown version {version}")));
        }
        let count = u64::from_be_bytes(count);
        assert_ne!(count, POISON, "a bug in restore");
        Ok(Counter(count, Place::default()))
    }
}

pub(crate) struct Database(pub(crate) Place);

pub(crate) type Durable = OnDisk<Database>;

/// The number of spaces before the state in a snapshot, so that it has many chunks.
pub(crate) const PADDING: u64 = 1 << 20;

impl Kind for Durable {
    fn at(place: &Place) -> Durable {
        OnDisk::new(Database(place.clone()))
    }

    fn source(place: &Place) -> MachineSource<'static, Durable> {
        let place = place.clone();
        on_disk([], move || Ok(Database(place.clone())))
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
        check(command, Self::COMMAND_VERSION)
    }

    fn has_data(&mut self) -> io::Result<bool> {
        Ok(self.0.files.lock().unwrap().0 > 0 && !self.0.overlooks_data.load(SeqCst))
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
