//! A new cluster from the intact parts of several data directories.

use std::fmt::Display;
use std::path::Path;

use raft_core::Configuration;
use raft_driver::disk::{Identity, MergeError, Merged, Remains};
use raft_driver::driver::{Applier, StoredSnapshot};
use raft_driver::internal::change_of;
use raft_driver::{AddressBook, GroupId, StateMachine, Uid};
use raft_proto::{ConfState, NodeId};
use slog::{Discard, Logger, o};

use super::new_cluster::{create, is_majority, replay};
use crate::host::{StartError, not_opened};

const GROUP: GroupId = GroupId::FIRST;

/// The merged data of stopped nodes, whose directories may be damaged. It changes none of them.
///
/// Unlike a [`Survivor`](super::Survivor), it needs only one intact copy of each entry, on any node. It
/// recovers a single group with its state in memory. For other services, read each group with [`Merged`].
#[derive(Debug)]
pub struct Recovery {
    remains: Vec<Remains>,
    merged: Merged,
    members: ConfState,
    book: AddressBook,
}

impl Recovery {
    /// Merges the directories.
    ///
    /// # Errors
    /// Returns [`StartError::Options`] with the text of a [`MergeError`] if they don't share one history, or
    /// if they have several groups. Returns another error if a file can't be read any more.
    pub fn merge(remains: Vec<Remains>) -> Result<Recovery, StartError> {
        if let Some(dir) = remains.iter().find(|dir| dir.groups().iter().any(|group| *group != GROUP)) {
            let dir = dir.path().display();
            return Err(StartError::Options(format!(
                "{dir} has several groups, and only one can be recovered"
            )));
        }
        let merged = Merged::of(&remains, GROUP)
            .map_err(|error: MergeError| StartError::Options(error.to_string()))?;
        let (members, mut book) = match merged.snapshot().map_err(failed)? {
            Some(file) => (file.metadata().conf_state.clone(), AddressBook::decode(file.attachment())),
            None => (merged.bootstrap().clone(), AddressBook::default()),
        };
        // Without the initial voters, the changes would name only some of the later ones.
        let is_known = !members.voters.is_empty();
        let mut members = Configuration::from_conf_state(&members).map_err(failed)?;
        for entries in merged.entries().take_while(|_| is_known) {
            for change in entries.map_err(StartError::Disk)?.iter().filter_map(change_of) {
                // A change that can't be applied had no effect on the cluster either.
                if let Ok(next) = members.apply(&change) {
                    book.update(AddressBook::decode(&change.context), &next.to_conf_state());
                    members = next;
                }
            }
        }
        Ok(Recovery { remains, merged, members: members.to_conf_state(), book })
    }

    /// Returns the directories.
    pub fn remains(&self) -> &[Remains] {
        &self.remains
    }

    /// Returns the merged history, which also tells what is [lost](Merged::lost).
    pub fn merged(&self) -> &Merged {
        &self.merged
    }

    /// Returns the voters at the end of that history, or none if they are unknown.
    pub fn voters(&self) -> &[NodeId] {
        &self.members.voters
    }

    /// Returns the owner and the directory with the highest position, among those whose owner is known.
    pub fn best(&self) -> Option<(&Identity, &Path)> {
        let known = self.remains.iter().filter(|dir| dir.identity().is_some());
        let best = known.max_by_key(|dir| dir.last(GROUP))?;
        Some((best.identity()?, best.path()))
    }

    /// Returns whether a majority of the voters has intact directories here. Start those nodes instead.
    pub fn is_unnecessary(&self) -> bool {
        self.has_majority(|dir| dir.damage().is_empty())
    }

    /// Returns whether the history has every acknowledged write: no entry is lost, and the logs of a majority
    /// are known to end within it. This assumes that no directory is an undeclared older copy.
    pub fn is_complete(&self) -> bool {
        self.merged.lost().is_none() && self.has_majority(|dir| dir.has_end(GROUP))
    }

    fn has_majority(&self, counts: fn(&Remains) -> bool) -> bool {
        let remembers = |dir: &&Remains| {
            let is_empty = dir.last(GROUP).index.is_zero() && !self.merged.last().index.is_zero();
            let is_retired = dir.uid().is_some_and(|uid| self.book.is_retired(uid));
            counts(dir) && !(is_empty || is_retired || dir.is_outdated() || dir.hard_state(GROUP).catching_up)
        };
        let ids: Vec<_> =
            self.remains.iter().filter(remembers).filter_map(|dir| Some(dir.identity()?.node)).collect();
        !self.voters().is_empty() && is_majority(&self.members, &ids)
    }

    /// Returns the state machine at the end of the history. `machine` is the state before the first command.
    ///
    /// # Errors
    /// Returns an error if the data can't be read, or has a command of a later version of the program.
    pub fn state_machine<M: StateMachine>(&self, machine: M) -> Result<M, StartError> {
        // Only a machine on disk uses the identity of its directory.
        let mut applier = Applier::new(machine, Uid(0), GROUP, Logger::root(Discard, o!()));
        if let Some(file) = self.merged.snapshot().map_err(failed)? {
            let (metadata, book) = (file.metadata().clone(), AddressBook::decode(file.attachment()));
            applier
                .open(Some(&mut StoredSnapshot::new(metadata, book, file)), |_| None)
                .map_err(not_opened)?;
        }
        for entries in self.merged.entries() {
            entries.map_err(StartError::Disk)?.iter().try_for_each(|entry| replay(&mut applier, entry))?;
        }
        applier.machine.into_inner().ok_or_else(|| failed("the state machine is still in use"))
    }

    /// Creates a data directory with which `owner` begins a new cluster that has this state, like
    /// [`Survivor::begin_cluster`](super::Survivor::begin_cluster).
    ///
    /// # Errors
    /// Returns an error if the history is empty, if `dir` exists, or if it can't be written.
    pub fn begin_cluster<M: StateMachine>(
        &self,
        owner: &Identity,
        machine: &mut M,
        dir: &Path,
    ) -> Result<(), StartError> {
        if self.merged.last().index.is_zero() {
            return Err(failed(
                "neither a snapshot nor the first entry is intact; add other directories, or use a backup",
            ));
        }
        create(owner, self.merged.last(), machine, dir)
    }
}

fn failed(error: impl Display) -> StartError {
    StartError::Restore(error.to_string())
}
