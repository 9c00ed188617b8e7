//! The properties of each message type, in one table.

use raft_proto::Body;

/// The properties of a message type.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageKind {
    /// Whether only leaders send it.
    pub(crate) from_leader: bool,
    /// Whether it is a reply. Only members are asked, so only members may reply.
    pub(crate) is_reply: bool,
    /// Whether it has a term. The others are valid in any term.
    pub(crate) has_term: bool,
    /// Whether it must wait until the node's state is durable. Replies to vote requests and appends are
    /// promises, and a vote request implies that the node voted for itself. The node would forget them in a
    /// crash. Refusals wait too, so that replies keep their order.
    pub(crate) waits_for_disk: bool,
}

const REQUEST: MessageKind =
    MessageKind { from_leader: false, is_reply: false, has_term: true, waits_for_disk: false };

impl MessageKind {
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn of(body: &Body) -> MessageKind {
        match body {
            Body::AppendEntries(_) | Body::Heartbeat(_) | Body::InstallSnapshot(_) => {
                MessageKind { from_leader: true, ..REQUEST }
            }
            Body::AppendEntriesReply(_) | Body::RequestVoteReply(_) | Body::PreVoteReply(_) => {
                MessageKind { is_reply: true, waits_for_disk: true, ..REQUEST }
            }
            Body::HeartbeatReply(_) | Body::ReadIndexReply(_) => MessageKind { is_reply: true, ..REQUEST },
            Body::RequestVote(_) => MessageKind { waits_for_disk: true, ..REQUEST },
            Body::Propose(_) | Body::ReadIndex(_) => MessageKind { has_term: false, ..REQUEST },
            Body::PreVote(_) | Body::TransferLeader(_) | Body::TimeoutNow => REQUEST,
            // A removed node gets its refusal, and a node that lags may not know its leader as a member.
            Body::Ticket(_) | Body::Receipt(_) => REQUEST,
        }
    }
}
