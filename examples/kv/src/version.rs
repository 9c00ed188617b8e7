//! The versions that decide which binaries can share a cluster or a data directory.

pub(crate) use raft_host::disk::FORMAT as DATA_FORMAT;
pub(crate) use raft_kv::command::KNOWN as COMMANDS;

/// Returns the version of the protocol between nodes, such as `2.1`.
pub(crate) fn protocol() -> String {
    let (major, minor) = raft_host::PROTOCOL_VERSION;
    format!("{major}.{minor}")
}

/// Returns the second line of `--version`.
pub(crate) fn details() -> String {
    format!("protocol {}, command version {COMMANDS}, data format {DATA_FORMAT}", protocol())
}
