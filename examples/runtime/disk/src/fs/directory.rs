//! Operations on directories: durable names, and quick removal of large files.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use crate::platform;

/// Creates a directory that only its owner can enter, because it holds all data of the service. Also creates
/// those above it that are missing, and makes all the new names durable.
pub fn create(dir: &Path) -> io::Result<()> {
    let parents = parents_of_missing(dir, Path::exists);
    platform::create_directories(dir)?;
    // Without these syncs, a power failure could lose a new directory with all files that were synced in it.
    parents.iter().try_for_each(|parent| sync(parent))
}

/// Returns the name under which a restore, a recovery or an import writes this data directory.
pub fn unfinished(dir: &Path) -> PathBuf {
    // This drops a trailing slash.
    let mut path: PathBuf = dir.components().collect();
    path.as_mut_os_string().push(".unfinished");
    path
}

/// Makes the names in a directory durable.
pub fn sync(dir: &Path) -> io::Result<()> {
    super::system::sync_directory(&platform::open_any(dir)?)
}

/// Each thread that closes removed files holds a clone.
static CLOSING: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

/// Returns whether this process has removed files whose space isn't free yet.
pub fn is_closing() -> bool {
    #[cfg(feature = "simulation")]
    if super::system::simulated::is_active() {
        return false;
    }
    Arc::strong_count(&CLOSING) > 1
}

/// Closes removed files on a thread of its own. Only then does the operating system free their space, which
/// takes nearly a second for 1 GiB, and no write should wait for that.
pub(crate) fn close_elsewhere(files: impl Send + 'static) {
    #[cfg(feature = "simulation")]
    if super::system::simulated::is_active() {
        return;
    }
    let files = (files, CLOSING.clone());
    // If no thread can be started, this closes them here.
    let _ = std::thread::Builder::new().name("cleanup".to_owned()).spawn(move || drop(files));
}

/// Returns the directories that get a new name when `dir` is created.
fn parents_of_missing(dir: &Path, exists: impl Fn(&Path) -> bool) -> Vec<PathBuf> {
    let missing = dir.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !exists(dir));
    let parent = |dir: &Path| match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_path_buf(),
        Some(_) | None => PathBuf::from("."),
    };
    missing.map(parent).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_directory_with_a_new_name_is_flushed() {
        for (dir, existing, expected) in [
            ("data", "", &["."][..]),
            ("data/a/b", "", &["data/a", "data", "."]),
            ("data/a/b", "data", &["data/a", "data"]),
            ("/srv/a/b", "/srv", &["/srv/a", "/srv"]),
            ("/srv", "/srv", &[]),
        ] {
            let exists = |dir: &Path| Path::new(existing).starts_with(dir);
            let expected: Vec<PathBuf> = expected.iter().map(PathBuf::from).collect();
            assert_eq!(parents_of_missing(Path::new(dir), exists), expected, "{dir}");
        }
    }
}
