//! The program's storage as the core reads it, and the log as programs read it.

use std::ops::{Deref, Range};

use raft_core::{Entries, Index, InitialState, LogPosition, NodeId, Snapshot, Term};

use crate::convert::{self, entry, message};
use crate::errors::{Result, StorageError, to_core};
use crate::storage::{GetEntriesContext, Storage};

/// The core inside a node.
pub(crate) type Core<T> = raft_core::RawNode<LogState<T>>;
type Answer<T> = std::result::Result<T, raft_core::StorageError>;

/// The log of a node. It derefs to the fields of [`LogState`].
pub struct RaftLog<T> {
    pub(crate) core: Core<T>,
}

/// The fields of [`RaftLog`]. They can only be read.
pub struct LogState<T> {
    /// The program's storage. To change it, use [`mut_store`](crate::RawNode::mut_store).
    pub store: T,
    /// The highest index that the node knows to be committed.
    pub committed: u64,
    /// The highest index that the program has acknowledged as applied.
    pub applied: u64,
    pub(crate) reason: Reason,
    /// Whether the node knows no members.
    pub(crate) joins: bool,
}

/// The occasion on which the core reads the storage.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Reason {
    Start,
    Following,
    Leading,
    /// A follower has asked for a snapshot with this index or a higher one.
    Request(u64),
}

impl<T: Storage> Deref for RaftLog<T> {
    type Target = LogState<T>;

    fn deref(&self) -> &LogState<T> {
        self.core.storage()
    }
}

impl<T: Storage> RaftLog<T> {
    /// Returns the index of the last entry, stored or not.
    pub fn last_index(&self) -> u64 {
        self.core.last_index().get()
    }

    /// Returns the term of the last entry, stored or not.
    pub fn last_term(&self) -> u64 {
        self.core.last_position().term.get()
    }

    /// Returns the term of an entry, stored or not. It is zero outside the log.
    ///
    /// # Errors
    /// Returns the error of the storage.
    pub fn term(&self, index: u64) -> Result<u64> {
        match self.core.term_at(Index::new(index)) {
            Some(term) => Ok(term.get()),
            None if index > self.last_index() || index.saturating_add(1) < self.store.first_index()? => Ok(0),
            None => self.store.term(index).and(Err(StorageError::Compacted.into())),
        }
    }

    /// Returns the program's storage.
    pub fn store(&self) -> &T {
        &self.store
    }
}

impl<T: Storage> message::Sender for RaftLog<T> {
    #[inline]
    fn commit(&self) -> Index {
        self.core.commit_index()
    }

    fn term_at(&self, index: Index) -> Term {
        self.core.term_at(index).unwrap_or_default()
    }

    fn last(&self) -> LogPosition {
        self.core.last_position()
    }
}

impl<T: Storage> raft_core::Storage for LogState<T> {
    fn initial_state(&self) -> Answer<InitialState> {
        let state = self.store.initial_state().map_err(to_core)?;
        let hard_state = convert::hard_state_to_core(&state.hard_state);
        Ok(InitialState { hard_state, conf_state: convert::members_to_core(&state.conf_state) })
    }

    fn first_index(&self) -> Answer<Index> {
        self.store.first_index().map(Index::new).map_err(to_core)
    }

    fn last_index(&self) -> Answer<Index> {
        self.store.last_index().map(Index::new).map_err(to_core)
    }

    fn term(&self, index: Index) -> Answer<Term> {
        if index.is_zero() && self.reason == Reason::Start {
            return Ok(Term::ZERO);
        }
        self.store.term(index.get()).map(Term::new).map_err(to_core)
    }

    fn entries(&self, range: Range<Index>, max_bytes: u64) -> Answer<Entries> {
        // A starting core would compare the stored members with the last applied change. But programs decline
        // changes, and rewrite their members to recover a cluster.
        if self.reason == Reason::Start && range.start.get() <= self.applied {
            return Err(raft_core::StorageError::Fetching);
        }
        let context = GetEntriesContext::empty(self.reason == Reason::Leading);
        let entries = self.store.entries(range.start.get(), range.end.get(), max_bytes, context);
        Ok(entries.map_err(to_core)?.iter_mut().map(|it| entry::to_core(it, self.joins)).collect())
    }

    /// Doesn't pass on `at_least`. Some storages would give their old snapshot that index.
    fn snapshot(&self, _at_least: Index, to: NodeId) -> Answer<Snapshot> {
        let requested = if let Reason::Request(index) = self.reason { index } else { 0 };
        self.store.snapshot(requested, to.get()).map(convert::snapshot_to_core).map_err(to_core)
    }
}
