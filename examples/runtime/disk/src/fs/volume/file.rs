//! An open file of a [`Volume`](super::Volume).

use std::fs;
use std::io::{self, Read, Seek, SeekFrom, Write};

use crate::fs::files;
use crate::fs::system;
use crate::platform::{self, FileExt};

#[derive(Debug)]
pub(crate) enum File {
    Real(fs::File),
    #[cfg(feature = "simulation")]
    Simulated(raft_kit::File),
}

/// Evaluates the first expression for a real file, and the last one for a simulated file.
macro_rules! either {
    ($self:ident, $file:ident => $both:expr) => {
        either!($self, $file => $both, $both)
    };
    ($self:ident, $file:ident => $real:expr, $simulated:expr) => {
        match $self {
            File::Real($file) => $real,
            #[cfg(feature = "simulation")]
            File::Simulated($file) => $simulated,
        }
    };
}

impl File {
    /// Makes the contents durable.
    pub(crate) fn sync_data(&self) -> io::Result<()> {
        either!(self, file => system::sync_data(file), file.sync_all())
    }

    /// Makes the contents and the metadata durable.
    pub(crate) fn sync_all(&self) -> io::Result<()> {
        either!(self, file => system::sync_all(file), file.sync_all())
    }

    /// Evicts the file from the page cache.
    pub(crate) fn forget_cached(&self) {
        either!(self, file => platform::forget_cached(file), file.drop_cache());
    }
}

impl files::LogFile for File {
    fn len(&self) -> io::Result<u64> {
        Ok(either!(self, file => file.metadata()?.len(), file.size()))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        either!(self, file => file.read_exact_at(out, offset))
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        either!(self, file => system::write_at(file, offset, bytes), file.write_all_at(bytes, offset))
    }

    fn flush(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        either!(self, file => file.set_len(len))?;
        self.sync_all()
    }
}

impl Read for File {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        either!(self, file => file.read(into))
    }
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        either!(self, file => file.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for File {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        either!(self, file => file.seek(to))
    }
}
