//! The engine, which owns all parts of a node. The modules below add its methods.

mod copies;
mod disputes;
mod group_turn;
mod inputs;
mod lifecycle;
mod space;
pub(super) mod status;
mod turn;

// The two carriers of a turn's effects: raft-host, and a loop that calls `poll`.
pub(crate) mod hosted;
pub(crate) mod polling;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use raft_disk::GroupId;

use self::polling::Jobs;
use self::polling::network::Network;
use super::calls::Calls;
use super::files::budget::Budget;
use super::files::storage::Storage;
use super::files::waiting::Waiting;
use super::settings::NodeSettings;
use super::state::effect::Effect;
use super::state::groups::Groups;
use super::state::notices::Notices;
use super::state::problems::Problems;
use super::state::replies::Replies;
use super::state::ticks::Ticks;
use crate::fatal::Fatal;
use crate::handshake::{Claims, Duplicates, FirstStart, Identity, Known, Successor};
use crate::machine::Profile;
use crate::neighbours::Neighbours;

/// The state of a node, and its decisions about groups, peers and files. It doesn't know the type of the
/// state machine.
pub struct Engine {
    profile: Profile,
    settings: Arc<NodeSettings>,
    now: Duration,
    started: Duration,
    ticks: Ticks,
    state: State,
    failure: Option<Fatal>,
    problems: Problems,
    budget: Budget,

    // The groups.
    pub(super) groups: Groups,
    calls: Calls,
    notices: Notices,
    /// The number of requests that wait for a result, in the groups of the last turn.
    waiting: usize,
    is_checking: bool,
    effects: VecDeque<Effect>,

    // The other nodes.
    pub(super) own: Identity,
    pub(super) known: Known,
    first_start: FirstStart,
    successor: Successor,
    claims: Claims,
    duplicates: Duplicates,
    neighbours: Neighbours,
    replies: Replies,
    /// The group whose snapshot last failed to fit on the disk.
    too_large: Option<GroupId>,

    // The state of `poll`. raft-host has connections and threads instead.
    network: Network,
    jobs: Jobs,
}

impl Engine {
    /// Tells the carrier of the handshakes that the facts about the cluster have changed.
    fn update_handshake(&mut self) {
        self.effects.push_back(Effect::Admit(Box::new(self.known.clone())));
    }
}

enum State {
    Running(Box<Storage>),
    Waiting(Box<Waiting>),
}

impl State {
    fn storage(&mut self) -> Option<&mut Storage> {
        if let State::Running(storage) = self { Some(storage) } else { None }
    }
}
