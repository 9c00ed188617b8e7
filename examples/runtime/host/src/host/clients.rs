//! The calls of a service's clients.

// The empty lines keep the order in which the documentation of `Host` shows the methods.
pub(super) mod writes;

pub(super) mod reads;

pub(super) mod events;

pub(super) mod call_options;
pub(super) mod calls;
mod waiting;
