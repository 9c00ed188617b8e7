//! A cluster whose messages and writes a case can delay.

use std::collections::VecDeque;
use std::mem::take;

use raft_core::{
    Committed, ConfState, Config, Entries, HardState, Index, MemoryStorage, Message, NodeBuilder, NodeId,
    Pending, RawNode, Ready, RoleKind,
};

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
        Member { node, clients: None, ready: Ready::default(), unsynced: None, responses: 0 }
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
    /// The number of confirmed reads and of writes that a client has seen succeed.
    pub(crate) responses: u64,
}

impl Member {
    /// Handles a `Ready`. Returns false if there is none.
    pub(crate) fn turn(&mut self, mut send: impl FnMut(Message)) -> bool {
        let Member { node, clients, ready, unsynced, responses } = self;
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

/// A cluster. Node 1 is the first member, and leads.
pub(crate) struct Net {
    pub(crate) members: Vec<Member>,
    pub(crate) inboxes: Vec<VecDeque<Message>>,
    /// The number of members that run. The messages to the others stay in their inboxes.
    pub(crate) running: usize,
    /// Whether a member handles a `Ready` after each message, as it does if they arrive slowly.
    pub(crate) trickles: bool,
}

impl Net {
    /// Starts a cluster without a leader, with a storage for each id.
    pub(crate) fn start(shape: Shape, mut storage: impl FnMut(u64) -> MemoryStorage) -> Net {
        let members = Vec::from_iter((1..=shape.voters + shape.learners).map(|n| shape.start(n, storage(n))));
        let inboxes = members.iter().map(|_| VecDeque::new()).collect();
        Net { running: members.len(), members, inboxes, trickles: false }
    }

    /// Starts an empty cluster, and runs until it is idle.
    pub(crate) fn elected(shape: Shape) -> Net {
        let mut net = Net::start(shape, |_| shape.storage(&Entries::default(), 0));
        net.elect();
        net
    }

    pub(crate) fn leader(&mut self) -> &mut RawNode<MemoryStorage> {
        &mut self.members[0].node
    }

    pub(crate) fn elect(&mut self) {
        self.leader().campaign().unwrap();
        self.converge();
        assert_eq!(self.leader().role(), RoleKind::Leader);
    }

    /// Lets a member handle a `Ready`. Messages to nodes that were never started are lost.
    pub(crate) fn turn(&mut self, at: usize) -> bool {
        let inboxes = &mut self.inboxes;
        self.members[at].turn(|message| {
            if let Some(inbox) = inboxes.get_mut(message.to.get() as usize - 1) {
                inbox.push_back(message);
            }
        })
    }

    /// Runs without ticks until nothing is left to do.
    pub(crate) fn run(&mut self) {
        let mut is_busy = true;
        while take(&mut is_busy) {
            for at in 0..self.running {
                while let Some(message) = self.inboxes[at].pop_front() {
                    self.members[at].node.step(message).unwrap();
                    is_busy |= self.trickles && self.turn(at);
                }
                is_busy |= self.turn(at);
            }
        }
    }

    /// Runs, with ticks of the leader if necessary, until each running member has applied its whole log.
    pub(crate) fn converge(&mut self) {
        for _ in 0..100 {
            self.run();
            let last = self.leader().inspect().last_index();
            if self.members[..self.running].iter().all(|member| member.node.applied_index() == last) {
                return;
            }
            self.leader().tick();
        }
        panic!("the members don't converge");
    }
}
