//! The invariants that the simulator, the explorer and the fuzz targets check.
//!
//! # Published invariants that are false
//!
//! Some invariants from published specifications of Raft don't hold. Don't add them here:
//!
//! - *A log that is more up to date contains all committed entries* (`MoreUpToDateCorrectInv` in etcd's TLA+
//!   specification, and once in CCF's). Five nodes are enough for a counterexample: etcd-io/raft#515.
//! - *A leader holds every entry of an earlier term that is committed* (`LeaderCompletenessInv` in etcd's
//!   specification, which compares the leader's term with the term of the entry). Take three nodes. Node 1
//!   appends an entry in term 2. Node 3 leads term 3 with the vote of node 2. Node 1 leads term 4 and commits
//!   its entry of term 2 on nodes 1 and 2. Node 3 still leads term 3 and lacks that entry.
//!   [`Invariant::LeaderCompleteness`] compares with the term of the leader that committed the entry; see
//!   also microsoft/CCF#7970.
//! - *A candidate's votes are those that its voters have stored* (`VotesGrantedInv` in etcd's specification)
//!   doesn't hold when messages are lost.
//! - *A leader's own match index is durable.* In etcd's core it covers the whole log from the election on,
//!   before the log is durable. This is harmless, because only entries of the leader's own term are counted.
//!   [`Invariant::MatchAccuracy`] therefore exempts the leader's own entries of earlier terms.

use std::fmt;

macro_rules! invariants {
    ($($(#[$more:meta])* $name:ident, $title:literal: $text:literal;)*) => {
        /// A property that must hold in every run.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Invariant {
            $(
                #[doc = concat!($title, ": ", $text, ".")]
                $(#[$more])*
                $name,
            )*
        }

        impl Invariant {
            /// All invariants.
            pub const ALL: &[Invariant] = &[$(Invariant::$name),*];

            /// Returns the name, as in "Election Safety".
            pub fn name(self) -> &'static str {
                match self {
                    $(Invariant::$name => $title,)*
                }
            }

            /// Returns the property itself, without a full stop.
            pub fn text(self) -> &'static str {
                match self {
                    $(Invariant::$name => $text,)*
                }
            }
        }
    };
}

invariants! {
    // The five properties of the Raft paper, figure 3
    ElectionSafety, "Election Safety": "at most one node ever leads a term";
    LeaderAppendOnly, "Leader Append-Only": "a leader never replaces or deletes entries of its own log";
    /// It follows that the terms of a log never decrease, and that a node never replaces a committed entry.
    LogMatching, "Log Matching":
        "if two logs hold an entry of the same index and term, they are equal up to that entry";
    /// The term in which an entry was committed counts, not the term of the entry.
    LeaderCompleteness, "Leader Completeness":
        "an entry that was committed in some term is in the log of every leader of a later term";
    /// A tested state machine must also give the same answers and have the same state on all nodes, and pass
    /// its own [`check`](crate::parts::StateMachine::check).
    StateMachineSafety, "State Machine Safety":
        "all nodes commit and apply the same entry at each index, with a result that the state machine allows";

    // The paper's rules for elections and replication
    /// See §5.2 of the paper. A leader or pre-candidate that steps down without a successor needn't wait
    /// for another timeout, unless it gives way, or has lost its quorum before its first commit or within two
    /// timeouts.
    CampaignRules, "Campaign Rules":
        "a node campaigns after an election timeout, in the next term, and leads only after a campaign";
    /// See §5.3 of the paper.
    CommitWithinAppend, "Commit Within Append":
        "an append raises a follower's commit index only up to the last entry that the append vouches for";
    /// See §5.4.1 of the paper.
    ElectionRestriction, "Election Restriction":
        "a voter that is free to vote does so exactly if the candidate's log is at least as up to date as its own";
    /// See §5.4.2 of the paper.
    CurrentTermCommit, "Current-Term Commit": "a leader commits by counting only an entry of its own term";

    // Persistence
    VoteOnce, "Vote Once": "a node votes for at most one candidate in each term";
    /// Pre-votes and the replies to them promise nothing and needn't wait.
    PersistBeforeSend, "Persist Before Send":
        "a message is sent only when the term, the vote and the entries that it promises are durable";
    FaithfulRestart, "Faithful Restart":
        "a node restarts with what its disk held, and applies each entry once";
    /// A peer that lost its log is the exception: its match index becomes zero.
    Monotonicity, "Monotonicity":
        "a node's term, commit index and applied index never decrease, nor does a peer's match index on a leader";
    CursorOrder, "Cursor Order":
        "entries are applied in order, after they are committed, and no further ahead of the disk than configured";
    ContiguousLog, "Contiguous Log":
        "the snapshot and the entries that were handed out to be written form exactly the node's log, without a gap";

    // Commits and the leader's view of its peers
    QuorumDurability, "Quorum Durability": "a committed entry is durable on a quorum";
    LeadersCommit, "Leaders Commit":
        "a node's commit index never exceeds what a leader has committed, or has precommitted to a follower";
    QuorumMatch, "Quorum Match": "a leader's commit index is covered by the match indexes of a quorum";
    /// A leader of an earlier term may be mistaken.
    MatchAccuracy, "Match Accuracy":
        "a peer durably holds the entries of the newest leader up to the match index that the leader has for it";
    InflightWindow, "Inflight Window":
        "a leader sends a peer only entries after its match index, and no more than the window allows";
    /// See [`RawNode::check_invariants`](raft_core::RawNode::check_invariants).
    InternalConsistency, "Internal Consistency": "a node passes the core's own consistency check";
    ElectionQuorum, "Election Quorum": "a leader has the durable votes of a quorum";

    // Membership
    SingleChange, "Single Change": "a leader's log holds at most one membership change that isn't applied";
    QuorumOverlap, "Quorum Overlap": "each quorum of a configuration overlaps each quorum of the next one";
    AppliedBeforeCampaign, "Applied Before Campaign":
        "a node campaigns only after it has applied every committed membership change and stored its snapshot";
    ConfigurationAgreement, "Configuration Agreement":
        "all nodes have the same configuration after the same applied index, with or without a snapshot";
    VotersCampaign, "Voters Campaign": "only voters campaign";
    VotingLeader, "Voting Leader": "a leader that applied its own removal or demotion steps down";

    // Clients
    Linearizability, "Linearizability":
        "each command takes effect once, and a read sees everything that any client knew before it";
    TrueOutcome, "True Outcome":
        "a ticket is appended at most once, and its proposal gets one outcome that agrees with the committed log";
    LeaseExclusivity, "Lease Exclusivity":
        "at most one node holds a lease, and no leader of a later term is elected and no other node commits meanwhile";
    PreVotePurity, "Pre-Vote Purity":
        "a pre-vote at most delays the voter's own campaign, and a term begins only after a quorum of pre-votes or a transfer";
    UncommittedBytes, "Uncommitted Bytes":
        "a leader counts exactly the bytes of its proposals that aren't applied, and accepts none beyond the limit";
    /// Unless it leads, it also reads at most a few applied entries for one message.
    MessageBound, "Message Bound": "a node sends at most a few messages to each peer in one event";

    // Liveness, after a majority or everything is repaired
    LeaderElected, "Leader Elected": "a leader is elected within a few election timeouts";
    Convergence, "Convergence":
        "under a leader all nodes catch up, and proposals, reads, membership changes and transfers succeed";
    /// A follower may support its own leader, if the request shows that it was sent after the election.
    LeaderStability, "Leader Stability":
        "campaigns of other nodes don't disrupt a leader that a quorum follows";
    CheckQuorum, "Check Quorum": "a leader steps down within two election timeouts if no quorum answers";

    // Messages
    AppendContents, "Append Contents":
        "a leader sends entries of its own log, within the size limit of a message";
    HeartbeatContents, "Heartbeat Contents":
        "a heartbeat names no index that its receiver hasn't acknowledged";
    SnapshotContents, "Snapshot Contents":
        "a snapshot holds committed state, its configuration contains the receiver, and replication continues after it";
    LeadershipTransfer, "Leadership Transfer":
        "the target of a transfer has the whole log, and while it responds no proposal is accepted until the transfer ends";
    Addressing, "Addressing": "messages are addressed to nodes that exist";
    HonestPeers, "Honest Peers": "a node accepts every message from an honest peer";

    // The interface of the core
    ReadyContract, "Ready Contract":
        "`has_ready` and `ready` agree, and every step of handling a `Ready` is accepted";
    MustSync, "Must Sync": "`Ready::must_sync` is set whenever something has to be durable";
    DataLoss, "Data Loss":
        "a node notices that it lost acknowledged entries, and doesn't campaign until a leader has restored them";
    SnapshotRequest, "Snapshot Request":
        "a node that requested a snapshot is given nothing to apply until it arrives";
    UnreachablePeer, "Unreachable Peer":
        "a leader probes a peer that was reported as unreachable, and keeps no entries for an unresponsive one";
    Reconfiguration, "Reconfiguration": "a running node accepts valid settings";
    StorageContract, "Storage Contract": "a storage works unless a fault is simulated";
    NoPanic, "No Panic": "nothing panics, and a tested program never ends with an error";
    Simulation, "Simulation": "a simulated cluster always has a next event";
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
