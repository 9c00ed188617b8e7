//! Creates the data directory of a new cluster from existing data.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use raft_disk::{AddressBook, GroupId, Identity};
use raft_proto::{Index, LogPosition, NodeId, Term};

use super::error::BackupError;
use super::format::{Reader, Summary};
use super::progress::{ByteCounter, Progress};
use super::recovery::Recovery;
use super::staging::Staging;
use crate::applier::Applier;
use crate::machine::{Machine, StateMachine};

/// Creates the data directory with which one node begins a new cluster from existing data.
///
/// The cluster has a new identity, so it refuses the nodes of the old one. Its groups continue at their old
/// indexes, and recognise a repeated `write_once` if the data includes that write.
///
/// At its first start, the node asks the members in its settings, and ends with
/// [`Fatal::MemberHasCluster`](crate::Fatal::MemberHasCluster) if one of them has a cluster. So stop the old
/// nodes before, and in a drill list only the drill's nodes.
///
/// The calls block, and stream the state. They write only `DATA_DIR.unfinished`, and rename it when it is
/// complete. After an error or a crash, call them again. A node refuses to start with a new
/// directory while `DATA_DIR.unfinished` exists, because it would lack the data.
///
/// Start a [machine on disk](crate::DurableMachine) without files. Its first start installs the state from
/// the data directory, so it takes longer and needs space for a second copy. It is safe to interrupt.
#[must_use]
pub struct NewCluster<'a> {
    dir: PathBuf,
    owner: Identity,
    counter: ByteCounter<'a>,
    allows_missing_groups: bool,
    checks_first_start: bool,
}

impl fmt::Debug for NewCluster<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewCluster")
            .field("dir", &self.dir)
            .field("owner", &self.owner)
            .finish_non_exhaustive()
    }
}

impl<'a> NewCluster<'a> {
    /// Prepares for the node with this id and data directory, which must not exist.
    pub fn new(node: NodeId, data_dir: impl Into<PathBuf>) -> NewCluster<'a> {
        NewCluster {
            dir: data_dir.into(),
            owner: Identity { node, cluster: "raft".to_owned() },
            counter: ByteCounter::new(|_| ()),
            allows_missing_groups: false,
            checks_first_start: true,
        }
    }

    /// Sets the cluster's name, which must equal `Settings::cluster`. Both default to `raft`.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.owner.cluster = name.into();
        self
    }

    /// Sets a function that receives the progress.
    pub fn on_progress(self, report: impl FnMut(&Progress) + Send + 'a) -> Self {
        NewCluster { counter: ByteCounter::new(report), ..self }
    }

    /// Sets whether to give up the groups that the source lacks, except for the first. They stay listed until
    /// you call `Host::delete_group`. Default: false.
    pub fn allow_missing_groups(self, allow: bool) -> Self {
        NewCluster { allows_missing_groups: allow, ..self }
    }

    /// Sets whether the first start is refused if `Settings::members` has a lower id. If you restore on
    /// every node by mistake, only one of them then starts, even if they can't reach each other.
    /// Default: true.
    pub fn check_first_start(self, check: bool) -> Self {
        NewCluster { checks_first_start: check, ..self }
    }

    /// Creates the directory from a backup, or from concatenated backups of different groups. Reads to the
    /// end of the input, and returns its description.
    ///
    /// # Errors
    /// Returns an error if the backup is damaged or lacks a group, or if the directory can't be created.
    pub fn restore(self, mut backup: impl Read) -> Result<Summary, BackupError> {
        let (mut reader, mut staging) = (Reader::new(&mut backup)?, self.stage()?);
        while let Some(header) = reader.next_group()? {
            let position = LogPosition::new(header.term, header.index);
            staging.add(GroupId(header.group), position, header.book, |to| reader.state(to))?;
        }
        staging.finish().map(|_| reader.summary)
    }

    /// Creates the directory from a snapshot of each machine. The first group must be among them. Returns the
    /// index of each group: 1, or the last one applied if a machine on disk has belonged to a node.
    ///
    /// # Errors
    /// Returns an error if a machine can't be read, or if the directory can't be created.
    pub fn import<M: Machine>(
        self,
        machines: impl IntoIterator<Item = (GroupId, M)>,
    ) -> Result<BTreeMap<GroupId, Index>, BackupError> {
        // No log has the entry at this position, so every node that joins needs the snapshot.
        let (mut staging, first) = (self.stage()?, LogPosition::new(Term::new(1), Index::new(1)));
        for (group, machine) in machines {
            let (mut applier, _) = Applier::detached(machine, group).map_err(BackupError::of(group))?;
            let job = applier.export(first, AddressBook::default()).map_err(BackupError::of(group))?;
            staging.add_job(group, job)?;
        }
        staging.finish()
    }

    /// Creates the directory from everything in the survivors' logs, even entries that they didn't know to be
    /// committed. Returns the last index of each group. Check [`Recovery::is_unnecessary`] first.
    ///
    /// `open` gets a survivor's data directory and a group, and returns the machine that the node would start
    /// with. Machines on disk are only read, and one usable machine for each group is enough.
    ///
    /// # Errors
    /// Returns an error if a group has no usable state, or if the directory can't be created.
    pub fn recover<M: Machine>(
        self,
        recovery: &Recovery,
        open: impl FnMut(&Path, GroupId) -> io::Result<M>,
    ) -> Result<BTreeMap<GroupId, Index>, BackupError> {
        recovery.write(self.stage()?, open, |_, _| ())
    }

    /// Like [`recover`](NewCluster::recover), and lets `adjust` change each recovered machine in memory.
    ///
    /// # Errors
    /// Returns the errors of `recover`.
    pub fn recover_with<M: StateMachine>(
        self,
        recovery: &Recovery,
        open: impl FnMut(&Path, GroupId) -> io::Result<M>,
        adjust: impl FnMut(GroupId, &mut M),
    ) -> Result<BTreeMap<GroupId, Index>, BackupError> {
        recovery.write(self.stage()?, open, adjust)
    }

    fn stage(self) -> Result<Staging<'a>, BackupError> {
        let staging = Staging::create(&self.dir, &self.owner, self.allows_missing_groups, self.counter)?;
        staging.marks().declare_unstarted(self.checks_first_start)?;
        Ok(staging)
    }
}
