//! Checks the invariant of the proof in `fuzz/proof` on the nodes' memory, disks and messages. A wrong step
//! breaks it at once, even if it would take many more faults to lose a write. Each violation names its
//! clause, and `fuzz/proof/simulated.txt` lists all clauses with their checks.
//!
//! A node is *sound* if it has full standing, or is an initial member that has lost nothing. An entry is
//! *old* for a node if it existed when the node last lost data. The checks get plain observations instead of
//! nodes, so that tests can forge them.

/// Returns a violation of a clause unless the condition holds.
macro_rules! require {
    ($clause:literal, $invariant:ident, $holds:expr, $($what:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            let what = format!("{} (`{}` in the proof)", format_args!($($what)+), $clause);
            return crate::violation::broken(crate::invariant::Invariant::$invariant, what);
        }
    };
}

pub(super) mod contexts;
mod disks;
mod messages;
mod promises;
mod roles;
mod terms;

use std::collections::BTreeMap;

use raft_core::{HardState, Index, LogPosition, NodeId, RoleKind, Term};

use self::terms::{Change, Terms};
use crate::members::{Members, Set};

/// The durable state of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    pub hard: HardState,
    pub log: LogPosition,
    /// The index that the snapshot or a durable state machine covers.
    pub applied: Index,
}

/// The state of a running node.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    pub hard: HardState,
    pub log: LogPosition,
    pub role: RoleKind,
    pub is_full: bool,
    /// The configuration of a candidate or leader.
    pub members: Option<Members>,
}

/// A campaign. It begins when the candidate's own vote is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Campaign {
    term: Term,
    candidate: NodeId,
    log: LogPosition,
}

/// The winner of a campaign.
#[derive(Debug)]
struct Leader {
    id: NodeId,
    voters: Set,
    /// The number of earlier elections.
    rank: usize,
    commit: Index,
    /// The highest index that it has precommitted.
    precommitted: Index,
    /// The last round of heartbeats that it has sent.
    round: u64,
    /// The voters of the first leader of a later term, and this leader's round at that election.
    heir: Option<(Set, u64)>,
}

/// The past of a node, on all its disks.
#[derive(Clone, Debug, Default)]
struct Past {
    stored: Stored,
    memory: Option<Memory>,
    /// Whether it is an initial member that has lost nothing.
    is_founding: bool,
    is_sound: bool,
    /// Whether it has crashed while a requested snapshot rewrote its entries, and hasn't caught up.
    is_torn: bool,
    /// The log with which its process started.
    first_log: LogPosition,
    /// Counts its starts and its losses of data.
    process: u32,
    /// The process that used each incarnation, and each number of a request to catch up.
    numbers: BTreeMap<u64, u32>,
    /// The term and the incarnation of each of its roll calls.
    calls: Vec<(Term, u64)>,
    /// Its last campaign since it lost data.
    live: Option<Campaign>,
    /// The logs in the vote requests and roll calls that it has received, by term and candidate.
    requests: BTreeMap<(Term, NodeId), Requests>,
    /// The campaigns that got its durable vote, if only a provisional one.
    pledged: Vec<Campaign>,
    /// The campaigns that got a vote which counts, before they were won.
    voted: Vec<Campaign>,
    /// The last entry that it has accepted from the leader of each term, with any standing.
    accepted: BTreeMap<Term, LogPosition>,
    /// The last old entry of each term.
    old: BTreeMap<Term, Index>,
}

/// The logs with which a candidate has asked in one term. They differ only if it lost its disk in between.
#[derive(Clone, Copy, Debug)]
struct Requests {
    /// The log in the last request before the node voted.
    granted: LogPosition,
    best: LogPosition,
}

/// The history that the invariant refers to.
#[derive(Debug)]
pub struct Proof {
    terms: Terms,
    leaders: BTreeMap<Term, Leader>,
    nodes: Vec<Past>,
}

impl Proof {
    /// Returns the checks for the nodes 1 to `nodes`, which begin with this entry and configuration.
    pub fn new(nodes: usize, root: Change) -> Proof {
        let past = |id| {
            let is_founding = root.1.contains(id);
            let old = BTreeMap::from([(root.0.term, root.0.index)]);
            Past { is_founding, is_sound: is_founding, old, ..Past::default() }
        };
        let nodes = (1..=nodes as u64).filter_map(NodeId::new).map(past).collect();
        Proof { terms: Terms::new(root), leaders: BTreeMap::new(), nodes }
    }

    /// Records that a node begins a new process.
    pub fn on_start(&mut self, id: NodeId) {
        let past = self.past_mut(id);
        past.process += 1;
        (past.memory, past.first_log) = (None, past.stored.log);
    }

    /// Records that a node has lost its disk.
    pub fn on_replaced(&mut self, id: NodeId) {
        let past = self.past_mut(id);
        (past.stored, past.is_torn) = (Stored::default(), false);
        self.on_loss(id);
    }

    /// Records that a node has crashed while a requested snapshot rewrote its entries. A founder whose log
    /// `is_intact`, without a commit index, has lost only its standing, which is a `restart` in the proof.
    pub fn on_torn(&mut self, id: NodeId, is_intact: bool) {
        if !(is_intact && self.past(id).is_founding) {
            self.past_mut(id).is_torn = true;
            self.on_loss(id);
        }
    }

    fn on_loss(&mut self, id: NodeId) {
        self.on_start(id);
        let tips: Vec<_> = self.terms.branches.iter().map(|(term, branch)| (*term, branch.last)).collect();
        let past = self.past_mut(id);
        (past.is_founding, past.is_sound, past.live) = (false, false, None);
        past.old.extend(tips);
    }

    fn past(&self, id: NodeId) -> &Past {
        &self.nodes[id.get() as usize - 1]
    }

    fn past_mut(&mut self, id: NodeId) -> &mut Past {
        &mut self.nodes[id.get() as usize - 1]
    }

    fn nodes_that(&self, property: impl Fn(&Past) -> bool) -> Set {
        let all = (1..).filter_map(NodeId::new).zip(&self.nodes);
        all.filter(|(_, past)| property(past)).fold(Set::EMPTY, |set, (id, _)| set.with(id))
    }
}

impl Past {
    fn is_old(&self, entry: LogPosition) -> bool {
        entry.index <= self.old.get(&entry.term).copied().unwrap_or_default()
    }

    /// Returns whether the node has lost data since this entry exists, and hasn't caught up.
    fn forgot(&self, entry: LogPosition) -> bool {
        !self.is_sound && self.is_old(entry)
    }
}
