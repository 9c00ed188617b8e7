//! Runs [`Driver`] as a whole program, with its clients, its state machine and its snapshots, while nodes
//! crash and messages are lost. This is also an example of how to test your own event loop.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_core::{ConfState, Config, Index, Message, NodeId, Ready, Snapshot, SnapshotMetadata, Storage};
use raft_host::driver::{self, Driver, DriverOptions, State, Write, oneshot};
use raft_host::{AddressBook, Applied, Uid, WriteError, WriteSnapshot};
use raft_sim::disk::Disk;
use raft_sim::parts::{Command, StateMachine};
use raft_sim::program::{DiskWrite, Program, Service, Work, run};

/// The sum of the numbers that clients have sent.
#[derive(Default)]
struct Sum {
    sum: u64,
    /// The last command of each client, with its answer.
    sessions: BTreeMap<u8, (u32, u64)>,
    applied: Arc<Applications>,
}

/// The commands that were applied since the simulator was last told.
type Applications = Mutex<Vec<(Index, Bytes)>>;

impl Sum {
    /// Applies a command once, and returns the sum.
    fn add(&mut self, mut command: &[u8]) -> u64 {
        let (client, sequence, number) = (command.get_u8(), command.get_u32(), command.get_u64());
        match self.sessions.get(&client) {
            Some((last, answer)) if sequence <= *last => *answer,
            _ => {
                self.sum += number;
                self.sessions.insert(client, (sequence, self.sum));
                self.sum
            }
        }
    }

    fn encode(&self) -> Vec<u8> {
        let mut data = self.sum.to_be_bytes().to_vec();
        for (client, (sequence, answer)) in &self.sessions {
            data.put_u8(*client);
            data.put_u32(*sequence);
            data.put_u64(*answer);
        }
        data
    }
}

/// The state machine of the servers.
impl raft_host::StateMachine for Sum {
    type Output = u64;

    fn apply(&mut self, index: Index, command: &Bytes) -> u64 {
        self.applied.lock().unwrap().push((index, command.clone()));
        self.add(command)
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let data = self.encode();
        Box::new(move |to| to.write_all(&data))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Sum> {
        let (mut data, mut restored) = (Vec::new(), Sum::default());
        from.read_to_end(&mut data)?;
        restored.restore(&data).map_err(io::Error::other)?;
        Ok(restored)
    }
}

/// Describes the commands of the clients and the right answers.
impl StateMachine for Sum {
    type Error = bytes::TryGetError;

    fn write(command: Command, padding: usize) -> Bytes {
        let mut data = BytesMut::new();
        data.put_u8(command.client);
        data.put_u32(command.sequence);
        data.put_u64(command.rng().u64(1..100));
        data.put_bytes(0, padding);
        data.freeze()
    }

    fn apply(&mut self, _: Index, command: Bytes) -> Bytes {
        answer(self.add(&command))
    }

    fn read(&self) -> Option<u64> {
        None
    }

    fn snapshot(&mut self) -> Bytes {
        self.encode().into()
    }

    fn restore(&mut self, mut state: &[u8]) -> Result<(), bytes::TryGetError> {
        self.sum = state.try_get_u64()?;
        self.sessions.clear();
        while !state.is_empty() {
            self.sessions.insert(state.try_get_u8()?, (state.try_get_u32()?, state.try_get_u64()?));
        }
        Ok(())
    }
}

fn answer(sum: u64) -> Bytes {
    Bytes::copy_from_slice(&sum.to_be_bytes())
}

struct Server {
    driver: Driver<Sum, Disk>,
    disk: Disk,
    applied: Arc<Applications>,
    /// The index of a snapshot that was restored since the simulator was last told.
    restored: Option<Index>,
    requests: Vec<(u64, Outcome)>,
}

/// Receives the outcome of a write.
type Outcome = oneshot::Receiver<Result<Applied<u64>, WriteError>>;

/// Restores the state from a snapshot, which begins with the length of the address book.
fn state_of(snapshot: &Snapshot, applied: &Arc<Applications>) -> Result<State<Sum>, String> {
    let (len, rest) = snapshot.data.split_first_chunk().ok_or("the snapshot is too short")?;
    let (book, mut state) = rest.split_at(usize::from_be_bytes(*len));
    let machine: Sum = raft_host::StateMachine::restore(&mut state).map_err(|error| error.to_string())?;
    let machine = Sum { applied: applied.clone(), ..machine };
    Ok(State { metadata: snapshot.metadata.clone(), book: AddressBook::decode(book), machine })
}

impl Server {
    fn make_snapshot(&mut self) -> Result<(), String> {
        let Some(job) = self.driver.due_snapshot() else { return Ok(()) };
        let book = job.book.encode();
        let mut data = [&book.len().to_be_bytes(), &book[..]].concat();
        (job.write)(&mut data).map_err(|error| error.to_string())?;
        let snapshot = Snapshot { metadata: job.metadata, data: data.into() };
        self.driver.snapshot_made(Ok(&snapshot));
        let index = snapshot.metadata.index;
        let kept = self.driver.kept_after().map_or(index, |kept| kept.min(index));
        self.disk.keep_snapshot(snapshot, kept).map_err(|violation| violation.to_string())
    }
}

impl Program for Server {
    type Disk = Disk;
    type Write = driver::DiskWrite;

    fn start(id: NodeId, disk: &Disk, seed: u64) -> Result<Server, String> {
        let (applied, snapshot) = (Arc::default(), disk.newest_snapshot());
        let state = match &snapshot {
            Some(snapshot) => state_of(snapshot, &applied)?,
            None => {
                let conf_state = disk.initial_state().map_err(|error| error.to_string())?.conf_state;
                let metadata = SnapshotMetadata { conf_state, ..SnapshotMetadata::default() };
                let machine = Sum { applied: Arc::clone(&applied), ..Sum::default() };
                State { metadata, book: AddressBook::default(), machine }
            }
        };
        let options = DriverOptions::new(Config::new(id, seed), Uid(id.get()));
        let options = DriverOptions { snapshot_every: 50, ..options };
        let driver = Driver::new(options, disk.clone(), state).map_err(|error| error.to_string())?;
        let restored = snapshot.map(|snapshot| snapshot.metadata.index);
        Ok(Server { driver, disk: disk.clone(), applied, restored, requests: Vec::new() })
    }

    fn tick(&mut self) {
        self.driver.tick();
    }

    fn step(&mut self, message: Message) {
        self.driver.step(message);
    }

    fn work(&mut self) -> Result<Option<Work<driver::DiskWrite>>, String> {
        let work = self.driver.work().map_err(|error| error.to_string())?;
        self.make_snapshot()?;
        let applied = std::mem::take(&mut *self.applied.lock().unwrap_or_else(PoisonError::into_inner));
        let restored = self.restored.take();
        if work.is_none() && applied.is_empty() && restored.is_none() {
            return Ok(None);
        }
        let (messages, write) = work.map(|work| (work.messages, work.write)).unwrap_or_default();
        let write = write.map(|mut write| {
            let messages = std::mem::take(&mut write.messages);
            DiskWrite { write, messages }
        });
        Ok(Some(Work { messages, write, restored, applied }))
    }

    fn write(disk: &Disk, write: &driver::DiskWrite) -> Result<(), String> {
        let mut ready = Ready::default();
        ready.snapshot = write.batch.snapshot.clone();
        ready.entries = write.batch.entries.clone();
        (ready.hard_state, ready.must_sync) = (write.batch.hard_state, write.sync);
        disk.write_now(&ready).map_err(|violation| violation.to_string())
    }

    fn persisted(&mut self, write: driver::DiskWrite) -> Result<(), String> {
        let snapshot = write.batch.snapshot.as_ref();
        self.restored = snapshot.map(|snapshot| snapshot.metadata.index).or(self.restored);
        let state = snapshot.map(|snapshot| state_of(snapshot, &self.applied)).transpose()?;
        self.driver.persisted(write.number, state).map_err(|error| error.to_string())
    }
}

impl Service for Server {
    fn request(&mut self, number: u64, command: Bytes) {
        let (sender, receiver) = oneshot::channel();
        self.driver.write(vec![Write { number, command, answer: sender }]);
        self.requests.push((number, receiver));
    }

    fn answers(&mut self) -> Vec<(u64, Option<Bytes>)> {
        let mut answers = Vec::new();
        self.requests.retain_mut(|(number, request)| {
            let answer = match request.try_recv() {
                Ok(Ok(applied)) => Some(answer(applied.output)),
                Ok(Err(_)) | Err(oneshot::error::TryRecvError::Closed) => None,
                Err(oneshot::error::TryRecvError::Empty) => return true,
            };
            answers.push((*number, answer));
            false
        });
        answers
    }
}

#[test]
fn clients_of_the_driver_get_the_right_answers() {
    let ids = || (1..=3).filter_map(NodeId::new);
    let disks = || ids().map(|id| Disk::new(id, ConfState::of_voters(ids()), ())).collect();
    for seed in 1..=cases::of(20) {
        let answers = run::<Server, Sum>(seed, 60, disks, Sum::default);
        let answers = answers.unwrap_or_else(|failure| panic!("{failure}"));
        assert!(answers > 200, "{answers} answers");
    }
}
