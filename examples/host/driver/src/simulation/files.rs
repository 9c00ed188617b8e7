//! The directory of a simulated node's state machine.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// A directory that outlives the crashes of its node.
pub(super) struct Files(PathBuf);

impl Files {
    pub(super) fn create(path: PathBuf) -> io::Result<Files> {
        fs::create_dir(&path)?;
        Ok(Files(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// Drops the owner of the files, and undoes what its destructors wrote. That leaves what `kill -9` would.
    pub(super) fn kill<T>(&self, owner: T) -> io::Result<()> {
        let kept = self.0.with_extension("killed");
        copy(&self.0, &kept)?;
        drop(owner);
        if self.0.try_exists()? {
            fs::remove_dir_all(&self.0)?;
        }
        fs::rename(kept, &self.0)
    }
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to)?;
        } else {
            fs::copy(from, to)?;
        }
    }
    Ok(())
}
