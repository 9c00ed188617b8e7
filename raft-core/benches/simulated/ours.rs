//! raft-core with its default settings, and `async_writes`.

use std::cell::Cell;
use std::mem::take;
use std::ops::Range;

use bytes::Bytes;
use raft_core::{
    Config, Entries, Index, InitialState, MemoryStorage, Message, NodeId, RawNode, ReadMode, RoleKind,
    Snapshot, Storage, StorageError, Term,
};

use super::replica::{Packet, Replica, Work, Write};

/// A storage that counts the calls which a real one may answer from its disk.
#[derive(Clone)]
struct Counting {
    memory: MemoryStorage,
    reads: Cell<u64>,
}

impl Storage for Counting {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        self.memory.initial_state()
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        Storage::first_index(&self.memory)
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        Storage::last_index(&self.memory)
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        self.reads.set(self.reads.get() + 1);
        self.memory.term(index)
    }

    fn entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Entries, StorageError> {
        self.reads.set(self.reads.get() + 1);
        self.memory.entries(range, max_bytes)
    }

    fn snapshot(&self, at_least: Index, to: NodeId) -> Result<Snapshot, StorageError> {
        self.memory.snapshot(at_least, to)
    }
}

pub(crate) struct Ours(RawNode<Counting>);

fn id(number: usize) -> NodeId {
    NodeId::new(number as u64 + 1).unwrap()
}

fn packet(message: Message) -> Packet<Message> {
    Packet {
        to: message.to.get() as usize - 1,
        bytes: raft_proto::wire::encoded_len(&message) as u64,
        message,
    }
}

impl Replica for Ours {
    type Message = Message;

    fn start(number: usize, voters: usize, max_message_bytes: u64, seed: u64) -> Self {
        let config = Config { async_writes: true, max_message_bytes, ..Config::new(id(number), seed) };
        let storage =
            Counting { memory: MemoryStorage::new_cluster((0..voters).map(id)), reads: Cell::new(0) };
        Ours(RawNode::builder(config).start(storage).unwrap())
    }

    fn restart(&mut self, seed: u64) {
        let config = Config { seed, applied: self.0.applied_index(), ..self.0.inspect().config().clone() };
        self.0 = RawNode::builder(config).start(self.0.storage().clone()).unwrap();
    }

    fn tick(&mut self) {
        self.0.tick();
    }

    fn step(&mut self, message: Message) {
        self.0.step(message).unwrap();
    }

    fn propose(&mut self, commands: Vec<Bytes>) -> bool {
        self.0.propose_batch(commands).is_ok()
    }

    fn read(&mut self, context: Bytes) {
        let _ = self.0.read_index(context, ReadMode::Quorum);
    }

    fn transfer(&mut self, to: usize) {
        self.0.transfer_leader(id(to)).unwrap();
    }

    fn report_unreachable(&mut self, peer: usize) {
        self.0.report_unreachable(id(peer));
    }

    fn leads(&self) -> bool {
        self.0.role() == RoleKind::Leader
    }

    fn storage_reads(&self) -> u64 {
        self.0.storage().reads.get()
    }

    fn work(&mut self) -> Option<Work<Message>> {
        let mut ready = self.0.has_ready().then(|| self.0.ready())?;
        self.0.storage_mut().memory.persist(&ready).unwrap();
        if let Some(last) = ready.committed_entries.last() {
            self.0.on_applied(last.index).unwrap();
        }
        let [packets, held] = [&mut ready.messages, &mut ready.persisted_messages]
            .map(|all| take(all).into_iter().map(packet).collect());
        Some(Work {
            packets,
            applied: ready
                .committed_entries
                .iter()
                .map(|entry| entry.data().cloned().unwrap_or_default())
                .collect(),
            reads: ready.read_states.drain(..).map(|read| (read.index.get(), read.context)).collect(),
            write: Write { number: ready.number, must_sync: ready.must_sync, packets: held },
        })
    }

    fn on_persisted(&mut self, number: u64) {
        self.0.on_persisted(number).unwrap();
    }
}
