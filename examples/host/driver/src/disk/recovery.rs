//! Reads the intact parts of damaged data directories, while their nodes don't run.

mod fragment;
pub(super) mod inspect;
pub(super) mod log_scan;
pub(super) mod merge;
