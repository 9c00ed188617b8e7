//! The write-ahead log of all groups: its format, its reader and its writer.

pub(super) mod batch;
pub(super) mod index;
pub(super) mod indexed_deque;
pub(super) mod last_write;
pub(super) mod reader;
pub(super) mod record;
mod storage;
pub(super) mod wal;
pub(super) mod writer;
