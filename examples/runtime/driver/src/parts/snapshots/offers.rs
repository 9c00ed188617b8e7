//! Snapshots of a state machine on disk, which exist only while a peer needs one.
//!
//! The core asks its storage for a snapshot and gets none. The applier then freezes the state, and the
//! storage offers it when the core asks again. The frozen state goes directly to that one peer.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use raft_core::{InitialState, RawNode, Storage, StorageError};
use raft_disk::internal::members;
use raft_proto::{Entries, Index, NodeId, Snapshot, Term};
use slog::{Logger, error};

use crate::applier::{Mailbox, SnapshotJob};
use crate::parts::raft_ext::RaftExt;

/// The number of election timeouts for which an offer lasts, and after which a failed one is retried.
const PATIENCE: u64 = 3;

/// A group's storage. For a state machine on disk, it serves offers instead of its own snapshots, which are
/// empty. For one in memory, it serves the latest snapshot for as long as the members stay the same.
pub(crate) struct Offering<S> {
    log: S,
    offers: Option<Box<RefCell<Offers>>>,
    /// The index of the last entry that has changed the members or may be unreadable.
    must_cover: Cell<Index>,
}

#[derive(Default)]
struct Offers {
    /// The index that the machine had applied at the start. It has no state for an earlier one.
    earliest: Index,
    is_wanted: bool,
    in_progress: bool,
    /// The tick at which the last offer or failure expires.
    expires: Option<u64>,
    has_failed: bool,
    open: Option<SnapshotJob>,
    /// The offers that the core has taken for a message.
    taken: BTreeMap<NodeId, SnapshotJob>,
}

/// The next step for the offers of a machine on disk.
pub(crate) enum OfferStep {
    /// Have the applier freeze the state.
    Freeze,
    Wait,
    /// No offer is open or in progress.
    Release,
}

impl<S> Offering<S> {
    /// Wraps the storage. `on_disk` is the applied index of a state machine on disk.
    pub(crate) fn new(log: S, on_disk: Option<Index>) -> Offering<S> {
        let offers = |earliest| Box::new(RefCell::new(Offers { earliest, ..Offers::default() }));
        Offering { log, offers: on_disk.map(offers), must_cover: Cell::default() }
    }

    /// Notes that a peer's snapshot must include this entry.
    pub(crate) fn cover(&self, index: Index) {
        self.must_cover.set(self.must_cover.get().max(index));
    }

    /// Returns the wrapped storage.
    pub(crate) fn log(&self) -> &S {
        &self.log
    }

    pub(crate) fn take_offer(&self, to: NodeId) -> Option<SnapshotJob> {
        self.offers.as_ref()?.borrow_mut().taken.remove(&to)
    }

    /// Takes over the applier's offer, and lets old ones expire. Also returns those that no peer has taken.
    pub(crate) fn advance(
        &self,
        mailbox: &Mailbox,
        handed: Index,
        raft: &RawNode<impl Storage>,
        now: u64,
        log: &Logger,
    ) -> (OfferStep, Vec<SnapshotJob>) {
        let mut unused = Vec::new();
        let Some(offers) = &self.offers else { return (OfferStep::Wait, unused) };
        let mut offers = offers.borrow_mut();
        if offers.in_progress
            && let Some(offer) = mailbox.reports(|reports| reports.offer.take())
        {
            if let Err(reason) = &offer {
                error!(log, "can't make a snapshot"; "reason" => reason,
                    "remedy" => "fix the reason, because the log grows until a snapshot succeeds");
            }
            (offers.in_progress, offers.is_wanted, offers.has_failed) = (false, false, offer.is_err());
            offers.expires = Some(now + raft.timeouts(PATIENCE));
            unused.extend(std::mem::replace(&mut offers.open, offer.ok()));
        }
        let leads = raft.leads();
        if offers.expires.take_if(|tick| *tick <= now || !leads).is_some() {
            offers.has_failed = false;
            unused.extend(
                offers.open.take().into_iter().chain(std::mem::take(&mut offers.taken).into_values()),
            );
        }
        offers.is_wanted &= leads;
        if offers.is_wanted && !offers.in_progress && !offers.has_failed && handed >= offers.earliest {
            offers.in_progress = true;
            (OfferStep::Freeze, unused)
        } else if !offers.in_progress && offers.expires.is_none() {
            (OfferStep::Release, unused)
        } else {
            (OfferStep::Wait, unused)
        }
    }
}

impl<S: Storage> Storage for Offering<S> {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        let mut state = self.log.initial_state()?;
        // The machine may be ahead of the stored commit index. A leader could then offer no snapshot before
        // its first commit, which may need the very peer that waits for one.
        if let Some(offers) = &self.offers {
            let applied = offers.borrow().earliest.min(self.log.last_index()?);
            state.hard_state.commit = state.hard_state.commit.max(applied);
        }
        Ok(state)
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        self.log.first_index()
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        self.log.last_index()
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        self.log.term(index)
    }

    fn entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Entries, StorageError> {
        let last = range.end.prev();
        self.log.entries(range, max_bytes).inspect_err(|_| self.cover(last))
    }

    fn snapshot(&self, at_least: Index, to: NodeId) -> Result<Snapshot, StorageError> {
        let Some(offers) = &self.offers else {
            // The core asks for one after the last configuration entry, even if that only records a directory
            // or a term. It accepts an older one, which spares the peer the wait.
            let needed = self.must_cover.get().max(self.log.first_index()?.prev());
            return match self.log.snapshot(needed.min(at_least), to) {
                Ok(older) if members(&older.metadata.conf_state).any(|id| id == to) => Ok(older),
                _ => self.log.snapshot(at_least, to),
            };
        };
        let mut offers = offers.borrow_mut();
        let Some(job) = offers.open.take_if(|job| job.metadata.index >= at_least) else {
            offers.is_wanted = true;
            return Err(StorageError::SnapshotTemporarilyUnavailable);
        };
        let metadata = job.metadata.clone();
        offers.taken.insert(to, job);
        Ok(Snapshot { metadata, data: Bytes::new() })
    }
}

#[cfg(test)]
mod tests {
    use raft_core::MemoryStorage;
    use raft_proto::{ConfState, SnapshotMetadata};

    use super::*;

    #[test]
    fn the_entries_that_a_machine_on_disk_has_applied_count_as_committed() {
        let (mut log, index) = (MemoryStorage::joining(), Index::new(1));
        log.append(&vec![raft_proto::Entry::normal(Term::new(1), index, Bytes::new())].into()).unwrap();
        assert_eq!(Offering::new(log, Some(index)).initial_state().unwrap().hard_state.commit, index);
    }

    #[test]
    fn a_member_gets_the_existing_snapshot_if_the_log_after_it_is_readable() {
        let [member, new] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let (mut log, index) = (MemoryStorage::joining(), Index::new(5));
        let metadata =
            SnapshotMetadata { conf_state: ConfState::of_voters([member]), index, term: Term::new(1) };
        log.apply_snapshot(Snapshot { metadata, data: Bytes::new() }).unwrap();
        let storage = Offering::new(log, None);
        let serves = |to| storage.snapshot(Index::new(9), to).is_ok();
        assert!(serves(member) && !serves(new));
        storage.entries(index.next()..Index::new(9), u64::MAX).unwrap_err();
        assert!(!serves(member));
    }
}
