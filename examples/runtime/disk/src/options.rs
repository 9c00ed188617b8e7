//! The settings of a data directory.

/// Settings for a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The number of entries to keep in the log before this node's own snapshot, so that a slightly lagging
    /// follower needs no snapshot. Default 1,000.
    pub keep_entries: u64,
    /// The number of bytes (encoded) of the latest entries to keep in memory. Each group has an equal share.
    /// Default 16 MiB.
    pub cache_bytes: u64,
    /// The length at which a log file is long enough, in bytes. The next write then begins another one. Only
    /// whole files are removed after compaction. Default 16 MiB.
    pub log_file_bytes: u64,
    /// The disk space that [`LogWriter::fill_reserve`](super::LogWriter::fill_reserve) sets aside, in bytes.
    /// Default 16 MiB.
    pub reserve_bytes: u64,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            keep_entries: 1_000,
            cache_bytes: 16 << 20,
            log_file_bytes: 16 << 20,
            reserve_bytes: 16 << 20,
        }
    }
}
