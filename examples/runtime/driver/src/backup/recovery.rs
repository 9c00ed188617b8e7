//! The intact parts of several data directories, in all groups.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fmt, io, iter};

use raft_disk::{GroupId, Identity, Merged, Remains};
use raft_proto::Index;

use super::error::BackupError;
use super::history::{History, NOTHING_LEFT};
use super::progress::{ByteCounter, Progress};
use super::staging::Staging;
use crate::machine::Machine;

/// The merged data of stopped nodes, for [`NewCluster::recover`](super::NewCluster::recover).
///
/// Their directories may be damaged: one intact copy of each entry is enough, on any node. None of them is
/// changed. Display this to the operator, because it says which writes may be lost.
///
/// A recovery needs memory for about two log files, plus about 100 bytes for each entry.
#[derive(Debug)]
pub struct Recovery {
    remains: Vec<Remains>,
    first: History,
    others: Vec<History>,
}

impl Recovery {
    /// Reads and merges these data directories.
    ///
    /// # Errors
    /// Returns the errors of [`Remains::read`] and [`merge`](Recovery::merge).
    pub fn read(dirs: impl IntoIterator<Item = impl AsRef<Path>>) -> Result<Recovery, BackupError> {
        Recovery::read_with(dirs, |_| ())
    }

    /// Like [`read`](Recovery::read), and reports the progress. Logs are read, and counted, several times.
    /// The reports name the first group until all files are verified.
    ///
    /// # Errors
    /// Returns the errors of `read`.
    pub fn read_with(
        dirs: impl IntoIterator<Item = impl AsRef<Path>>,
        progress: impl FnMut(&Progress) + Send,
    ) -> Result<Recovery, BackupError> {
        let mut counter = ByteCounter::new(progress);
        let remains =
            dirs.into_iter().map(|dir| Remains::read_with(dir.as_ref(), &mut |bytes| counter.add(bytes)));
        Recovery::merge_with(remains.collect::<Result<_, _>>()?, &mut counter)
    }

    /// Merges the directories.
    ///
    /// # Errors
    /// Returns [`BackupError::Merge`] if they don't share one history, or another error if a file can't be
    /// read any more.
    pub fn merge(remains: Vec<Remains>) -> Result<Recovery, BackupError> {
        Recovery::merge_with(remains, &mut ByteCounter::new(|_| ()))
    }

    fn merge_with(remains: Vec<Remains>, counter: &mut ByteCounter<'_>) -> Result<Recovery, BackupError> {
        let first = Merged::of(&remains, GroupId::FIRST).map_err(BackupError::Merge)?;
        let (first, mut others) = (History::new(GroupId::FIRST, first, counter)?, Vec::new());
        let mut groups: BTreeSet<_> = remains.iter().flat_map(Remains::groups).collect();
        groups.retain(|group| *group != GroupId::FIRST && !first.book.groups().is_deleted(*group));
        for group in groups {
            let merged = Merged::after(&remains, group, None).map_err(BackupError::Merge)?;
            if !merged.last().index.is_zero() || merged.lost().is_some() {
                others.push(History::new(group, merged, counter)?);
            }
        }
        Ok(Recovery { remains, first, others })
    }

    /// Returns the directories.
    pub fn remains(&self) -> &[Remains] {
        &self.remains
    }

    /// Returns the history of the first group.
    pub fn first(&self) -> &History {
        &self.first
    }

    /// Returns the history of each group of which anything is left, including the first.
    pub fn groups(&self) -> impl Iterator<Item = &History> {
        iter::once(&self.first).chain(&self.others)
    }

    /// Returns the groups of the cluster of which these directories have nothing.
    pub fn missing_groups(&self) -> Vec<GroupId> {
        let is_missing = |group: &GroupId| self.others.binary_search_by_key(group, History::group).is_err();
        self.first.book.groups().iter().filter(is_missing).collect()
    }

    /// Returns the owner and the directory with the highest position in the first group, among those whose
    /// owner is known.
    pub fn best(&self) -> Option<(&Identity, &Path)> {
        let known = self.remains.iter().filter(|dir| dir.identity().is_some());
        let best = known.max_by_key(|dir| dir.last(GroupId::FIRST))?;
        Some((best.identity()?, best.path()))
    }

    /// Returns whether a majority of each group has intact directories here. Start those nodes instead,
    /// unless they have lost the files of their machines on disk.
    ///
    /// It is false if a majority lacks a committed entry, as among copies from different moments. Those nodes
    /// could elect a leader without that entry.
    pub fn is_unnecessary(&self) -> bool {
        let intact = self.remains.iter().filter(|dir| dir.damage().is_empty());
        let can_start = |history: &History| {
            let is_behind = |dir: &&Remains| dir.last(history.group).index < history.merged().commit();
            history.has_majority(intact.clone()) && !history.has_majority(intact.clone().filter(is_behind))
        };
        self.missing_groups().is_empty() && self.groups().all(can_start)
    }

    /// Returns whether each group has every acknowledged write: no entry is lost, and the logs of a majority
    /// are known to end within its history. This assumes that no directory is an undeclared older copy.
    pub fn is_complete(&self) -> bool {
        let is_complete = |history: &History| {
            history.merged().lost().is_none()
                && history.has_majority(self.remains.iter().filter(|dir| dir.has_end(history.group)))
        };
        self.missing_groups().is_empty() && self.groups().all(is_complete)
    }

    pub(super) fn write<M: Machine>(
        &self,
        mut staging: Staging<'_>,
        mut open: impl FnMut(&Path, GroupId) -> io::Result<M>,
        mut adjust: impl FnMut(GroupId, &mut M),
    ) -> Result<BTreeMap<GroupId, Index>, BackupError> {
        for history @ &History { group, .. } in self.groups() {
            let holder = self.remains.iter().find(|dir| dir.has(group));
            let holder = holder.ok_or(NOTHING_LEFT).map_err(BackupError::of(group))?;
            if M::IS_ON_DISK {
                history.copy(&mut staging, &self.remains, |dir| open(dir, group))?;
            } else {
                let machine = open(holder.path(), group).map_err(BackupError::of(group))?;
                history.replay(&mut staging, machine, |machine| adjust(group, machine))?;
            }
        }
        staging.finish()
    }
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.first)?;
        self.others.iter().try_for_each(|history| writeln!(f, "Group {}: {history}", history.group))?;
        self.missing_groups().iter().try_for_each(|group| writeln!(f, "Group {group}: LOST completely."))?;
        f.write_str(if self.is_complete() {
            "No acknowledged write is lost, unless a directory is an older copy."
        } else {
            "ACKNOWLEDGED WRITES CAN BE MISSING: those that only the lost nodes had are gone for good."
        })?;
        f.write_str("\nWrites that were never confirmed can appear.")
    }
}
