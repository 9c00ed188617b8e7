//! Access to the file system, which tests and the simulation can replace.

pub mod directory;
pub(crate) mod files;
pub(crate) mod names;
pub(crate) mod reserve;
pub(crate) mod space;
pub(crate) mod system;
pub(crate) mod volume;
