//! Draws a network, a steady load that it can carry, and a disturbance.

use std::fmt;

use fastrand::Rng;

use crate::simulated::model::{BYTE, CENTRE, Log, MILLISECOND, Model, SECOND, Streams};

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
    /// A twentieth of all messages is lost.
    Loss,
    /// Messages pass each other by up to a round trip.
    Reordering,
    /// The links have a tenth of their bandwidth.
    Squeeze,
    /// The load is five times as high.
    Burst,
}

#[derive(Clone, Copy)]
pub(crate) struct World {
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
    /// The size of a command that is in flight at the start of each disturbance, or zero.
    pub(super) large_bytes: u64,
}

impl World {
    pub(crate) fn draw(seed: u64) -> World {
        use Disturbance::{
            Broken, Burst, Crash, Dark, Deaf, Delay, Down, Loss, Mute, Reordering, Reset, Squeeze,
        };

        let mut rng = Rng::with_seed(seed);
        let all =
            [Broken, Reset, Reset, Deaf, Mute, Dark, Down, Crash, Delay, Loss, Reordering, Squeeze, Burst];
        let disturbance = rng.choice(all).unwrap();
        let length = MILLISECOND
            * match disturbance {
                Reset | Crash => 0,
                Down if rng.bool() => rng.u64(2_000..20_000),
                Broken | Deaf | Mute | Dark | Down | Delay | Loss | Reordering | Squeeze | Burst => {
                    rng.u64(100..2_000)
                }
            };
        let recurs = disturbance != Crash && length < 2 * SECOND && rng.u8(..3) == 0;
        let count = if recurs { rng.u64(4..=8) } else { 1 };
        let period = length + rng.u64(2_000..5_000) * MILLISECOND;

        // Only short worlds with few voters have many writes, because those take long to simulate.
        let is_busy = count == 1 && length < 2 * SECOND && rng.u8(..5) == 0;
        let model = draw_model(&mut rng, is_busy);
        let wanted = if is_busy { 1 } else { rng.choice([10, 20, 50, 100]).unwrap() } * MILLISECOND;
        // The writes take at most half of the leader's link, and a quarter of a window of 256 messages and
        // 64 MiB.
        let per_byte = model.byte * (model.voters as u64 - 1);
        let per_message = (model.max_message_bytes / model.command_bytes).max(1);
        let per_round_trip = (64 * per_message).min((16 << 20) / model.command_bytes);
        let interval = wanted.max(2 * model.command_bytes * per_byte).max(model.round_trip / per_round_trip);
        // The guide demands that a message crosses the link well within an election timeout.
        let large_bytes =
            if rng.u8(..4) == 0 { (1 << rng.u32(20..=25)).min(SECOND * 6 / 10 / per_byte) } else { 0 };
        let hits_leader = rng.bool();
        let log = match rng.u8(..10) {
            0 => Log::Cold { page_entries: (1 << 20) / model.command_bytes },
            1 => Log::Compacted,
            _ => Log::InMemory,
        };
        World {
            seed,
            model: Model { log, ..model },
            interval,
            disturbance,
            hits_leader,
            length,
            count,
            period,
            large_bytes,
        }
    }

    /// Returns whether a round trip takes four times as long as the guide advises, or more.
    pub(super) fn is_slow(&self) -> bool {
        self.model.round_trip >= 400 * MILLISECOND
    }

    /// Returns the time from the start of the first disturbance to the end of the last.
    pub(super) fn span(&self) -> u64 {
        (self.count - 1) * self.period + self.length
    }
}

fn draw_model(rng: &mut Rng, is_busy: bool) -> Model {
    let round_trip = match rng.u8(..8) {
        0 => rng.u64(100..800) * MILLISECOND,
        _ => rng.choice([1, 4, 20, 60, 140]).unwrap() * MILLISECOND / 2,
    };
    let reorders = rng.u8(..4) == 0;
    Model {
        voters: if is_busy { 3 } else { rng.choice([3, 3, 5, 7]).unwrap() },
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

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let World { model, disturbance, count, large_bytes, .. } = *self;
        let Model { voters, streams, queue, command_bytes, max_message_bytes, .. } = model;
        let target = if self.hits_leader { "leader" } else { "follower" };
        write!(f, "{disturbance:?} ({target}) for {} ms", self.length / MILLISECOND)?;
        if count > 1 {
            write!(f, " × {count} every {} ms", self.period / MILLISECOND)?;
        }
        if large_bytes > 0 {
            write!(f, " behind {} KiB", large_bytes >> 10)?;
        }
        let round_trip = model.round_trip as f64 / MILLISECOND as f64;
        let order = if model.reorders { " reordered" } else { "" };
        write!(f, ", {voters} voters, {round_trip} ms{order}, {} Mbit/s, ", 1_000 * BYTE / model.byte)?;
        write!(
            f,
            "{streams:?}, queue {queue} × {max_message_bytes} B, {}/s × {command_bytes} B",
            SECOND / self.interval
        )?;
        match model.log {
            Log::InMemory => Ok(()),
            Log::Cold { .. } => f.write_str(", a cold log"),
            Log::Compacted => f.write_str(", slow snapshots"),
        }
    }
}
