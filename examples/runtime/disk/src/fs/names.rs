//! The names of the files in a data directory.

pub(crate) const IDENTITY: &str = "IDENTITY";
pub(crate) const LOCK: &str = "LOCK";
pub(crate) const ACKNOWLEDGED: &str = "ACKNOWLEDGED";
pub(crate) const RESERVE: &str = "RESERVE";
pub(crate) const MANIFEST: &str = "MANIFEST";
pub(crate) const DAMAGED: &str = "DAMAGED";
pub(crate) const DIVERGED: &str = "DIVERGED";
pub(crate) const RESTORED: &str = "RESTORED";
pub(crate) const RETIRED: &str = "RETIRED";
pub(crate) const ESTABLISHED: &str = "ESTABLISHED";
pub(crate) const UNSTARTED: &str = "UNSTARTED";
/// The directory into which a repair moves the files. It is renamed once it has all of them.
pub(crate) const SETTING_ASIDE: &str = "setting-aside";
pub(crate) const SET_ASIDE_PREFIX: &str = "set-aside-";
pub(crate) const SNAPSHOT_PREFIX: &str = "snapshot-";
pub(crate) const TEMPORARY: &str = ".tmp";
/// The names of the log files start with this. The number of their first write follows.
pub(crate) const LOG_PREFIX: &str = "log-";
/// Stands for log files whose names are unknown, because they are missing.
pub(crate) const ANY_LOG: &str = "log-*";

/// Returns the number of the first write in a file with this name, if it is a log file.
pub(crate) fn number_of(name: &str) -> Option<u64> {
    name.strip_prefix(LOG_PREFIX)?.parse().ok()
}
