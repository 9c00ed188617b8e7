//! Reads and writes a few bytes at a time. A real snapshot file does so only at the ends of its chunks, which
//! a simulated state rarely reaches.

use std::io::{self, Read, Write};

pub(super) struct Trickle<T> {
    inner: T,
    passed: usize,
}

impl<T> Trickle<T> {
    pub(super) fn new(inner: T) -> Trickle<T> {
        Trickle { inner, passed: 0 }
    }

    /// Returns how many of so many bytes pass in one call. The pieces grow, so a large state stays cheap.
    fn piece(&mut self, wanted: usize) -> usize {
        let length = wanted.div_ceil(2).min(3 + self.passed / 16);
        self.passed += length;
        length
    }
}

impl<T: Read> Read for Trickle<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.piece(buffer.len());
        self.inner.read(&mut buffer[..length])
    }
}

impl<T: Write> Write for Trickle<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = self.piece(bytes.len());
        self.inner.write(&bytes[..length])
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
