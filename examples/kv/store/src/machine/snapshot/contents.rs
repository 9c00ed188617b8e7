//! Reads the leases and keys of a [snapshot](super) one at a time.

use std::io::Read;

use raft_etcd::messages::KeyValue;
use raft_proto::Index;

use super::records::{Parsed, RestoreError, read_record, read_start};
use crate::command::import::Item;

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Contents {
    pub(crate) applied: Index,
    /// The store's revision, or 0 if it counts none. It is known from the first item on.
    pub(crate) revision: i64,
    keys: u64,
}

impl Contents {
    pub(crate) fn start(from: &mut impl Read) -> Result<Contents, RestoreError> {
        Ok(Contents { applied: read_start(from)?, revision: 0, keys: 0 })
    }

    /// Returns the next item, or `None` at the end. Leases have their full time left.
    pub(crate) fn read(&mut self, from: &mut impl Read) -> Result<Option<Item>, RestoreError> {
        loop {
            match read_record(from)? {
                Parsed::Revisions { current, .. } => self.revision = current,
                Parsed::Lease { id, ttl } => return Ok(Some(Item::Lease { id, ttl, left: ttl })),
                Parsed::Key(key, record) => {
                    self.keys += 1;
                    return Ok(Some(Item::Key(match self.revision {
                        0 => KeyValue { key, value: record.versioned.value, ..KeyValue::default() },
                        _ => record.message(&key),
                    })));
                }
                Parsed::End([_, keys]) if keys == self.keys && from.read(&mut [0])? == 0 => return Ok(None),
                Parsed::End(_) => return Err(RestoreError::WrongCounts),
                _ => {}
            }
        }
    }
}
