//! The nodes of the sweep, whose writes a case can delay.

use std::collections::VecDeque;
use std::mem::take;

use raft_core::{
    Committed, ConfState, Config, Entries, HardState, Index, MemoryStorage, Message, NodeBuilder, NodeId,
    Pending, RawNode, Ready, RoleKind,
};
use workloads::harness::cluster::Cluster;
use workloads::harness::{Replica, Setup, Tally};

pub(crate) fn id(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

/// The members and settings of a cluster. The voters have the lowest ids.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) voters: u64,
    pub(crate) learners: u64,
    pub(crate) config: fn(&mut Config),
    pub(crate) builder: fn(NodeBuilder<MemoryStorage>) -> NodeBuilder<MemoryStorage>,
}

pub(crate) const THREE: Shape = Shape { voters: 3, learners: 0, config: |_| {}, builder: |builder| builder };

impl Shape {
    /// Returns a storage with these entries in one batch, of which the first `commit` are committed.
    pub(crate) fn storage(&self, entries: &Entries, commit: u64) -> MemoryStorage {
        let learners = (1..=self.learners).map(|n| id(self.voters + n)).collect();
        let members = ConfState { learners, ..ConfState::of_voters((1..=self.voters).map(id)) };
        let mut storage = MemoryStorage::with_conf_state(members);
        storage.append(entries).unwrap();
        let term = entries.last().map(|entry| entry.term).unwrap_or_default();
        storage.set_hard_state(HardState { term, commit: Index::new(commit), ..HardState::default() });
        storage
    }

    pub(crate) fn start(&self, number: u64, storage: MemoryStorage) -> Member {
        let mut config = Config::new(id(number), number);
        (self.config)(&mut config);
        let builder = (self.builder)(RawNode::builder(config).vouch_for_storage(true));
        let node = raft_core::repeatable(|| builder.start(storage)).unwrap();
        let (clients, unsynced, outbox, trickles, responses, ready) = Default::default();
        Member { node, clients, ready, unsynced, outbox, trickles, size: self.size(), responses }
    }

    fn size(&self) -> u64 {
        self.voters + self.learners
    }

    /// Starts a cluster without a leader, with a storage for each id.
    pub(crate) fn cluster(&self, mut storage: impl FnMut(u64) -> MemoryStorage) -> Net {
        Cluster::of((1..=self.size()).map(|n| self.start(n, storage(n))).collect())
    }

    /// Starts an empty cluster, and runs it until it is idle.
    pub(crate) fn elected(&self) -> Net {
        let mut net = self.cluster(|_| self.storage(&Entries::default(), 0));
        net.elect();
        converge(&mut net);
        net
    }
}

/// A node with its event loop.
pub(crate) struct Member {
    pub(crate) node: RawNode<MemoryStorage>,
    /// The waiting clients, if a case has any.
    pub(crate) clients: Option<Pending<()>>,
    ready: Ready,
    /// While the disk hangs: the number of each write, and the messages that wait for it.
    pub(crate) unsynced: Option<VecDeque<(u64, Vec<Message>)>>,
    /// Whether it handles a `Ready` after each message, as it does if they arrive slowly.
    pub(crate) trickles: bool,
    /// The messages of those `Ready`s.
    outbox: Vec<Message>,
    /// The number of nodes that were started. Messages to others are lost.
    size: u64,
    /// The number of confirmed reads and of writes that a client has seen succeed.
    responses: u64,
}

impl Member {
    /// Handles a `Ready`. Returns false if there is none.
    pub(crate) fn turn(&mut self, mut send: impl FnMut(Message)) -> bool {
        let Member { node, clients, ready, unsynced, responses, .. } = self;
        if !node.has_ready() {
            return false;
        }
        node.ready_into(ready);
        clients.iter_mut().for_each(|clients| clients.on_ready(ready));
        *responses += ready.read_states.len() as u64;
        ready.messages.drain(..).for_each(&mut send);
        if ready.needs_acknowledgement() {
            node.storage_mut().persist(ready).unwrap();
            if let Some(unsynced) = unsynced {
                unsynced.push_back((ready.number, take(&mut ready.persisted_messages)));
            } else {
                ready.persisted_messages.drain(..).for_each(&mut send);
                node.on_persisted(ready.number).unwrap();
            }
        }
        for committed in ready.committed() {
            let Committed::Entry(entry) = committed else { panic!("no case sends a snapshot") };
            if entry.payload.is_conf_change() {
                node.apply_conf_change(&entry.payload.as_conf_change().unwrap()).unwrap();
            }
            if let Some(clients) = clients {
                *responses += u64::from(clients.on_entry(entry.position()).is_some());
            }
        }
        if let Some(last) = ready.committed_entries.last() {
            node.on_applied(last.index).unwrap();
        }
        true
    }
}

impl Replica for Member {
    type Message = Message;
    type Buffer = ();

    fn start(id: u64, setup: &Setup) -> Member {
        let shape = Shape { voters: setup.voters.len() as u64, ..THREE };
        shape.start(id, shape.storage(&Entries::default(), 0))
    }

    fn campaign(&mut self) {
        self.node.campaign().unwrap();
    }

    fn leads(&self) -> bool {
        self.node.role() == RoleKind::Leader
    }

    fn propose(&mut self, data: Vec<u8>) {
        self.node.propose(data.into()).unwrap();
    }

    fn propose_batch(&mut self, data: impl Iterator<Item = Vec<u8>>) {
        self.node.propose_batch(data.map(Into::into)).unwrap();
    }

    fn step(&mut self, message: Message) {
        self.node.step(message).unwrap();
        if self.trickles {
            let mut outbox = take(&mut self.outbox);
            self.turn(|message| outbox.push(message));
            self.outbox = outbox;
        }
    }

    fn handle(&mut self, (): &mut (), mut send: impl FnMut(u64, Message)) -> bool {
        let size = self.size;
        let mut send = |message: Message| {
            if message.to.get() <= size {
                send(message.to.get(), message);
            }
        };
        if !self.outbox.is_empty() {
            self.outbox.drain(..).for_each(&mut send);
        }
        self.turn(send)
    }

    fn tally(&self) -> Tally {
        Tally { count: self.responses, ..Tally::default() }
    }
}

/// A cluster. Node 1 is the first member, and leads.
pub(crate) type Net = Cluster<Member>;

pub(crate) fn leader(net: &mut Net) -> &mut RawNode<MemoryStorage> {
    &mut net.nodes[0].node
}

/// Runs, with ticks of the leader if necessary, until each connected member has applied its whole log.
pub(crate) fn converge(net: &mut Net) {
    for _ in 0..100 {
        net.pump();
        let last = leader(net).inspect().last_index();
        if net.nodes[..net.connected].iter().all(|member| member.node.applied_index() == last) {
            return;
        }
        leader(net).tick();
    }
    panic!("the members don't converge");
}
