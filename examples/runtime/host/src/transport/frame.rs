//! Reads and writes raft-proto's frames on a connection.

use std::io;

use bytes::{Bytes, BytesMut};
pub(super) use raft_driver::internal::invalid;
use raft_proto::wire::{FrameError, FrameReader, FrameWriter};
use tokio::io::{AsyncRead, AsyncReadExt};

/// The maximum size of a frame, in both directions. It has room for about a MiB of entries, or for a single
/// entry of any accepted size.
pub(crate) const MAX_FRAME: usize = 64 << 20;

/// Reads the next frame. Returns `None` if the stream ended between two frames.
///
/// # Errors
/// Returns an error if the stream fails, ends within a frame, or announces a frame above `limit`.
pub(crate) async fn read_frame<R>(stream: &mut R, limit: usize) -> io::Result<Option<Bytes>>
where
    R: AsyncRead + Unpin,
{
    // A state machine may keep its commands, which are slices of frames.
    let mut reader = FrameReader::with_limit(limit).unshared();
    loop {
        let count = stream.read(reader.space()).await?;
        match reader.advance(count) {
            Ok(None) => {}
            Ok(frame) => return Ok(frame),
            Err(FrameError::Closed) => return Ok(None),
            Err(FrameError::Truncated) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) => return Err(other_protocol(error).map_or_else(|| invalid(error), invalid)),
        }
    }
}

/// Names the protocol whose first bytes were taken for a length.
fn other_protocol(error: FrameError) -> Option<&'static str> {
    let FrameError::TooLongToRead { len, .. } = error else { return None };
    match &u32::try_from(len).ok()?.to_be_bytes() {
        b"HTTP" => Some("an HTTP server answers at this address"),
        // The header of a TLS alert or handshake.
        [21 | 22, 3, ..] => Some("the peer uses TLS: give this node its certificates too"),
        _ => None,
    }
}

/// Appends a frame with the content that `write` produces.
///
/// # Errors
/// Returns an error if the content exceeds [`MAX_FRAME`]. The buffer is then unchanged.
pub(crate) fn put_frame(buffer: &mut BytesMut, write: impl FnOnce(&mut BytesMut)) -> io::Result<()> {
    FrameWriter::with_limit(MAX_FRAME).put_with(buffer, write).map_err(invalid)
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

    #[tokio::test]
    async fn another_protocol_is_named() {
        for (input, name) in [(*b"HTTP", "HTTP"), ([22, 3, 1, 5], "TLS"), ([21, 3, 3, 0], "TLS")] {
            let error = read_frame(&mut &input[..], MAX_FRAME).await.unwrap_err();
            assert!(error.to_string().contains(name), "{error}");
        }
    }
}
