//! Messages as text, for logs and debugging.

use core::fmt;

use super::{AppendEntriesReply, Body, Message, Receipt, RequestVote, VoteReply};

/// Writes the message in one line, without the bytes of commands and snapshots:
///
/// ```
/// use raft_proto::{Body, Heartbeat, Index, LogPosition, Message, NodeId, Term};
///
/// # fn main() -> Result<(), raft_proto::ZeroNodeId> {
/// let term = Term::new(3);
/// let match_position = LogPosition::new(term, Index::new(9));
/// let heartbeat = Heartbeat { commit: Index::new(8), match_position, ..Heartbeat::default() };
/// let (from, to) = (NodeId::try_from(1)?, NodeId::try_from(2)?);
/// let message = Message { from, to, term, body: Body::Heartbeat(heartbeat) };
/// assert_eq!(message.to_string(), "1 -> 2, term 3: Heartbeat, commit 8, match 3/9");
/// # Ok(())
/// # }
/// ```
impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Message { from, to, term, body } = self;
        write!(f, "{from} -> {to}")?;
        if !term.is_zero() {
            write!(f, ", term {term}")?;
        }
        write!(f, ": {body}")
    }
}

/// Writes the name of the message type and its fields.
impl fmt::Display for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        match self {
            Body::Propose(propose) => write!(f, ", entries: {}", propose.entries.len()),
            Body::AppendEntries(append) => {
                write!(f, " after {}", append.prev)?;
                if let Some(last) = append.entries.last() {
                    write!(f, " up to {}", last.position())?;
                }
                write!(f, ", commit {}", append.commit)
            }
            Body::AppendEntriesReply(reply) => write!(f, ", {reply}"),
            Body::RequestVote(request) | Body::PreVote(request) => write!(f, ", {request}"),
            Body::RequestVoteReply(reply) | Body::PreVoteReply(reply) => write!(f, ", {reply}"),
            Body::InstallSnapshot(install) => write!(f, " up to {}", install.snapshot.position()),
            Body::Heartbeat(heartbeat) => {
                write!(f, ", commit {}, match {}", heartbeat.commit, heartbeat.match_position)
            }
            Body::HeartbeatReply(_) | Body::TimeoutNow => Ok(()),
            Body::TransferLeader(transfer) => write!(f, " to {}", transfer.transferee),
            Body::ReadIndex(read) => write!(f, " {}", read.id),
            Body::ReadIndexReply(reply) => write!(f, " {}, index {}", reply.id, reply.index),
            Body::Ticket(ticket) => write!(f, " {}, entries: {}", ticket.number, ticket.entries.len()),
            Body::Receipt(Receipt { number: 0, .. }) => f.write_str(", tickets are taken"),
            Body::Receipt(Receipt { number, refusal: 0, value, .. }) => write!(f, " {number}, index {value}"),
            Body::Receipt(Receipt { number, refusal, .. }) => write!(f, " {number}, refusal {refusal}"),
        }
    }
}

impl fmt::Display for AppendEntriesReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            &AppendEntriesReply::LOST => f.write_str("acknowledged entries are lost"),
            AppendEntriesReply::Accepted { index } => write!(f, "accepted up to {index}"),
            AppendEntriesReply::AcceptedProvisionally { index } => {
                write!(f, "accepted provisionally up to {index}")
            }
            AppendEntriesReply::Rejected { rejected, hint } => {
                write!(f, "rejected after {rejected}, hint {hint}")
            }
            AppendEntriesReply::SnapshotWanted { at_least } => {
                write!(f, "a snapshot up to {at_least} or later is wanted")
            }
        }
    }
}

impl fmt::Display for RequestVote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RequestVote { last, by_transfer, priority } = self;
        write!(f, "last entry {last}")?;
        if *by_transfer {
            f.write_str(", by transfer")?;
        }
        if *priority != 0 {
            write!(f, ", priority {priority}")?;
        }
        Ok(())
    }
}

impl fmt::Display for VoteReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            VoteReply::Granted => f.write_str("granted"),
            VoteReply::Provisional => f.write_str("granted provisionally"),
            VoteReply::Refused { commit } if commit.index.is_zero() => f.write_str("refused"),
            VoteReply::Refused { commit } => write!(f, "refused, commit {commit}"),
        }
    }
}
