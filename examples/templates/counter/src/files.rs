//! The operations on files that the log needs.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::path::PathBuf;

/// A directory. Tests replace it by one that crashes.
pub trait Files {
    /// An open file.
    type File: Read + Write + Seek;

    /// Opens or creates a file.
    fn open(&self, name: &str) -> io::Result<Self::File>;
    /// Truncates a file to this number of bytes.
    fn set_len(file: &Self::File, length: u64) -> io::Result<()>;
    /// Makes the contents of a file durable.
    fn sync(file: &Self::File) -> io::Result<()>;
    /// Replaces the file `to` atomically.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Makes the creation and renaming of files durable.
    fn sync_directory(&self) -> io::Result<()>;
}

/// A real directory. Only their owner can read its files.
impl Files for PathBuf {
    type File = File;

    fn open(&self, name: &str) -> io::Result<File> {
        let mut options = OpenOptions::new();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        options.read(true).write(true).create(true).truncate(false).open(self.join(name))
    }

    fn set_len(file: &File, length: u64) -> io::Result<()> {
        file.set_len(length)
    }

    fn sync(file: &File) -> io::Result<()> {
        file.sync_data()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.join(from), self.join(to))
    }

    fn sync_directory(&self) -> io::Result<()> {
        // Windows can't open a directory as a file.
        if cfg!(windows) { Ok(()) } else { File::open(self)?.sync_all() }
    }
}
