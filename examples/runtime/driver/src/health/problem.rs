//! The problems that a node can have.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! kinds {
    ($($(#[$meta:meta])+ $kind:ident = $name:literal,)+) => {
        /// The kind of a [`Problem`]. Causes sort before their effects, and faults before warnings.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[non_exhaustive]
        pub enum ProblemKind {
            $($(#[$meta])+ #[serde(rename = $name)] $kind,)+
        }

        impl ProblemKind {
            /// All kinds, in order.
            pub const ALL: &[ProblemKind] = &[$(ProblemKind::$kind),+];

            /// Returns the name of the kind in JSON and in metrics.
            pub fn name(self) -> &'static str {
                match self {
                    $(ProblemKind::$kind => $name,)+
                }
            }
        }
    };
}

kinds! {
    /// The node doesn't respond.
    Unreachable = "unreachable",
    /// The node has stopped, because its data differs from that of the cluster.
    Diverged = "diverged",
    /// The states of the nodes or their lists of voters differ, and no majority confirms that of this node.
    DigestMismatch = "digest_mismatch",
    /// The node was removed from the cluster, or isn't added yet.
    NotMember = "not_member",
    /// The disk is full.
    DiskFull = "disk_full",
    /// A disk write takes longer than an election timeout.
    DiskStalled = "disk_stalled",
    /// The state machine needs more than three election timeouts to apply what is committed.
    MachineStuck = "machine_stuck",
    /// The node takes no part in elections, because its cluster was recovered or restored without it.
    Replaced = "replaced",
    /// Too many voters have lost their data, so the cluster must be recovered.
    MajorityLost = "majority_lost",
    /// A new cluster waits for all of its voters.
    Bootstrapping = "bootstrapping",
    /// The node knows no leader, or its leader has been silent for two election timeouts.
    NoLeader = "no_leader",
    /// The node's messages don't reach its leader. As a warning: it has no link with another healthy member.
    Isolated = "isolated",
    /// The node is new or has lost data, and doesn't count for a majority yet.
    CatchingUp = "catching_up",
    /// The node lacks entries that were committed more than three election timeouts ago. As a warning: it
    /// hasn't stored the new address of a member yet.
    Lagging = "lagging",
    /// The node knows of no commit in the current term, or its leader needs more than three election timeouts
    /// to commit an entry or to confirm a read.
    NoCommit = "no_commit",
    /// The leader refuses writes, because its disk is full.
    LeaderDiskFull = "leader_disk_full",
    /// A warning: a file is damaged, and isn't replaced yet.
    Damaged = "damaged",
    /// A warning, for an hour: the node has served from an older copy of its data directory, so acknowledged
    /// writes may be lost.
    OlderCopy = "older_copy",
    /// A warning: the node has reached a limit on repairs, or on the files that it sets aside.
    RepairLimit = "repair_limit",
    /// A warning: the node has recently repaired itself.
    Repaired = "repaired",
    /// A warning: the data directory has files that a repair has set aside.
    FilesSetAside = "files_set_aside",
    /// A warning: the disk is slow.
    SlowDisk = "slow_disk",
    /// A warning: the last snapshot has failed, so the log grows and an empty node may be unable to catch up.
    SnapshotFailed = "snapshot_failed",
    /// A warning: this node is the only voter of its cluster, and another cluster claims it as its member.
    Claimed = "claimed",
    /// A warning: a volume has too little room for the next snapshot, or for catching up from one.
    DiskNearlyFull = "disk_nearly_full",
    /// A warning: a second process has the id of another member, and takes its place if that one stops.
    Duplicate = "duplicate",
    /// A warning: the node has refused all writes of its clients as overloaded for five seconds or more, or
    /// a tenth of them for ten to fifteen seconds.
    Overloaded = "overloaded",
    /// A warning: the service can't load its changed certificates or settings, and uses the old ones.
    ReloadFailed = "reload_failed",
    /// A kind that only a later version knows.
    #[serde(other)]
    Unknown = "unknown",
}

/// Something that is wrong with a node. Displays as one line for operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Problem {
    /// The kind.
    pub kind: ProblemKind,
    /// Whether it makes the node unhealthy. Otherwise it is a warning.
    pub is_fault: bool,
    /// The lowest group that has it, or `None` if it concerns the whole node.
    pub group: Option<u64>,
    /// Says what is wrong, and what to do if that needs an operator.
    pub detail: String,
}

impl Problem {
    /// Returns a problem of the whole node.
    pub fn new(kind: ProblemKind, detail: impl Into<String>) -> Problem {
        Problem { kind, is_fault: kind < ProblemKind::Damaged, group: None, detail: detail.into() }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.group {
            Some(group @ 1..) => write!(f, "group {group}: {}", self.detail),
            _ => f.write_str(&self.detail),
        }
    }
}

/// Adds a problem to a sorted list that has each kind once.
pub(super) fn insert(problems: &mut Vec<Problem>, new: Problem) {
    problems.push(new);
    problems.sort_by_key(|problem| (problem.kind, problem.group));
    problems.dedup_by_key(|problem| problem.kind);
}
