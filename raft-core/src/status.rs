//! The status of a node, for operators and tests.

mod compaction;
mod explain;

use alloc::vec::Vec;
use core::ops::Deref;

use raft_proto::{ConfState, Index, NodeId, Term};

use crate::progress::{Progress, ProgressState, Promises};
use crate::raft::{Raft, Role};
use crate::report::{Counters, DataLoss, RoleKind, Standing};
use crate::storage::Storage;

pub(crate) use compaction::compaction_index;
pub use explain::{WhyNotCommitted, WhyNotLeader, WhyPaused, WhyReadWaits};
pub(crate) use explain::{why_not_committed, why_not_leader, why_paused, why_read_waits};

/// The fixed-size part of a node's state. Copying it allocates nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct BasicStatus {
    /// The node's id.
    pub id: NodeId,
    /// The current term.
    pub term: Term,
    /// The node that got its vote in this term.
    pub vote: Option<NodeId>,
    /// The current role.
    pub role: RoleKind,
    /// The leader of this term, if known.
    pub leader: Option<NodeId>,
    /// The highest index known to be committed.
    pub commit: Index,
    /// The highest index that the state machine has applied, as far as the caller has acknowledged it.
    pub applied: Index,
    /// The last index of the log, durable or not.
    pub last: Index,
    /// The last durable index of the log.
    pub durable: Index,
    /// Ticks since the node last heard from its leader, voted or started an election. On a leader, ticks
    /// since its last quorum check.
    pub election_elapsed: u32,
    /// The current election timeout, in ticks: the node starts an election when `election_elapsed` reaches
    /// it.
    pub election_timeout: u32,
    /// The number of writes that aren't acknowledged yet. Writes that only store a commit index or a vote may
    /// be left out.
    pub writes_in_flight: usize,
    /// Encoded bytes of the entries that the core keeps in memory: those that aren't durable yet, and durable
    /// ones that aren't delivered to apply yet. [`max_inflight_bytes`](crate::Config::max_inflight_bytes)
    /// limits the latter. While a requested snapshot waits for a fetch, the limit is twice as high.
    pub log_bytes_in_memory: u64,
    /// Payload bytes that the leader has appended in its term and not yet applied.
    pub uncommitted_bytes: u64,
    /// The state machine is waiting for a snapshot of this index or a higher one.
    pub snapshot_wanted: Option<Index>,
    /// Data that this node had acknowledged and lost.
    pub lost: Option<DataLoss>,
    /// Whether the node remembers all its votes and acknowledgements. Otherwise its votes are provisional.
    /// When this becomes [`Full`](Standing::Full), the next `Ready` stores it. After a crash before that is
    /// durable, the node has to catch up again.
    pub standing: Standing,
    /// The target of the current leadership transfer.
    pub transferee: Option<NodeId>,
    /// The number of reads that wait for confirmation.
    pub pending_reads: usize,
    /// Event counters since the node was started.
    pub counters: Counters,
}

/// The complete state of a node. It derefs to [`BasicStatus`], so `status.term` is `status.basic.term`. When
/// serialised, the fields of both are on one level.
///
/// Creating it copies the configuration and, on a leader, the progress of each member. If that is too
/// expensive, call [`basic_status`](crate::Inspect::basic_status), [`conf_state`](crate::Inspect::conf_state)
/// or [`progress`](crate::Inspect::progress) instead.
///
/// Later versions may add fields to this struct and its parts. [`Inspect`](crate::Inspect) reports further facts.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Status {
    /// The fixed-size part.
    #[cfg_attr(feature = "serde", serde(flatten))]
    pub basic: BasicStatus,
    /// The configuration in use.
    pub conf_state: ConfState,
    /// The leader's view of all members, including itself, in ascending order of their ids. Empty if this
    /// node doesn't lead.
    pub progress: Vec<PeerStatus>,
}

impl Deref for Status {
    type Target = BasicStatus;

    fn deref(&self) -> &BasicStatus {
        &self.basic
    }
}

/// The leader's view of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct PeerStatus {
    /// The member's id.
    pub id: NodeId,
    /// How the leader sends entries to it.
    pub state: PeerState,
    /// The last index up to which the member's log is durable and equal to the leader's.
    pub match_index: Index,
    /// The next index that the leader will send.
    pub next_index: Index,
    /// Whether the member is a learner, which doesn't vote.
    pub is_learner: bool,
    /// Whether the member has full [`Standing`](crate::Standing), so that it can help to commit entries. It
    /// is false until the member accepts an entry in this term.
    ///
    /// **It says nothing about progress**, and stays true while the member lags or is down. Before you make a
    /// learner a voter, also check `recently_active` and `state`.
    pub caught_up: bool,
    /// Whether the leader has heard from the member since the last quorum check.
    pub recently_active: bool,
    /// Whether the leader waits for a response before it sends more entries.
    pub paused: bool,
    /// The number of messages with entries in flight.
    pub inflight_messages: usize,
    /// The payload bytes of these messages.
    pub inflight_bytes: u64,
    /// Whether the limit on in-flight messages or bytes is reached.
    pub window_full: bool,
}

/// How a leader sends entries to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum PeerState {
    /// One message at a time, until the leader knows up to which index the logs agree.
    Probe,
    /// Several messages at a time (pipelining).
    Replicate,
    /// A snapshot is in flight.
    Snapshot {
        /// The last index that the snapshot covers.
        pending: Index,
    },
}

/// Returns the leader's view of all members.
pub(crate) fn progress<S: Storage>(raft: &Raft<S>) -> Vec<PeerStatus> {
    let Some(leader) = raft.leader() else { return Vec::new() };
    // Both lists are sorted, and each learner has a progress.
    let mut learners = raft.common.membership.learners();
    let status = |(id, peer)| {
        let is_learner = learners.first() == Some(&id);
        learners = learners.get(is_learner.into()..).unwrap_or_default();
        PeerStatus::of(id, peer, is_learner)
    };
    leader.progress.iter().map(status).collect()
}

/// Returns the leader's view of one member.
pub(crate) fn peer<S: Storage>(raft: &Raft<S>, id: NodeId) -> Option<PeerStatus> {
    let peer = raft.leader()?.progress.get(id)?;
    Some(PeerStatus::of(id, peer, raft.common.membership.is_learner(id)))
}

/// Returns the target of the current leadership transfer.
pub(crate) fn transferee<S: Storage>(raft: &Raft<S>) -> Option<NodeId> {
    raft.leader()?.transferee()
}

/// Returns the payload bytes that the leader has appended in its term and not yet applied.
pub(crate) fn uncommitted_bytes<S: Storage>(raft: &Raft<S>) -> u64 {
    raft.leader().map_or(0, |leader| leader.uncommitted())
}

/// Returns the number of reads that wait for confirmation.
pub(crate) fn pending_reads<S: Storage>(raft: &Raft<S>) -> usize {
    match &raft.role {
        Role::Follower(follower) => follower.pending_reads(),
        Role::Candidate(_) => 0,
        Role::Leader(leader) => leader.pending_reads(),
    }
}

impl BasicStatus {
    pub(crate) fn of<S: Storage>(raft: &Raft<S>) -> BasicStatus {
        let common = &raft.common;
        let soft_state = raft.soft_state();
        BasicStatus {
            id: common.id(),
            term: common.term(),
            vote: common.vote(),
            role: soft_state.role,
            leader: soft_state.leader,
            commit: common.log.committed(),
            applied: common.log.applied(),
            last: common.log.last().index,
            durable: common.log.durable(),
            election_elapsed: common.clock.election_elapsed(),
            election_timeout: common.clock.election_timeout(),
            writes_in_flight: common.log.writes_in_flight(),
            log_bytes_in_memory: common.log.bytes_in_memory(),
            uncommitted_bytes: uncommitted_bytes(raft),
            snapshot_wanted: common.log.snapshot_request(),
            standing: common.standing(),
            lost: common.lost.as_deref().copied(),
            transferee: transferee(raft),
            pending_reads: pending_reads(raft),
            counters: common.counters(),
        }
    }
}

impl Status {
    pub(crate) fn of<S: Storage>(raft: &Raft<S>) -> Status {
        Status {
            basic: BasicStatus::of(raft),
            conf_state: raft.common.membership.to_conf_state(),
            progress: progress(raft),
        }
    }
}

impl PeerStatus {
    #[inline]
    fn of(id: NodeId, peer: &Progress, is_learner: bool) -> PeerStatus {
        let (state, inflight_messages, inflight_bytes) = match peer.state() {
            ProgressState::Probe => (PeerState::Probe, 0, 0),
            ProgressState::Replicate(inflights) => {
                (PeerState::Replicate, inflights.count(), inflights.bytes())
            }
            ProgressState::Snapshot { pending } => (PeerState::Snapshot { pending: *pending }, 0, 0),
        };
        PeerStatus {
            id,
            state,
            match_index: peer.match_index(),
            next_index: peer.next_index(),
            is_learner,
            caught_up: peer.promises() == Promises::Full,
            recently_active: peer.recently_active,
            paused: peer.is_paused(),
            inflight_messages,
            inflight_bytes,
            window_full: peer.is_full(),
        }
    }
}
