//! Measures the space that a node's files have.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::names::{LOG_PREFIX, SNAPSHOT_PREFIX};
use crate::platform;

/// The space on one volume, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// The free space, and that of the log and the snapshots. The node's own writes don't change this sum. It
    /// is `u64::MAX` if the system doesn't tell the volume's size.
    pub room: u64,
    /// The files of a machine on disk.
    pub machine: u64,
    /// The remaining files of the data directory, such as the reserve.
    pub other: u64,
}

impl Space {
    /// Measures the volume of the data directory, and then the machine's others.
    pub fn measure(dir: &Path, machine_files: &[PathBuf]) -> Vec<Space> {
        let volume_of = |path| platform::volume_of(path).map_or((None, u64::MAX), |it| (Some(it.0), it.1));
        let (first, mut room) = volume_of(dir);
        let mut other = 0;
        for entry in entries(dir) {
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with(LOG_PREFIX) || name.starts_with(SNAPSHOT_PREFIX) {
                room = room.saturating_add(size(entry));
            } else if !machine_files.iter().any(|path| path.starts_with(entry.path())) {
                other += size(entry);
            }
        }
        let mut volumes = BTreeMap::from([(first, Space { room, machine: 0, other })]);
        for path in machine_files {
            let Ok(found) = fs::metadata(path) else { continue };
            let (volume, room) = volume_of(path);
            let space = volumes.entry(volume).or_insert(Space { room, ..Space::default() });
            space.machine += if found.is_dir() { entries(path).map(size).sum() } else { found.len() };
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
