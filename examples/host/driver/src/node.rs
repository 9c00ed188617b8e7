#![doc = include_str!("../NODE.md")]

// The methods of `Node`. The empty lines keep the order in which its documentation shows them.
mod lifecycle;

mod actions;

mod disputes;
#[doc(hidden)]
pub(crate) mod hosted;
mod inputs;
pub(crate) mod network;
mod space;
mod status;
mod turn;

// Its parts, which don't know the node.
#[doc(hidden)]
pub(crate) mod admin;
mod admission;
pub(crate) mod bootstrap;
mod budget;
mod calls;
#[doc(hidden)]
pub(crate) mod directory;
#[doc(hidden)]
pub(crate) mod effect;
pub(crate) mod error;
#[doc(hidden)]
pub(crate) mod event;
#[doc(hidden)]
pub(crate) mod group;
mod groups;
pub(crate) mod job;
#[doc(hidden)]
pub(crate) mod log_queue;
mod notices;
mod problems;
mod replies;
mod request;
#[doc(hidden)]
pub(crate) mod runtime;
pub(crate) mod settings;
pub(crate) mod share;
mod source;
mod storage;
#[cfg(test)]
mod tests;
mod ticks;
#[doc(hidden)]
pub(crate) mod waiting;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::disk::GroupId;
use crate::fatal::Fatal;
use crate::handshake::{Claims, Duplicates, FirstStart, Identity, Known};
use crate::machine::Machine;
use crate::neighbours::Neighbours;

#[doc(no_inline)]
pub use crate::driver::{AdminError, Changed, Member, Status, View};
pub use actions::{Action, Input};
pub use error::StartError;
pub use job::{Done, Job, JobKind};
pub use network::datagram::{Datagram, Lane};
pub use request::{Request, WritePolicy};
pub use settings::NodeSettings;
pub use source::{MachineSource, on_disk};
pub use status::Backlog;
pub use ticks::uptime;

/// A whole node of a replicated service, without a thread, a socket or a clock. It takes [`Input`]s and the
/// time, and returns [`Action`]s and its next deadline. The [module](self) has the loop.
pub struct Node<M: Machine> {
    settings: Arc<NodeSettings>,
    now: Duration,
    started: Duration,
    ticks: ticks::Ticks,
    state: State,
    failure: Option<Fatal>,
    problems: problems::Problems,
    budget: budget::Budget,

    // The groups.
    groups: groups::Groups<M>,
    calls: calls::Calls<M>,
    notices: notices::Notices,
    /// The number of requests that wait for a result, in the groups of the last turn.
    waiting: usize,
    is_checking: bool,
    effects: VecDeque<effect::Effect>,

    // The other nodes.
    own: Identity,
    known: Known,
    first_start: FirstStart,
    claims: Claims,
    duplicates: Duplicates,
    neighbours: Neighbours,
    replies: replies::Replies,
    /// The group whose snapshot last failed to fit on the disk.
    too_large: Option<GroupId>,

    // The state of `poll`. raft-host has connections and threads instead.
    network: network::Network,
    jobs: actions::Jobs,
}

enum State {
    Running(Box<storage::Storage>),
    Waiting(Box<waiting::Waiting>),
}

impl State {
    fn storage(&mut self) -> Option<&mut storage::Storage> {
        if let State::Running(storage) = self { Some(storage) } else { None }
    }
}

impl<M: Machine> fmt::Debug for Node<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.own.id)
            .field("view", &self.view(GroupId::FIRST))
            .finish_non_exhaustive()
    }
}
