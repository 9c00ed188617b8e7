//! The state that a node keeps between its turns, the events that change it, and the effects that result.

pub(crate) mod effect;
pub(crate) mod event;
pub(crate) mod group;
pub(crate) mod groups;
pub(crate) mod notices;
pub(crate) mod problems;
pub(crate) mod replies;
pub(crate) mod ticks;
