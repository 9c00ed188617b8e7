//! The errors of the data directory. Their messages say what to do.

use std::fmt;
use std::io;
use std::path::PathBuf;

use raft_proto::{Index, LogPosition, NodeId, Term};

use crate::platform::storage_fault;

/// An error when opening, reading or writing the data directory.
#[derive(Debug)]
#[non_exhaustive]
pub enum DiskError {
    /// An operation of the operating system failed.
    Io {
        /// The operation, such as `writing`.
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The reason.
        source: io::Error,
    },
    /// Another process uses the directory.
    Locked {
        /// The data directory.
        dir: PathBuf,
        /// The process id, if known.
        holder: Option<u32>,
    },
    /// The directory has other files and no identity.
    NotADataDir {
        /// The directory.
        dir: PathBuf,
        /// One of the other files.
        stranger: String,
    },
    /// The directory has no node's data, although it should.
    NoNode {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory contains a symbolic link.
    Link {
        /// The link.
        path: PathBuf,
    },
    /// The directory or its lock file was deleted while the node was running.
    Deleted {
        /// The data directory.
        dir: PathBuf,
    },
    /// The directory has committed entries that the cluster lacks: see
    /// `Fatal::Diverged`.
    Diverged {
        /// The data directory.
        dir: PathBuf,
    },
    /// The directory belongs to another node.
    WrongNode {
        /// The data directory.
        dir: PathBuf,
        /// The owner.
        found: NodeId,
        /// The node that tried to open it.
        expected: NodeId,
    },
    /// The directory belongs to a node of another cluster.
    WrongCluster {
        /// The data directory.
        dir: PathBuf,
        /// The cluster that it belongs to.
        found: String,
        /// The cluster of the node that tried to open it.
        expected: String,
    },
    /// A bootstrap was refused, because the directory has members or entries, or had some before a repair.
    /// Its data is unchanged.
    AlreadyBootstrapped {
        /// The data directory.
        dir: PathBuf,
        /// The stored voters, if they differ from the requested ones and the log is still empty.
        other_voters: Option<Vec<NodeId>>,
    },
    /// A bootstrap was refused, because its members lack a voter or this node. Nothing was written.
    InitialMembers {
        /// The node that tried to bootstrap.
        node: NodeId,
        /// The requested voters.
        voters: Vec<NodeId>,
    },
    /// The directory has a format that this program doesn't support.
    UnknownFormat {
        /// The data directory.
        dir: PathBuf,
        /// The directory's format version.
        found: u32,
        /// The supported format version.
        supported: u32,
    },
    /// The directory has its log in the database redb, which this version can't read.
    Redb {
        /// The data directory.
        dir: PathBuf,
    },
    /// The directory is corrupt.
    Corrupt {
        /// The data directory.
        dir: PathBuf,
        /// The damage.
        what: Corruption,
    },
    /// The disk is full. Nothing was written, and the same write can be tried again.
    Full {
        /// The file that needs space.
        path: PathBuf,
    },
    /// The process or the system has too many open files. Nothing was written, and the same write can be
    /// tried again.
    OpenFiles {
        /// The file that can't be opened.
        path: PathBuf,
    },
    /// An intact snapshot has content that this program doesn't know.
    Unreadable {
        /// The snapshot file.
        path: PathBuf,
        /// The reason.
        why: String,
    },
    /// The write is invalid. Nothing was written.
    Refused(WriteRefusal),
    /// [`DiskStorage::begin_snapshot`](crate::DiskStorage::begin_snapshot) was called before `advance`, so
    /// the index of the state isn't known. Nothing was written.
    CompactBeforeAdvance {
        /// The last index that is acknowledged as applied.
        applied: Index,
        /// The last index that the node has delivered.
        delivered: Index,
    },
    /// The snapshot to open isn't the latest one that is stored.
    NotLatestSnapshot {
        /// The requested index.
        index: Index,
        /// The index of the latest snapshot, or zero.
        latest: Index,
    },
    /// The message of a streamed snapshot has arrived without its stream. Nothing was written.
    SnapshotWithoutFile {
        /// The index of the snapshot.
        index: Index,
    },
    /// The loop went on without opening a streamed snapshot, so its state is wrong. Nothing was written.
    SnapshotNotOpened {
        /// The index of the snapshot.
        index: Index,
    },
    /// The state machine needs the state at a [checkpoint](crate::DiskStorage::checkpoint), which has none.
    /// So it has lost data that it had synced.
    OnlyCheckpoint {
        /// The index of the checkpoint.
        index: Index,
    },
    /// An earlier write failed, so the state on disk is unknown until the directory is opened again. No more
    /// writes are accepted.
    Failed,
}

/// The kind of damage in a corrupt data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Corruption {
    /// The file `IDENTITY` can't be read.
    Identity,
    /// A required file is missing.
    Missing(&'static str),
    /// There are no log files.
    NoLog,
    /// A record of a log file is damaged.
    LogFile {
        /// The name of the file.
        name: String,
        /// The place of the record in the file, in bytes.
        offset: u64,
    },
    /// An acknowledged write is lost: the log ends with an earlier one.
    AcknowledgedWriteLost {
        /// The number of the last acknowledged write.
        acknowledged: u64,
        /// The number of the last write that is present.
        found: u64,
    },
    /// Both records in the file `ACKNOWLEDGED` are damaged.
    Witness,
    /// The entry at this index is damaged.
    Entry(Index),
    /// The entry at this index is missing, although it lies within the log.
    MissingEntry(Index),
    /// The term of the entry at this index is lower than that of the entry before it, or higher than the
    /// current term.
    TermOutOfOrder(Index),
    /// Committed entries are missing at the end of the log.
    LastBelowCommit {
        /// The last index of the log.
        last: Index,
        /// The commit index.
        commit: Index,
    },
    /// The log's snapshot file is missing or damaged.
    Snapshot(String),
    /// A repair has set only some of the files aside.
    InterruptedRepair,
}

/// The reason why a write is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteRefusal {
    /// The entry at this index doesn't follow the one before it.
    NotContiguous(Index),
    /// There is a gap between the log and the new entries.
    Gap {
        /// The last index of the log.
        last: Index,
        /// The first index of the new entries.
        first: Index,
    },
    /// The entry to replace was compacted away.
    Compacted(Index),
    /// The entry at this index has a lower term than the one before it.
    TermDescends(Index),
    /// The snapshot is older than the log's latest snapshot.
    SnapshotOutdated(LogPosition),
    /// The snapshot's data isn't a valid descriptor, or contradicts its metadata.
    SnapshotDescriptor,
    /// The snapshot's file doesn't exist. It must be received or made first.
    SnapshotMissing(LogPosition),
    /// The commit index is after the end of the log.
    CommitBeyondLog {
        /// The commit index.
        commit: Index,
        /// The last index of the log.
        last: Index,
    },
    /// The hard state's term is lower than that of the last entry, at this index.
    TermBehindLog(Index),
    /// The hard state's term is lower than the current one.
    TermGoesBack {
        /// The current term.
        from: Term,
        /// The new term.
        to: Term,
    },
    /// The hard state changes the vote within this term.
    SecondVote(Term),
    /// The log doesn't have the entry at which this node made a snapshot.
    SnapshotNotInLog(LogPosition),
}

/// The advice for a node that can't use its data.
const REPLACE: &str = "Keep the files, which may be the last copy. If the other nodes have a healthy \
    majority, this node repairs itself from them; if self-repair is off, let it join with an empty \
    directory. Otherwise recover the cluster from the directories of all nodes, or restore a backup";

impl DiskError {
    /// Returns whether nothing was written, and the same write can be tried again.
    pub fn is_temporary(&self) -> bool {
        matches!(self, DiskError::Full { .. } | DiskError::OpenFiles { .. })
    }
}

impl From<WriteRefusal> for DiskError {
    fn from(refusal: WriteRefusal) -> DiskError {
        DiskError::Refused(refusal)
    }
}

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DiskError::Io { doing, path, source } => {
                write!(f, "{doing} {} failed: {source}", path.display())?;
                storage_fault(source).map_or(Ok(()), |advice| write!(f, ". {advice}. {REPLACE}"))
            }
            DiskError::Locked { dir, holder } => {
                write!(f, "{} is in use by another process", dir.display())?;
                match holder {
                    Some(pid) => write!(f, " (pid {pid})"),
                    None => Ok(()),
                }
            }
            DiskError::NotADataDir { dir, stranger } => write!(
                f,
                "{} is not the data directory of a Raft node: it contains \"{stranger}\"; choose an empty or new directory",
                dir.display()
            ),
            DiskError::NoNode { dir } => write!(
                f,
                "{} has no data of a Raft node; give the directory that contains the file IDENTITY",
                dir.display()
            ),
            DiskError::Link { path } => write!(
                f,
                "{} is a symbolic link, and the data directory must have none; replace it by the file itself",
                path.display()
            ),
            DiskError::Deleted { dir } => write!(
                f,
                "{} or its file LOCK was deleted while the node was running; leave any remaining files in \
                 place, and start the node again without bootstrapping, or, if the others have no majority, recover \
                 from their directories or restore a backup",
                dir.display()
            ),
            DiskError::Diverged { dir } => write!(
                f,
                "{} has diverged from its cluster; keep it until you are sure that its last writes aren't needed, \
                 and start the node with an empty directory, without bootstrapping. A recovery begins a new cluster from \
                 its data. The node stopped with: {}",
                dir.display(),
                std::fs::read_to_string(dir.join(super::fs::names::DIVERGED)).unwrap_or_default().trim_end()
            ),
            DiskError::WrongNode { dir, found, expected } => write!(
                f,
                "{} belongs to node {found}, not to node {expected}; give each node its own directory",
                dir.display()
            ),
            DiskError::WrongCluster { dir, found, expected } => write!(
                f,
                "{} belongs to a node of the cluster \"{found}\", not of \"{expected}\"",
                dir.display()
            ),
            DiskError::AlreadyBootstrapped { dir, other_voters } => {
                write!(f, "can't bootstrap a cluster: {} belongs to one already", dir.display())?;
                match other_voters {
                    None => f.write_str(". Just start this node"),
                    Some(voters) => write!(
                        f,
                        ", with the voters {:?}. If that list is wrong and no node has served a write, \
                         delete the directory on each node and bootstrap again",
                        numbers(voters)
                    ),
                }
            }
            DiskError::InitialMembers { node, voters } => write!(
                f,
                "can't bootstrap a cluster with the voters {:?} on node {node}: list the same members, \
                 including this node, on each of them. A node that joins a cluster needs no bootstrap",
                numbers(voters)
            ),
            DiskError::UnknownFormat { dir, found, supported } => {
                write!(
                    f,
                    "{} has format {found}, but this program supports only format {supported}; start the node \
                     with the version that wrote it",
                    dir.display()
                )
            }
            DiskError::Redb { dir } => write!(
                f,
                "{} has data of an early version, which kept its log in the database redb. \
                 Keep it: this program can't read it, but the example redb_to_backup of raft-kv turns the directories \
                 of such a cluster into a backup. See \"Data of early versions\" in raft-kv's \
                 docs/troubleshooting.md",
                dir.display()
            ),
            DiskError::Corrupt { dir, what } => write!(
                f,
                "{} is corrupt: {what}. Don't repair it by hand, because acknowledged data may be lost. {REPLACE}",
                dir.display()
            ),
            DiskError::Unreadable { path, why } => write!(
                f,
                "this program can't restore {}: {why}; start the node with the version that wrote it",
                path.display()
            ),
            DiskError::Full { path } => write!(f, "the disk is full: no space left for {}", path.display()),
            DiskError::OpenFiles { path } => write!(
                f,
                "{} can't be opened, because too many files are open; raise the limit (ulimit -n)",
                path.display()
            ),
            DiskError::Refused(refusal) => write!(f, "invalid write: {refusal}"),
            DiskError::CompactBeforeAdvance { applied, delivered } => write!(
                f,
                "call `DiskStorage::begin_snapshot` after `advance`: the entries up to index {delivered} are \
                 delivered, but acknowledged only up to {applied}, so the index of the state isn't known"
            ),
            DiskError::NotLatestSnapshot { index, latest } => write!(
                f,
                "the snapshot at index {index} isn't stored (the latest is at {latest}): open the snapshot \
                 of a `Ready` after you persist that `Ready`, and before you persist the next one"
            ),
            DiskError::SnapshotWithoutFile { index } => write!(
                f,
                "the streamed snapshot at index {index} arrived without its file: the sender must pass its \
                 messages through `DiskStorage::outgoing`, and the receiver its streams to `inbox`"
            ),
            DiskError::OnlyCheckpoint { index } => write!(
                f,
                "the checkpoint at index {index} holds no state, so the state machine must be at least that \
                 far: if it has lost data, delete it and this directory, and start as after a lost disk"
            ),
            DiskError::SnapshotNotOpened { index } => write!(
                f,
                "the streamed snapshot at index {index} was never opened: its `data` only names a file, so \
                 restore the state from `DiskStorage::open_snapshot` before you persist the next `Ready`"
            ),
            DiskError::Failed => {
                f.write_str("an earlier write failed; restart the node to check what is on disk")
            }
        }
    }
}

fn numbers(nodes: &[NodeId]) -> Vec<u64> {
    nodes.iter().map(|node| node.get()).collect()
}

impl fmt::Display for Corruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Corruption::Identity => f.write_str("the file IDENTITY is damaged"),
            Corruption::Missing(name) => write!(f, "the file {name} is missing"),
            Corruption::InterruptedRepair => f.write_str("a repair was interrupted"),
            Corruption::NoLog => f.write_str("the log files are missing"),
            Corruption::LogFile { name, offset } => write!(f, "{name} is damaged at byte {offset}"),
            Corruption::AcknowledgedWriteLost { acknowledged, found } => {
                write!(f, "write {acknowledged} was acknowledged, but the last intact write is {found}")
            }
            Corruption::Witness => f.write_str("the file ACKNOWLEDGED is damaged"),
            Corruption::Entry(index) => write!(f, "log entry {index} is damaged"),
            Corruption::MissingEntry(index) => write!(f, "log entry {index} is missing"),
            Corruption::TermOutOfOrder(index) => {
                write!(f, "log entry {index} has a term that is out of order")
            }
            Corruption::LastBelowCommit { last, commit } => {
                write!(f, "the log ends at index {last}, before the commit index {commit}")
            }
            Corruption::Snapshot(why) => write!(f, "the latest snapshot is unusable: {why}"),
        }
    }
}

impl fmt::Display for WriteRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WriteRefusal::NotContiguous(at) => write!(f, "entry {at} doesn't follow the one before it"),
            WriteRefusal::Gap { last, first } => {
                write!(f, "the new entries begin at {first}, but the log ends at {last}")
            }
            WriteRefusal::Compacted(at) => write!(f, "entry {at} was compacted away and can't be replaced"),
            WriteRefusal::TermDescends(at) => write!(f, "entry {at} has a lower term than the one before it"),
            WriteRefusal::SnapshotOutdated(at) => {
                write!(f, "the snapshot at {at} is older than the latest one")
            }
            WriteRefusal::SnapshotDescriptor => f.write_str("the snapshot has an invalid descriptor"),
            WriteRefusal::SnapshotMissing(at) => {
                write!(f, "the snapshot at {at} has no complete file")
            }
            WriteRefusal::CommitBeyondLog { commit, last } => {
                write!(f, "the commit index {commit} is after the end of the log, {last}")
            }
            WriteRefusal::TermBehindLog(at) => write!(f, "the hard state has a lower term than entry {at}"),
            WriteRefusal::TermGoesBack { from, to } => {
                write!(f, "the term can't go back from {from} to {to}")
            }
            WriteRefusal::SecondVote(term) => write!(f, "the vote in term {term} can't change"),
            WriteRefusal::SnapshotNotInLog(at) => write!(f, "the log has no entry at {at}"),
        }
    }
}

impl std::error::Error for DiskError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            DiskError::Io { source, .. } => Some(source),
            DiskError::Refused(refusal) => Some(refusal),
            #[cfg(feature = "simulation")]
            DiskError::CompactBeforeAdvance { .. } | DiskError::SnapshotWithoutFile { .. } => {
                Some(&raft_kit::Duty::ProvideSnapshot)
            }
            #[cfg(feature = "simulation")]
            DiskError::SnapshotNotOpened { .. } => Some(&raft_kit::Duty::RestoreSnapshot),
            #[cfg(feature = "simulation")]
            DiskError::OnlyCheckpoint { .. } => Some(&raft_kit::Duty::CompactSafely),
            #[cfg(feature = "simulation")]
            DiskError::NotLatestSnapshot { .. } => Some(&raft_kit::Duty::StoreSnapshot),
            #[cfg(feature = "simulation")]
            DiskError::AlreadyBootstrapped { .. } | DiskError::InitialMembers { .. } => {
                Some(&raft_kit::Duty::BootstrapOnce)
            }
            _ => None,
        }
    }
}

impl std::error::Error for Corruption {}

impl std::error::Error for WriteRefusal {}

/// The reason why something can't be read from the log.
#[derive(Debug)]
#[non_exhaustive]
pub enum ReadError {
    /// The index is before the start of the log.
    Compacted,
    /// The index is after the end of the log.
    Unavailable,
    /// There is no snapshot yet that covers the index.
    NoSnapshot,
    /// The disk failed, or an entry is damaged.
    Disk(DiskError),
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReadError::Compacted => f.write_str("the entry at this index was compacted away"),
            ReadError::Unavailable => f.write_str("the index is after the end of the log"),
            ReadError::NoSnapshot => f.write_str("no snapshot covers the index yet"),
            ReadError::Disk(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for ReadError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            ReadError::Disk(error) => Some(error),
            _ => None,
        }
    }
}
