//! The replicated state machine of `raft-kv`: what its nodes agree on, whichever protocol a client speaks.
//!
//! * [`command`]: the commands in the log
//! * [`machine`]: the keys and values, their history, and the clients' sessions
//! * [`ticker`]: the leader's measurement of the time that leases have used
//! * [`backup`]: all of it in one file

pub mod backup;
pub mod command;
pub mod machine;
mod outcome;
pub mod ticker;
