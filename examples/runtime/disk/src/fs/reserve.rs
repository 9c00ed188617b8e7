//! Disk space that is set aside for when the disk is full.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::identity::new_uid;
use crate::platform::{self, restrict};

/// Occupies this many bytes of the disk with a file, unless it does so already. Until the file is complete,
/// it has the name `temporary`.
pub(crate) fn fill(path: &Path, temporary: &Path, bytes: u64) -> io::Result<()> {
    #[cfg(feature = "simulation")]
    if let Some(result) = super::system::simulated::reserve() {
        return result;
    }
    if fs::metadata(path).is_ok_and(|file| file.len() == bytes && platform::occupies(&file)) {
        return Ok(());
    }
    let fill = || {
        let file = File::create(temporary)?;
        restrict(&file)?;
        allocate(&file, bytes)?;
        platform::rename(temporary, path)
    };
    // A part of the reserve would only make the lack of space worse.
    fill().inspect_err(|_| drop(fs::remove_file(temporary)))
}

/// Extends an empty file to this length, and occupies the disk with all of it.
fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    if platform::allocate(file, bytes)? {
        return Ok(());
    }
    write_random(file, bytes)?;
    // Crash safety doesn't need this sync, but some file systems look for space only now.
    super::system::sync_all(file)
}

/// Writes random bytes, because a file system may compress others to nothing.
fn write_random(file: &File, bytes: u64) -> io::Result<()> {
    let (mut to, seed) = (BufWriter::new(file), new_uid().0);
    for number in 0..bytes.div_ceil(8) {
        to.write_all(&xxh3_64_with_seed(&number.to_le_bytes(), seed).to_le_bytes())?;
    }
    to.flush()?;
    file.set_len(bytes)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    #[cfg(unix)]
    fn the_reserve_occupies_the_disk() {
        use std::os::unix::fs::MetadataExt;
        let dir = tempfile::tempdir().unwrap();
        let (path, temporary) = (dir.path().join("RESERVE"), dir.path().join("RESERVE.tmp"));
        // An earlier version may have left a file without blocks.
        File::create(&path).unwrap().set_len(100_000).unwrap();
        fill(&path, &temporary, 100_000).unwrap();
        let file = fs::metadata(&path).unwrap();
        assert!(file.len() == 100_000 && file.blocks() * 512 >= 100_000, "{file:?}");
        assert!(!temporary.exists());
        fill(&path, &temporary, 100_000).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().ino(), file.ino(), "a complete reserve stays");
    }

    #[test]
    fn the_written_bytes_do_not_repeat() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        write_random(&File::create(&path).unwrap(), 80_003).unwrap();
        let content = fs::read(&path).unwrap();
        assert_eq!(content.len(), 80_003);
        assert_eq!(content.chunks(8).collect::<BTreeSet<_>>().len(), 10_001);
    }
}
