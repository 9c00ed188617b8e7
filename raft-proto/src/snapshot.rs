//! Snapshots (§7).

use bytes::Bytes;

use crate::{ConfState, Index, LogPosition, Term};

/// The log position that a snapshot covers, and the configuration there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SnapshotMetadata {
    /// The configuration after the last entry that the snapshot covers.
    pub conf_state: ConfState,
    /// The index of the last entry that the snapshot covers.
    pub index: Index,
    /// The term of that entry, not the current term.
    pub term: Term,
}

impl SnapshotMetadata {
    /// Describes a durable state machine by the index of the last entry that it has applied, and by the
    /// members after that entry. The term is zero, because the node reads it from its log.
    ///
    /// Use it to start a node or for a checkpoint. A snapshot for a peer needs the real term.
    pub fn of_state(index: Index, conf_state: ConfState) -> SnapshotMetadata {
        SnapshotMetadata { conf_state, index, term: Term::ZERO }
    }
}

/// A snapshot of the state machine at a position in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Snapshot {
    /// The position and the configuration.
    pub metadata: SnapshotMetadata,
    /// The application's bytes: the state itself, or where to fetch it.
    pub data: Bytes,
}

impl Snapshot {
    /// Returns a snapshot of the state machine after it applied the entry at `position`.
    ///
    /// `conf_state` is the configuration after that entry, as returned by the last call to
    /// `apply_conf_change`.
    ///
    /// ```
    /// use raft_proto::{ConfState, Index, LogPosition, NodeId, Snapshot, Term};
    ///
    /// let conf_state = ConfState::of_voters((1..=3).filter_map(NodeId::new));
    /// let applied = LogPosition::new(Term::new(2), Index::new(100));
    /// let snapshot = Snapshot::new(applied, conf_state, "the state");
    /// assert_eq!(snapshot.position(), applied);
    /// ```
    pub fn new(position: LogPosition, conf_state: ConfState, data: impl Into<Bytes>) -> Snapshot {
        let LogPosition { term, index } = position;
        Snapshot { metadata: SnapshotMetadata { conf_state, index, term }, data: data.into() }
    }

    /// Returns the position of the last entry that the snapshot covers.
    pub fn position(&self) -> LogPosition {
        LogPosition { term: self.metadata.term, index: self.metadata.index }
    }
}
