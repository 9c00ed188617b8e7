//! The small files beside the log that decide whether a node may start, or needs a repair.

pub(super) mod diverged;
pub(super) mod repair;
