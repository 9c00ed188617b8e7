use core::fmt;

/// The reason why a frame wasn't read or written. All numbers count bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FrameError {
    /// The stream ended between two frames, as it does when the peer closes the connection.
    Closed,
    /// The stream ended in the middle of a frame. The incomplete frame is lost.
    Truncated,
    /// A prefix announces a frame above the reader's limit. Close the connection.
    TooLongToRead {
        /// The length in the prefix.
        len: usize,
        /// The reader's limit.
        limit: usize,
    },
    /// A frame is above the writer's limit. Nothing was written, so the connection stays usable.
    TooLongToWrite {
        /// The length of the frame, without its prefix.
        len: usize,
        /// The writer's limit.
        limit: usize,
    },
    /// The count passed to `FrameReader::advance` exceeds the space. The reader is unchanged.
    CountExceedsSpace {
        /// The count that was passed.
        count: usize,
        /// The length of the space.
        space: usize,
    },
    /// The function passed to `FrameWriter::put_with` removed bytes from the buffer. Discard the buffer.
    BufferShortened,
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            FrameError::Closed => f.write_str("the peer closed the connection"),
            FrameError::Truncated => {
                f.write_str("the connection ended in the middle of a frame: wait for the peer to reconnect")
            }
            FrameError::TooLongToRead { len, limit } => write!(
                f,
                "the peer announced a frame of {len} bytes (limit {limit}): close the connection, and check \
                 that the peer uses the same protocol and limit"
            ),
            FrameError::TooLongToWrite { len, limit } => write!(
                f,
                "a frame of {len} bytes is too long to send (limit {limit}): raise the limit on all nodes, \
                 or keep commands and snapshots smaller"
            ),
            FrameError::CountExceedsSpace { count, space } => write!(
                f,
                "{count} bytes were reported for a space of {space}: pass `advance` the number of bytes that \
                 were read into `space`"
            ),
            FrameError::BufferShortened => {
                f.write_str("the encoder of a frame removed bytes from the buffer: it must only append")
            }
        }
    }
}

impl core::error::Error for FrameError {}
