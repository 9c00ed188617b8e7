//! The kit accepts each way in which a correct loop may fetch entries.

use std::cell::Cell;
use std::error::Error;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use raft_core::proto::wire;
use raft_core::{
    Config, Entries, Index, InitialState, MemoryStorage, NodeId, RawNode, Ready, Snapshot, Storage,
    StorageError, Term,
};
use raft_kit::{Command, EventLoop, Input, Io, Reply, Store};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

#[derive(Clone, Copy, PartialEq)]
enum Fetches {
    InThreadWithReport,
    InThread,
    AtTick,
}

thread_local!(static FETCHES: Cell<Fetches> = const { Cell::new(Fetches::AtTick) });

/// A log of which a fetch loads all entries that it has by then.
struct Cold {
    memory: MemoryStorage,
    loaded: Index,
    is_wanted: Cell<bool>,
}

impl Cold {
    fn fetch(&mut self) -> bool {
        if self.is_wanted.get() {
            self.loaded = self.last_index().unwrap();
        }
        self.is_wanted.take()
    }
}

impl Storage for Cold {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        self.memory.initial_state()
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        self.memory.first_index()
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        self.memory.last_index()
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        self.memory.term(index)
    }

    fn entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Entries, StorageError> {
        if range.start > self.loaded {
            self.is_wanted.set(true);
            return Err(StorageError::Fetching);
        }
        self.memory.entries(range.start..range.end.min(self.loaded.next()), max_bytes)
    }

    fn snapshot(&self, at_least: Index, to: NodeId) -> Result<Snapshot, StorageError> {
        self.memory.snapshot(at_least, to)
    }
}

struct Fetching {
    io: Io,
    store: Store,
    node: RawNode<Cold>,
    commands: Vec<Bytes>,
}

fn key(index: Index) -> Vec<u8> {
    [&[0], &index.get().to_be_bytes()[..]].concat()
}

fn encoded<T>(value: &T, encode: fn(&T, &mut BytesMut)) -> Option<Vec<u8>> {
    let mut buffer = BytesMut::new();
    encode(value, &mut buffer);
    Some(buffer.into())
}

impl Fetching {
    fn write(&mut self, ready: &Ready) -> Outcome {
        let replaced = ready.entries.first().map_or(Index::LIMIT, |entry| entry.index);
        let old = self.store.range(key(replaced)..key(Index::LIMIT)).into_iter().map(|(key, _)| (key, None));
        let new = ready.entries.iter().map(|entry| (key(entry.index), encoded(entry, wire::encode_entry)));
        let state = ready.hard_state.map(|it| (b"state".to_vec(), encoded(&it, wire::encode_hard_state)));
        self.store.write(old.chain(new).chain(state), ready.must_sync)?;
        Ok(self.node.storage_mut().memory.persist(ready)?)
    }
}

impl EventLoop for Fetching {
    type Storage = Cold;
    type State = Vec<Bytes>;

    const CHECKSUMS: bool = false;
    const SNAPSHOTS: bool = false;
    const SESSIONS: bool = false;
    const THREADS: usize = 1;

    fn start(io: Io) -> Outcome<Self> {
        let store = io.database("log")?;
        store.flush()?;
        let mut memory = MemoryStorage::new_cluster(io.initial_voters());
        memory.set_hard_state(wire::decode_hard_state(store.get(b"state").unwrap_or_default().into())?);
        for (_, value) in store.range(..key(Index::LIMIT)) {
            memory.append(&[wire::decode_entry(value.into())?].into())?;
        }
        // With this window, the node keeps no durable entry in memory.
        let config = Config { max_inflight_bytes: io.limit(1), ..Config::new(io.id(), io.seed()) };
        let log = Cold { memory, loaded: Index::ZERO, is_wanted: Cell::new(false) };
        Ok(Fetching { node: RawNode::builder(config).start(log)?, io, store, commands: Vec::new() })
    }

    fn handle(&mut self, input: Input) -> Outcome {
        match input {
            Input::Tick => {
                if FETCHES.get() == Fetches::AtTick {
                    self.node.storage_mut().fetch();
                }
                self.node.tick();
            }
            Input::Message(message) => {
                self.node
                    .step(message)
                    .or_else(|error| if error.is_fatal() { Err(error) } else { Ok(()) })?;
            }
            Input::Write(request, command) => {
                self.io.reply(request, self.node.propose(command).map_or(Reply::Failed, |_| Reply::Unknown));
            }
            Input::Read(request) => self.io.reply(request, Reply::Failed),
            _ => {}
        }
        Ok(())
    }

    fn work(&mut self) -> Outcome {
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            self.write(&ready)?;
            ready
                .messages
                .drain(..)
                .chain(ready.persisted_messages.drain(..))
                .for_each(|it| self.io.send(it));
            self.commands.extend(ready.committed_entries.iter().filter_map(|entry| entry.data().cloned()));
            self.node.advance(ready)?;
        }
        Ok(())
    }

    fn background(&mut self, _: usize) -> Outcome<bool> {
        let has_fetched = FETCHES.get() != Fetches::AtTick && self.node.storage_mut().fetch();
        if has_fetched && FETCHES.get() == Fetches::InThreadWithReport {
            self.node.on_entries_fetched();
        }
        Ok(has_fetched)
    }

    fn node(&self) -> &RawNode<Cold> {
        &self.node
    }

    fn state(&self) -> Vec<Bytes> {
        self.commands.clone()
    }

    fn command(command: Command) -> Bytes {
        command.value().to_string().into()
    }

    fn apply(commands: &mut Vec<Bytes>, command: &Bytes) {
        commands.push(command.clone());
    }

    fn query(commands: &Vec<Bytes>) -> String {
        commands.len().to_string()
    }
}

#[test]
fn a_loop_may_report_a_fetch_or_leave_it_to_the_next_tick() {
    for fetches in [Fetches::InThreadWithReport, Fetches::InThread, Fetches::AtTick] {
        FETCHES.set(fetches);
        raft_kit::test::<Fetching>(0..4);
    }
}
