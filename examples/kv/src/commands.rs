//! The commands that work on a cluster from outside.

pub(crate) mod admin;
pub(crate) mod backups;
pub(crate) mod bench;
pub(crate) mod certificates;
pub(crate) mod data;
pub(crate) mod moving;
mod progress;
pub(crate) mod recover;
pub(crate) mod requests;
pub(crate) mod restore;
mod staging;
pub(crate) mod status;
pub(crate) mod timeline;
