//! Keeps a node from starting again whose data has diverged from its cluster's.

use std::path::Path;
use std::sync::Arc;

use crate::data_dir::DataDir;
use crate::error::DiskError;
use crate::fs::names::DIVERGED;

/// The mark of a data directory that must not take part in its cluster again. Its data can still be read.
#[derive(Debug)]
pub struct Quarantine(pub(crate) Arc<DataDir>);

impl Quarantine {
    /// Marks the directory, durably. Call this after a divergence, so that no node starts on it.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the mark can't be written.
    pub fn impose(&self, reason: &str) -> Result<(), DiskError> {
        self.0.write_whole(DIVERGED, format!("{reason}\n").as_bytes())
    }

    /// Returns whether a data directory has the mark, even if its other files can't be opened.
    pub fn is_imposed(dir: &Path) -> bool {
        dir.join(DIVERGED).exists()
    }

    /// Checks that the directory has no mark.
    pub fn check(&self) -> Result<(), DiskError> {
        let volume = &self.0.volume;
        match if volume.is_real() { self.0.path(DIVERGED).try_exists() } else { Ok(volume.has(DIVERGED)) } {
            Ok(false) => Ok(()),
            Ok(true) => Err(DiskError::Diverged { dir: self.0.dir().to_path_buf() }),
            Err(error) => Err(self.0.failed("examining", DIVERGED, error)),
        }
    }
}
