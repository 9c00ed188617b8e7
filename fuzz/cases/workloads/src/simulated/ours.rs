//! raft-core with the model's settings and `forward_proposals`, and otherwise its defaults.

use std::mem::take;

use bytes::Bytes;
use raft_core::{
    Body, ConfChangeV2, ConfState, Config, Index, MemoryStorage, Message, NodeBuilder, NodeId, RawNode,
    ReadMode, RoleKind, SnapshotStatus, StepError,
};

use super::model::{Model, Timing};
use super::replica::{Feature, Packet, Replica, Seat, Work, Write};
use super::store::{self, Store};

/// A node, and whether it sets `commit_on_followers`.
pub struct Ours(RawNode<Store>, bool);

fn id(number: usize) -> NodeId {
    NodeId::new(number as u64 + 1).unwrap()
}

fn open(builder: NodeBuilder<Store>, storage: Store, precommits: bool) -> Ours {
    let builder = builder.commit_on_followers(precommits);
    Ours(raft_core::repeatable(|| builder.start(storage)).unwrap(), precommits)
}

/// Returns a builder for a state with this index and these members.
#[cfg(not(feature = "released"))]
fn restored(config: Config, _: &mut Store, applied: Index, members: ConfState) -> NodeBuilder<Store> {
    RawNode::builder(config).applied(raft_core::SnapshotMetadata::of_state(applied, members))
}

#[cfg(feature = "released")]
fn restored(config: Config, store: &mut Store, applied: Index, members: ConfState) -> NodeBuilder<Store> {
    store.memory.set_conf_state(members);
    RawNode::builder(Config { applied, ..config })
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

    fn has(_feature: Feature) -> bool {
        true
    }

    fn start(number: usize, model: &Model, seed: u64) -> Self {
        let Model { voters, timing, max_message_bytes, log, .. } = *model;
        let Timing { election_ticks, heartbeat_ticks, .. } = timing;
        let config = Config {
            forward_proposals: true,
            max_message_bytes,
            election_ticks,
            heartbeat_ticks,
            snapshot_retry_ticks: 10 * election_ticks,
            ..Config::new(id(number), seed)
        };
        let storage = Store::new(MemoryStorage::new_cluster((0..voters).map(id)), log, 0);
        open(RawNode::builder(config), storage, model.precommits)
    }

    fn restart(&mut self, seed: u64) {
        let (inspect, mut storage) = (self.0.inspect(), self.0.storage().reopened());
        let config = Config { seed, ..inspect.config().clone() };
        let builder = restored(config, &mut storage, self.0.applied_index(), inspect.conf_state());
        *self = open(builder, storage, self.1);
    }

    fn tick(&mut self) {
        store::tick(&mut self.0);
        self.0.tick();
    }

    fn step(&mut self, message: Message) {
        match self.0.step(message) {
            // A removed node may still reply, and a leader may refuse a forwarded write.
            Err(StepError::UnknownPeer(_) | StepError::Proposal(_)) => {}
            result => result.unwrap(),
        }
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

    fn pause_entries(&mut self, peer: usize, is_paused: bool) {
        self.0.pause_entries(id(peer), is_paused);
    }

    fn seat(&mut self, node: usize, seat: Seat) -> bool {
        let (members, node) = (self.0.membership(), id(node));
        let (is_seated, change) = match seat {
            Seat::Voter => (members.is_voter(node), ConfChangeV2::add_voter(node)),
            Seat::Learner => (members.is_learner(node), ConfChangeV2::add_learner(node)),
            Seat::Removed => (!members.contains(node), ConfChangeV2::remove(node)),
        };
        if !is_seated {
            // The operator repeats a change that is refused.
            let _ = self.0.propose_conf_change(change);
        }
        is_seated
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

    fn is_fetching(&self) -> bool {
        self.0.storage().is_fetching()
    }

    fn on_fetched(&mut self) {
        self.0.storage_mut().finish_fetches();
        self.0.on_entries_fetched();
    }

    fn work(&mut self) -> Option<Work<Message>> {
        let mut ready = self.0.has_ready().then(|| self.0.ready())?;
        self.0.storage_mut().memory.persist(&ready).unwrap();
        for change in ready.committed_entries.iter().filter_map(|entry| entry.payload.as_conf_change()) {
            self.0.apply_conf_change(&change).unwrap();
        }
        if let Some(last) = ready.committed_entries.last() {
            self.0.on_applied(last.index).unwrap();
        }
        if ready.snapshot_needed.is_some() {
            store::begin_snapshot(&mut self.0);
        }
        // A snapshot is as small as any message, and the transport doesn't learn whether it arrives.
        for message in ready.messages.iter().filter(|it| matches!(it.body, Body::InstallSnapshot(_))) {
            self.0.report_snapshot(message.to, SnapshotStatus::Finished);
        }
        let [packets, held] = [&mut ready.messages, &mut ready.persisted_messages]
            .map(|all| take(all).into_iter().map(packet).collect());
        Some(Work {
            packets,
            restored: ready.snapshot.as_ref().map(|snapshot| snapshot.metadata.index.get()),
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
