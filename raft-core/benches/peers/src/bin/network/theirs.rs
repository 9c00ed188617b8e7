//! The `raft` crate, with the model's timing, and the limits that raft-core has by default.

use std::cell::Cell;

use bytes::Bytes;
use fastrand::Rng;
use protobuf::Message as _;
use raft::eraftpb::{Entry, Message, MessageType, Snapshot};
use raft::storage::MemStorage;
use raft::{Config, GetEntriesContext, RaftState, RawNode, StateRole, Storage};

use workloads::simulated::model::Model;
use workloads::simulated::replica::{Packet, Replica, Work, Write};

/// `MemStorage` copies a whole range before it applies the size limit, which makes a backlog slow to
/// simulate. This returns the same entries, and counts the reads.
struct Paged(MemStorage, Cell<u64>);

impl Storage for Paged {
    fn entries(
        &self,
        low: u64,
        high: u64,
        limit: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        self.1.set(self.1.get() + 1);
        let (limit, mut count) = (limit.into(), 4);
        loop {
            let entries =
                self.0.entries(low, high.min(low + count), limit, GetEntriesContext::empty(false))?;
            if (entries.len() as u64) < count {
                return Ok(entries);
            }
            count *= 8;
        }
    }

    fn initial_state(&self) -> raft::Result<RaftState> {
        self.0.initial_state()
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        self.1.set(self.1.get() + 1);
        self.0.term(index)
    }

    fn first_index(&self) -> raft::Result<u64> {
        self.0.first_index()
    }

    fn last_index(&self) -> raft::Result<u64> {
        self.0.last_index()
    }

    fn snapshot(&self, index: u64, to: u64) -> raft::Result<Snapshot> {
        self.0.snapshot(index, to)
    }
}

pub(crate) struct Theirs {
    node: RawNode<Paged>,
    model: Model,
    seed: u64,
}

fn open(id: u64, applied: u64, storage: Paged, model: Model, seed: u64) -> Theirs {
    let config = Config {
        applied,
        election_tick: model.timing.election_ticks as usize,
        heartbeat_tick: model.timing.heartbeat_ticks as usize,
        pre_vote: true,
        check_quorum: true,
        max_size_per_msg: model.max_message_bytes,
        max_inflight_msgs: 256,
        ..Config::new(id)
    };
    Theirs {
        node: RawNode::new(&config, storage, &slog::Logger::root(slog::Discard, slog::o!())).unwrap(),
        model,
        seed,
    }
}

fn packet(message: Message) -> Packet<Message> {
    Packet { to: message.to as usize - 1, bytes: message.compute_size().into(), message }
}

impl Replica for Theirs {
    type Message = Message;

    fn start(number: usize, model: &Model, seed: u64) -> Self {
        open(
            number as u64 + 1,
            0,
            Paged(MemStorage::new_with_conf_state((1..=model.voters as u64, [])), Cell::new(0)),
            *model,
            seed,
        )
    }

    fn restart(&mut self, seed: u64) {
        *self = open(
            self.node.raft.id,
            self.node.raft.raft_log.applied,
            Paged(self.node.store().0.clone(), self.node.store().1.clone()),
            self.model,
            seed,
        );
    }

    fn tick(&mut self) {
        // The crate draws a timeout in each term, but takes no seed.
        let ticks = u8::try_from(self.model.timing.election_ticks).unwrap();
        let timeout = Rng::with_seed(self.seed ^ self.node.raft.term).u8(ticks..2 * ticks);
        self.node.raft.set_randomized_election_timeout(timeout.into());
        self.node.tick();
    }

    fn step(&mut self, message: Message) {
        self.node.step(message).unwrap();
    }

    fn propose(&mut self, commands: Vec<Bytes>) -> bool {
        let entries = commands.into_iter().map(|data| Entry { data, ..Entry::default() }).collect();
        self.node.step(Message { msg_type: MessageType::MsgPropose, entries, ..Message::default() }).is_ok()
    }

    fn read(&mut self, context: Bytes) {
        self.node.read_index(context.into());
    }

    fn transfer(&mut self, to: usize) {
        self.node.transfer_leader(to as u64 + 1);
    }

    fn report_unreachable(&mut self, peer: usize) {
        self.node.report_unreachable(peer as u64 + 1);
    }

    fn leads(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    fn storage_reads(&self) -> u64 {
        self.node.store().1.get()
    }

    fn work(&mut self) -> Option<Work<Message>> {
        let mut ready = self.node.has_ready().then(|| self.node.ready())?;
        self.node.store().0.wl().append(ready.entries()).unwrap();
        if let Some(state) = ready.hs() {
            self.node.store().0.wl().set_hardstate(state.clone());
        }
        let [packets, held] = [ready.take_messages(), ready.take_persisted_messages()]
            .map(|all| all.into_iter().map(packet).collect());
        let work = Work {
            packets,
            restored: None,
            applied: ready.take_committed_entries().into_iter().map(|entry| entry.data).collect(),
            reads: ready
                .take_read_states()
                .into_iter()
                .map(|read| (read.index, read.request_ctx.into()))
                .collect(),
            write: Write { number: ready.number(), must_sync: ready.must_sync(), packets: held },
        };
        self.node.advance_append_async(ready);
        self.node.advance_apply();
        Some(work)
    }

    fn on_persisted(&mut self, number: u64) {
        self.node.on_persist_ready(number);
    }
}
