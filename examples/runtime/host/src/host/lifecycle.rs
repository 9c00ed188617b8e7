//! Bootstraps, starts, repairs and stops a node.

pub(super) mod bootstrap;
pub(super) mod damage;
pub(super) mod launch;
pub(super) mod repair;
pub(super) mod running;
pub(super) mod start;
