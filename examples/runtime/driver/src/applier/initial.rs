//! Takes a state out of its cluster, and installs it as the initial state of a new one.

use std::io::{self, Read};

use raft_disk::internal::Layout;
use raft_disk::{AddressBook, GroupId, Uid};
use raft_proto::{Index, LogPosition, SnapshotMetadata};
use slog::{Discard, Logger, info, o};

use super::{Applier, OpenError, SnapshotJob, StoredSnapshot, position};
use crate::machine::{Bookmark, Machine};

/// The number of bytes between two log lines of an installation.
const REPORT_BYTES: u64 = 64 << 20;

const NOT_IMPORTED: &str = "the state machine has data that the other nodes lack. To replicate it, `import` it \
    into a new data directory on one node. To join a cluster, move the state machine's files aside. If this \
    node has written the data, the machine has a bug: it must store each batch and its records together";
const IN_THE_WAY: &str = "the data directory has the initial state of a new cluster, but the state machine has \
    other data: move the state machine's files aside, and start the node again";

impl<M: Machine> Applier<M> {
    /// Creates an applier that belongs to no node. Also returns the bookmark of a machine on disk.
    pub(crate) fn detached(machine: M, group: GroupId) -> io::Result<(Applier<M>, Option<Bookmark>)> {
        let mut applier = Applier::new(machine, Uid(0), group, Logger::root(Discard, o!()));
        applier.load_records().map(|bookmark| (applier, bookmark))
    }

    /// Freezes the state for another cluster, without changing the machine. The machine must include all
    /// commands up to `position`, and one on disk may be past it.
    pub(crate) fn export(&mut self, position: LogPosition, book: AddressBook) -> io::Result<SnapshotJob> {
        let LogPosition { term, index } = position.max(self.bookmark.position);
        let metadata = SnapshotMetadata { term, index, ..SnapshotMetadata::default() };
        if index.is_zero() {
            Err(io::Error::other("this node has applied nothing yet"))
        } else if M::IS_ON_DISK {
            let book = AddressBook { layout: Layout::Initial(self.applied()), ..book };
            Ok(SnapshotJob { metadata, book, write: M::freeze_state(&mut self.machine.write())? })
        } else {
            self.snapshot(metadata, AddressBook { layout: Layout::State, ..book }).map_err(io::Error::other)
        }
    }

    /// Handles a machine on disk that has no bookmark of this node: installs the initial state if the
    /// snapshot has one, and refuses data from elsewhere. Returns whether the machine is ready.
    pub(super) fn initialize(
        &mut self,
        snapshot: Option<&mut StoredSnapshot<dyn Read>>,
    ) -> Result<bool, OpenError> {
        let unread = |error| OpenError::Files(format!("its files can't be read: {error}"));
        let has_records = !self.applied().is_zero();
        let is_unrecorded = !has_records && M::holds_data(&mut self.machine.write()).map_err(unread)?;
        let Some((Layout::Initial(source), snapshot)) = snapshot.map(|it| (it.book.layout, it)) else {
            return if is_unrecorded { Err(OpenError::Occupied(NOT_IMPORTED)) } else { Ok(false) };
        };
        if has_records && !self.is_foreign {
            return Ok(false);
        }
        // A machine at the index of the source is that source, or an installation that was interrupted.
        if (has_records || is_unrecorded) && self.applied() != source {
            return Err(OpenError::Occupied(IN_THE_WAY));
        }
        self.install_initial(snapshot, source).map(|()| true).map_err(OpenError::Snapshot)
    }

    fn install_initial(&mut self, snapshot: &mut StoredSnapshot<dyn Read>, source: Index) -> io::Result<()> {
        let mut state = Logged { from: &mut snapshot.state, bytes: 0, log: &self.log };
        M::replace_state(&self.machine.machine, &mut state)?;
        self.load_records()?;
        if self.applied() != source {
            return Err(io::Error::other("`snapshot` and `install` must include the records of that moment"));
        }
        self.store_bookmark(position(&snapshot.metadata)).map_err(io::Error::other)
    }
}

/// A reader that logs its progress.
struct Logged<'a> {
    from: &'a mut dyn Read,
    bytes: u64,
    log: &'a Logger,
}

impl Read for Logged<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let (before, read) = (self.bytes, self.from.read(into)?);
        self.bytes += read as u64;
        if before.div_ceil(REPORT_BYTES) < self.bytes.div_ceil(REPORT_BYTES) {
            info!(self.log, "installing the initial state"; "bytes" => before);
        }
        Ok(read)
    }
}
