//! The report by which the members of a group tell each other their condition.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_disk::internal::Stamp;
use raft_proto::{ConfState, Index, NodeId, Term};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::health::ProblemKind;
use crate::health::sync_times::SyncTime;

/// The minor version of the protocol between nodes, which they announce when they connect. A node sends a
/// message of a later version only to the peers that have announced it.
pub const PROTOCOL: u32 = 2;

/// The maximum size of an encoded report, in bytes.
const MAX_REPORT: usize = 16 << 10;

/// The condition of one member of a group, in its own view.
///
/// It travels as JSON. A receiver ignores unknown fields and uses the default for missing ones, so a new
/// field needs no new [`PROTOCOL`] if its default means that nothing is wrong.
///
/// A *period* is the sender's election timeout. With a leader policy, it is at least a second.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Report {
    /// The current term.
    pub term: Term,
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
    /// The commit index.
    pub commit: Index,
    /// The index up to which the state machine includes the log.
    pub applied: Index,
    /// Whether the node lacks its full vote, because it is new or has lost data.
    #[serde(skip_serializing_if = "is_default")]
    pub catching_up: bool,
    /// Whether the disk is full.
    #[serde(skip_serializing_if = "is_default")]
    pub disk_full: bool,
    /// Whether a part of the log can't be read.
    #[serde(skip_serializing_if = "is_default")]
    pub unreadable: bool,
    /// The number of whole periods for which the disk has had a write and finished none.
    #[serde(skip_serializing_if = "is_default")]
    pub disk_wait: u32,
    /// The duration of recent syncs.
    pub sync: SyncTime,
    /// The number of whole periods for which the state machine has had a task and finished none. The first 60
    /// don't count while it prepares a snapshot for a peer.
    #[serde(skip_serializing_if = "is_default")]
    pub machine_wait: u32,
    /// Whether entries that were committed more than a period ago aren't applied yet.
    #[serde(skip_serializing_if = "is_default")]
    pub lagging: bool,
    /// The state machine's average time for a command, once it has measured one.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) command_cost: Option<Duration>,
    /// From a leader: whether the followers must hold their writes, because its log has no room.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) needs_pause: bool,
    /// The milliseconds of a sync without a backlog, if the disk is slow.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) fixed_sync_ms: u32,
    /// The node's [priority](crate::driver::LeaderPolicy::priority), if it has a leader policy.
    pub priority: Option<i32>,
    /// The term that was to begin with the last transfer that a caller requested of this node, or zero.
    #[serde(skip_serializing_if = "is_default")]
    pub requested_term: Term,
    /// In the first group: a digest of the [list of groups](crate::GroupList).
    #[serde(skip_serializing_if = "is_default")]
    pub groups: u64,
    /// In the first group: whether the node has a group whose first leader that list doesn't record.
    #[serde(skip_serializing_if = "is_default")]
    pub has_unlisted_groups: bool,
    /// From a leader: the problems of members that they can't see themselves. From any node: that the
    /// receiver is no member, or that the sender isn't.
    #[serde(skip_serializing_if = "is_default")]
    pub verdicts: Vec<(NodeId, ProblemKind)>,
    /// The other members that aren't connected to the node.
    #[serde(skip_serializing_if = "is_default")]
    pub disconnected: BTreeSet<NodeId>,
    /// The voters at the applied index, if the node knows any.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) voters: Option<VotersHash>,
    /// In the first group: the node's last durable write, for the receiver to remember.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) stamp: Option<Stamp>,
    /// In the first group: the node's capacity, if its service asks for that of the cluster.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) capacity: Option<Capacity>,
}

/// The size up to which a state in memory may grow, in bytes. `u64::MAX` means that no limit is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Capacity {
    /// The size at which the disk still has room for the log and for further snapshots.
    pub disk: u64,
    /// The size that fits both the disk and the memory.
    pub overall: u64,
}

impl Capacity {
    pub(crate) fn new(disk: u64, memory: u64) -> Capacity {
        Capacity { disk, overall: disk.min(memory) }
    }
}

impl Default for Capacity {
    fn default() -> Capacity {
        Capacity::new(u64::MAX, u64::MAX)
    }
}

/// The hash of a configuration's voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VotersHash {
    pub(crate) hash: u64,
    /// The index from which the voters are known to be these, or zero for the initial ones.
    pub(crate) since: Index,
}

impl VotersHash {
    /// Returns `None` if there are no voters. All releases must compute the same hash.
    pub(crate) fn of(state: &ConfState, since: Index) -> Option<VotersHash> {
        let hash = [&state.voters, &state.voters_outgoing].into_iter().fold(0, |seed, voters| {
            let sorted: BTreeSet<&NodeId> = voters.iter().collect();
            let bytes: Vec<u8> = sorted.iter().flat_map(|id| id.get().to_le_bytes()).collect();
            xxh3_64_with_seed(&bytes, seed)
        });
        (!state.voters.is_empty()).then_some(VotersHash { hash, since })
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Report {
    /// Returns whether the peers need this report at once, if they have an earlier one.
    pub(crate) fn is_news(&self, earlier: &Report) -> bool {
        let waits = |it: &Report| [it.disk_wait > 0, it.machine_wait > 0];
        let flags = |it: &Report| [it.catching_up, it.disk_full, it.unreadable, it.needs_pause];
        (self.term, self.leader) != (earlier.term, earlier.leader)
            || self.verdicts != earlier.verdicts
            || self.disconnected != earlier.disconnected
            || self.stamp.is_some() != earlier.stamp.is_some()
            || self.capacity != earlier.capacity
            || waits(self) != waits(earlier)
            || flags(self) != flags(earlier)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        // Numbers and strings can always be encoded.
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Report> {
        (bytes.len() <= MAX_REPORT).then(|| serde_json::from_slice(bytes).ok())?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_of_other_versions_can_be_decoded() {
        let decoded = Report::decode(br#"{"disk_full":true,"later":[{"field":1}]}"#);
        assert_eq!(decoded, Some(Report { disk_full: true, ..Report::default() }));
        assert_eq!(Report::decode(format!("{{{}}}", " ".repeat(MAX_REPORT)).as_bytes()), None);
    }

    #[test]
    fn the_hash_of_the_voters_is_fixed_and_ignores_their_order() {
        for voters in [[1, 2, 3], [3, 1, 2]] {
            let state = ConfState { voters: voters.map(crate::fixtures::id).into(), ..ConfState::default() };
            assert_eq!(VotersHash::of(&state, Index::ZERO).unwrap().hash, 332_095_901_785_835_005);
        }
    }

    #[test]
    fn a_damaged_report_is_refused_or_has_one_meaning() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..2_000 {
            let (leader, applied) = (NodeId::new(rng.u64(0..4)), Index::new(rng.u64(..1 << 60)));
            let report = Report { leader, applied, disk_wait: rng.u32(..), ..Report::default() };
            let mut bytes = report.encode();
            assert_eq!(Report::decode(&bytes), Some(report));
            let at = rng.usize(..bytes.len());
            bytes[at] = rng.u8(..);
            assert!(Report::decode(&bytes).is_none_or(|it| Report::decode(&it.encode()) == Some(it)));
        }
    }
}
