//! The timer of a request that waits for its reply.
//!
//! The pause grows with the size, which counts double after each repetition. So a small request gets many
//! quick attempts, and a large one feeds no jam.

/// The ticks before the first repetition of a small request. The first tick may come at once.
const FIRST_PAUSE: u64 = 2;
/// The size for which each pause grows by a tick.
const BYTES_PER_TICK: u64 = 64 << 10;
const HEADER_BYTES: u64 = 64;
/// The longest pause, as a multiple of the first.
const MAX_GROWTH: u64 = 8;
const MAX_REPETITIONS: u32 = 20;

/// All times are in ticks.
pub(super) struct Backoff {
    bytes: u64,
    /// The time since the link has last shown that the request may merely be queued.
    waited: u64,
    due: u64,
    repetitions: u32,
}

impl Backoff {
    pub(super) fn new(bytes: usize) -> Backoff {
        let mut backoff = Backoff { bytes: bytes as u64 + HEADER_BYTES, waited: 0, due: 0, repetitions: 0 };
        backoff.restart();
        backoff
    }

    pub(super) fn restart(&mut self) {
        self.waited = 0;
        self.due = self.pause();
    }

    /// Counts a tick. Returns whether to repeat the request now.
    pub(super) fn tick(&mut self, may_repeat: bool) -> bool {
        self.waited += 1;
        let repeats = may_repeat && self.waited >= self.due;
        if repeats {
            self.repetitions = self.repetitions.saturating_add(1);
            self.due = self.waited + self.pause();
        }
        repeats
    }

    /// Returns whether to ask in this tick if the request is lost, because its repetition is due.
    pub(super) fn needs_probe(&self) -> bool {
        self.waited.checked_sub(self.due).is_some_and(|late| late.is_multiple_of(FIRST_PAUSE))
    }

    pub(super) fn has_repeated(&self) -> bool {
        self.repetitions > 0
    }

    pub(super) fn is_futile(&self) -> bool {
        self.repetitions > MAX_REPETITIONS
    }

    /// Returns whether the reply is late by this time.
    pub(super) fn is_late(&self, by: u64) -> bool {
        self.waited >= pause_for(self.bytes) + by
    }

    fn pause(&self) -> u64 {
        pause_for(self.bytes << self.repetitions.min(MAX_REPETITIONS)).min(MAX_GROWTH * pause_for(self.bytes))
    }
}

fn pause_for(bytes: u64) -> u64 {
    FIRST_PAUSE + bytes / BYTES_PER_TICK
}
