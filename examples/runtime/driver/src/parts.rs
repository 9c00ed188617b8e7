//! The parts that a [`Driver`](crate::driver::Driver) connects.
//!
//! Each part is a struct with private state. Its inputs are arguments, and its outputs are return values,
//! replies to callers, relays in an outbox and tasks in a mailbox. It gets the core mutably only to propose,
//! to transfer leadership or to campaign.
//!
//! [`peers`], [`roster`] and [`disk_state`] hold facts that other parts may read. Otherwise no part imports
//! another, and none imports the driver.

pub(crate) mod capacity;
pub(crate) mod delivery;
pub(crate) mod disk_state;
pub(crate) mod divergence;
pub(crate) mod forwarding;
pub(crate) mod health;
pub(crate) mod leadership;
pub(crate) mod listing;
pub(crate) mod membership;
pub(crate) mod part;
pub(crate) mod peers;
pub(crate) mod raft_ext;
pub(crate) mod roster;
pub(crate) mod sleep;
pub(crate) mod snapshots;
pub(crate) mod upgrades;
pub(crate) mod write_trace;
