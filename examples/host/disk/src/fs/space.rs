//! Measures the space that a node's files have.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::names::{LOG_PREFIX, SNAPSHOT_PREFIX};
use crate::platform;

/// The space on one volume, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// The free space, and that of the log and the snapshots. The node's own writes don't change this sum.
    pub room: u64,
    /// The files of a machine on disk.
    pub machine: u64,
}

impl Space {
    /// Measures the volume of the data directory, and then the machine's others. Returns nothing if the
    /// system doesn't tell the size of the first.
    pub fn measure(dir: &Path, machine_files: &[PathBuf]) -> Vec<Space> {
        let Some((first, free)) = platform::volume_of(dir) else { return Vec::new() };
        let is_own = |name: &str| name.starts_with(LOG_PREFIX) || name.starts_with(SNAPSHOT_PREFIX);
        let own: u64 = entries(dir).filter(|it| is_own(&it.file_name().to_string_lossy())).map(size).sum();
        let mut volumes = BTreeMap::from([(first, Space { room: free + own, machine: 0 })]);
        for path in machine_files {
            if let Some(((volume, room), found)) = platform::volume_of(path).zip(fs::metadata(path).ok()) {
                let space = volumes.entry(volume).or_insert(Space { room, machine: 0 });
                space.machine += if found.is_dir() { entries(path).map(size).sum() } else { found.len() };
            }
        }
        volumes.remove(&first).into_iter().chain(volumes.into_values()).collect()
    }
}

pub(crate) fn entries(dir: &Path) -> impl Iterator<Item = fs::DirEntry> {
    fs::read_dir(dir).into_iter().flatten().flatten()
}

pub(crate) fn size(entry: fs::DirEntry) -> u64 {
    match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => entries(&entry.path()).map(size).sum(),
        metadata => metadata.map_or(0, |metadata| metadata.len()),
    }
}
