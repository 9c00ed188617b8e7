//! The bytes of a connection, with or without TLS, and the version of HTTP that they begin with.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// The start of every HTTP/2 connection, and of no HTTP/1.1 request (RFC 9113 §3.4).
const PREFACE: &[u8] = b"PRI ";

trait Io: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Io for T {}

/// A stream of either kind, so that the code for HTTP is compiled once.
pub(super) struct Transport {
    io: Pin<Box<dyn Io>>,
    /// The bytes that were read to find the version, and must be read again.
    peeked: Vec<u8>,
}

impl Transport {
    pub(super) fn new(io: impl AsyncRead + AsyncWrite + Send + 'static) -> Transport {
        Transport { io: Box::pin(io), peeked: Vec::new() }
    }

    /// Waits for the client's first bytes, and returns whether they are HTTP/2.
    pub(super) async fn is_http2(&mut self) -> io::Result<bool> {
        let mut buffer = [0; PREFACE.len()];
        while self.peeked.len() < PREFACE.len() && PREFACE.starts_with(&self.peeked) {
            match self.io.read(&mut buffer).await? {
                0 => break,
                read => self.peeked.extend_from_slice(&buffer[..read]),
            }
        }
        Ok(self.peeked.starts_with(PREFACE))
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.peeked.is_empty() {
            return self.io.as_mut().poll_read(context, buffer);
        }
        let count = self.peeked.len().min(buffer.remaining());
        buffer.put_slice(self.peeked.drain(..count).as_slice());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.io.as_mut().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.io.as_mut().poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io.as_mut().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io.as_mut().poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn the_version_is_found_although_bytes_arrive_one_by_one() {
        for (sent, is_http2) in [("PRI * HTTP/2.0", true), ("PROPFIND /", false), ("PR", false), ("", false)]
        {
            let (mut client, server) = duplex(1);
            tokio::spawn(async move { client.write_all(sent.as_bytes()).await });
            let (mut transport, mut read) = (Transport::new(server), String::new());
            assert_eq!(transport.is_http2().await.unwrap(), is_http2, "{sent}");
            transport.read_to_string(&mut read).await.unwrap();
            assert_eq!(read, sent);
        }
    }
}
