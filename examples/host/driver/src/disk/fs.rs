//! Access to the file system, which tests and the simulation can replace.

pub(crate) mod directory;
pub(crate) mod files;
pub(super) mod names;
pub(super) mod reserve;
pub(crate) mod system;
pub(super) mod volume;
