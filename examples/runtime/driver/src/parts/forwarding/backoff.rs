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
    /// The time since the request or its last copy was sent.
    pub(super) age: u64,
}

impl Backoff {
    pub(super) fn new(bytes: usize) -> Backoff {
        let mut backoff =
            Backoff { bytes: bytes as u64 + HEADER_BYTES, waited: 0, due: 0, repetitions: 0, age: 0 };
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
        self.age += 1;
        let repeats = may_repeat && self.waited >= self.due;
        if repeats {
            self.repetitions = self.repetitions.saturating_add(1);
            self.due = self.waited + self.pause();
            self.age = 0;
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

/// The timer for the probes and copies that a group sends without evidence of a loss.
///
/// Many groups can share a link, where early probes would delay all replies, and so cause more probes. Each
/// new request would begin with a short pause, so this one belongs to the group. It follows the time of the
/// last reply, and doubles with each probe.
#[derive(Default)]
pub(super) struct Probing {
    /// The ticks for which requests have waited since the last reply or probe.
    waited: u64,
    pause: u64,
}

impl Probing {
    /// Counts a tick. Returns whether a probe is allowed.
    pub(super) fn tick(&mut self, is_waiting: bool, max_pause: u64) -> bool {
        self.waited = if is_waiting { self.waited + 1 } else { 0 };
        self.pause = self.pause.clamp(FIRST_PAUSE, max_pause.max(FIRST_PAUSE));
        self.waited >= self.pause
    }

    pub(super) fn on_probe(&mut self) {
        (self.waited, self.pause) = (0, self.pause.saturating_mul(2));
    }

    /// Notes the reply to a request of this age.
    pub(super) fn on_reply(&mut self, age: u64) {
        (self.waited, self.pause) = (0, 2 * age);
    }
}

fn pause_for(bytes: u64) -> u64 {
    FIRST_PAUSE + bytes / BYTES_PER_TICK
}
