//! The parameters of the simulated machines and links.

pub(super) const MICROSECOND: u64 = 1_000;
pub(super) const MILLISECOND: u64 = 1_000_000;
pub(super) const SECOND: u64 = 1_000_000_000;
pub(super) const TICK: u64 = 100 * MILLISECOND;
/// The mean time of a sync, which varies by a tenth.
pub(super) const SYNC: u64 = MILLISECOND;
/// The time to read a page of a cold log.
pub(super) const FETCH: u64 = MILLISECOND;
/// The time to send a byte at 1 Gbit/s.
pub(super) const BYTE: u64 = 8;

/// How the messages for one peer share their link.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Streams {
    One,
    /// Messages of up to 1 KiB have a stream and a queue of their own.
    Two,
    /// Up to 100 messages take turns, as with HTTP/2 or QUIC.
    PerMessage,
}

/// How a node keeps its log. Only raft-core runs with the last two.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Log {
    InMemory,
    /// Entries are read in the background, so many at a time.
    Cold {
        page_entries: u64,
    },
    /// The log is compacted all the time, and a snapshot takes longer than its margin lasts.
    Compacted,
}

/// The length of a tick, and the settings that count in ticks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Timing {
    pub(super) tick: u64,
    pub election_ticks: u32,
    pub heartbeat_ticks: u32,
}

pub(super) const DEFAULT_TIMING: Timing = Timing { tick: TICK, election_ticks: 10, heartbeat_ticks: 1 };

impl Timing {
    pub(super) fn timeout(self) -> u64 {
        self.tick * u64::from(self.election_ticks)
    }

    /// Returns the time of so many thousandths of an election timeout.
    pub(super) fn per_mille(self, count: u64) -> u64 {
        self.timeout() / 1_000 * count
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Model {
    pub voters: usize,
    pub timing: Timing,
    pub(super) round_trip: u64,
    /// The width of the range of one-way delays.
    pub(super) jitter: u64,
    /// Whether jitter lets messages overtake each other.
    pub(super) reorders: bool,
    pub(super) lost_percent: u64,
    /// The messages that may wait for each peer. Further ones are dropped, and reported to the node.
    pub(super) queue: usize,
    /// Whether the loop waits for each sync.
    pub(super) blocks: bool,
    pub(super) command_bytes: u64,
    pub max_message_bytes: u64,
    /// The time to send a byte.
    pub(super) byte: u64,
    pub(super) streams: Streams,
    pub(super) log: Log,
    /// Whether raft-core's nodes set `commit_on_followers`.
    pub(super) precommits: bool,
}

pub(super) const CENTRE: Model = Model {
    voters: 3,
    timing: DEFAULT_TIMING,
    round_trip: 500 * MICROSECOND,
    jitter: 50 * MICROSECOND,
    reorders: false,
    lost_percent: 0,
    queue: 4_096,
    blocks: false,
    command_bytes: 100,
    max_message_bytes: 1 << 20,
    byte: BYTE,
    streams: Streams::One,
    log: Log::InMemory,
    precommits: false,
};
pub(super) const ZONES: Model = Model { round_trip: 2 * MILLISECOND, jitter: 200 * MICROSECOND, ..CENTRE };
pub(super) const REGIONS: Model = Model { round_trip: 70 * MILLISECOND, jitter: MILLISECOND, ..CENTRE };

impl Model {
    /// Returns the time that the leader's link needs to send so many bytes to each follower.
    pub(super) fn time_to_send(self, bytes: u64) -> u64 {
        bytes * self.byte * (self.voters as u64 - 1)
    }

    /// Returns the time of so many one-way delays and syncs.
    pub(super) fn time_of(self, delays: u64, syncs: u64) -> u64 {
        delays * self.round_trip / 2 + syncs * SYNC
    }
}
