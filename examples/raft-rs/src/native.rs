//! Access to the core and its types, with which `raft_sim::program` can fuzz your event loop.
//!
//! raft-rs has no such module, so use it only in tests if you want to be able to switch back. The README
//! shows where each function goes.

use bytes::Bytes;
use raft_core::{
    AppendEntriesReply, Body, ConfChangeKind, ConfChangeTransition, ConfChangeV2, Entry, Index, LogPosition,
    Message, NodeId, Term,
};
use tikv_proto::eraftpb as pb;

use crate::convert::message::{self, Receiver, Sender};
use crate::convert::{Field, entry, number};
pub use crate::random::with_seed;
use crate::{Error, LogState, RawNode, Result, Storage};

/// Returns the core inside a node.
pub fn core<T: Storage>(node: &RawNode<T>) -> &raft_core::RawNode<LogState<T>> {
    node.raft.core()
}

/// Converts a message that a node sends, for a simulated network that ends in [`message_from_core`].
///
/// The core's messages have no field for the commit index of a vote request, or of a response to an append
/// or a heartbeat. Nodes of this crate work without it, but don't pass the result on to raft-rs.
///
/// # Errors
/// Returns [`Error::StepLocalMsg`] if the message doesn't travel between nodes, [`Error::ProposalDropped`] if
/// a proposed change can't be decoded, and an [`Error::Io`] if the message is invalid in another way.
pub fn message_to_core(mut message: pb::Message) -> Result<Message> {
    let kind = message::kind_of(&message).ok_or_else(|| Error::invalid("the message has an unknown type"))?;
    let id = NodeId::new(message.to).ok_or_else(|| Error::invalid("the message has no receiver"))?;
    message::to_core(kind, &mut message, Receiver { id, term: Term::ZERO, joins: false, has_leases: false })
}

/// Converts a result of [`message_to_core`] back, for [`RawNode::step`].
pub fn message_from_core(mut message: Message) -> pb::Message {
    // A follower requests a snapshot of its whole log.
    let last = match message.body {
        Body::AppendEntriesReply(AppendEntriesReply::SnapshotWanted { at_least }) => at_least,
        _ => Index::ZERO,
    };
    let mut converted = pb::Message::default();
    message::from_core(&mut message, &mut converted, &Remote { last });
    converted
}

/// Converts a membership change, for [`RawNode::propose_conf_change`]. An update of a node, which raft-rs
/// doesn't have, becomes a step without effect.
pub fn change_from_core(change: &ConfChangeV2) -> pb::ConfChangeV2 {
    let mut converted = pb::ConfChangeV2 { context: Field::of(&change.context), ..Default::default() };
    converted.set_transition(match change.transition {
        ConfChangeTransition::Auto => pb::ConfChangeTransition::Auto,
        ConfChangeTransition::JointImplicit => pb::ConfChangeTransition::Implicit,
        ConfChangeTransition::JointExplicit => pb::ConfChangeTransition::Explicit,
    });
    for step in &change.changes {
        let (node, kind) = match step.kind {
            ConfChangeKind::AddVoter => (step.node, pb::ConfChangeType::AddNode),
            ConfChangeKind::AddLearner => (step.node, pb::ConfChangeType::AddLearnerNode),
            ConfChangeKind::Remove => (step.node, pb::ConfChangeType::RemoveNode),
            ConfChangeKind::Update => (None, pb::ConfChangeType::AddNode),
        };
        converted.changes.push(tikv_proto::new_conf_change_single(number(node), kind));
    }
    converted
}

/// Returns the data that you proposed, given the data of the core's entry, which includes the context.
/// Returns `None` if it is empty, as in a leader's first entry.
pub fn data_from_core(data: &Bytes) -> Option<Bytes> {
    let entry = entry::from_core(&Entry::normal(Term::ZERO, Index::ZERO, data.clone()));
    (!entry.data.is_empty()).then(|| entry.data.into())
}

/// A sender of which only the message is known.
struct Remote {
    last: Index,
}

impl Sender for Remote {
    fn commit(&self) -> Index {
        Index::ZERO
    }

    fn term_at(&self, _: Index) -> Term {
        Term::ZERO
    }

    fn last(&self) -> LogPosition {
        LogPosition::new(Term::ZERO, self.last)
    }
}
