//! The operations that the server needs from a database.

use std::collections::BTreeMap;
use std::ops::Range;

/// The result of an operation that fails if the database fails, or holds invalid data.
pub type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

/// Keys and their new values. `None` deletes the key.
pub type Batch = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// An ordered key-value database. Everything that is readable when you open it must be durable.
///
/// Opening must also detect damage. `raft_core::guide::storage` has recipes for RocksDB, LMDB and redb.
pub trait Database {
    /// Returns the value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>>;
    /// Returns the keys in a range and their values, ordered by the keys' bytes.
    fn scan(&self, keys: Range<Vec<u8>>) -> Result<impl Iterator<Item = Result<(Vec<u8>, Vec<u8>)>>>;
    /// Writes a batch atomically, and makes it durable if `sync` is set. A crash that loses a batch must lose
    /// all later ones too.
    fn write(&mut self, batch: Batch, sync: bool) -> Result<()>;
}
