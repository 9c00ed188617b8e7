//! The status of a node, as plain data. `raft-host` re-exports it.

use raft_core::{DataLoss, PeerState, PeerStatus, RawNode, RoleKind, Storage, WhyPaused};
use raft_proto::{ConfState, Index, NodeId};
use serde::{Deserialize, Serialize};

/// The most runs of entries in [`Status::terms`].
const RUNS: usize = 64;

/// A node's status. Indexes are zero if there is nothing yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The number of the group. Zero for a node's first group.
    pub group: u64,
    /// Whether the group sleeps, because nothing has happened lately.
    pub asleep: bool,
    /// The node's id.
    pub id: u64,
    /// The node's role: see [`role_name`].
    pub role: String,
    /// The current term.
    pub term: u64,
    /// The node that got this node's vote in the current term.
    pub vote: Option<u64>,
    /// The leader, if it is known.
    pub leader: Option<u64>,
    /// The index of the first entry in the log.
    pub first: u64,
    /// The index of the last entry in the log.
    pub last: u64,
    /// The last index up to which the log is on disk.
    pub durable: u64,
    /// The terms in the log: the first index of each run of entries with the same term, and that term. Only
    /// the newest 64 runs, in ascending order.
    pub terms: Vec<(u64, u64)>,
    /// The highest index that is known to be committed.
    pub commit: u64,
    /// The highest index that is applied to the state machine.
    pub applied: u64,
    /// The index of the latest snapshot.
    pub snapshot: u64,
    /// The number of writes to the data directory. Each takes one flush and can hold many entries.
    pub disk_writes: u64,
    /// Whether the disk is full, so that this node accepts no writes.
    pub disk_full: bool,
    /// The configuration, as of `applied`.
    pub conf_state: Members,
    /// The election timer. `None` on a leader.
    pub election: Option<ElectionTimer>,
    /// Explains why this node doesn't lead. `None` if it does.
    pub why_not_leader: Option<String>,
    /// Explains why the last entry of this node's log isn't committed. `None` if it is.
    pub why_not_committed: Option<String>,
    /// Explains why the oldest waiting read isn't answered. `None` if no read waits.
    pub why_read_waits: Option<String>,
    /// `full`, `blank` or `catching up`. Unless it is `full`, this node doesn't help to commit entries. A
    /// node of raft-host reports `full` only once a crash can't undo that.
    pub standing: String,
    /// The acknowledged data that this node has lost.
    pub lost: Option<Lost>,
    /// The node to which this leader is transferring leadership.
    pub transferee: Option<u64>,
    /// The number of waiting writes.
    pub waiting_writes: usize,
    /// The number of waiting reads.
    pub waiting_reads: usize,
    /// The replication state of each other node. Only known to the leader.
    pub progress: Vec<Progress>,
}

impl Status {
    /// Describes a node of the core. Fields about the program around it, such as the disk and the clients'
    /// requests, are zero or `None`.
    pub fn of<S: Storage>(raft: &RawNode<S>) -> Status {
        let status = raft.status();
        let progress = status.progress.iter().filter(|peer| peer.id != status.id);
        let first = raft.storage().first_index().unwrap_or_default();
        Status {
            group: 0,
            asleep: false,
            id: status.id.get(),
            role: role_name(status.role).to_owned(),
            term: status.term.get(),
            vote: status.vote.map(NodeId::get),
            leader: status.leader.map(NodeId::get),
            first: first.get(),
            last: status.last.get(),
            durable: status.durable.get(),
            terms: terms(raft, first),
            commit: status.commit.get(),
            applied: status.applied.get(),
            snapshot: first.prev().get(),
            disk_writes: 0,
            disk_full: false,
            conf_state: Members::of(&status.conf_state),
            election: (status.role != RoleKind::Leader).then_some(ElectionTimer {
                elapsed: status.election_elapsed,
                timeout: status.election_timeout,
            }),
            why_not_leader: raft.inspect().why_not_leader().map(|why| why.to_string()),
            why_not_committed: raft.inspect().why_not_committed(status.last).map(|why| why.to_string()),
            why_read_waits: None,
            standing: status.standing.to_string(),
            lost: status.lost.map(Lost::of),
            transferee: status.transferee.map(NodeId::get),
            waiting_writes: 0,
            waiting_reads: 0,
            progress: progress.map(|peer| Progress::of(peer, raft.inspect().why_paused(peer.id))).collect(),
        }
    }
}

/// Returns the newest runs of entries with the same term. Terms never decrease along a log, so a binary
/// search finds the start of each run.
fn terms<S: Storage>(raft: &RawNode<S>, first: Index) -> Vec<(u64, u64)> {
    let (mut runs, mut last) = (Vec::new(), raft.inspect().last_index());
    while last >= first && last > Index::ZERO && runs.len() < RUNS {
        let Some(term) = raft.inspect().term_at(last) else { break };
        let (mut start, mut end) = (first.get(), last.get());
        while start < end {
            let middle = start.midpoint(end);
            if raft.inspect().term_at(Index::new(middle)) < Some(term) {
                start = middle.saturating_add(1);
            } else {
                end = middle;
            }
        }
        runs.push((start, term.get()));
        last = Index::new(start).prev();
    }
    runs.reverse();
    runs
}

/// A node's election timer, in ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ElectionTimer {
    /// The ticks since the node had a message from its leader, voted or started an election.
    pub elapsed: u32,
    /// The node starts an election when `elapsed` reaches this number.
    pub timeout: u32,
}

/// A configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Members {
    /// The voters. In a joint configuration, the new ones.
    pub voters: Vec<u64>,
    /// The learners.
    pub learners: Vec<u64>,
    /// In a joint configuration, the old voters.
    pub voters_outgoing: Vec<u64>,
    /// The old voters that become learners when the joint configuration is left.
    pub learners_next: Vec<u64>,
}

impl Members {
    /// Converts the core's description.
    pub fn of(state: &ConfState) -> Members {
        Members {
            voters: ids(&state.voters),
            learners: ids(&state.learners),
            voters_outgoing: ids(&state.voters_outgoing),
            learners_next: ids(&state.learners_next),
        }
    }
}

/// Acknowledged data that is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lost {
    /// The last index that the leader expected this node to have.
    pub acknowledged: u64,
    /// The last index that it had.
    pub last: u64,
}

impl Lost {
    fn of(lost: DataLoss) -> Lost {
        Lost { acknowledged: lost.acknowledged.get(), last: lost.last.get() }
    }
}

/// A follower's replication state, as known to the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The follower's id.
    pub id: u64,
    /// How the leader sends entries: `probe`, `replicate` or `snapshot`.
    pub state: String,
    /// The last index up to which the logs are known to agree.
    #[serde(rename = "match")]
    pub matched: u64,
    /// The next index to send.
    pub next: u64,
    /// Whether the follower has responded lately.
    pub recently_active: bool,
    /// Whether the follower has full standing, so that it can become a voter.
    pub caught_up: bool,
    /// Whether nothing more is sent for now.
    pub paused: bool,
    /// Explains why nothing more is sent for now. `None` if the leader may send more.
    pub why_paused: Option<String>,
    /// The number of messages in flight.
    pub inflight: usize,
    /// The index of the snapshot in flight.
    pub pending_snapshot: Option<u64>,
}

impl Progress {
    fn of(peer: &PeerStatus, why_paused: Option<WhyPaused>) -> Progress {
        let (state, pending_snapshot) = match peer.state {
            PeerState::Probe => ("probe", None),
            PeerState::Replicate => ("replicate", None),
            PeerState::Snapshot { pending } => ("snapshot", Some(pending.get())),
        };
        Progress {
            id: peer.id.get(),
            state: state.to_owned(),
            matched: peer.match_index.get(),
            next: peer.next_index.get(),
            recently_active: peer.recently_active,
            caught_up: peer.caught_up,
            paused: peer.paused,
            why_paused: why_paused.map(|why| why.to_string()),
            inflight: peer.inflight_messages,
            pending_snapshot,
        }
    }
}

/// Returns the role's name, as used in the status and the log.
pub fn role_name(role: RoleKind) -> &'static str {
    match role {
        RoleKind::Follower => "follower",
        RoleKind::PreCandidate => "pre-candidate",
        RoleKind::Candidate => "candidate",
        RoleKind::Leader => "leader",
    }
}

/// Converts node ids to numbers.
fn ids(nodes: &[NodeId]) -> Vec<u64> {
    nodes.iter().map(|id| id.get()).collect()
}

#[cfg(test)]
mod tests {
    use raft_core::{Config, MemoryStorage, SnapshotMetadata};
    use raft_proto::{AppendEntries, Body, Entry, HardState, LogPosition, Message, Payload, Term};

    use super::*;

    fn entry(term: u64, index: u64) -> Entry {
        Entry { term: Term::new(term), index: Index::new(index), payload: Payload::TermStart }
    }

    /// A follower whose log has these terms. `late` entries replace the tail, and aren't durable yet.
    fn follower(stored: &[u64], compacted: u64, late: (u64, &[u64])) -> RawNode<MemoryStorage> {
        let id = |number| NodeId::new(number).unwrap();
        let mut storage = MemoryStorage::new_cluster([id(1), id(2), id(3)]);
        let stored: Vec<_> = stored.iter().zip(1..).map(|(term, index)| entry(*term, index)).collect();
        storage.append(&stored.into()).unwrap();
        let commit = Index::new(compacted);
        storage.compact(commit).unwrap();
        storage.set_hard_state(HardState { term: Term::new(99), commit, ..HardState::default() });
        let applied = SnapshotMetadata::of_state(commit, storage.initial_state().unwrap().conf_state);
        let mut node = RawNode::builder(Config::new(id(1), 1)).applied(applied).start(storage).unwrap();
        let prev = Index::new(late.0);
        let prev = LogPosition::new(node.inspect().term_at(prev).unwrap(), prev);
        let entries: Vec<_> =
            late.1.iter().zip(late.0 + 1..).map(|(term, index)| entry(*term, index)).collect();
        let append = AppendEntries { prev, entries: entries.into(), commit: prev.index };
        node.step(Message { from: id(2), to: id(1), term: Term::new(99), body: Body::AppendEntries(append) })
            .unwrap();
        node
    }

    #[test]
    fn the_terms_of_the_log_are_listed_as_runs() {
        let status = Status::of(&follower(&[1, 1, 1, 3, 3, 4, 4], 1, (5, &[5, 5, 7])));
        assert_eq!((status.first, status.durable, status.last), (2, 5, 8));
        assert_eq!(status.terms, [(2, 1), (4, 3), (6, 5), (8, 7)]);
        assert_eq!(status.election.map(|timer| timer.elapsed), Some(0));
    }

    #[test]
    fn only_the_newest_runs_are_listed() {
        let terms: Vec<u64> = (1..=70).collect();
        let status = Status::of(&follower(&terms, 1, (70, &[])));
        assert_eq!(
            (status.terms.len(), status.terms.first(), status.terms.last()),
            (64, Some(&(7, 7)), Some(&(70, 70)))
        );
    }
}
