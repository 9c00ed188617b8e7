use bytes::{BufMut, BytesMut};

use super::{DEFAULT_FRAME_LIMIT, FrameError, PREFIX, capped};
use crate::Message;
use crate::wire::encode::Fitting;

/// Appends length-prefixed frames to a buffer, for a [`FrameReader`](super::FrameReader) on the peer.
///
/// A frame is its length in four bytes, big-endian, and then its contents. Append any number of frames, and
/// send the buffer with one write. The writer holds only its limit, so all connections can share one.
///
/// ```
/// use raft_proto::bytes::{BufMut, BytesMut};
/// use raft_proto::wire::{self, FrameWriter};
/// use raft_proto::{Body, Message, NodeId, Term};
///
/// let (from, to) = (NodeId::new(1).unwrap(), NodeId::new(2).unwrap());
/// let message = Message { from, to, term: Term::new(3), body: Body::TimeoutNow };
///
/// let (frames, mut buf) = (FrameWriter::default(), BytesMut::new());
/// frames.put(b"hello", &mut buf)?;
/// frames.put_message(&message, &mut buf)?;
/// // An envelope of your own: the id of a group, and then the message.
/// frames.put_with(&mut buf, |buf| {
///     buf.put_u64(7);
///     wire::encode_message(&message, buf);
/// })?;
/// assert!(buf.starts_with(b"\0\0\0\x05hello"));
/// # Ok::<(), wire::FrameError>(())
/// ```
#[derive(Clone, Copy, Debug)]
pub struct FrameWriter {
    limit: usize,
}

impl Default for FrameWriter {
    /// Returns a writer whose limit is [`DEFAULT_FRAME_LIMIT`].
    fn default() -> FrameWriter {
        FrameWriter::with_limit(DEFAULT_FRAME_LIMIT)
    }
}

impl FrameWriter {
    /// Returns a writer that refuses frames of more than `limit` bytes, or of 2 GiB and more.
    ///
    /// Use the limit of the peer's reader. An oversized frame then fails here, and breaks no connection.
    pub const fn with_limit(limit: usize) -> FrameWriter {
        FrameWriter { limit: capped(limit) }
    }

    /// Appends a frame that holds `contents`, which may be empty.
    ///
    /// # Errors
    ///
    /// Returns [`FrameError::TooLongToWrite`] if the frame is above the limit. The buffer is then unchanged.
    pub fn put(&self, contents: &[u8], buf: &mut BytesMut) -> Result<(), FrameError> {
        buf.put_slice(&self.prefix(contents.len())?);
        buf.put_slice(contents);
        Ok(())
    }

    /// Appends a frame that holds an encoded message.
    ///
    /// # Errors
    ///
    /// Returns [`FrameError::TooLongToWrite`] if the frame is above the limit. The buffer is then unchanged.
    #[inline]
    pub fn put_message(&self, message: &Message, buf: &mut BytesMut) -> Result<(), FrameError> {
        let limit = self.limit;
        let message =
            Fitting::new(message, limit).map_err(|len| FrameError::TooLongToWrite { len, limit })?;
        self.put_with(buf, |buf| message.append(buf))
    }

    /// Appends a frame that holds whatever `encode` appends to the buffer, such as your own envelope.
    ///
    /// # Errors
    ///
    /// Returns [`FrameError::TooLongToWrite`] if the frame is above the limit, and removes the frame from the
    /// buffer. Returns [`FrameError::BufferShortened`] if `encode` leaves the buffer shorter than it was.
    pub fn put_with(&self, buf: &mut BytesMut, encode: impl FnOnce(&mut BytesMut)) -> Result<(), FrameError> {
        let start = buf.len();
        buf.extend_from_slice(&[0; PREFIX]);
        encode(buf);
        let Some((slot, contents)) = buf.get_mut(start..).and_then(<[u8]>::split_first_chunk_mut) else {
            return Err(FrameError::BufferShortened);
        };
        match self.prefix(contents.len()) {
            Ok(prefix) => {
                *slot = prefix;
                Ok(())
            }
            Err(error) => {
                buf.truncate(start);
                Err(error)
            }
        }
    }

    #[inline]
    fn prefix(&self, len: usize) -> Result<[u8; PREFIX], FrameError> {
        match u32::try_from(len) {
            Ok(prefix) if len <= self.limit => Ok(prefix.to_be_bytes()),
            Ok(_) | Err(_) => Err(FrameError::TooLongToWrite { len, limit: self.limit }),
        }
    }
}
