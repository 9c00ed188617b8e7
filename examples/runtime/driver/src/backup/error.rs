//! The reasons why a backup or a new cluster can't be created.

use std::{fmt, io};

use raft_disk::{DiskError, GroupId, MergeError};

/// The reason why a backup or a new cluster wasn't created.
#[derive(Debug)]
#[non_exhaustive]
pub enum BackupError {
    /// The backup can't be read or written.
    Io(io::Error),
    /// The input is damaged, truncated or no backup.
    Invalid(String),
    /// A data directory can't be read or written.
    Disk(DiskError),
    /// The survivors don't share one history.
    Merge(MergeError),
    /// The state of this group can't be copied, for this reason.
    Group(GroupId, String),
    /// The cluster has these groups, but the source lacks them.
    MissingGroups(Vec<GroupId>),
}

impl BackupError {
    /// Returns a function that converts an error of this group.
    #[doc(hidden)]
    pub fn of<E: fmt::Display>(group: GroupId) -> impl Fn(E) -> BackupError {
        move |error| BackupError::Group(group, error.to_string())
    }
}

impl From<DiskError> for BackupError {
    fn from(error: DiskError) -> BackupError {
        BackupError::Disk(error)
    }
}

impl fmt::Display for BackupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BackupError::Io(error) => write!(f, "can't transfer the backup: {error}"),
            BackupError::Invalid(why) => write!(f, "the backup is unusable: {why}"),
            BackupError::Disk(error) => error.fmt(f),
            BackupError::Merge(error) => error.fmt(f),
            BackupError::Group(GroupId::FIRST, why) => write!(f, "can't copy the state: {why}"),
            BackupError::Group(group, why) => write!(f, "can't copy the state of group {group}: {why}"),
            BackupError::MissingGroups(groups) => write!(
                f,
                "the source lacks {} of the cluster's groups, beginning with {:?}: take them from nodes that \
                 have them (`Host::backup_groups`), or give them up (`NewCluster::allow_missing_groups`)",
                groups.len(),
                groups.iter().take(10).map(|group| group.0).collect::<Vec<_>>()
            ),
        }
    }
}

impl std::error::Error for BackupError {}
