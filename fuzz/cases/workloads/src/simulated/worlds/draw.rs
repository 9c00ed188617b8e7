//! Draws a network, a steady load that it can carry, and a disturbance.

use std::fmt;

use fastrand::Rng;

use crate::simulated::model::{
    BYTE, CENTRE, DEFAULT_TIMING, Log, MILLISECOND, Model, SECOND, Streams, Timing,
};
use crate::simulated::replica::Feature;

/// The size of the largest command.
const MAX_COMMAND_BYTES: u64 = 32 << 20;
/// The number of commands in an import.
pub(super) const IMPORT_COMMANDS: u64 = 16;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Disturbance {
    /// The connections of one node are broken.
    Broken,
    /// The connections of one node lose what they hold, and are replaced at once.
    Reset,
    /// One node receives nothing, sends nothing, or both. No loss is reported.
    Deaf,
    Mute,
    Dark,
    /// One node stops, and returns with its storage.
    Down,
    /// One node stops for good.
    Crash,
    /// All messages are held back.
    Delay,
    /// The messages to the leader are held back, or those of one follower.
    LateReplies,
    /// A twentieth of all messages is lost.
    Loss,
    /// Messages pass each other by up to a round trip.
    Reordering,
    /// The links have a tenth of their bandwidth.
    Squeeze,
    /// The load is five times as high.
    Burst,
    /// The entries for one follower are paused.
    Pause,
    /// The leader hands over to a follower.
    Transfer,
    /// One voter becomes a learner, or is removed. Afterwards it becomes a voter again.
    Demotion,
    Removal,
}

/// The large commands that the clients write besides the usual ones, each with its size.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Bulk {
    None,
    /// One is in flight at the start of each disturbance.
    Single(u64),
    /// [`IMPORT_COMMANDS`] are in flight then. The clients wait for as long as the link needs for them.
    Import(u64),
    /// They come all the time and take half of the link, which small messages share on other streams.
    Regular(u64),
}

#[derive(Clone, Copy)]
pub struct World {
    pub(super) seed: u64,
    pub(super) model: Model,
    /// The mean time between two writes.
    pub(super) interval: u64,
    pub(super) disturbance: Disturbance,
    /// Whether a disturbance of one node hits the first leader. It stays with that machine when it recurs.
    pub(super) hits_leader: bool,
    pub(super) length: u64,
    /// How often the disturbance occurs, and the time from one start to the next.
    pub(super) count: u64,
    pub(super) period: u64,
    pub(super) bulk: Bulk,
}

impl World {
    pub fn draw(seed: u64) -> World {
        use Disturbance::{
            Broken, Burst, Crash, Dark, Deaf, Delay, Demotion, Down, LateReplies, Loss, Mute, Pause, Removal,
            Reordering, Reset, Squeeze, Transfer,
        };

        let mut rng = Rng::with_seed(seed);
        let faults = [Broken, Reset, Reset, Deaf, Mute, Dark, Down, Crash, Loss];
        let slowness = [Delay, LateReplies, LateReplies, Reordering, Squeeze, Burst];
        let operations = [Pause, Transfer, Transfer, if rng.bool() { Demotion } else { Removal }];
        let disturbance = rng.choice([&faults[..], &slowness, &operations].concat()).unwrap();
        let timing = draw_timing(&mut rng, disturbance);
        let length = timing.per_mille(match disturbance {
            Reset | Crash | Transfer => 0,
            Down | Pause if rng.bool() => rng.u64(2_000..20_000),
            Deaf | Mute | Dark if rng.u8(..3) == 0 => rng.u64(2_000..10_000),
            // A longer silence ends the leader's term, as `Delay` does.
            LateReplies => rng.u64(100..900),
            Broken | Deaf | Mute | Dark | Down | Delay | Loss | Reordering | Squeeze | Burst | Pause
            | Demotion | Removal => rng.u64(100..2_000),
        });
        let is_short = length < 2 * timing.timeout();
        let recurs = disturbance != Crash && is_short && rng.u8(..3) == 0;
        let count = if recurs { rng.u64(4..=8) } else { 1 };
        let period = length + timing.per_mille(rng.u64(2_000..5_000));

        // Only short worlds with few voters have many writes, because those take long to simulate.
        let is_brief = count == 1 && is_short && timing.timeout() <= 2 * SECOND;
        let is_busy = is_brief && rng.u8(..5) == 0;
        let mut model = draw_model(&mut rng, timing, is_busy);
        let mut wanted = if is_busy { 1 } else { rng.choice([10, 20, 50, 100]).unwrap() } * MILLISECOND;
        // The leader's window matters only if a round trip of messages is about as much as the queue holds.
        if is_brief && rng.u8(..16) == 0 {
            let (round_trip, max_message_bytes) = (rng.u64(60..100) * MILLISECOND, 4 << 10);
            model =
                Model { voters: 3, round_trip, queue: 32, command_bytes: 4_000, max_message_bytes, ..model };
            wanted = round_trip / rng.u64(16..32);
        }
        // Precommits matter where a round trip is long.
        if !is_busy && rng.u8(..5) == 0 {
            (model.precommits, model.round_trip) = (true, model.round_trip.max(30 * MILLISECOND));
        }
        let bulk = draw_bulk(&mut rng, &mut model, disturbance);
        // The writes take at most half of the leader's link, and a quarter of a window of 256 messages and
        // 64 MiB.
        let per_message = (model.max_message_bytes / model.command_bytes).max(1);
        let per_round_trip = (64 * per_message).min((16 << 20) / model.command_bytes);
        let interval =
            wanted.max(2 * model.time_to_send(model.command_bytes)).max(model.round_trip / per_round_trip);
        let hits_leader = match disturbance {
            Pause => false,
            Transfer => true,
            Broken | Reset | Deaf | Mute | Dark | Down | Crash | Delay | LateReplies | Loss | Reordering
            | Squeeze | Burst | Demotion | Removal => rng.bool(),
        };
        model.log = match rng.u8(..10) {
            0 => Log::Cold { page_entries: (1 << 20) / model.command_bytes },
            1 => Log::Compacted,
            _ => Log::InMemory,
        };
        World { seed, model, interval, disturbance, hits_leader, length, count, period, bulk }
    }

    /// Returns whether a round trip takes four times as long as the guide advises, or more.
    pub(super) fn is_slow(&self) -> bool {
        self.model.round_trip >= self.model.timing.per_mille(400)
    }

    /// Returns whether the disturbance ends within two election timeouts.
    pub(super) fn is_short(&self) -> bool {
        self.length < 2 * self.model.timing.timeout()
    }

    /// Returns whether appends of 256 KiB or more are usual, or in flight during the disturbance.
    pub(super) fn has_large_appends(&self) -> bool {
        self.bulk != Bulk::None || self.model.command_bytes >= 256 << 10
    }

    /// Returns the time from the start of the first disturbance to the end of the last.
    pub(super) fn span(&self) -> u64 {
        (self.count - 1) * self.period + self.length
    }

    /// Returns the size of the regular large commands, and the time from one to the next.
    pub(super) fn regular(&self) -> Option<(u64, u64)> {
        let Bulk::Regular(bytes) = self.bulk else { return None };
        Some((bytes, 2 * self.model.time_to_send(bytes)))
    }

    /// Returns the features without which a library can't run in this world.
    pub(super) fn needs(&self) -> impl Iterator<Item = Feature> {
        use Disturbance::{Demotion, Pause, Removal};

        let all = [
            (self.model.log != Log::InMemory).then_some(Feature::SlowStorage),
            matches!(self.bulk, Bulk::Import(_) | Bulk::Regular(_)).then_some(Feature::EarlyAppends),
            self.model.precommits.then_some(Feature::Precommits),
            (self.disturbance == Pause).then_some(Feature::Pauses),
            matches!(self.disturbance, Demotion | Removal).then_some(Feature::MembershipChanges),
        ];
        all.into_iter().flatten()
    }
}

fn draw_timing(rng: &mut Rng, disturbance: Disturbance) -> Timing {
    // Operators raise the timeout where links are lossy.
    if disturbance == Disturbance::Loss && rng.bool() {
        return Timing { election_ticks: rng.choice([50, 100]).unwrap(), ..DEFAULT_TIMING };
    }
    if rng.bool() {
        return DEFAULT_TIMING;
    }
    let all = [(10, 100, 10), (20, 50, 1), (50, 10, 1), (100, 10, 3), (100, 20, 1)];
    let (milliseconds, election_ticks, heartbeat_ticks) = rng.choice(all).unwrap();
    Timing { tick: milliseconds * MILLISECOND, election_ticks, heartbeat_ticks }
}

fn draw_model(rng: &mut Rng, timing: Timing, is_busy: bool) -> Model {
    let round_trip = match rng.u8(..8) {
        0 => timing.per_mille(rng.u64(100..800)),
        _ => rng.choice([1, 4, 20, 60, 140]).unwrap() * MILLISECOND / 2,
    };
    let reorders = rng.u8(..4) == 0;
    Model {
        voters: if is_busy { 3 } else { rng.choice([3, 3, 5, 7]).unwrap() },
        timing,
        round_trip,
        jitter: (round_trip / 10).min(if reorders { 3 * MILLISECOND } else { MILLISECOND }),
        reorders,
        byte: BYTE * rng.choice([1, 3, 10]).unwrap(),
        streams: rng.choice([Streams::One, Streams::One, Streams::Two, Streams::PerMessage]).unwrap(),
        queue: rng.choice([32, 256, 4_096]).unwrap(),
        command_bytes: rng.choice([100, 100, 4_000, 60_000, 500_000]).unwrap(),
        max_message_bytes: rng.choice([4 << 10, 64 << 10, 1 << 20, 1 << 20]).unwrap(),
        ..CENTRE
    }
}

/// Draws the large commands, and gives the model the streams that they need. The guide demands that a message
/// crosses the link within an election timeout, and well within it if heartbeats wait behind it.
fn draw_bulk(rng: &mut Rng, model: &mut Model, disturbance: Disturbance) -> Bulk {
    let (timing, per_byte) = (model.timing, model.time_to_send(1));
    let bytes_in = |per_mille| timing.per_mille(per_mille) / per_byte;
    // Late replies mislead a leader only while much is in flight.
    let meets_import = disturbance == Disturbance::LateReplies && rng.bool();
    match if meets_import { 0 } else { rng.u8(..16) } {
        0 => {
            model.streams = rng.choice([Streams::Two, Streams::PerMessage, Streams::PerMessage]).unwrap();
            Bulk::Import(bytes_in(rng.u64(500..2_000)).min(2 * MAX_COMMAND_BYTES) / IMPORT_COMMANDS)
        }
        1..=2 => {
            model.streams = rng.choice([Streams::Two, Streams::Two, Streams::PerMessage]).unwrap();
            model.command_bytes = 100;
            Bulk::Regular(bytes_in(rng.u64(200..800)).min(MAX_COMMAND_BYTES))
        }
        3..=5 => Bulk::Single((MAX_COMMAND_BYTES >> rng.u32(..=5)).min(bytes_in(600))),
        _ => Bulk::None,
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let World { model, disturbance, count, bulk, .. } = *self;
        let Model { voters, streams, queue, command_bytes, max_message_bytes, .. } = model;
        let target = if self.hits_leader { "leader" } else { "follower" };
        write!(f, "{disturbance:?} ({target}) for {} ms", self.length / MILLISECOND)?;
        if count > 1 {
            write!(f, " × {count} every {} ms", self.period / MILLISECOND)?;
        }
        match bulk {
            Bulk::None => {}
            Bulk::Single(bytes) => write!(f, " behind {} KiB", bytes >> 10)?,
            Bulk::Import(bytes) => write!(f, " behind {IMPORT_COMMANDS} × {} KiB", bytes >> 10)?,
            Bulk::Regular(bytes) => write!(f, " among commands of {} KiB", bytes >> 10)?,
        }
        let Timing { tick, election_ticks, heartbeat_ticks } = model.timing;
        write!(f, ", {heartbeat_ticks} and {election_ticks} ticks of {} ms", tick / MILLISECOND)?;
        let round_trip = model.round_trip as f64 / MILLISECOND as f64;
        let order = if model.reorders { " reordered" } else { "" };
        write!(f, ", {voters} voters, {round_trip} ms{order}, {} Mbit/s, ", 1_000 * BYTE / model.byte)?;
        write!(
            f,
            "{streams:?}, queue {queue} × {max_message_bytes} B, {}/s × {command_bytes} B",
            SECOND / self.interval
        )?;
        if model.precommits {
            f.write_str(" through a follower")?;
        }
        match model.log {
            Log::InMemory => Ok(()),
            Log::Cold { .. } => f.write_str(", a cold log"),
            Log::Compacted => f.write_str(", slow snapshots"),
        }
    }
}
