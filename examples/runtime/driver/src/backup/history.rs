//! Recovers one group.

use std::fmt;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;

use raft_core::Configuration;
use raft_disk::internal::{Layout, change_of};
use raft_disk::{AddressBook, GroupId, Merged, Remains};
use raft_proto::{ConfState, Index, LogPosition, NodeId, Payload};

use super::error::BackupError;
use super::progress::ByteCounter;
use super::staging::Staging;
use crate::applier::{Applier, StoredSnapshot};
use crate::fatal::admit_version;
use crate::machine::Machine;

pub(super) const NOTHING_LEFT: &str =
    "neither a snapshot nor the first entry is intact; add other directories, or use a backup";

/// The merged log of one group in a [`Recovery`](super::Recovery). It displays what is left and what is lost.
#[derive(Debug)]
pub struct History {
    pub(super) group: GroupId,
    merged: Merged,
    members: ConfState,
    /// The book at the end of the log, with the layout of the snapshot.
    pub(super) book: AddressBook,
}

impl History {
    pub(super) fn new(
        group: GroupId,
        merged: Merged,
        counter: &mut ByteCounter<'_>,
    ) -> Result<History, BackupError> {
        counter.begin(group);
        let (members, mut book) = match merged.snapshot().map_err(BackupError::of(group))? {
            Some(file) => (file.metadata().conf_state.clone(), AddressBook::decode(file.attachment())),
            None => (merged.bootstrap().clone(), AddressBook::default()),
        };
        // Without the initial voters, the changes would name only some of the later ones.
        let is_known = !members.voters.is_empty();
        let mut members = Configuration::from_conf_state(&members).map_err(BackupError::of(group))?;
        for entries in merged.entries() {
            let entries = entries?;
            counter.add(entries.iter().map(|entry| entry.payload.len()).sum());
            for change in entries.iter().filter_map(change_of) {
                if is_known {
                    // A change that can't be applied had no effect on the cluster either.
                    let Ok(next) = members.apply(&change) else { continue };
                    members = next;
                }
                book.update(AddressBook::decode(&change.context), &members.to_conf_state());
            }
        }
        Ok(History { group, merged, members: members.to_conf_state(), book })
    }

    /// Returns the group.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// Returns the log, which also tells what is [lost](Merged::lost). A machine on disk may still include
    /// such entries.
    pub fn merged(&self) -> &Merged {
        &self.merged
    }

    /// Returns the voters at the end of the log, or none if they are unknown.
    pub fn voters(&self) -> &[NodeId] {
        &self.members.voters
    }

    /// Returns whether these nodes could elect a leader without the other members.
    fn is_majority(&self, ids: &[NodeId]) -> bool {
        [&self.members.voters, &self.members.voters_outgoing].into_iter().all(|voters| {
            let present = voters.iter().filter(|id| ids.contains(id)).count();
            voters.is_empty() || present > voters.len() / 2
        })
    }

    /// Returns whether these directories are the current ones of a majority.
    pub(super) fn has_majority<'a>(&self, dirs: impl Iterator<Item = &'a Remains>) -> bool {
        let remembers = |dir: &&Remains| {
            let is_empty = dir.last(self.group).index.is_zero() && !self.merged.last().index.is_zero();
            let is_retired = dir.uid().is_some_and(|uid| self.book.is_retired(uid));
            !(is_empty || is_retired || dir.is_outdated() || dir.hard_state(self.group).catching_up)
        };
        let ids: Vec<_> = dirs.filter(remembers).filter_map(|dir| Some(dir.identity()?.node)).collect();
        !self.voters().is_empty() && self.is_majority(&ids)
    }

    /// Applies the log to a machine in memory, and stores the result.
    pub(super) fn replay<M: Machine>(
        &self,
        staging: &mut Staging<'_>,
        machine: M,
        adjust: impl FnOnce(&mut M),
    ) -> Result<(), BackupError> {
        let (group, last) = (self.group, self.merged.last());
        if last.index.is_zero() {
            return Err(BackupError::of(group)(NOTHING_LEFT));
        }
        admit_version(&self.book, M::KNOWN_COMMANDS).map_err(BackupError::of(group))?;
        let mut applier = self.apply(machine, &mut staging.counter)?;
        adjust(&mut applier.machine.write());
        staging.add_job(group, applier.export(last, self.book.clone()).map_err(BackupError::of(group))?)
    }

    fn apply<M: Machine>(
        &self,
        machine: M,
        counter: &mut ByteCounter<'_>,
    ) -> Result<Applier<M>, BackupError> {
        let group = self.group;
        let (mut applier, _) = Applier::detached(machine, group).map_err(BackupError::of(group))?;
        if let Some(file) = self.merged.snapshot().map_err(BackupError::of(group))? {
            let book = AddressBook::decode(file.attachment());
            let mut snapshot = StoredSnapshot::new(file.metadata().clone(), book, file);
            applier.open(Some(&mut snapshot), |_| None).map_err(BackupError::of(group))?;
        }
        for entries in self.merged.entries() {
            for entry in entries? {
                counter.add(entry.payload.len());
                if let Payload::Normal(bytes) = &entry.payload {
                    applier.replay(entry.position(), bytes.clone()).map_err(BackupError::of(group))?;
                }
            }
        }
        Ok(applier)
    }

    /// Stores the state of a machine on disk, and the entries after it. Applying them here would change the
    /// survivor, so the first start does that.
    pub(super) fn copy<M: Machine>(
        &self,
        staging: &mut Staging<'_>,
        remains: &[Remains],
        mut open: impl FnMut(&Path) -> io::Result<M>,
    ) -> Result<(), BackupError> {
        let (group, mut usable, mut problems) = (self.group, Vec::new(), String::new());
        for dir in remains.iter().filter(|dir| dir.has(group)) {
            match open(dir.path()).and_then(|machine| self.pair(machine, dir, remains)) {
                Ok(source) => usable.push((source, !dir.is_outdated())),
                Err(error) => problems += &format!("; the one of {}: {error}", dir.path().display()),
            }
        }
        let best =
            usable.into_iter().max_by_key(|(it, is_current)| (it.log.last(), *is_current, it.position));
        if let Some((Source { mut applier, position, log }, _)) = best {
            let job = applier.export(position, self.book.clone()).map_err(BackupError::of(group))?;
            staging.add_job(group, job)?;
            return log.entries().try_for_each(|entries| staging.append(group, entries?));
        }
        // A snapshot that a node has received and not yet installed needs no machine.
        let snapshot = self.merged.snapshot().map_err(BackupError::of(group))?;
        let (layout, mut file) = match (self.book.layout, snapshot) {
            (Layout::State, Some(file)) => (Layout::Initial(file.metadata().index), file),
            (layout @ Layout::Initial(_), Some(file)) => (layout, file),
            _ => return Err(BackupError::Group(group, format!("no state machine fits the log{problems}"))),
        };
        let position = LogPosition::new(file.metadata().term, file.metadata().index);
        staging.add(group, position, AddressBook { layout, ..self.book.clone() }, |to| {
            io::copy(&mut file, to).map(drop).map_err(BackupError::of(group))
        })?;
        self.merged.entries().try_for_each(|entries| staging.append(group, entries?))
    }

    /// Finds the entries that follow a survivor's machine.
    fn pair<M: Machine>(&self, machine: M, dir: &Remains, remains: &[Remains]) -> io::Result<Source<M>> {
        let (applier, bookmark) = Applier::detached(machine, self.group)?;
        if bookmark.is_some_and(|it| it.group != self.group || !dir.mentions(it.directory)) {
            return Err(io::Error::other("its files belong to another cluster or group"));
        }
        let mut position = bookmark.map_or(LogPosition::ZERO, |bookmark| bookmark.position);
        let log = Merged::after(remains, self.group, Some((dir, position))).map_err(io::Error::other)?;
        if log.last().index < self.merged.last().index {
            let gap = log.last().index.next();
            return Err(io::Error::other(format!(
                "its files are lost or outdated, and no log has entry {gap}"
            )));
        }
        if position.index.is_zero() {
            // A snapshot needs a position, and the first entry of a log is never a command.
            let entries = log.entries().next().transpose().map_err(io::Error::other)?.unwrap_or_default();
            position = entries.first().ok_or_else(|| io::Error::other(NOTHING_LEFT))?.position();
        }
        Ok(Source { applier, position, log })
    }
}

/// A survivor's machine on disk, its position, and the log from there on.
struct Source<M: Machine> {
    applier: Applier<M>,
    position: LogPosition,
    log: Merged,
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = |range: &RangeInclusive<Index>| match (range.start(), range.end()) {
            (first, last) if first == last => format!("entry {first}"),
            (first, last) => format!("entries {first} to {last}"),
        };
        let voters: Vec<String> = self.voters().iter().map(ToString::to_string).collect();
        let voters = if voters.is_empty() { "unknown".to_owned() } else { voters.join(", ") };
        let LogPosition { term, index } = self.merged.last();
        write!(f, "The intact data reaches position {term}/{index}. The voters were {voters}.")?;
        let Some(lost) = self.merged.lost() else { return Ok(()) };
        write!(
            f,
            "\nLOST: {}, of which {} are known to be committed. There is no usable copy of {}.",
            entries(&lost),
            self.merged.commit().get().saturating_sub(index.get()),
            self.merged.gaps().iter().map(entries).collect::<Vec<_>>().join(", ")
        )
    }
}
