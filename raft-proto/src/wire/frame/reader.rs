use alloc::vec::Vec;
use core::{fmt, mem};

use bytes::{Bytes, BytesMut};

use super::{DEFAULT_FRAME_LIMIT, FrameError, PREFIX, capped};

/// The size of a block that small frames share. A retained frame pins its whole block, so blocks are small.
const BLOCK: usize = 4 << 10;
/// The length of the longest frame that is cut from a block. At most an eighth of a block stays unused.
const MAX_SHARED: usize = BLOCK / 8;
/// The most that a prefix alone allocates. A longer frame's buffer doubles whenever it is full.
const FIRST_ALLOCATION: usize = 64 << 10;

/// Splits a byte stream into the frames of a [`FrameWriter`](super::FrameWriter).
///
/// Use one reader for each connection. Read from the stream into [`space`](Self::space), and pass the number
/// of bytes to [`advance`](Self::advance), which returns each frame when it is complete:
///
/// ```
/// use std::error::Error;
/// use std::io::{BufReader, Read};
///
/// use raft_proto::Message;
/// use raft_proto::wire::{self, FrameReader};
///
/// /// Delivers messages until the connection ends.
/// fn receive(stream: impl Read, mut deliver: impl FnMut(Message)) -> Result<(), Box<dyn Error>> {
///     let (mut stream, mut frames) = (BufReader::new(stream), FrameReader::default());
///     loop {
///         let count = stream.read(frames.space())?;
///         if let Some(frame) = frames.advance(count)? {
///             deliver(wire::decode_message(frame)?);
///         }
///     }
/// }
/// # let error = receive(&[][..], drop).unwrap_err();
/// # assert_eq!(error.downcast_ref(), Some(&wire::FrameError::Closed));
/// ```
///
/// With tokio, use its `BufReader`, and add `.await` to the read. If a read fails, times out or is cancelled,
/// the reader is unchanged, and you can read again.
///
/// The reader never asks for bytes beyond the current frame, so other data, such as a file, can follow a
/// frame on the stream. For the same reason, each frame takes two system calls unless the stream is buffered.
///
/// # Memory
///
/// Frames of up to 512 bytes are cut from shared blocks of 4 KiB, which saves their allocations. Each longer
/// frame has a buffer of exactly its length.
///
/// * **A frame, or any slice of it, pins at most 4 KiB or the frame's length**, whichever is more, plus a few
///   words. A decoded command is such a slice. If your state machine keeps small commands for long, copy
///   them, or use an [`unshared`](Self::unshared) reader.
/// * **A length prefix alone allocates at most 64 KiB.** Beyond that, the buffer of an incomplete frame is at
///   most twice as long as the bytes that have arrived.
pub struct FrameReader {
    limit: usize,
    /// The length of the longest frame that is cut from a block.
    max_shared: usize,
    part: Part,
    /// The number of bytes of `part` that have arrived. It is less than `end`.
    filled: usize,
    /// The length of the part's buffer.
    end: usize,
    /// The rest of the current block.
    block: BytesMut,
    /// The error for a prefix above the limit. The bytes after it aren't frames, so the reader stays failed.
    refusal: Option<FrameError>,
}

/// The part of the stream that is arriving. A tag of its own is quicker to read than one within the `Vec`.
#[repr(u8)]
enum Part {
    Prefix([u8; PREFIX]),
    /// A small frame, which takes the start of the block.
    Shared,
    /// A long frame, whose buffer grows to `len` bytes.
    Own {
        len: usize,
        buffer: Vec<u8>,
    },
}

impl Default for FrameReader {
    /// Returns a reader whose limit is [`DEFAULT_FRAME_LIMIT`].
    fn default() -> FrameReader {
        FrameReader::with_limit(DEFAULT_FRAME_LIMIT)
    }
}

impl FrameReader {
    /// Returns a reader that refuses frames of more than `limit` bytes, or of 2 GiB and more.
    ///
    /// The limit must allow for the largest message, because a leader retries a refused message forever.
    pub fn with_limit(limit: usize) -> FrameReader {
        FrameReader {
            limit: capped(limit),
            max_shared: MAX_SHARED,
            part: Part::Prefix([0; PREFIX]),
            filled: 0,
            end: PREFIX,
            block: BytesMut::new(),
            refusal: None,
        }
    }

    /// Gives each frame a buffer of its own, so that a retained slice pins no other frame. This costs an
    /// allocation for each small frame.
    #[must_use]
    pub fn unshared(self) -> FrameReader {
        FrameReader { max_shared: 0, ..self }
    }

    /// Returns the space for the next bytes of the stream. It is never empty, and stays within one frame.
    #[inline]
    pub fn space(&mut self) -> &mut [u8] {
        let space = match &mut self.part {
            Part::Prefix(prefix) => prefix.get_mut(self.filled..),
            Part::Shared => self.block.get_mut(self.filled..self.end),
            Part::Own { buffer, .. } => buffer.get_mut(self.filled..),
        };
        space.unwrap_or_default()
    }

    /// Takes the first `count` bytes of the [`space`](Self::space), and returns the frame that they complete.
    ///
    /// The frame comes without its prefix, and may be empty. A `count` of zero means that the stream has
    /// ended, as it does when `read` returns it.
    ///
    /// # Errors
    ///
    /// * Returns [`FrameError::Closed`] or [`FrameError::Truncated`] if `count` is zero.
    /// * Returns [`FrameError::TooLongToRead`] if a prefix is above the limit, and again for each later call.
    /// * Returns [`FrameError::CountExceedsSpace`] if `count` is more than the length of the space.
    #[inline]
    pub fn advance(&mut self, count: usize) -> Result<Option<Bytes>, FrameError> {
        if let Some(error) = self.refusal {
            return Err(error);
        }
        if count == 0 {
            let is_between_frames = matches!(self.part, Part::Prefix(_)) && self.filled == 0;
            return Err(if is_between_frames { FrameError::Closed } else { FrameError::Truncated });
        }
        let space = self.end.wrapping_sub(self.filled);
        if count > space {
            return Err(FrameError::CountExceedsSpace { count, space });
        }
        if count < space {
            self.filled = self.filled.wrapping_add(count);
            return Ok(None);
        }
        let frame = match &mut self.part {
            &mut Part::Prefix(prefix) => return self.begin_frame(prefix),
            Part::Shared => self.block.split_to(self.end).freeze(),
            Part::Own { len, buffer } if buffer.len() == *len => Bytes::from(mem::take(buffer)),
            Part::Own { len, buffer } => {
                grow(buffer, *len);
                (self.filled, self.end) = (self.end, buffer.len());
                return Ok(None);
            }
        };
        self.part = Part::Prefix([0; PREFIX]);
        (self.filled, self.end) = (0, PREFIX);
        Ok(Some(frame))
    }

    /// Makes room for the frame that a complete prefix announces. Returns the frame if it is empty.
    #[inline]
    fn begin_frame(&mut self, prefix: [u8; PREFIX]) -> Result<Option<Bytes>, FrameError> {
        self.filled = 0;
        let len = usize::try_from(u32::from_be_bytes(prefix)).unwrap_or(usize::MAX);
        if len > self.limit {
            let error = FrameError::TooLongToRead { len, limit: self.limit };
            self.refusal = Some(error);
            return Err(error);
        }
        if len == 0 {
            return Ok(Some(Bytes::new()));
        }
        if len <= self.max_shared {
            if self.block.len() < len {
                self.block = BytesMut::zeroed(BLOCK);
            }
            (self.part, self.end) = (Part::Shared, len);
        } else {
            let mut buffer = Vec::new();
            grow(&mut buffer, len);
            self.end = buffer.len();
            self.part = Part::Own { len, buffer };
        }
        Ok(None)
    }
}

/// Doubles a buffer, up to exactly `len` bytes, because a frame would pin any spare capacity.
fn grow(buffer: &mut Vec<u8>, len: usize) {
    let target = buffer.len().saturating_mul(2).max(FIRST_ALLOCATION).min(len);
    buffer.reserve_exact(target.saturating_sub(buffer.len()));
    buffer.resize(target, 0);
}

impl fmt::Debug for FrameReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FrameReader").field("limit", &self.limit).finish_non_exhaustive()
    }
}
