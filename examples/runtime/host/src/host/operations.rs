//! The calls of operators: members, groups, backups, upgrades and monitoring.

pub(super) mod administration;
pub(super) mod backups;
pub(super) mod groups;
pub(super) mod joining;
pub(super) mod operators;
pub(super) mod upgrades;

pub(super) mod health;
pub(super) mod monitoring;

#[cfg(feature = "faults")]
pub(super) mod faults;
mod snapshots;
pub(super) mod tasks;
