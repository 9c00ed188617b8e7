//! The options of `raft-kv bench`.

use std::path::PathBuf;

use clap::Args;

use super::{MAX_BODY, Tuning, Urls};

/// Options of `raft-kv bench`.
#[derive(Clone, Debug, Args)]
pub(crate) struct BenchOptions {
    /// URLs of running nodes, separated by commas. Without them, a temporary cluster is started.
    #[arg(long, value_name = "http://IP:PORT,…", conflicts_with = "Tuning")]
    pub(crate) url: Vec<Urls>,
    #[command(flatten)]
    pub(crate) load: raft_kv_client::bench::Options,
    /// Number of nodes in the temporary cluster.
    #[arg(long, default_value_t = 3, conflicts_with = "url", value_parser = clap::value_parser!(u64).range(1..=9))]
    pub(crate) nodes: u64,
    /// Create the temporary cluster's data directory in this directory, to choose the disk to measure. The
    /// system's default may be in memory.
    #[arg(long, value_name = "DIR", conflicts_with = "url")]
    pub(crate) temp_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) tuning: Tuning,
}

impl BenchOptions {
    /// Checks that the options fit together.
    ///
    /// # Errors
    /// Returns a message for the user if they don't.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.load.reads == 100 && self.load.writes.is_some() {
            return Err("--reads 100 leaves no room for --writes".to_string());
        }
        let (limit, max_body) = if self.url.is_empty() {
            (self.tuning.max_body, "--max-body")
        } else {
            (MAX_BODY, "the largest possible value,")
        };
        if self.load.value_bytes > limit {
            return Err(format!("--value-bytes {} is more than {max_body} {limit}", self.load.value_bytes));
        }
        self.tuning.check()
    }
}
