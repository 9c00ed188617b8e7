//! Conversions from the generated types. They refuse the same values as the decoders in `wire`.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::generated::{self as raftpb, Forwarding, MessageType};
use crate::entries::Sums;
use crate::wire::{CAMPAIGN_TRANSFER, DecodeError, decode_conf_change, decode_conf_change_v2};
use crate::{
    AppendEntries, AppendEntriesReply, Body, ConfChange, ConfChangeKind, ConfChangeSingle,
    ConfChangeTransition, ConfChangeV2, ConfState, Entries, Entry, HardState, Heartbeat, HeartbeatReply,
    Index, InstallSnapshot, LogPosition, Message, NodeId, Payload, Propose, ReadIndex, ReadIndexReply,
    Receipt, RequestVote, Snapshot, SnapshotMetadata, Term, Ticket, TransferLeader, VoteReply,
};

type Result<T> = core::result::Result<T, DecodeError>;

#[inline]
pub(super) fn message(mut raw: raftpb::Message) -> Result<Message> {
    take_message(&mut raw)
}

/// Takes the entries and byte strings out of `raw`, which is too large to move cheaply.
fn take_message(raw: &mut raftpb::Message) -> Result<Message> {
    if !raw.responses.is_empty() {
        return Err(DecodeError::Responses);
    }
    let kind = message_type(raw.r#type)?;
    let from = raw.from.and_then(NodeId::new);
    let to = raw.to.and_then(NodeId::new);
    let term = term(raw.term)?;
    let body = body(kind, raw)?;
    let from = from.ok_or(DecodeError::NoSender)?;
    let to = to.ok_or(DecodeError::NoReceiver)?;
    match body {
        Body::Propose(_) | Body::ReadIndex(_) if !term.is_zero() => {
            return Err(DecodeError::UnexpectedTerm);
        }
        // A transfer has no term if an etcd application requests it from the leader directly.
        Body::Propose(_) | Body::ReadIndex(_) | Body::TransferLeader(_) => {}
        Body::AppendEntries(_)
        | Body::AppendEntriesReply(_)
        | Body::RequestVote(_)
        | Body::RequestVoteReply(_)
        | Body::PreVote(_)
        | Body::PreVoteReply(_)
        | Body::InstallSnapshot(_)
        | Body::Heartbeat(_)
        | Body::HeartbeatReply(_)
        | Body::TimeoutNow
        | Body::ReadIndexReply(_)
        | Body::Ticket(_)
        | Body::Receipt(_) => {
            if term.is_zero() {
                return Err(DecodeError::NoTerm);
            }
        }
    }
    Ok(Message { from, to, term, body })
}

pub(super) fn hard_state(raw: raftpb::HardState) -> Result<HardState> {
    Ok(HardState {
        term: term(raw.term)?,
        vote: raw.vote.and_then(NodeId::new),
        commit: index(raw.commit)?,
        catching_up: raw.catching_up.unwrap_or_default(),
    })
}

pub(super) fn conf_change(raw: raftpb::ConfChange) -> Result<ConfChange> {
    Ok(ConfChange {
        id: raw.id.unwrap_or_default(),
        kind: conf_change_kind(raw.r#type)?,
        node: raw.node_id.and_then(NodeId::new),
        context: raw.context.unwrap_or_default(),
    })
}

pub(super) fn conf_change_v2(raw: raftpb::ConfChangeV2) -> Result<ConfChangeV2> {
    let transition = raw.transition.unwrap_or_default();
    let mut changes = Vec::with_capacity(raw.changes.len());
    for single in raw.changes {
        changes.push(ConfChangeSingle {
            kind: conf_change_kind(single.r#type)?,
            node: single.node_id.and_then(NodeId::new),
        });
    }
    Ok(ConfChangeV2 {
        transition: match raftpb::ConfChangeTransition::try_from(transition) {
            Ok(raftpb::ConfChangeTransition::Auto) => ConfChangeTransition::Auto,
            Ok(raftpb::ConfChangeTransition::JointImplicit) => ConfChangeTransition::JointImplicit,
            Ok(raftpb::ConfChangeTransition::JointExplicit) => ConfChangeTransition::JointExplicit,
            Err(_) => return Err(DecodeError::UnknownTransition(transition)),
        },
        changes,
        context: raw.context.unwrap_or_default(),
    })
}

fn message_type(raw: Option<i32>) -> Result<MessageType> {
    let raw = raw.unwrap_or_default();
    MessageType::try_from(raw).map_err(|_| DecodeError::UnknownMessageType(raw))
}

fn body(kind: MessageType, raw: &mut raftpb::Message) -> Result<Body> {
    Ok(match kind {
        MessageType::MsgProp => Body::Propose(Propose { entries: proposals(&mut raw.entries)? }),
        MessageType::MsgApp => Body::AppendEntries(AppendEntries {
            prev: position(raw.log_term, raw.index)?,
            entries: entries(&mut raw.entries)?,
            commit: index(raw.commit)?,
        }),
        MessageType::MsgAppResp => Body::AppendEntriesReply(append_entries_reply(raw)?),
        MessageType::MsgVote => Body::RequestVote(request_vote(raw)?),
        MessageType::MsgVoteResp => Body::RequestVoteReply(vote_reply(raw)?),
        MessageType::MsgPreVote => Body::PreVote(request_vote(raw)?),
        MessageType::MsgPreVoteResp => Body::PreVoteReply(vote_reply(raw)?),
        MessageType::MsgSnap => {
            let snapshot = snapshot(raw.snapshot.take().unwrap_or_default())?;
            if snapshot.metadata.index.is_zero() {
                return Err(DecodeError::NoSnapshot);
            }
            Body::InstallSnapshot(InstallSnapshot { snapshot }.into())
        }
        MessageType::MsgHeartbeat => Body::Heartbeat(Heartbeat {
            commit: index(raw.commit)?,
            match_position: position(raw.relied_term, raw.relied_match)?,
            context: raw.context.take().unwrap_or_default(),
        }),
        MessageType::MsgHeartbeatResp => match raw.forwarding() {
            Forwarding::None => {
                Body::HeartbeatReply(HeartbeatReply { context: raw.context.take().unwrap_or_default() })
            }
            Forwarding::Ticket => Body::Ticket(Ticket {
                incarnation: raw.read_id(),
                number: raw.index(),
                floor: raw.commit(),
                entries: proposals(&mut raw.entries)?,
            }),
            Forwarding::Receipt => Body::Receipt(Receipt {
                incarnation: raw.read_id(),
                number: raw.index(),
                refusal: raw.log_term(),
                value: raw.reject_hint(),
            }),
        },
        MessageType::MsgTransferLeader => Body::TransferLeader(TransferLeader {
            transferee: raw.from.and_then(NodeId::new).ok_or(DecodeError::NoTransferee)?,
        }),
        MessageType::MsgTimeoutNow => Body::TimeoutNow,
        MessageType::MsgReadIndex => Body::ReadIndex(ReadIndex {
            id: raw.read_id.unwrap_or_default(),
            context: read_context(&mut raw.entries)?,
            lease: raw.lease_read.unwrap_or_default(),
        }),
        MessageType::MsgReadIndexResp => Body::ReadIndexReply(ReadIndexReply {
            id: raw.read_id.unwrap_or_default(),
            context: read_context(&mut raw.entries)?,
            index: index(raw.index)?,
        }),
        MessageType::MsgHup
        | MessageType::MsgBeat
        | MessageType::MsgUnreachable
        | MessageType::MsgSnapStatus
        | MessageType::MsgCheckQuorum
        | MessageType::MsgStorageAppend
        | MessageType::MsgStorageAppendResp
        | MessageType::MsgStorageApply
        | MessageType::MsgStorageApplyResp
        | MessageType::MsgForgetLeader => return Err(DecodeError::LocalMessage(kind.into())),
    })
}

fn term(raw: Option<u64>) -> Result<Term> {
    let term = Term::new(raw.unwrap_or_default());
    if term > Term::LIMIT { Err(DecodeError::TermPastLimit(term.get())) } else { Ok(term) }
}

fn index(raw: Option<u64>) -> Result<Index> {
    let index = Index::new(raw.unwrap_or_default());
    if index > Index::LIMIT { Err(DecodeError::IndexPastLimit(index.get())) } else { Ok(index) }
}

fn position(raw_term: Option<u64>, raw_index: Option<u64>) -> Result<LogPosition> {
    Ok(LogPosition { term: term(raw_term)?, index: index(raw_index)? })
}

fn request_vote(raw: &raftpb::Message) -> Result<RequestVote> {
    Ok(RequestVote {
        last: position(raw.log_term, raw.index)?,
        by_transfer: raw.context.as_deref() == Some(CAMPAIGN_TRANSFER),
        priority: raw.priority.unwrap_or_default(),
    })
}

fn append_entries_reply(raw: &raftpb::Message) -> Result<AppendEntriesReply> {
    let wanted = index(raw.snapshot_at_least)?;
    Ok(match raw.reject.unwrap_or_default() {
        false if raw.provisional.unwrap_or_default() => {
            AppendEntriesReply::AcceptedProvisionally { index: index(raw.index)? }
        }
        false => AppendEntriesReply::Accepted { index: index(raw.index)? },
        true if wanted.is_zero() => AppendEntriesReply::Rejected {
            rejected: index(raw.index)?,
            hint: position(raw.log_term, raw.reject_hint)?,
        },
        true => AppendEntriesReply::SnapshotWanted { at_least: wanted },
    })
}

fn vote_reply(raw: &raftpb::Message) -> Result<VoteReply> {
    Ok(match (raw.reject.unwrap_or_default(), raw.provisional.unwrap_or_default()) {
        (false, _) => VoteReply::Granted,
        (true, true) => VoteReply::Provisional,
        (true, false) => VoteReply::Refused { commit: position(raw.commit_term, raw.commit_index)? },
    })
}

/// Returns the payload. An entry without data was written by a leader itself, and its type tells which one it
/// is. Only here does a missing field differ from a zero one.
#[cfg_attr(not(target_os = "none"), inline(always))]
fn payload(kind: Option<i32>, data: Option<Bytes>) -> Result<Payload> {
    let number = kind.unwrap_or_default();
    let Ok(known) = raftpb::EntryType::try_from(number) else {
        return Err(DecodeError::UnknownEntryType(number));
    };
    Ok(match (known, data) {
        (raftpb::EntryType::EntryNormal, Some(data)) => Payload::Normal(data),
        (raftpb::EntryType::EntryNormal, None) if kind.is_some() => Payload::RefusedChange,
        (raftpb::EntryType::EntryNormal, None) => Payload::TermStart,
        (raftpb::EntryType::EntryConfChange, data) => {
            Payload::ConfChange(Arc::new(decode_conf_change(data.unwrap_or_default())?))
        }
        (raftpb::EntryType::EntryConfChangeV2, Some(data)) => {
            Payload::ConfChangeV2(Arc::new(decode_conf_change_v2(data)?))
        }
        (raftpb::EntryType::EntryConfChangeV2, None) => Payload::LeaveJoint,
    })
}

pub(super) fn entry(mut raw: raftpb::Entry) -> Result<Entry> {
    take_entry(&mut raw)
}

#[cfg_attr(not(target_os = "none"), inline(always))]
fn take_entry(raw: &mut raftpb::Entry) -> Result<Entry> {
    Ok(Entry {
        term: term(raw.term)?,
        index: index(raw.index)?,
        payload: payload(raw.r#type, raw.data.take())?,
    })
}

/// Returns an entry without a position in the log. Clients propose only commands and membership changes, so
/// missing data counts as empty data.
fn proposal(raw: &mut raftpb::Entry) -> Result<Entry> {
    let data = Some(raw.data.take().unwrap_or_default());
    Ok(Entry { payload: payload(raw.r#type, data)?, ..Entry::default() })
}

#[allow(
    clippy::redundant_closure,
    reason = "the function itself would be called through a shim that isn't inlined"
)]
fn entries(raw: &mut [raftpb::Entry]) -> Result<Entries> {
    convert(
        raw,
        #[cfg_attr(not(target_os = "none"), inline(always))]
        |raw| take_entry(raw),
    )
}

fn proposals(raw: &mut [raftpb::Entry]) -> Result<Entries> {
    convert(raw, proposal)
}

/// Converts the entries directly into their final memory.
fn convert(raw: &mut [raftpb::Entry], one: impl Fn(&mut raftpb::Entry) -> Result<Entry>) -> Result<Entries> {
    if let [raw] = raw {
        return Ok(Entries::lone(one(raw)?));
    }
    Entries::filled(raw.len(), |entries| {
        let mut sums = Sums::default();
        for (entry, raw) in entries.iter_mut().zip(raw) {
            *entry = one(raw)?;
            sums.add_entry(entry);
        }
        Ok(sums)
    })
}

/// Returns the caller's bytes in a read request or its reply: the data of the only entry. The other fields of
/// that entry are ignored.
fn read_context(raw: &mut [raftpb::Entry]) -> Result<Bytes> {
    match raw {
        [entry] => Ok(entry.data.take().unwrap_or_default()),
        _ => Err(DecodeError::NotOneContext(raw.len())),
    }
}

fn conf_change_kind(raw: Option<i32>) -> Result<ConfChangeKind> {
    let raw = raw.unwrap_or_default();
    Ok(match raftpb::ConfChangeType::try_from(raw) {
        Ok(raftpb::ConfChangeType::ConfChangeAddNode) => ConfChangeKind::AddVoter,
        Ok(raftpb::ConfChangeType::ConfChangeRemoveNode) => ConfChangeKind::Remove,
        Ok(raftpb::ConfChangeType::ConfChangeUpdateNode) => ConfChangeKind::Update,
        Ok(raftpb::ConfChangeType::ConfChangeAddLearnerNode) => ConfChangeKind::AddLearner,
        Err(_) => return Err(DecodeError::UnknownConfChangeType(raw)),
    })
}

pub(super) fn snapshot(raw: raftpb::Snapshot) -> Result<Snapshot> {
    let metadata = raw.metadata.unwrap_or_default();
    Ok(Snapshot {
        metadata: SnapshotMetadata {
            conf_state: conf_state(metadata.conf_state.unwrap_or_default())?,
            index: index(metadata.index)?,
            term: term(metadata.term)?,
        },
        data: raw.data.unwrap_or_default(),
    })
}

pub(super) fn conf_state(raw: raftpb::ConfState) -> Result<ConfState> {
    Ok(ConfState {
        voters: nodes(&raw.voters)?,
        learners: nodes(&raw.learners)?,
        voters_outgoing: nodes(&raw.voters_outgoing)?,
        learners_next: nodes(&raw.learners_next)?,
        auto_leave: raw.auto_leave.unwrap_or_default(),
    })
}

fn nodes(raw: &[u64]) -> Result<Vec<NodeId>> {
    let mut nodes = Vec::with_capacity(raw.len());
    for id in raw {
        nodes.push(NodeId::new(*id).ok_or(DecodeError::ZeroInConfState)?);
    }
    Ok(nodes)
}
