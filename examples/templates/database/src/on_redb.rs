//! The [`Database`] on redb.

use std::fs::{self, File};
use std::ops::Range;
use std::path::Path;

use redb::backends::FileBackend;
use redb::{Durability, ReadableDatabase, StorageBackend, TableDefinition};

use crate::database::{Batch, Database, Result};

const TABLE: TableDefinition<&[u8], &[u8]> = TableDefinition::new("raft");
const FILE: &str = "raft.redb";
const NEW_FILE: &str = "raft.redb.new";

/// A directory that only this process uses. Tests replace it by one that crashes.
pub trait Directory {
    /// Returns whether a file exists.
    fn contains(&self, name: &str) -> Result<bool>;
    /// Opens or creates a file, syncs it, and drops it from the cache. After a failed sync, Linux would
    /// otherwise return data that never reaches the disk.
    fn open_uncached(&self, name: &str) -> Result<impl StorageBackend>;
    /// Renames a file atomically.
    fn rename(&self, from: &str, to: &str) -> Result<()>;
    /// Makes the names of the files durable.
    fn sync(&self) -> Result<()>;
}

/// Opens or creates the database in an existing directory. Fails on an IO error or an invalid file.
///
/// Reads the whole database to detect damage. After a crash, redb takes damage in the last transaction for a
/// torn write, and rolls that transaction back. `raft_core::guide::storage` shows how to detect that too.
pub fn open(directory: &(impl Directory + ?Sized)) -> Result<redb::Database> {
    let database = if directory.contains(FILE)? {
        // By default, redb verifies its checksums only after a crash.
        let file = directory.open_uncached(FILE)?;
        redb::Builder::new().set_check_integrity_on_open(true).create_with_backend(file)?
    } else {
        // redb refuses a file whose creation was interrupted, so the file gets its name last.
        let file = directory.open_uncached(NEW_FILE)?;
        file.set_len(0)?;
        let mut database = redb::Builder::new().create_with_backend(file)?;
        database.write(Batch::new(), true)?;
        directory.rename(NEW_FILE, FILE)?;
        database
    };
    directory.sync()?;
    Ok(database)
}

impl Database for redb::Database {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.begin_read()?.open_table(TABLE)?.get(key)?.map(|value| value.value().to_vec()))
    }

    fn scan(&self, keys: Range<Vec<u8>>) -> Result<impl Iterator<Item = Result<(Vec<u8>, Vec<u8>)>>> {
        let rows = self.begin_read()?.open_table(TABLE)?.range(&keys.start[..]..&keys.end[..])?;
        Ok(rows.map(|row| Ok(row.map(|(key, value)| (key.value().to_vec(), value.value().to_vec()))?)))
    }

    fn write(&mut self, batch: Batch, sync: bool) -> Result<()> {
        let mut transaction = self.begin_write()?;
        transaction.set_durability(if sync { Durability::Immediate } else { Durability::None })?;
        let mut table = transaction.open_table(TABLE)?;
        for (key, value) in batch {
            match value {
                Some(value) => table.insert(&key[..], &value[..])?,
                None => table.remove(&key[..])?,
            };
        }
        drop(table);
        Ok(transaction.commit()?)
    }
}

/// A real directory. It drops the cache only on Linux: on other systems, reboot after a failed sync.
impl Directory for Path {
    fn contains(&self, name: &str) -> Result<bool> {
        Ok(self.join(name).try_exists()?)
    }

    fn open_uncached(&self, name: &str) -> Result<impl StorageBackend> {
        let mut options = File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options.read(true).write(true).create(true).truncate(false).open(self.join(name))?;
        file.sync_all()?;
        #[cfg(target_os = "linux")]
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
        Ok(FileBackend::new(file)?)
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        Ok(fs::rename(self.join(from), self.join(to))?)
    }

    fn sync(&self) -> Result<()> {
        // Windows can't open a directory as a file.
        if cfg!(unix) { Ok(File::open(self)?.sync_all()?) } else { Ok(()) }
    }
}
