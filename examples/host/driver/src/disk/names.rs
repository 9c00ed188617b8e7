//! The names of the files in a data directory.

pub(super) const IDENTITY: &str = "IDENTITY";
pub(super) const LOCK: &str = "LOCK";
pub(super) const ACKNOWLEDGED: &str = "ACKNOWLEDGED";
pub(super) const RESERVE: &str = "RESERVE";
pub(super) const MANIFEST: &str = "MANIFEST";
pub(super) const DAMAGED: &str = "DAMAGED";
pub(super) const DIVERGED: &str = "DIVERGED";
pub(super) const RESTORED: &str = "RESTORED";
pub(super) const RETIRED: &str = "RETIRED";
pub(super) const ESTABLISHED: &str = "ESTABLISHED";
pub(super) const UNSTARTED: &str = "UNSTARTED";
/// The directory into which a repair moves the files. It is renamed once it has all of them.
pub(super) const SETTING_ASIDE: &str = "setting-aside";
pub(super) const SET_ASIDE_PREFIX: &str = "set-aside-";
pub(super) const SNAPSHOT_PREFIX: &str = "snapshot-";
pub(super) const TEMPORARY: &str = ".tmp";
/// The names of the log files start with this. The number of their first write follows.
pub(super) const LOG_PREFIX: &str = "log-";
/// Stands for log files whose names are unknown, because they are missing.
pub(super) const ANY_LOG: &str = "log-*";

/// Returns the number of the first write in a file with this name, if it is a log file.
pub(super) fn number_of(name: &str) -> Option<u64> {
    name.strip_prefix(LOG_PREFIX)?.parse().ok()
}
