//! The calls to the operating system that the simulation replaces: syncs, and writes to existing files.

#[cfg(feature = "simulation")]
pub mod simulated;

use std::fs::File;
use std::io;

use crate::platform::{self, FileExt};

/// Overwrites the bytes at this offset.
pub(crate) fn write_at(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    #[cfg(feature = "simulation")]
    simulated::before_write(file, offset, bytes)?;
    file.write_all_at(bytes, offset)
}

/// Makes the contents of a file durable.
pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    sync(file, File::sync_data)
}

/// Makes the contents and the metadata of a file durable.
pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    sync(file, File::sync_all)
}

/// Makes the names in a directory durable.
pub(crate) fn sync_directory(dir: &File) -> io::Result<()> {
    sync(dir, platform::sync_directory)
}

fn sync(file: &File, real: fn(&File) -> io::Result<()>) -> io::Result<()> {
    #[cfg(feature = "simulation")]
    if let Some(result) = simulated::sync(file) {
        return result;
    }
    real(file)
}
