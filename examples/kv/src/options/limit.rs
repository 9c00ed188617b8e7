//! The options of `raft-kv limit`.

use clap::Args;
use raft_kv_client::size;

use super::Server;

/// Options of `raft-kv limit`.
#[derive(Clone, Debug, Args)]
pub(crate) struct LimitOptions {
    #[command(flatten)]
    pub(crate) server: Server,
    /// New quota for both protocols, such as 8GiB or 500MB. Each node needs more memory than that. Without
    /// it, the current size, quota and capacity are shown.
    #[arg(value_parser = size::bytes(1 << 20..=u64::MAX))]
    pub(crate) size: Option<u64>,
}
