//! Runs redb itself on the kit's files.

use std::io;

use raft_kit::{File, Io};
use redb::StorageBackend;

use crate::database::Result;
use crate::glue::{Lent, Open};
use crate::on_redb::{self, Directory};

#[rustfmt::skip]
impl Open for redb::Database {
    // redb takes damage in its last transaction for a torn write, and rolls that transaction back.
    const CHECKSUMS: bool = false;
    fn open(io: &Io) -> Result<Self> { on_redb::open(&Lent(io.clone())) }
}

#[rustfmt::skip]
impl Directory for Lent<Io> {
    fn contains(&self, name: &str) -> Result<bool> { Ok(self.0.list().iter().any(|it| it == name)) }
    fn open_uncached(&self, name: &str) -> Result<impl StorageBackend> {
        let file = self.0.open(name)?;
        file.sync_all()?;
        file.drop_cache();
        Ok(Lent(file))
    }
    fn rename(&self, from: &str, to: &str) -> Result<()> { Ok(self.0.rename(from, to)?) }
    fn sync(&self) -> Result<()> { Ok(self.0.sync_directory()?) }
}

#[rustfmt::skip]
impl StorageBackend for Lent<File> {
    fn len(&self) -> io::Result<u64> { Ok(self.0.size()) }
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> { self.0.read_exact_at(out, offset) }
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> { self.0.write_all_at(data, offset) }
    fn set_len(&self, length: u64) -> io::Result<()> { self.0.set_len(length) }
    fn sync_data(&self) -> io::Result<()> { self.0.sync_all() }
}
