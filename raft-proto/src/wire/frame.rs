//! Frames for byte streams: the length in four bytes, big-endian, and then that many bytes.

mod error;
mod reader;
mod writer;

pub use error::FrameError;
pub use reader::FrameReader;
pub use writer::FrameWriter;

/// The length of the longest frame that a [`FrameReader`] or [`FrameWriter`] accepts by default: 64 MiB.
///
/// Limits don't count the length prefix.
pub const DEFAULT_FRAME_LIMIT: usize = 64 << 20;

/// The length of the prefix, in bytes.
const PREFIX: usize = 4;

/// Lowers a limit to a length that fits into the prefix, and into a `Vec` on a 32-bit machine.
const fn capped(limit: usize) -> usize {
    const MAX: usize = i32::MAX as usize;
    if limit < MAX { limit } else { MAX }
}
