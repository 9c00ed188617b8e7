//! The record in which a state machine on disk stores its position.

use bytes::{Buf, BufMut};
use raft_core::sessions::Record;
use raft_disk::{GroupId, Uid};
use raft_proto::LogPosition;

/// The last entry that a state machine has applied, and the log that it came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bookmark {
    pub(crate) directory: Uid,
    pub(crate) group: GroupId,
    pub(crate) position: LogPosition,
}

impl Bookmark {
    /// The key of its record. All other keys belong to the table of clients.
    pub(super) const KEY: u32 = 0;

    /// Encodes the bookmark as four big-endian numbers of eight bytes. Later versions may append more.
    pub(super) fn encode(&self) -> Record {
        let mut value = Vec::with_capacity(32);
        for number in [self.position.index.get(), self.position.term.get(), self.directory.0, self.group.0] {
            value.put_u64(number);
        }
        Record { key: Bookmark::KEY, value }
    }

    /// Returns the bookmark among these records, or `None` if there are no records.
    ///
    /// # Errors
    /// Returns the reason if the bookmark is missing or damaged.
    pub(crate) fn find(records: &[Record]) -> Result<Option<Bookmark>, &'static str> {
        if records.is_empty() {
            return Ok(None);
        }
        let record = records.iter().find(|record| record.key == Bookmark::KEY);
        let mut value = &record.ok_or("the record with the key 0 is missing")?.value[..];
        let mut number = || value.try_get_u64().map_err(|_| "the record with the key 0 is damaged");
        let position = LogPosition { index: number()?.into(), term: number()?.into() };
        Ok(Some(Bookmark { position, directory: Uid(number()?), group: GroupId(number()?) }))
    }
}
