//! The interface for raft-host, which has connections and threads in place of datagrams and jobs.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_channel::oneshot::Sender;
use raft_disk::{GroupId, GroupList};
use raft_proto::{Index, NodeId};
use raft_status::Status;

use super::Engine;
use crate::applier::SnapshotJob;
use crate::fatal::Fatal;
use crate::handshake::Identity;
use crate::health::ProblemKind;
use crate::node::admin::runtime::Runtime;
use crate::node::engine::status::Backlog;
use crate::node::files::directory::Directory;
use crate::node::files::log_queue::{LogQueue, LogWritten};
use crate::node::job::Done;
use crate::node::state::effect::Effect;
use crate::node::state::event::PeerEvent;
use crate::node::state::group::GroupHandle;
use crate::parts::forwarding::CallAnswer;
use crate::protocol::report::Capacity;
use crate::request::admin::AdminError;
use crate::request::attempt::Attempt;
use crate::request::read::Read;

/// An input besides the [`Request`](crate::node::Request)s. One for a group that doesn't run is dropped.
pub enum HostEvent {
    Peer(PeerEvent),
    /// One attempt at a write. [`WriteAttempts`](crate::internal::WriteAttempts) decides about the next.
    Write {
        group: GroupId,
        attempt: Attempt,
    },
    Read {
        group: GroupId,
        read: Read,
    },
    Query {
        group: GroupId,
        query: Query,
    },
    Written(Box<LogWritten>),
    Done(Box<Done>),
    /// A group's applier has a report for which its driver waits.
    Applied(GroupId),
    /// The service has failed to reload its files for this reason, or no longer fails.
    ReloadFailed(Option<String>),
    /// The last turn is over.
    Stopping,
}

/// A request that takes one step, and is never retried or forwarded.
pub enum Query {
    Status(Sender<Option<Status>>),
    Backlog(Sender<Option<Backlog>>),
    Commit(Sender<Index>),
    Groups(Sender<GroupList>),
    /// States the size of the state that fits into this node's memory, and asks for the cluster's capacity.
    Capacity {
        memory: u64,
        answer: Sender<Capacity>,
    },
    /// The answer is `None` until the stored log is applied.
    IsDeleted {
        id: GroupId,
        answer: Sender<Option<bool>>,
    },
    Health {
        of: NodeId,
        answer: CallAnswer,
    },
    Poll {
        member: NodeId,
        commit: Index,
        answer: CallAnswer,
    },
    Backup(Sender<io::Result<SnapshotJob>>),
    Campaign(Sender<Result<(), AdminError>>),
}

/// The parts of a running node that other threads use.
pub struct Handles {
    pub identity: Identity,
    pub directory: Directory,
    pub queue: Arc<LogQueue>,
    pub first: GroupHandle,
}

/// How busy a node is.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub groups: usize,
    pub awake: usize,
    /// The number of requests that wait for a result, in the groups of the last turn.
    pub waiting: usize,
    /// Whether writes of those groups wait for a check, which is about to end.
    pub is_checking: bool,
    /// Whether the last turn has left work for the next.
    pub is_behind: bool,
    pub next_tick: Duration,
}

impl Engine {
    /// Returns `None` while the node waits for its repair.
    pub fn handles(&self) -> Option<Handles> {
        Some(Handles {
            identity: self.own.clone(),
            directory: self.directory()?.clone(),
            queue: self.log_queue()?.clone(),
            first: self.groups.first()?.handle(),
        })
    }

    pub fn on_event(&mut self, now: Duration, event: HostEvent) {
        if now > self.now {
            self.advance(now);
        }
        match event {
            HostEvent::Peer(event) => self.on_peer(event),
            HostEvent::Write { group, attempt } => self.groups.write(group, attempt, self.now),
            HostEvent::Read { group, read } => self.groups.with(group, |it| it.read(read)),
            HostEvent::Query { group, query } => self.on_query(group, query),
            HostEvent::Written(written) => self.on_written(*written),
            HostEvent::Done(done) => self.on_done(*done),
            HostEvent::Applied(group) => self.groups.with(group, |_| ()),
            HostEvent::ReloadFailed(Some(why)) => self.problems.raise(ProblemKind::ReloadFailed, why),
            HostEvent::ReloadFailed(None) => self.problems.resolve(ProblemKind::ReloadFailed),
            HostEvent::Stopping => self.release_writes(),
        }
    }

    /// Turns the inputs so far into effects. A node that waits for its repair needs no `runtime`.
    pub fn turn(&mut self, now: Duration, runtime: Option<&mut dyn Runtime>) -> Result<(), Fatal> {
        self.advance(now);
        self.take_turn(runtime);
        self.failure.clone().map_or(Ok(()), Err)
    }

    pub fn load(&self) -> Load {
        Load {
            groups: self.groups.all.len(),
            awake: self.groups.awake.len(),
            waiting: self.waiting,
            is_checking: self.is_checking,
            is_behind: !self.groups.due.is_empty(),
            next_tick: self.ticks.next(),
        }
    }

    fn on_query(&mut self, group: GroupId, query: Query) {
        let Some(driver) = self.groups.touch(group).map(|group| group.current()) else { return };
        match query {
            Query::Status(answer) => _ = answer.send(self.status(group)),
            Query::Backlog(answer) => _ = answer.send(self.backlog(group)),
            Query::Commit(answer) => _ = answer.send(driver.raft().commit_index()),
            Query::Groups(answer) => _ = answer.send(driver.groups().clone()),
            Query::Capacity { memory, answer } => {
                _ = answer.send(driver.share_capacity(Capacity::new(self.budget.capacity(), memory)));
            }
            Query::IsDeleted { id, answer } => {
                _ = answer.send(driver.has_replayed().then(|| driver.groups().is_deleted(id)));
            }
            Query::Health { of, answer } => driver.inquire(of, answer),
            Query::Poll { member, commit, answer } => driver.poll(member, commit, answer),
            Query::Backup(answer) => {
                driver.back_up(move |job| drop(answer.send(job)));
                self.effects.push_back(Effect::Apply(group));
            }
            Query::Campaign(answer) => _ = answer.send(driver.campaign()),
        }
    }
}
