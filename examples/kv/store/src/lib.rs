//! The replicated state machine of `raft-kv`, shared by the HTTP API and etcd's protocol.
//!
//! * [`command`]: the commands in the log
//! * [`machine`]: the keys and values, their history, and the clients' sessions
//! * [`ticker`]: advances the replicated clock that expires leases
//! * [`backup`]: the backup file format

pub mod backup;
pub mod command;
pub mod machine;
mod outcome;
pub mod ticker;
