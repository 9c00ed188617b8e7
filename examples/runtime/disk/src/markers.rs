//! The small files beside the log that decide whether a node may start, or needs a repair.

pub(crate) mod diverged;
pub(crate) mod repair;
