//! Messages.
//!
//! The core says a little more than tikv's crate. That travels in fields which the crate ignores:
//!
//! | message | field | contents |
//! |---|---|---|
//! | heartbeat | `log_term`, `index` | the entry that the leader counts on |
//! | request for a read index, and its response | `log_term` | the number of the request |
//! | response to an append or a vote | `context` | that it is provisional |

use std::mem::take;

use bytes::Bytes;
use raft_core::{
    AppendEntries, AppendEntriesReply, Body, Entries, Heartbeat, HeartbeatReply, Index, InstallSnapshot,
    LogPosition, Message, NodeId, Propose, ReadIndex, ReadIndexReply, RequestVote, Term, TransferLeader,
    VoteReply,
};
use tikv_proto::eraftpb::{self as pb, MessageType};

use super::{entry, position, snapshot_from_core, snapshot_to_core};
use crate::errors::{Error, Result};

/// The context of a vote request if the leader asked for the campaign.
const TRANSFER: &[u8] = b"CampaignTransfer";
const PROVISIONAL: &[u8] = b"provisional";

/// Returns the type of a message. Its own accessor would panic on an unknown one.
#[inline]
pub(crate) fn kind_of(message: &pb::Message) -> Option<MessageType> {
    use MessageType::*;
    #[rustfmt::skip]
    const BY_NUMBER: [MessageType; 19] = [
        MsgHup, MsgBeat, MsgPropose, MsgAppend, MsgAppendResponse, MsgRequestVote, MsgRequestVoteResponse,
        MsgSnapshot, MsgHeartbeat, MsgHeartbeatResponse, MsgUnreachable, MsgSnapStatus, MsgCheckQuorum,
        MsgTransferLeader, MsgTimeoutNow, MsgReadIndex, MsgReadIndexResp, MsgRequestPreVote,
        MsgRequestPreVoteResponse,
    ];
    BY_NUMBER.get(message.msg_type as usize).copied()
}

/// The node that receives a message.
#[derive(Clone, Copy)]
pub(crate) struct Receiver {
    pub(crate) id: NodeId,
    pub(crate) term: Term,
    /// Whether it knows no members: see [`entry::to_core`].
    pub(crate) joins: bool,
    pub(crate) has_leases: bool,
}

/// Translates a message. A missing sender or receiver is the node itself.
#[inline]
pub(crate) fn to_core(kind: MessageType, m: &mut pb::Message, node: Receiver) -> Result<Message> {
    let [from, to] = [m.from, m.to].map(|id| NodeId::new(id).unwrap_or(node.id));
    let (mut term, at) = (Term::new(m.term), position(m.log_term, m.index));
    let body = match kind {
        MessageType::MsgAppend => {
            let entries = if m.entries.is_empty() {
                Entries::default()
            } else if !m.entries.iter().all(entry::has_known_type) {
                return Err(Error::invalid("an entry has an unknown type"));
            } else {
                m.entries.iter_mut().map(|it| entry::to_core(it, node.joins)).collect()
            };
            Body::AppendEntries(AppendEntries { prev: at, entries, commit: Index::new(m.commit) })
        }
        MessageType::MsgAppendResponse => Body::AppendEntriesReply(match (m.reject, m.request_snapshot) {
            (false, _) if *m.context == *PROVISIONAL => {
                AppendEntriesReply::AcceptedProvisionally { index: at.index }
            }
            (false, _) => AppendEntriesReply::Accepted { index: at.index },
            (true, 0) => {
                AppendEntriesReply::Rejected { rejected: at.index, hint: position(m.log_term, m.reject_hint) }
            }
            (true, at_least) => AppendEntriesReply::SnapshotWanted { at_least: Index::new(at_least) },
        }),
        MessageType::MsgHeartbeat => Body::Heartbeat(Heartbeat {
            commit: Index::new(m.commit),
            match_position: at,
            context: context(m),
        }),
        MessageType::MsgHeartbeatResponse => Body::HeartbeatReply(HeartbeatReply { context: context(m) }),
        MessageType::MsgRequestVote => Body::RequestVote(vote_request(m)),
        MessageType::MsgRequestPreVote => Body::PreVote(vote_request(m)),
        MessageType::MsgRequestVoteResponse => Body::RequestVoteReply(vote_reply(m)),
        MessageType::MsgRequestPreVoteResponse => Body::PreVoteReply(vote_reply(m)),
        MessageType::MsgSnapshot => {
            Body::InstallSnapshot(Box::new(InstallSnapshot { snapshot: snapshot_to_core(m.take_snapshot()) }))
        }
        MessageType::MsgPropose => {
            if m.entries.iter().any(|it| entry::is_change(it) && entry::change_in(it).is_none()) {
                return Err(Error::ProposalDropped);
            }
            let proposed = |it| entry::to_core(&mut pb::Entry { term: 0, index: 0, ..it }, false);
            Body::Propose(Propose { entries: m.take_entries().into_iter().map(proposed).collect() })
        }
        MessageType::MsgTransferLeader => {
            // A program's own request has no term.
            term = if term.is_zero() { node.term } else { term };
            Body::TransferLeader(TransferLeader { transferee: from })
        }
        MessageType::MsgTimeoutNow => Body::TimeoutNow,
        MessageType::MsgReadIndex => {
            Body::ReadIndex(ReadIndex { id: m.log_term, context: read_context(m)?, lease: node.has_leases })
        }
        MessageType::MsgReadIndexResp => Body::ReadIndexReply(ReadIndexReply {
            id: m.log_term,
            context: read_context(m)?,
            index: at.index,
        }),
        MessageType::MsgHup
        | MessageType::MsgBeat
        | MessageType::MsgUnreachable
        | MessageType::MsgSnapStatus
        | MessageType::MsgCheckQuorum => return Err(Error::StepLocalMsg),
    };
    Ok(Message { from, to, term, body })
}

#[inline]
fn context(m: &mut pb::Message) -> Bytes {
    if m.context.is_empty() { Bytes::new() } else { m.take_context().into() }
}

fn vote_request(m: &pb::Message) -> RequestVote {
    let earlier = i64::try_from(m.deprecated_priority).unwrap_or(i64::MAX);
    RequestVote {
        last: position(m.log_term, m.index),
        by_transfer: *m.context == *TRANSFER,
        priority: if m.priority == 0 { earlier } else { m.priority },
    }
}

fn vote_reply(m: &pb::Message) -> VoteReply {
    match m.reject {
        false => VoteReply::Granted,
        true if *m.context == *PROVISIONAL => VoteReply::Provisional,
        true => VoteReply::Refused { commit: position(m.commit_term, m.commit) },
    }
}

/// Returns the caller's bytes in a request for a read index, or in its response.
pub(crate) fn read_context(m: &mut pb::Message) -> Result<Bytes> {
    match &mut *m.entries {
        [only] => Ok(only.take_data().into()),
        _ => Err(Error::invalid("a message about a read must have exactly one entry")),
    }
}

/// The node that sends a message.
pub(crate) trait Sender {
    /// Returns its commit index.
    fn commit(&self) -> Index;
    /// Returns the term of an entry, or zero if it is unknown.
    fn term_at(&self, index: Index) -> Term;
    /// Returns its last entry.
    fn last(&self) -> LogPosition;
}

/// Translates a message of the core into an empty one. These are too large to move.
#[inline]
pub(crate) fn from_core(message: &mut Message, m: &mut pb::Message, node: &impl Sender) {
    (m.from, m.to, m.term) = (message.from.get(), message.to.get(), message.term.get());
    let kind = match &mut message.body {
        Body::AppendEntries(AppendEntries { prev, entries, commit }) => {
            (m.log_term, m.index, m.commit) = (prev.term.get(), prev.index.get(), commit.get());
            set_entries(m, entries);
            MessageType::MsgAppend
        }
        Body::AppendEntriesReply(reply) => {
            set_append_reply(m, *reply, node);
            MessageType::MsgAppendResponse
        }
        Body::Heartbeat(Heartbeat { commit, match_position: at, context }) => {
            (m.log_term, m.index, m.commit) = (at.term.get(), at.index.get(), commit.get());
            set_context(m, context);
            MessageType::MsgHeartbeat
        }
        Body::HeartbeatReply(HeartbeatReply { context }) => {
            m.commit = node.commit().get();
            set_context(m, context);
            MessageType::MsgHeartbeatResponse
        }
        Body::RequestVote(request) => set_vote_request(m, *request, node, MessageType::MsgRequestVote),
        Body::PreVote(request) => set_vote_request(m, *request, node, MessageType::MsgRequestPreVote),
        Body::RequestVoteReply(reply) => set_vote_reply(m, *reply, MessageType::MsgRequestVoteResponse),
        Body::PreVoteReply(reply) => set_vote_reply(m, *reply, MessageType::MsgRequestPreVoteResponse),
        Body::InstallSnapshot(install) => {
            m.set_snapshot(snapshot_from_core(take(&mut install.snapshot)));
            MessageType::MsgSnapshot
        }
        Body::Propose(Propose { entries }) => {
            set_entries(m, entries);
            MessageType::MsgPropose
        }
        Body::TransferLeader(TransferLeader { transferee }) => {
            m.from = transferee.get();
            MessageType::MsgTransferLeader
        }
        Body::TimeoutNow => MessageType::MsgTimeoutNow,
        Body::ReadIndex(ReadIndex { id, context, .. }) => {
            set_read(m, *id, take(context));
            MessageType::MsgReadIndex
        }
        Body::ReadIndexReply(ReadIndexReply { id, context, index }) => {
            set_read(m, *id, take(context));
            m.index = index.get();
            MessageType::MsgReadIndexResp
        }
        // A node that imitates raft-rs sends neither. This is their type in the core's own encoding.
        Body::Ticket(_) | Body::Receipt(_) => MessageType::MsgHeartbeatResponse,
    };
    m.set_msg_type(kind);
}

#[inline(always)]
fn set_entries(m: &mut pb::Message, entries: &mut Entries) {
    if !entries.is_empty() {
        m.entries = entry::all_from_core(take(entries)).into();
    }
}

#[inline]
fn set_context(m: &mut pb::Message, context: &mut Bytes) {
    if !context.is_empty() {
        m.context = take(context).into();
    }
}

#[inline]
fn set_append_reply(m: &mut pb::Message, reply: AppendEntriesReply, node: &impl Sender) {
    m.commit = node.commit().get();
    let (index, hint) = match reply {
        AppendEntriesReply::Accepted { index } => (index, None),
        AppendEntriesReply::AcceptedProvisionally { index } => {
            m.context = PROVISIONAL.into();
            (index, None)
        }
        AppendEntriesReply::Rejected { rejected, hint } => (rejected, Some(hint)),
        AppendEntriesReply::SnapshotWanted { at_least } => {
            m.request_snapshot = at_least.get();
            // A leader of tikv's crate ignores a rejection below the match index.
            (node.last().index, Some(node.last()))
        }
    };
    m.index = index.get();
    if let Some(hint) = hint {
        (m.reject, m.log_term, m.reject_hint) = (true, hint.term.get(), hint.index.get());
    }
}

fn set_vote_request(
    m: &mut pb::Message,
    vote: RequestVote,
    node: &impl Sender,
    kind: MessageType,
) -> MessageType {
    (m.log_term, m.index) = (vote.last.term.get(), vote.last.index.get());
    (m.commit_term, m.commit) = (node.term_at(node.commit()).get(), node.commit().get());
    (m.priority, m.deprecated_priority) = (vote.priority, vote.priority.try_into().unwrap_or(0));
    if vote.by_transfer {
        m.context = TRANSFER.into();
    }
    kind
}

fn set_vote_reply(m: &mut pb::Message, reply: VoteReply, kind: MessageType) -> MessageType {
    m.reject = reply != VoteReply::Granted;
    match reply {
        VoteReply::Granted => {}
        VoteReply::Provisional => m.context = PROVISIONAL.into(),
        VoteReply::Refused { commit } => (m.commit_term, m.commit) = (commit.term.get(), commit.index.get()),
    }
    kind
}

fn set_read(m: &mut pb::Message, id: u64, context: Bytes) {
    m.log_term = id;
    m.entries = vec![pb::Entry { data: context.into(), ..pb::Entry::default() }].into();
}
