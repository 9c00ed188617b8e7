//! The state of a node, as programs read it.

use std::collections::{BTreeMap, HashSet};

use raft_core::{ConfState, NodeId, PeerState, PeerStatus, RoleKind};
use tikv_proto::eraftpb as pb;

use crate::convert;

/// The role of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StateRole {
    /// Replicates the log of a leader.
    #[default]
    Follower,
    /// Asks for votes.
    Candidate,
    /// Accepts proposals.
    Leader,
    /// Asks whether it could win an election.
    PreCandidate,
}

impl StateRole {
    #[inline]
    pub(crate) fn of(role: RoleKind) -> StateRole {
        match role {
            RoleKind::Follower => StateRole::Follower,
            RoleKind::PreCandidate => StateRole::PreCandidate,
            RoleKind::Candidate => StateRole::Candidate,
            RoleKind::Leader => StateRole::Leader,
        }
    }
}

/// The state of a node that isn't stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SoftState {
    /// The leader, or [`INVALID_ID`](crate::INVALID_ID).
    pub leader_id: u64,
    /// The role of this node.
    pub raft_state: StateRole,
}

/// The state of a node at one moment.
#[derive(Default)]
pub struct Status<'a> {
    /// The id of the node.
    pub id: u64,
    /// Its term, vote and commit index.
    pub hs: pb::HardState,
    /// Its role and leader.
    pub ss: SoftState,
    /// The highest index that is acknowledged as applied.
    pub applied: u64,
    /// On a leader, its view of the members.
    pub progress: Option<&'a ProgressTracker>,
}

/// How a leader sends entries to a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProgressState {
    /// One message at a time.
    #[default]
    Probe,
    /// Several messages at a time.
    Replicate,
    /// A snapshot is in flight.
    Snapshot,
}

/// A leader's view of a member. On other nodes, all fields have their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The last index up to which the member's log is durable and equal to the leader's.
    pub matched: u64,
    /// The next index to send.
    pub next_idx: u64,
    /// How the leader sends entries.
    pub state: ProgressState,
    /// The index of the snapshot in flight, or zero.
    pub pending_snapshot: u64,
    /// Whether the member has responded since the last check of the quorum.
    pub recent_active: bool,
    is_paused: bool,
}

impl Progress {
    /// Returns whether the leader waits for a response before it sends more.
    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    fn of(peer: &PeerStatus) -> Progress {
        let (state, pending_snapshot) = match peer.state {
            PeerState::Probe => (ProgressState::Probe, 0),
            PeerState::Replicate => (ProgressState::Replicate, 0),
            PeerState::Snapshot { pending } => (ProgressState::Snapshot, pending.get()),
        };
        Progress {
            matched: peer.match_index.get(),
            next_idx: peer.next_index.get(),
            state,
            pending_snapshot,
            recent_active: peer.recently_active,
            is_paused: peer.paused || peer.window_full,
        }
    }
}

/// The members, and the progress of each.
#[derive(Clone, Debug)]
pub struct ProgressTracker {
    progress: BTreeMap<u64, Progress>,
    conf: Configuration,
}

impl ProgressTracker {
    pub(crate) fn new(members: ConfState, peers: &[PeerStatus]) -> ProgressTracker {
        let set = |ids: &[NodeId]| ids.iter().map(|id| id.get()).collect::<HashSet<u64>>();
        let voters = &set(&members.voters) | &set(&members.voters_outgoing);
        let (learners, learners_next) = (set(&members.learners), set(&members.learners_next));
        let mut progress: BTreeMap<_, _> =
            voters.union(&learners).map(|id| (*id, Progress::default())).collect();
        progress.extend(peers.iter().map(|peer| (peer.id.get(), Progress::of(peer))));
        let conf = Configuration { voters: JointConfig(voters), learners, learners_next, members };
        ProgressTracker { progress, conf }
    }

    /// Returns the progress of a member.
    pub fn get(&self, id: u64) -> Option<&Progress> {
        self.progress.get(&id)
    }

    /// Returns all members with their progress, in the order of their ids.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&u64, &Progress)> {
        self.progress.iter()
    }

    /// Returns the members.
    pub fn conf(&self) -> &Configuration {
        &self.conf
    }

    /// Returns whether there is only one voter, and no joint configuration.
    pub fn is_singleton(&self) -> bool {
        self.conf.members.voters.len() == 1 && self.conf.members.voters_outgoing.is_empty()
    }
}

/// The members that a node uses.
#[derive(Clone, Debug)]
pub struct Configuration {
    voters: JointConfig,
    learners: HashSet<u64>,
    learners_next: HashSet<u64>,
    members: ConfState,
}

impl Configuration {
    /// Returns the voters.
    pub fn voters(&self) -> &JointConfig {
        &self.voters
    }

    /// Returns the learners.
    pub fn learners(&self) -> &HashSet<u64> {
        &self.learners
    }

    /// Returns the voters that become learners at the end of the joint configuration.
    pub fn learners_next(&self) -> &HashSet<u64> {
        &self.learners_next
    }

    /// Returns whether the leader ends the joint configuration by itself.
    pub fn auto_leave(&self) -> &bool {
        &self.members.auto_leave
    }

    /// Returns the members in the form in which they are stored.
    pub fn to_conf_state(&self) -> pb::ConfState {
        convert::members_from_core(&self.members)
    }
}

/// The voters of both halves of a configuration.
#[derive(Clone, Debug)]
pub struct JointConfig(HashSet<u64>);

impl JointConfig {
    /// Returns whether a node is a voter.
    pub fn contains(&self, id: u64) -> bool {
        self.0.contains(&id)
    }

    /// Returns the set of their ids, which is this value.
    pub fn ids(&self) -> &JointConfig {
        self
    }

    /// Returns the ids, in any order.
    pub fn iter(&self) -> impl Iterator<Item = u64> {
        self.0.iter().copied()
    }

    /// Returns the number of voters.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there are no voters.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
