//! Counts the memory of responses that wait for their clients.
//!
//! Each stream holds little, but a client can open thousands of streams and read none of them.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use bytes::{Buf, Bytes};
use tokio::sync::oneshot;

use crate::pool::Pool;
use crate::quota::Share;

/// The memory that a connection may use however much the others do, in bytes.
const ALLOWANCE: usize = 1 << 20;
/// The memory that h2 needs for a frame besides its bytes.
const OVERHEAD: usize = 256;

/// The unsent responses of one connection.
pub(super) struct Unsent<'a> {
    pool: &'a Pool,
    share: Share<'a>,
    bytes: AtomicUsize,
}

/// A part of a response. It counts until h2 has sent or dropped it.
pub(super) struct Chunk<'a> {
    bytes: Bytes,
    pub(super) cost: usize,
    /// Closes a channel together with the other chunks of its response.
    pub(super) queued: Option<Arc<oneshot::Sender<()>>>,
    total: &'a AtomicUsize,
}

impl<'a> Unsent<'a> {
    pub(super) fn new(pool: &'a Pool) -> Unsent<'a> {
        Unsent { pool, share: pool.unsent.share(), bytes: AtomicUsize::new(0) }
    }

    /// Counts a part of a response. Returns `None` if there is no memory for it, so that its call must end.
    pub(super) fn add(&self, bytes: Bytes) -> Option<Chunk<'_>> {
        let cost = bytes.len() + OVERHEAD;
        let (before, chunk) =
            (self.bytes.fetch_add(cost, Relaxed), Chunk { bytes, cost, queued: None, total: &self.bytes });
        if before >= ALLOWANCE && !self.share.has_room(before) {
            self.pool.drop_response();
            return None;
        }
        Some(chunk)
    }

    /// See [`Share::report`].
    pub(super) fn report(&self) {
        self.share.report(self.bytes.load(Relaxed));
    }
}

impl Drop for Chunk<'_> {
    fn drop(&mut self) {
        self.total.fetch_sub(self.cost, Relaxed);
    }
}

impl Buf for Chunk<'_> {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
    }
}
