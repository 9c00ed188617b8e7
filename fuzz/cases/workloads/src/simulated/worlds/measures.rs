//! What users pay in a world.

use std::fmt;
use std::str::FromStr;

use super::draw::World;
use crate::simulated::model::{MILLISECOND, TICK, Timing};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Phase {
    Before,
    /// From the start of the disturbance until a few seconds after its end.
    During,
    After,
}

pub(super) const PHASES: [Phase; 3] = [Phase::Before, Phase::During, Phase::After];

/// A cost in one phase. Less is better. Times are in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Measure {
    /// The writes that were refused for lack of a leader, or have an unknown outcome.
    FailedWrites,
    /// Those of them that a leader had accepted.
    UnknownWrites,
    /// The longest time between two successful writes, and the sum of those that are no ordinary gap.
    LongestPause,
    PausedTime,
    /// The time from the end of the disturbance until all running nodes have applied a later write.
    CatchUpTime,
    /// The mean time from the first node that applies an entry to the last.
    ApplyLag,
    WriteP99,
    ReadP99,
    /// The bytes sent for each follower and each hundred bytes committed.
    BytesSent,
    StorageReads,
    Elections,
}

pub(super) const MEASURES: [Measure; 11] = [
    Measure::FailedWrites,
    Measure::UnknownWrites,
    Measure::LongestPause,
    Measure::PausedTime,
    Measure::CatchUpTime,
    Measure::ApplyLag,
    Measure::WriteP99,
    Measure::ReadP99,
    Measure::BytesSent,
    Measure::StorageReads,
    Measure::Elections,
];

impl Measure {
    /// Returns the amount that no user would notice, or that the moment of a tick decides.
    pub(super) fn slack(self, phase: Phase, world: &World) -> u64 {
        let occurrences = if phase == Phase::During { world.count } else { 1 };
        let Timing { tick, heartbeat_ticks, .. } = world.model.timing;
        let heartbeat = (tick * u64::from(heartbeat_ticks)).max(TICK);
        let time = heartbeat * 3 / 2 + 2 * world.model.round_trip;
        let gap = time + 2 * world.interval;
        match self {
            Measure::FailedWrites | Measure::UnknownWrites => occurrences * gap / world.interval,
            Measure::LongestPause | Measure::CatchUpTime | Measure::ApplyLag => gap / MILLISECOND,
            Measure::PausedTime => 2 * occurrences * gap / MILLISECOND,
            Measure::WriteP99 | Measure::ReadP99 => time / MILLISECOND,
            Measure::BytesSent => 50,
            Measure::StorageReads => 100 * occurrences,
            Measure::Elections => u64::from(phase == Phase::During),
        }
    }

    /// Returns the smallest difference that counts in a pair of trials.
    pub(super) fn resolution(self) -> u64 {
        match self {
            Measure::FailedWrites | Measure::UnknownWrites => 2,
            Measure::LongestPause
            | Measure::PausedTime
            | Measure::CatchUpTime
            | Measure::ApplyLag
            | Measure::WriteP99
            | Measure::ReadP99 => 20,
            Measure::BytesSent | Measure::StorageReads => 10,
            Measure::Elections => 1,
        }
    }
}

/// All measures of a trial. Its text form carries them from one build to another.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Costs([[u64; MEASURES.len()]; PHASES.len()]);

impl Costs {
    /// The costs of a cluster that doesn't recover.
    pub(super) const JAMMED: Costs = Costs([[1 << 40; MEASURES.len()]; PHASES.len()]);

    pub(super) fn get(&self, phase: Phase, measure: Measure) -> u64 {
        self.0[phase as usize][measure as usize]
    }

    pub(super) fn set(&mut self, phase: Phase, measure: Measure, value: u64) {
        self.0[phase as usize][measure as usize] = value;
    }
}

impl fmt::Display for Costs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.as_flattened().iter().try_for_each(|value| write!(f, "{value} "))
    }
}

impl FromStr for Costs {
    type Err = String;

    fn from_str(text: &str) -> Result<Costs, String> {
        let (mut costs, mut words) = (Costs::default(), text.split_whitespace());
        for value in costs.0.as_flattened_mut() {
            *value =
                words.next().and_then(|word| word.parse().ok()).ok_or(format!("`{text}` lacks a number"))?;
        }
        Ok(costs)
    }
}
