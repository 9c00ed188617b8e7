//! The place of a data directory's files: the file system, or the simulated disk of the test kit.

mod file;

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::directory;
use crate::identity::new_uid;
use crate::platform::{self, restrict};

pub(crate) use file::File;

/// A flat directory. No change is durable without a sync.
#[derive(Clone, Debug)]
pub(crate) enum Volume {
    Real(PathBuf),
    #[cfg(feature = "simulation")]
    Simulated(raft_kit::Io),
}

impl Volume {
    pub(crate) fn is_real(&self) -> bool {
        matches!(self, Volume::Real(_))
    }

    /// Returns the directory. That of a simulated volume is only for messages.
    pub(crate) fn dir(&self) -> &Path {
        match self {
            Volume::Real(dir) => dir,
            #[cfg(feature = "simulation")]
            Volume::Simulated(_) => Path::new("<simulated>"),
        }
    }

    /// Returns the names of all files, in ascending order.
    pub(crate) fn names(&self) -> io::Result<Vec<String>> {
        match self {
            Volume::Real(dir) => names(dir),
            #[cfg(feature = "simulation")]
            Volume::Simulated(io) => Ok(io.list()),
        }
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        match self {
            Volume::Real(dir) => dir.join(name).exists(),
            #[cfg(feature = "simulation")]
            Volume::Simulated(io) => io.list().iter().any(|it| it == name),
        }
    }

    pub(crate) fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        match self {
            Volume::Real(dir) => fs::read(dir.join(name)),
            #[cfg(feature = "simulation")]
            Volume::Simulated(io) => io.read(name),
        }
    }

    /// Opens an existing file.
    pub(crate) fn open(&self, name: &str, writable: bool) -> io::Result<File> {
        match self {
            Volume::Real(dir) => {
                fs::File::options().read(true).write(writable).open(dir.join(name)).map(File::Real)
            }
            #[cfg(feature = "simulation")]
            Volume::Simulated(io) if self.has(name) => io.open(name).map(File::Simulated),
            #[cfg(feature = "simulation")]
            Volume::Simulated(_) => Err(io::ErrorKind::NotFound.into()),
        }
    }

    /// Creates or empties a file, which only its owner can read.
    pub(crate) fn create(&self, name: &str) -> io::Result<File> {
        match self {
            Volume::Real(dir) => {
                let path = dir.join(name);
                let file =
                    fs::File::options().read(true).write(true).create(true).truncate(true).open(path)?;
                restrict(&file).map(|()| File::Real(file))
            }
            #[cfg(feature = "simulation")]
            Volume::Simulated(io) => {
                let file = io.open(name)?;
                file.set_len(0).map(|()| File::Simulated(file))
            }
        }
    }

    pub(crate) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        match self {
            Volume::Real(dir) => platform::rename(dir.join(from), dir.join(to)),
            #[cfg(feature = "simulation")]
            Volume::Simulated(io) => io.rename(from, to),
        }
    }

    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        match self {
            Volume::Real(dir) => fs::remove_file(dir.join(name)),
            #[cfg(feature = "simulation")]
            Volume::Simulated(io) => io.remove(name),
        }
    }

    /// Makes the names of the files durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        match self {
            Volume::Real(dir) => directory::sync(dir),
            #[cfg(feature = "simulation")]
            Volume::Simulated(io) => io.sync_directory(),
        }
    }

    /// Closes removed files without waiting for the file system.
    pub(crate) fn close(&self, files: impl Send + 'static) {
        if self.is_real() {
            directory::close_elsewhere(files);
        }
    }

    /// Returns a random number for a new file. In the kit, it follows from the seed and the name.
    #[cfg_attr(not(feature = "simulation"), allow(unused_variables))]
    pub(crate) fn random(&self, name: &str) -> u64 {
        match self {
            Volume::Real(_) => new_uid().0,
            #[cfg(feature = "simulation")]
            Volume::Simulated(io) => xxhash_rust::xxh3::xxh3_64_with_seed(name.as_bytes(), io.seed()),
        }
    }
}

pub(crate) fn names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}
