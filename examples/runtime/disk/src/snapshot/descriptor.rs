//! The descriptor of a snapshot file, and the name that follows from it.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_proto::{Index, LogPosition, Snapshot, Term};

use super::error::SnapshotError;
use crate::fs::names::SNAPSHOT_PREFIX;
use crate::group::GroupId;

const DESCRIPTOR: &[u8; 4] = b"KVS1";

/// Identifies a snapshot file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotDescriptor {
    /// The last index that the snapshot covers.
    pub index: Index,
    /// The term of the entry at `index`.
    pub term: Term,
    /// The length of the file in bytes.
    pub size: u64,
    /// The digest (XXH3, 64 bits) of the whole file.
    pub digest: u64,
}

impl SnapshotDescriptor {
    /// Decodes the descriptor in the snapshot's data.
    ///
    /// # Errors
    /// Returns [`SnapshotError::BadDescriptor`] if the data isn't a descriptor, or has another index or term
    /// than the snapshot.
    pub fn of(snapshot: &Snapshot) -> Result<SnapshotDescriptor, SnapshotError> {
        let mut from = snapshot.data.strip_prefix(DESCRIPTOR).ok_or(SnapshotError::BadDescriptor)?;
        let mut number = || from.try_get_u64_le().map_err(|_| SnapshotError::BadDescriptor);
        let (index, term) = (Index::new(number()?), Term::new(number()?));
        let descriptor = SnapshotDescriptor { index, term, size: number()?, digest: number()? };
        if from.is_empty() && descriptor.position() == snapshot.position() {
            Ok(descriptor)
        } else {
            Err(SnapshotError::BadDescriptor)
        }
    }

    /// Encodes the descriptor for [`Snapshot::data`].
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(36);
        out.put_slice(DESCRIPTOR);
        for number in [self.index.get(), self.term.get(), self.size, self.digest] {
            out.put_u64_le(number);
        }
        out.freeze()
    }

    /// Returns the position of the last entry that the snapshot covers.
    pub fn position(&self) -> LogPosition {
        LogPosition { term: self.term, index: self.index }
    }

    /// Returns the group and the descriptor of a file with this name and size, if it is a snapshot.
    pub(crate) fn named(name: &str, size: u64) -> Option<(GroupId, SnapshotDescriptor)> {
        let mut parts = name.strip_prefix(SNAPSHOT_PREFIX)?.split('-');
        let mut number = |radix| u64::from_str_radix(parts.next()?, radix).ok();
        let (group, index, term) = (GroupId(number(10)?), Index::new(number(10)?), Term::new(number(10)?));
        let file = SnapshotDescriptor { index, term, size, digest: number(16)? };
        (file.name(group) == name).then_some((group, file))
    }

    pub(crate) fn name(&self, group: GroupId) -> String {
        format!("{SNAPSHOT_PREFIX}{group}-{}-{}-{:016x}", self.index, self.term, self.digest)
    }
}
