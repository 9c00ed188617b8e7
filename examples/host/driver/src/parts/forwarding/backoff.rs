//! The timer of a request that waits for its reply.

/// The ticks before the first repetition of a small request. The first tick may come at once.
const FIRST_PAUSE: u64 = 2;
/// The size for which each pause grows by a tick.
const BYTES_PER_TICK: usize = 64 << 10;
const MAX_DOUBLINGS: u32 = 3;
const MAX_REPETITIONS: u32 = 12;

/// All times are in ticks.
pub(super) struct Backoff {
    first_pause: u64,
    /// The time since the link has last shown that the request may merely be queued.
    waited: u64,
    due: u64,
    repetitions: u32,
}

impl Backoff {
    pub(super) fn new(bytes: usize) -> Backoff {
        let first_pause = FIRST_PAUSE + (bytes / BYTES_PER_TICK) as u64;
        Backoff { first_pause, waited: 0, due: first_pause, repetitions: 0 }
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

    pub(super) fn has_repeated(&self) -> bool {
        self.repetitions > 0
    }

    pub(super) fn is_futile(&self) -> bool {
        self.repetitions > MAX_REPETITIONS
    }

    /// Returns whether the reply is late by this time.
    pub(super) fn is_late(&self, by: u64) -> bool {
        self.waited >= self.first_pause + by
    }

    fn pause(&self) -> u64 {
        self.first_pause << self.repetitions.min(MAX_DOUBLINGS)
    }
}
