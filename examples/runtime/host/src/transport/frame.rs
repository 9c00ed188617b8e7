//! Frames: a length of four bytes (big-endian), then that many bytes.

use std::io;

use bytes::{Bytes, BytesMut};
pub(super) use raft_driver::internal::invalid;
use tokio::io::{AsyncRead, AsyncReadExt};

/// The maximum size of a frame, in both directions. It has room for about a MiB of entries, or for a single
/// entry of any accepted size.
pub(crate) const MAX_FRAME: usize = 64 << 20;

/// The number of bytes reserved before the content arrives. More would let a peer use up memory by merely
/// announcing large frames.
const FIRST_RESERVE: usize = 64 << 10;

/// Reads the next frame. Returns `None` if the stream ended between two frames.
///
/// Each frame has its own buffer, so that keeping a part of one doesn't keep others in memory.
///
/// # Errors
/// Returns an error if the stream fails, ends within a frame, or announces a frame above `limit`.
pub(crate) async fn read_frame<R>(stream: &mut R, limit: usize) -> io::Result<Option<Bytes>>
where
    R: AsyncRead + Unpin,
{
    let mut length = [0; 4];
    let mut have = 0;
    while have < length.len() {
        match stream.read(&mut length[have..]).await? {
            0 if have == 0 => return Ok(None),
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            n => have += n,
        }
    }
    let length = match &length {
        b"HTTP" => return Err(invalid("an HTTP server answers at this address")),
        // The header of a TLS alert or handshake. As a length, it would exceed every limit.
        [21 | 22, 3, ..] => return Err(invalid("the peer uses TLS: give this node its certificates too")),
        _ => u32::from_be_bytes(length) as usize,
    };
    if length > limit {
        return Err(invalid(format!("a frame of {length} bytes is too large (limit {limit})")));
    }
    let mut frame = BytesMut::with_capacity(length.min(FIRST_RESERVE));
    while frame.len() < length {
        let rest = (length - frame.len()) as u64;
        if (&mut *stream).take(rest).read_buf(&mut frame).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(Some(frame.freeze()))
}

/// Appends a frame with the content that `write` produces. Appends nothing if the content is too large.
///
/// # Errors
/// Returns the length of the content if it exceeds [`MAX_FRAME`].
pub(crate) fn put_frame(buffer: &mut BytesMut, write: impl FnOnce(&mut BytesMut)) -> Result<(), usize> {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; 4]);
    write(buffer);
    let length = buffer.len() - start - 4;
    match u32::try_from(length) {
        Ok(prefix) if length <= MAX_FRAME => {
            buffer[start..start + 4].copy_from_slice(&prefix.to_be_bytes());
            Ok(())
        }
        Ok(_) | Err(_) => {
            buffer.truncate(start);
            Err(length)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn truncated_and_oversized_frames_are_errors() {
        for (input, kind) in [
            (&[0, 0][..], io::ErrorKind::UnexpectedEof),
            (&[0, 0, 0, 2, 1], io::ErrorKind::UnexpectedEof),
            (&[0, 0, 0, 11, 1], io::ErrorKind::InvalidData),
            (&[255, 255, 255, 255], io::ErrorKind::InvalidData),
        ] {
            assert_eq!(read_frame(&mut &input[..], 10).await.unwrap_err().kind(), kind, "{input:?}");
        }
    }

    #[test]
    fn an_oversized_frame_is_not_written() {
        let mut buffer = BytesMut::from(&b"before"[..]);
        let put = put_frame(&mut buffer, |buffer| buffer.resize(buffer.len() + MAX_FRAME + 1, 0));
        assert_eq!(put, Err(MAX_FRAME + 1));
        assert_eq!(buffer, b"before"[..]);
    }

    #[tokio::test]
    async fn another_protocol_is_named() {
        for (input, name) in [(*b"HTTP", "HTTP"), ([22, 3, 1, 5], "TLS"), ([21, 3, 3, 0], "TLS")] {
            let error = read_frame(&mut &input[..], MAX_FRAME).await.unwrap_err();
            assert!(error.to_string().contains(name), "{error}");
        }
    }
}
