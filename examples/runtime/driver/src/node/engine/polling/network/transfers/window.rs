//! The chunks of a snapshot that are read and not yet acknowledged.
//!
//! The window is what the link has been seen to deliver in one round trip and a third of an election timeout.
//! So a transfer fills a long link, and delays no heartbeat for long on a slow one. After a timeout, it
//! continues with the first chunk that has no receipt.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

/// The largest window, in bytes.
pub(super) const MAX_WINDOW: usize = 16 << 20;
/// The number of chunks in a window, unless they would be too small or too large.
const CHUNKS: usize = 8;

/// The settings of all transfers.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) min_chunk: usize,
    pub(super) max_chunk: usize,
    pub(super) election_timeout: Duration,
}

struct Piece {
    offset: u64,
    bytes: Bytes,
    /// The time at which it was first sent, and the bytes in flight with it.
    sent: Option<(Duration, usize)>,
    is_repeated: bool,
}

impl Piece {
    fn end(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }
}

pub(super) struct Window {
    limits: Limits,
    pieces: VecDeque<Piece>,
    /// The number of pieces that count as in flight.
    in_flight: usize,
    acknowledged: u64,
    size: usize,
    round_trip: Option<Duration>,
    /// The time since which the first piece has been waiting for its receipt.
    waits_since: Duration,
}

impl Window {
    pub(super) fn new(limits: Limits) -> Window {
        Window {
            limits,
            pieces: VecDeque::new(),
            in_flight: 0,
            acknowledged: 0,
            size: limits.min_chunk,
            round_trip: None,
            waits_since: Duration::ZERO,
        }
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Returns the length of the first chunk without a receipt.
    pub(super) fn first_len(&self) -> usize {
        self.pieces.front().map_or(0, |piece| piece.bytes.len())
    }

    fn chunk_len(&self) -> usize {
        let len = self.size / CHUNKS;
        len.clamp(self.limits.min_chunk, self.limits.max_chunk)
    }

    /// Returns the offset and the length of the next part to read, if there is room for one.
    pub(super) fn wanted(&self) -> Option<(u64, usize)> {
        let end = self.pieces.back().map_or(self.acknowledged, Piece::end);
        let chunks = self.size.saturating_sub((end - self.acknowledged) as usize) / self.chunk_len();
        (chunks > 0).then_some((end, chunks * self.chunk_len()))
    }

    pub(super) fn on_read(&mut self, mut offset: u64, mut bytes: Bytes) {
        while !bytes.is_empty() {
            let bytes = bytes.split_to(self.chunk_len().min(bytes.len()));
            let piece = Piece { offset, bytes, sent: None, is_repeated: false };
            offset = piece.end();
            if offset > self.acknowledged {
                self.pieces.push_back(piece);
            }
        }
    }

    /// Returns the next chunk to send, with its offset.
    pub(super) fn next(&mut self, now: Duration) -> Option<(u64, Bytes)> {
        let piece = self.pieces.get_mut(self.in_flight)?;
        let bytes = (piece.end() - self.acknowledged) as usize;
        if self.in_flight == 0 {
            self.waits_since = now;
        } else if bytes > self.size {
            return None;
        }
        self.in_flight += 1;
        piece.is_repeated = piece.sent.is_some();
        piece.sent.get_or_insert((now, bytes));
        Some((piece.offset, piece.bytes.clone()))
    }

    /// Notes that the peer has the file up to this offset.
    pub(super) fn on_receipt(&mut self, stored: u64, now: Duration) {
        self.acknowledged = self.acknowledged.max(stored);
        while self.pieces.front().is_some_and(|piece| piece.end() <= stored)
            && let Some(piece) = self.pieces.pop_front()
        {
            self.in_flight = self.in_flight.saturating_sub(1);
            self.waits_since = now;
            let size = match piece.sent {
                Some((at, bytes)) if !piece.is_repeated => self.measure(bytes, now - at),
                // The receipt may be that of either copy.
                _ => self.size + piece.bytes.len(),
            };
            self.size = size.clamp(self.limits.min_chunk, MAX_WINDOW);
        }
    }

    /// Returns the window for a link that has delivered these bytes in this time.
    fn measure(&mut self, bytes: usize, took: Duration) -> usize {
        let round_trip = self.round_trip.unwrap_or(took).min(took);
        self.round_trip = Some(round_trip);
        let allowed = round_trip.saturating_add(round_trip.max(self.limits.election_timeout / 3));
        (bytes as f64 * allowed.div_duration_f64(took)) as usize
    }

    /// Counts all chunks as lost if no receipt has come for too long. Returns whether it does.
    pub(super) fn times_out(&mut self, now: Duration) -> bool {
        let patience = self.limits.election_timeout.saturating_add(2 * self.round_trip.unwrap_or_default());
        let is_late = self.in_flight > 0 && now - self.waits_since >= patience;
        if is_late {
            self.in_flight = 0;
            self.size = self.limits.min_chunk;
        }
        is_late
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends a file over a link without loss. Returns the used part of its bandwidth, and its longest queue.
    fn send(size: u64, megabits: f64, round_trip: Duration) -> (f64, Duration) {
        let limits =
            Limits { min_chunk: 64 << 10, max_chunk: 1 << 20, election_timeout: Duration::from_secs(1) };
        let (mut window, file) = (Window::new(limits), Bytes::from(vec![0; MAX_WINDOW]));
        let time = |bytes: u64| Duration::from_secs_f64(bytes as f64 * 8e-6 / megabits);
        let ([mut now, mut free_at, mut queue], mut receipts) = ([Duration::ZERO; 3], VecDeque::new());
        while window.acknowledged() < size {
            if let Some((offset, len)) = window.wanted() {
                window.on_read(offset, file.slice(..len.min((size - offset) as usize)));
            }
            while let Some((offset, bytes)) = window.next(now) {
                free_at = free_at.max(now) + time(bytes.len() as u64);
                queue = queue.max(free_at - now);
                receipts.push_back((free_at + round_trip, offset + bytes.len() as u64));
            }
            let (at, stored) = receipts.pop_front().unwrap();
            now = at;
            assert!(!window.times_out(now));
            window.on_receipt(stored, now);
        }
        (time(size).div_duration_f64(now), queue)
    }

    #[test]
    fn a_transfer_fills_its_link_and_queues_less_than_an_election_timeout() {
        for (megabits, millis) in [(1_000.0, 0), (1_000.0, 70), (100.0, 70), (100.0, 300), (2.0, 70)] {
            let (used, queue) = send(200_000_000, megabits, Duration::from_millis(millis));
            assert!(
                used > 0.8 && queue.as_millis() < 700,
                "{megabits} Mbit/s, {millis} ms: {used}, {queue:?}"
            );
        }
    }
}
