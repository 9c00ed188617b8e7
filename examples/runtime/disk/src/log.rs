//! The write-ahead log of all groups: its format, its reader and its writer.

pub(crate) mod batch;
pub(crate) mod index;
pub(crate) mod indexed_deque;
pub(crate) mod last_write;
pub(crate) mod reader;
pub(crate) mod record;
mod storage;
pub(crate) mod wal;
pub(crate) mod writer;
