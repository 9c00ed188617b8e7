//! Translates between tikv's types and the core's.
//!
//! Members, hard states and snapshots are here, beside the modules [`entry`] and [`message`].

pub(crate) mod entry;
pub(crate) mod message;

use bytes::Bytes;
use raft_core::{ConfState, HardState, Index, LogPosition, NodeId, Snapshot, Term};
use tikv_proto::eraftpb as pb;

/// The type of a field with bytes: `Bytes` with rust-protobuf, and `Vec<u8>` with prost.
pub(crate) trait Field {
    /// Returns a field with these bytes.
    fn of(bytes: &Bytes) -> Self;
}

impl Field for Bytes {
    #[inline]
    fn of(bytes: &Bytes) -> Bytes {
        bytes.clone()
    }
}

impl Field for Vec<u8> {
    #[inline]
    fn of(bytes: &Bytes) -> Vec<u8> {
        bytes.to_vec()
    }
}

#[inline]
pub(crate) fn position(term: u64, index: u64) -> LogPosition {
    LogPosition::new(Term::new(term), Index::new(index))
}

/// Returns the number of a node, or zero for none.
#[inline]
pub(crate) fn number(id: Option<NodeId>) -> u64 {
    id.map_or(0, NodeId::get)
}

pub(crate) fn members_to_core(state: &pb::ConfState) -> ConfState {
    let ids = |ids: &[u64]| ids.iter().copied().filter_map(NodeId::new).collect();
    ConfState {
        voters: ids(&state.voters),
        learners: ids(&state.learners),
        voters_outgoing: ids(&state.voters_outgoing),
        learners_next: ids(&state.learners_next),
        auto_leave: state.auto_leave,
    }
}

pub(crate) fn members_from_core(state: &ConfState) -> pb::ConfState {
    let ids = |ids: &[NodeId]| ids.iter().map(|id| id.get()).collect::<Vec<u64>>();
    let mut members = pb::ConfState::from((ids(&state.voters), ids(&state.learners)));
    members.voters_outgoing = ids(&state.voters_outgoing);
    members.learners_next = ids(&state.learners_next);
    members.auto_leave = state.auto_leave;
    members
}

pub(crate) fn hard_state_to_core(state: &pb::HardState) -> HardState {
    let (term, commit) = (Term::new(state.term), Index::new(state.commit));
    HardState { term, vote: NodeId::new(state.vote), commit, catching_up: false }
}

/// Drops [`HardState::catching_up`], for which programs have no place.
#[inline]
pub(crate) fn hard_state_from_core(state: HardState) -> pb::HardState {
    let mut stored = pb::HardState::default();
    (stored.term, stored.vote, stored.commit) = (state.term.get(), number(state.vote), state.commit.get());
    stored
}

pub(crate) fn snapshot_to_core(mut snapshot: pb::Snapshot) -> Snapshot {
    let (data, metadata) = (snapshot.take_data(), snapshot.get_metadata());
    Snapshot::new(position(metadata.term, metadata.index), members_to_core(metadata.get_conf_state()), data)
}

pub(crate) fn snapshot_from_core(Snapshot { metadata, data }: Snapshot) -> pb::Snapshot {
    let mut snapshot = pb::Snapshot::default();
    snapshot.set_data(data.into());
    let theirs = snapshot.mut_metadata();
    (theirs.term, theirs.index) = (metadata.term.get(), metadata.index.get());
    theirs.set_conf_state(members_from_core(&metadata.conf_state));
    snapshot
}
