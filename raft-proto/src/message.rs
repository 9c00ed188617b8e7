//! Messages between nodes: one struct for each RPC of the paper (figures 2 and 13) and of the thesis.

mod display;

use alloc::boxed::Box;

use bytes::Bytes;

use crate::{Entries, Index, LogPosition, NodeId, Snapshot, Term};

/// A message from one node to another.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The sender's term (§5.1). A pre-vote and its grant carry the term in which the candidate would
    /// campaign. Zero for [`Body::Propose`] and [`Body::ReadIndex`], which are valid in any term.
    pub term: Term,
    /// The contents.
    pub body: Body,
}

/// The contents of a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Body {
    /// Proposals that a follower forwards to the leader, without a reply.
    Propose(Propose),
    /// AppendEntries (§5.3).
    AppendEntries(AppendEntries),
    /// The reply to AppendEntries and to InstallSnapshot.
    AppendEntriesReply(AppendEntriesReply),
    /// RequestVote (§5.2).
    RequestVote(RequestVote),
    /// The reply to RequestVote.
    RequestVoteReply(VoteReply),
    /// A pre-vote: asks whether the receiver would vote for the sender (thesis §9.6).
    PreVote(RequestVote),
    /// The reply to a pre-vote.
    PreVoteReply(VoteReply),
    /// InstallSnapshot (§7), sent in one piece.
    InstallSnapshot(Box<InstallSnapshot>),
    /// A heartbeat: an AppendEntries without entries and without a log check.
    Heartbeat(Heartbeat),
    /// The reply to a heartbeat.
    HeartbeatReply(HeartbeatReply),
    /// A request to transfer leadership that a follower forwards to the leader (thesis §3.10).
    TransferLeader(TransferLeader),
    /// Tells the receiver to campaign at once, because the leader transfers leadership to it (thesis §3.10).
    TimeoutNow,
    /// A follower's request for a read index (thesis §6.4).
    ReadIndex(ReadIndex),
    /// The reply to a request for a read index.
    ReadIndexReply(ReadIndexReply),
    /// Proposals that a follower forwards to the leader of one term, which replies with a receipt.
    Ticket(Ticket),
    /// The reply to a ticket.
    Receipt(Receipt),
}

impl Body {
    /// Returns the name of the message type, for logs.
    pub fn name(&self) -> &'static str {
        match self {
            Body::Propose(_) => "Propose",
            Body::AppendEntries(_) => "AppendEntries",
            Body::AppendEntriesReply(_) => "AppendEntriesReply",
            Body::RequestVote(_) => "RequestVote",
            Body::RequestVoteReply(_) => "RequestVoteReply",
            Body::PreVote(_) => "PreVote",
            Body::PreVoteReply(_) => "PreVoteReply",
            Body::InstallSnapshot(_) => "InstallSnapshot",
            Body::Heartbeat(_) => "Heartbeat",
            Body::HeartbeatReply(_) => "HeartbeatReply",
            Body::TransferLeader(_) => "TransferLeader",
            Body::TimeoutNow => "TimeoutNow",
            Body::ReadIndex(_) => "ReadIndex",
            Body::ReadIndexReply(_) => "ReadIndexReply",
            Body::Ticket(_) => "Ticket",
            Body::Receipt(_) => "Receipt",
        }
    }
}

/// Proposals in flight to the leader. Their terms and indexes are zero until the leader appends them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Propose {
    /// The proposed entries.
    pub entries: Entries,
}

/// Proposals on which only the leader of the message's term acts, and only once.
///
/// On the wire, a ticket and a [`Receipt`] are replies to a heartbeat. So a node that knows neither appends
/// nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ticket {
    /// The number that tells this run of the sender from all others.
    pub incarnation: u64,
    /// The number of the ticket within that run, counted from one.
    pub number: u64,
    /// The lowest number for which the sender still waits. The leader may forget all earlier tickets.
    pub floor: u64,
    /// The proposed entries, whose terms and indexes are zero. Without any, the ticket is an inquiry: the
    /// leader repeats its receipt, or rules the proposals out if they haven't arrived.
    pub entries: Entries,
}

/// What the leader of the message's term has done with a [`Ticket`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Receipt {
    /// The ticket's incarnation.
    pub incarnation: u64,
    /// The ticket's number. Zero tells the receiver that this leader takes its tickets.
    pub number: u64,
    /// Zero if the proposals are appended. Otherwise they never will be, and this is the code of the reason.
    pub refusal: u64,
    /// The index of the first appended entry, or a number that belongs to the reason.
    pub value: u64,
}

/// AppendEntries (§5.3).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct AppendEntries {
    /// The entry right before the first of `entries`.
    pub prev: LogPosition,
    /// The new entries, which follow `prev` without gaps. Empty in a probe, and if the message only tells the
    /// commit index.
    pub entries: Entries,
    /// The leader's commit index. It may be higher than the last of these entries.
    pub commit: Index,
}

/// The reply to AppendEntries and to InstallSnapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AppendEntriesReply {
    /// The logs match up to `index`, and the receiver's log is durable up to there.
    Accepted {
        /// The last index at which the logs match.
        index: Index,
    },
    /// Like [`Accepted`](AppendEntriesReply::Accepted), from a node that may have forgotten promises to a
    /// later leader. It doesn't help to commit entries. etcd nodes treat it as a plain acceptance.
    /// [`LOST`](AppendEntriesReply::LOST) has a meaning of its own.
    AcceptedProvisionally {
        /// The last index at which the logs match.
        index: Index,
    },
    /// The receiver's log doesn't contain the entry `prev`.
    Rejected {
        /// The index of the rejected `prev`.
        rejected: Index,
        /// The receiver's last entry at which the logs could match (§5.3, the optimisation at the end of the
        /// section). Its term is zero if the receiver no longer knows it, or if it keeps the entries until
        /// the gap before them is filled.
        hint: LogPosition,
    },
    /// The receiver's state machine needs a snapshot, though its log may be complete. Unlike the other
    /// variants, this one doesn't reply to a particular message.
    SnapshotWanted {
        /// The lowest index that a useful snapshot covers. It is at least 1.
        at_least: Index,
    },
}

impl AppendEntriesReply {
    /// The node has lost entries that it had acknowledged, so the leader must not count on any of them.
    pub const LOST: AppendEntriesReply = AppendEntriesReply::AcceptedProvisionally { index: Index::ZERO };
}

/// RequestVote (§5.2), and the pre-vote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct RequestVote {
    /// The candidate's last entry.
    pub last: LogPosition,
    /// Whether the leader asked for this campaign. If so, voters respond even if they heard from the leader
    /// recently (thesis §4.2.3).
    pub by_transfer: bool,
    /// The candidate's priority. A voter with an equally up-to-date log and a higher priority refuses.
    pub priority: i64,
}

/// The reply to RequestVote and to a pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum VoteReply {
    /// The voter grants its vote.
    Granted,
    /// The voter grants its vote, but may have forgotten earlier promises, because it is new or lost data.
    /// The vote can complete a quorum, but doesn't replace that of a voter with full standing. etcd nodes
    /// treat this reply as a refusal.
    Provisional,
    /// The voter refuses.
    Refused {
        /// The last entry that the voter knows to be committed. A candidate that has this entry may thereby
        /// learn of a membership change that lets it win. Zero if the voter doesn't report it (etcd).
        commit: LogPosition,
    },
}

impl VoteReply {
    /// A refusal that doesn't report a committed entry.
    pub const REFUSED: VoteReply = VoteReply::Refused { commit: LogPosition::ZERO };
}

/// InstallSnapshot (§7).
///
/// A follower treats the sender as the leader of the message's term, as with AppendEntries. So if another
/// node or a snapshot store sends the snapshot on the leader's behalf, it must use the leader's id and term.
/// The reply goes to the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct InstallSnapshot {
    /// The snapshot.
    pub snapshot: Snapshot,
}

/// Tells a follower that the leader is active, and how far the follower's log is committed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Heartbeat {
    /// A commit index that isn't higher than the index that the receiver has acknowledged.
    pub commit: Index,
    /// The entry at the receiver's match index. The leader relies on the receiver to hold its log up to here,
    /// so a receiver without this entry has lost acknowledged data. Zero if the leader doesn't report it
    /// (etcd). Only the term is zero if the leader no longer knows it.
    pub match_position: LogPosition,
    /// Bytes that the reply repeats. This library's leader puts the number of its heartbeat round here.
    /// The first bit is set if no lease depends on the round. If the first eight bytes have all bits set, the
    /// sender is a candidate that asks the receiver to confirm its vote.
    pub context: Bytes,
}

/// The reply to a heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct HeartbeatReply {
    /// The context of the heartbeat. A raft-core node that may have forgotten its promises appends a zero
    /// byte. If the first eight bytes have all bits set, the message belongs to an election.
    pub context: Bytes,
}

/// A request to transfer leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TransferLeader {
    /// The node that should become leader. On the wire it takes the place of the sender, as in etcd.
    pub transferee: NodeId,
}

/// A request for a read index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ReadIndex {
    /// The requesting node's number for this request. It is never reused, and the reply must repeat it. Zero
    /// from nodes that don't number their requests (etcd).
    pub id: u64,
    /// Bytes that the reply repeats: the caller's, or the node's own if its reads share requests.
    pub context: Bytes,
    /// Whether the leader may answer from its lease.
    pub lease: bool,
}

/// The reply to a request for a read index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ReadIndexReply {
    /// The number of the request.
    pub id: u64,
    /// The context of the request.
    pub context: Bytes,
    /// The read index. The read may be served once the state machine has applied this index.
    pub index: Index,
}
