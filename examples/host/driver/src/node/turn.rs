//! The parts of a node's turn: its inputs, the groups that it serves, and its effects.

pub(crate) mod effect;
pub(crate) mod event;
pub(crate) mod group;
pub(crate) mod groups;
pub(crate) mod notices;
pub(crate) mod problems;
pub(crate) mod replies;
pub(crate) mod ticks;
