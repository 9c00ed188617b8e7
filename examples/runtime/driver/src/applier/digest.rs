//! Hashes a frozen state.

use std::io::{self, Write};

use xxhash_rust::xxh3::Xxh3Default;

use crate::machine::WriteSnapshot;

/// A digest to compute, before [`Driver::digest_made`](crate::driver::Driver::digest_made).
pub(crate) struct DigestJob(pub(crate) WriteSnapshot);

impl DigestJob {
    /// Returns the hash of the state. This may read all of it, so run it on another thread than the driver
    /// and the applier.
    ///
    /// # Errors
    /// Returns an error if the state can't be read, or once `is_cancelled` returns true.
    pub(crate) fn run(self, is_cancelled: impl Fn() -> bool) -> io::Result<u64> {
        let mut hasher = Hasher { hash: Xxh3Default::new(), is_cancelled: &is_cancelled };
        (self.0)(&mut hasher)?;
        Ok(hasher.hash.digest())
    }
}

struct Hasher<'a> {
    hash: Xxh3Default,
    is_cancelled: &'a dyn Fn() -> bool,
}

impl Write for Hasher<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if (self.is_cancelled)() {
            return Err(io::Error::other("the digest was cancelled"));
        }
        self.hash.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
