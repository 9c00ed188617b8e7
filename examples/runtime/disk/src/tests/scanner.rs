//! A virus scanner on Windows has a file open, so that it can't be renamed or replaced.

use std::os::windows::fs::OpenOptionsExt;
use std::thread;
use std::time::Duration;

use super::*;
use crate::manifest::Manifest;

const FILE_SHARE_READ: u32 = 1;

/// The duration of a scan, well below the time for which a rename waits.
const SCAN: Duration = Duration::from_millis(500);

fn scan(path: &Path) -> fs::File {
    fs::File::options().read(true).share_mode(FILE_SHARE_READ).open(path).unwrap()
}

fn during_scan<T>(path: &Path, work: impl FnOnce() -> T) -> T {
    let scanner = scan(path);
    thread::scope(|scope| {
        scope.spawn(move || {
            thread::sleep(SCAN);
            drop(scanner);
        });
        work()
    })
}

/// Creates the data directory `raft`, and the machine's file `db` beside it.
fn node() -> TempDir {
    let root = scratch();
    open(&root.path().join("raft")).unwrap();
    fs::write(root.path().join("db"), "rows").unwrap();
    root
}

fn set_aside(root: &Path) -> Result<PathBuf, DiskError> {
    crate::internal::Marks::of(&root.join("raft")).lock()?.set_aside(&Manifest::default(), &[root.join("db")])
}

fn assert_whole(aside: &Path) {
    assert!(aside.join("log-1").exists());
    assert_eq!(fs::read(aside.join("machine/db")).unwrap(), b"rows");
}

#[test]
fn a_rename_waits_for_a_scan_of_either_file() {
    let dir = scratch();
    let [new, old] = ["new", "old"].map(|name| dir.path().join(name));
    for scanned in [&new, &old] {
        fs::write(&new, "new").unwrap();
        fs::write(&old, "old").unwrap();
        during_scan(scanned, || platform::rename(&new, &old)).unwrap();
        assert_eq!(fs::read(&old).unwrap(), b"new");
    }
}

#[test]
fn a_repair_waits_for_a_scan_of_the_log_or_the_machine() {
    for scanned in ["raft/log-1", "db"] {
        let root = node();
        assert_whole(&during_scan(&root.path().join(scanned), || set_aside(root.path())).unwrap());
    }
}

#[test]
fn a_repair_that_a_long_scan_has_stopped_continues() {
    let root = node();
    let scanner = scan(&root.path().join("db"));
    assert!(!set_aside(root.path()).unwrap_err().is_damage());
    drop(scanner);
    assert_whole(&set_aside(root.path()).unwrap());
}
