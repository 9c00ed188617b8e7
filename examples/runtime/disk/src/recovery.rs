//! Reads the intact parts of damaged data directories, while their nodes don't run.

mod fragment;
pub(crate) mod inspect;
pub(crate) mod log_scan;
pub(crate) mod merge;
