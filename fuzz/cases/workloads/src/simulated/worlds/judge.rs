//! Decides whether a cost is clearly higher than another.
//!
//! One trial only raises a suspicion, because elections are a matter of luck. The verdict then compares a
//! lucky one of nine trials with an unlucky one of the other side.

use std::fmt;

use super::draw::World;
use super::measures::{Costs, MEASURES, Measure, PHASES, Phase};
use super::trial;
use crate::simulated::percentile::percentile;
use crate::simulated::replica::Replica;

const TRIALS: u64 = 9;
/// The numbers of trials that a comparison tries in turn. Three dismiss most suspicions.
const STEPS: [u64; 3] = [1, 3, TRIALS];
/// The percentiles of the trials that count for the accused side, and for the other.
const LUCKY: usize = 25;
const UNLUCKY: usize = 75;

/// A cost that is over twice as high as another, plus the measure's slack.
#[derive(Clone, Copy, Debug)]
pub(super) struct Excess {
    pub(super) phase: Phase,
    pub(super) measure: Measure,
    pub(super) own: u64,
    pub(super) other: u64,
    slack: u64,
}

impl Excess {
    /// Returns how many times as high it is. Half of the slack counts for the other side, so this exceeds 2.
    pub(super) fn ratio(&self) -> f64 {
        self.own as f64 / (self.other as f64 + self.slack.max(1) as f64 / 2.0)
    }
}

impl fmt::Display for Excess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?} is {}, against {}", self.phase, self.measure, self.own, self.other)
    }
}

/// The trials of one library in one world, which run when they are first needed.
pub struct Trials<'a> {
    run: Box<dyn Fn(u64) -> Costs + 'a>,
    done: Vec<Costs>,
}

impl<'a> Trials<'a> {
    /// Returns `None` if `run` does, because the library can't run in the world.
    pub(super) fn new(run: impl Fn(u64) -> Option<Costs> + 'a) -> Option<Trials<'a>> {
        let done = vec![run(0)?];
        Some(Trials { run: Box::new(move |number| run(number).unwrap()), done })
    }

    pub fn of<R: Replica>(world: World) -> Trials<'a> {
        Trials { run: Box::new(move |number| trial::run::<R>(world, number)), done: Vec::new() }
    }

    pub(super) fn first(&mut self, count: u64) -> &[Costs] {
        for number in self.done.len() as u64..count {
            self.done.push((self.run)(number));
        }
        &self.done[..count as usize]
    }
}

/// Compares phases, each given as the accused one and the other.
fn excesses(world: &World, own: &[Costs], other: &[Costs], phases: &[(Phase, Phase)]) -> Vec<Excess> {
    let mut found = Vec::new();
    for &(phase, compared) in phases {
        for measure in MEASURES {
            let own = percentile(own.iter().map(|it| it.get(phase, measure)), LUCKY);
            let other = percentile(other.iter().map(|it| it.get(compared, measure)), UNLUCKY);
            let slack = measure.slack(phase, world);
            if own > 2 * other + slack {
                found.push(Excess { phase, measure, own, other, slack });
            }
        }
    }
    found
}

pub(super) fn describe(found: &[Excess]) -> String {
    Vec::from_iter(found.iter().map(Excess::to_string)).join("; ")
}

/// Describes the costs that the disturbance has raised for good, if there are any.
pub fn trace(world: &World, own: &mut Trials<'_>) -> Option<String> {
    let mut found = Vec::new();
    for count in [1, TRIALS] {
        let trials = own.first(count);
        if trials.contains(&Costs::JAMMED) {
            return Some("the cluster doesn't recover".to_owned());
        }
        found = excesses(world, trials, trials, &[(Phase::After, Phase::Before)]);
        found.first()?;
    }
    Some(format!("a trace remains: {}", describe(&found)))
}

/// Returns whether a world ends clearly worse than with another library. So a trace that both sides have on
/// some trials, or that is just above the limit on one side, doesn't pass for a new one.
pub(super) fn ends_worse(world: &World, own: &mut Trials<'_>, other: &mut Trials<'_>) -> bool {
    let phases = [(Phase::After, Phase::After)];
    STEPS.into_iter().all(|count| !excesses(world, own.first(count), other.first(count), &phases).is_empty())
}

/// Returns the costs that are clearly higher than another library's. A library that fails clearly more
/// writes has less work, so its other costs don't compare. One that pauses clearly longer writes to its
/// storage in fewer batches, each of which is read back once.
pub(super) fn regressions(world: &World, own: &mut Trials<'_>, other: &mut Trials<'_>) -> Vec<Excess> {
    let mut found = Vec::new();
    for count in STEPS {
        let (own, other) = (own.first(count), other.first(count));
        let phases = PHASES.map(|phase| (phase, phase));
        let gains = excesses(world, other, own, &phases);
        found = excesses(world, own, other, &phases);
        let gains_in = |phase, measure| gains.iter().any(|it| (it.phase, it.measure) == (phase, measure));
        found.retain(|it| !gains_in(it.phase, Measure::FailedWrites));
        found.retain(|it| it.measure != Measure::StorageReads || !gains_in(it.phase, Measure::PausedTime));
        if found.is_empty() {
            break;
        }
    }
    found
}
