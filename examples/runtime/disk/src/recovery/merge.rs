//! Merges what is left of a group in several data directories.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use raft_proto::{ConfState, Entry, Index, LogPosition, Term};

use super::fragment::{Conflict, Fragment, combine};
use super::inspect::Remains;
use crate::data_dir::DataDir;
use crate::error::DiskError;
use crate::group::GroupId;
use crate::log::wal::{self, Place};
use crate::snapshot::{SnapshotDescriptor, SnapshotError, SnapshotState, SnapshotStore};

/// The number of bytes of entries that fill a batch.
const BATCH_BYTES: u64 = 1 << 20;

/// The longest history of a group that the [`Remains`] of its nodes prove: their latest intact snapshot, and
/// the entries that follow it without a gap. It doesn't depend on the kind of state machine.
///
/// The entries are those of the most up-to-date log, even if no node knew that they were committed, because
/// they may have been acknowledged. An entry that a later leader may have overwritten never fills a gap.
#[derive(Debug)]
pub struct Merged {
    snapshot: Option<(SnapshotStore, SnapshotDescriptor)>,
    bootstrap: ConfState,
    batches: Vec<Batch>,
    last: LogPosition,
    commit: Index,
    /// The last index that is known to have existed.
    end: Index,
    gaps: Vec<RangeInclusive<Index>>,
}

/// Consecutive entries in one directory.
#[derive(Debug)]
struct Batch {
    dir: Arc<DataDir>,
    first: Index,
    places: Vec<Place>,
    bytes: u64,
}

/// The reason why two data directories can't be merged.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MergeError {
    /// Their clusters have different names, or their data has no identity in common.
    DifferentClusters([PathBuf; 2]),
    /// They have different entries at this index, although Raft requires the same.
    Diverged([PathBuf; 2], Index),
}

impl Merged {
    /// Merges a group. The order of the directories doesn't matter, and several may be of the same node.
    ///
    /// # Errors
    /// Returns a [`MergeError`] if the directories don't share one history.
    pub fn of(remains: &[Remains], group: GroupId) -> Result<Merged, MergeError> {
        check_cluster(remains)?;
        Merged::after(remains, group, None)
    }

    /// Merges a group of directories that are known to be of one cluster. Given the position of a directory's
    /// `machine` on disk, the history begins there, and has no snapshot.
    #[doc(hidden)]
    pub fn after(
        remains: &[Remains],
        group: GroupId,
        machine: Option<(&Remains, LogPosition)>,
    ) -> Result<Merged, MergeError> {
        let logs = remains.iter().filter_map(|dir| Some((dir, dir.log(group)?)));
        let snapshots = remains
            .iter()
            .flat_map(|dir| dir.snapshots.get(&group).into_iter().flatten().map(move |file| (dir, *file)));
        let states = snapshots.clone().map(|(dir, file)| (dir, file.position())).chain(machine);
        let witnesses: Vec<_> = states.map(|(dir, position)| (dir, witness(position))).collect();
        let (owners, fragments): (Vec<&Remains>, Vec<&Fragment>) = logs
            .clone()
            .flat_map(|(dir, log)| log.fragments().map(move |fragment| (dir, fragment)))
            .chain(witnesses.iter().map(|(dir, fragment)| (*dir, fragment)))
            .unzip();
        let log = combine(&fragments).map_err(|Conflict(index, pair)| {
            MergeError::Diverged(pair.map(|at| owners[at].path().to_path_buf()), index)
        })?;

        let commit = fragments.iter().map(|fragment| fragment.commit).max().unwrap_or_default();
        let (tip, term) =
            log.last_key_value().map(|(index, (_, slot))| (*index, slot.term)).unwrap_or_default();
        // A log that ends in an earlier term than the tip has nothing committed beyond it.
        let unreadable = logs.clone().filter(|(_, log)| !log.has_last() && log.state.hard_state.term >= term);
        let unproven = fragments.iter().filter_map(|it| it.last()).filter(|last| last.term >= term);
        let ends = unreadable.map(|(_, log)| log.state.last).chain(unproven.map(|last| last.index));
        let snapshot = snapshots.max_by_key(|(_, file)| file.index).filter(|_| machine.is_none());
        let mut bootstraps = logs.map(|(_, log)| &log.state.bootstrap);
        let mut merged = Merged {
            snapshot: snapshot.map(|(dir, file)| (dir.store(group), file)),
            bootstrap: bootstraps.find(|members| !members.voters.is_empty()).cloned().unwrap_or_default(),
            batches: Vec::new(),
            last: snapshot.map(|(_, file)| file.position()).or(machine.map(|it| it.1)).unwrap_or_default(),
            commit,
            end: ends.fold(tip.max(commit), Index::max),
            gaps: Vec::new(),
        };
        let mut next = merged.last.index.next();
        for (&index, &(at, slot)) in log.range(next..) {
            let Some((_, place)) = &slot.copy else { continue };
            merged.gaps.extend((next < index).then(|| next..=index.prev()));
            if merged.gaps.is_empty() {
                merged.push(&owners[at].dir, LogPosition::new(slot.term, index), place);
            }
            next = index.next();
        }
        merged.gaps.extend((next <= merged.end).then_some(next..=merged.end));
        Ok(merged)
    }

    fn push(&mut self, dir: &Arc<DataDir>, position: LogPosition, place: &Place) {
        if !self.batches.last().is_some_and(|it| Arc::ptr_eq(&it.dir, dir) && it.bytes < BATCH_BYTES) {
            self.batches.push(Batch {
                dir: Arc::clone(dir),
                first: position.index,
                places: Vec::new(),
                bytes: 0,
            });
        }
        if let Some(batch) = self.batches.last_mut() {
            batch.places.push(place.clone());
            batch.bytes += place.len();
        }
        self.last = position;
    }

    /// Opens the snapshot. Returns `None` if the entries begin at index 1.
    ///
    /// # Errors
    /// Returns a [`SnapshotError`] if the file can't be read any more.
    pub fn snapshot(&self) -> Result<Option<SnapshotState>, SnapshotError> {
        self.snapshot.as_ref().map(|(store, file)| store.open(file)).transpose()
    }

    /// Returns the members before the first entry. There are none if no initial voter's state is left.
    pub fn bootstrap(&self) -> &ConfState {
        &self.bootstrap
    }

    /// Reads the entries after the snapshot, in batches of about 1 MiB.
    pub fn entries(&self) -> impl Iterator<Item = Result<Vec<Entry>, DiskError>> {
        self.batches.iter().map(|batch| {
            let mut entries = Vec::new();
            wal::read(&batch.dir, batch.first, &batch.places, |entry| {
                entries.push(entry);
                Ok(())
            })?;
            Ok(entries)
        })
    }

    /// Returns the position at which the history ends.
    pub fn last(&self) -> LogPosition {
        self.last
    }

    /// Returns the highest index that any directory knows to be committed.
    pub fn commit(&self) -> Index {
        self.commit
    }

    /// Returns the entries after the snapshot that have no usable copy.
    pub fn gaps(&self) -> &[RangeInclusive<Index>] {
        &self.gaps
    }

    /// Returns the entries that existed and aren't in the history: all from the first gap on, because each
    /// command depends on those before it. Other nodes and [unreadable last writes](Remains::has_end) may
    /// have had more.
    pub fn lost(&self) -> Option<RangeInclusive<Index>> {
        self.gaps.first().map(|gap| *gap.start()..=self.end)
    }
}

/// Returns what a state proves: that its last entry was committed, in an unknown term.
fn witness(position: LogPosition) -> Fragment {
    let mut fragment =
        Fragment { commit: position.index, commit_term: Term::new(u64::MAX), ..Fragment::default() };
    fragment.witness(position);
    fragment
}

/// Checks that the directories are of one cluster. The entry with the cluster's identity may be damaged, so
/// the identities of the members' directories count too.
fn check_cluster(remains: &[Remains]) -> Result<(), MergeError> {
    let refuse =
        |pair: [&Remains; 2]| Err(MergeError::DifferentClusters(pair.map(|it| it.path().to_path_buf())));
    let mut named = remains.iter().filter_map(|dir| Some((dir, &dir.identity()?.cluster)));
    if let Some((first, name)) = named.next()
        && let Some((other, _)) = named.find(|(_, other)| *other != name)
    {
        return refuse([first, other]);
    }
    let Some(first) = remains.iter().find(|dir| !dir.mentioned.is_empty()) else { return Ok(()) };
    let identities = |dir: &Remains| dir.mentioned.iter().copied().chain(dir.uid()).collect::<BTreeSet<_>>();
    let has_data = |dir: &&Remains| dir.groups().into_iter().any(|group| !dir.last(group).index.is_zero());
    let (mut known, mut others) = (identities(first), remains.iter().filter(has_data).collect::<Vec<_>>());
    while let Some(at) = others.iter().position(|dir| !identities(dir).is_disjoint(&known)) {
        known.extend(identities(others.remove(at)));
    }
    others.first().map_or(Ok(()), |other| refuse([first, other]))
}

impl fmt::Display for MergeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (MergeError::DifferentClusters([one, other]) | MergeError::Diverged([one, other], _)) = self;
        write!(f, "{} and {} ", one.display(), other.display())?;
        match self {
            MergeError::DifferentClusters(_) => {
                f.write_str("are of different clusters, or too damaged to tell")?
            }
            MergeError::Diverged(_, index) => write!(f, "have different histories at index {index}")?,
        }
        f.write_str("; leave one of them out")
    }
}

impl std::error::Error for MergeError {}
