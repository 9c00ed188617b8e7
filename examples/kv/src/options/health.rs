//! Options of the commands for a single node.

use clap::Args;
use raft_proto::NodeId;

use super::{LogLevel, Server, Urls, parse_id};
use crate::faults::Order;

/// Options of `raft-kv health`.
#[derive(Clone, Debug, Args)]
pub(crate) struct HealthOptions {
    #[command(flatten)]
    pub(crate) server: Server,
    /// Check whether the node can serve clients, which needs a majority.
    #[arg(long)]
    pub(crate) ready: bool,
    /// Check all members, and report how many more failures the cluster tolerates.
    #[arg(long, conflicts_with = "ready")]
    pub(crate) cluster: bool,
    /// Check whether the cluster keeps a healthy majority without this node.
    #[arg(long, value_name = "ID", value_parser = parse_id, conflicts_with_all = ["ready", "cluster"])]
    pub(crate) can_stop: Option<NodeId>,
}

/// Options of `raft-kv metrics`.
#[derive(Clone, Debug, Args)]
pub(crate) struct MetricsOptions {
    /// URL of the node [default: that of a node of your running `raft-kv cluster`, or else
    /// http://127.0.0.1:7001].
    #[arg(
        long,
        env = "RAFT_KV_URL",
        default_value = "",
        hide_default_value = true,
        value_name = "http://IP:PORT"
    )]
    pub(crate) url: Urls,
}

/// Options of `raft-kv fault`.
#[derive(Clone, Debug, Args)]
pub(crate) struct FaultOptions {
    #[command(flatten)]
    pub(crate) server: Server,
    /// Without arguments, the active faults are listed.
    #[command(flatten)]
    pub(crate) order: Option<Order>,
}

/// Options of `raft-kv log-level`.
#[derive(Clone, Debug, Args)]
pub(crate) struct LogLevelOptions {
    #[command(flatten)]
    pub(crate) server: Server,
    /// New level. It applies until the next start or reload. Without it, the current one is shown.
    pub(crate) level: Option<LogLevel>,
}
