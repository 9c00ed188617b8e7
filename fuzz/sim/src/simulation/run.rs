//! Runs a seed.

use std::panic::{AssertUnwindSafe, catch_unwind};

use fastrand::Rng;

use super::action::Action;
use super::driver::Driver;
use super::failure::{Failure, words_of};
use super::observe::{Moment, Record};
use super::report::{Options, Report};
use super::script::Schedule;
use super::setup;
use super::trail::Trail;
use super::world::World;
use crate::invariant::Invariant;
use crate::parts::{Own, Parts};
use crate::violation::{Check, Violation};

/// Runs a seed.
///
/// # Errors
/// Returns the first violation of an invariant. A panic counts as one. The same seed always fails in the same
/// way.
pub fn run(seed: u64, options: &Options) -> Result<Report, Box<Failure>> {
    run_with(seed, options, &Own)
}

/// Runs a seed on nodes made of a user's [`Parts`].
///
/// # Errors
/// As [`run`]. The failure has no trail if a second run of the seed succeeds, because the parts don't behave
/// deterministically.
pub fn run_with<P: Parts>(seed: u64, options: &Options, parts: &P) -> Result<Report, Box<Failure>> {
    attempt(seed, options, parts, Record::Nothing).map_err(|mut failure| {
        // Recording the trail is slow, so only a second run of a failed seed does it.
        match attempt(seed, options, parts, Record::Trail) {
            Err(failure) => failure,
            Ok(_) => {
                failure.violation.what.push_str(" (but a second run of the same seed succeeded)");
                failure
            }
        }
    })
}

/// Runs a seed, and calls `observer` after each event. The run is the same as that of [`run`].
///
/// # Errors
/// As [`run`], but the failure has neither a trail nor a schedule.
pub fn observe(
    seed: u64,
    options: &Options,
    observer: impl FnMut(&Moment<'_>) + 'static,
) -> Result<Report, Box<Failure>> {
    attempt(seed, options, &Own, Record::Observer(Box::new(observer)))
}

fn attempt<P: Parts>(
    seed: u64,
    options: &Options,
    parts: &P,
    record: Record<P>,
) -> Result<Report, Box<Failure>> {
    let _salt = raft_kit::parts::Salt::set(seed);
    let mut rng = Rng::with_seed(seed);
    let (mut world, plan) = setup::any_run(&mut rng, options, parts).map_err(|violation| {
        Box::new(Failure { seed, at: 0, violation: *violation, trail: Vec::new(), schedule: None })
    })?;
    match record {
        Record::Nothing => {}
        Record::Trail => world.trail = Some(Trail::default()),
        Record::Observer(observer) => world.observer = Some(observer),
    }
    let mut driver = Driver::new(rng, plan, world.nodes.len());
    let result = catch_unwind(AssertUnwindSafe(|| both_phases(&mut world, &mut driver, seed, options)));
    let violation = match result {
        Ok(Ok(())) => return Ok(finish(world, &mut driver)),
        Ok(Err(violation)) => *violation,
        Err(panic) => Violation { invariant: Invariant::NoPanic, what: words_of(&*panic) },
    };
    let trail = world.trail.as_ref().map_or(Vec::new(), Trail::lines);
    let schedule =
        world.trail.map(|trail| Schedule { seed, options: options.clone(), actions: trail.actions() });
    Err(Box::new(Failure { seed, at: world.now, violation, trail, schedule }))
}

fn both_phases<P: Parts>(world: &mut World<P>, driver: &mut Driver, seed: u64, options: &Options) -> Check {
    for at in 0..world.nodes.len() {
        if driver.plan.has_cold_logs {
            driver.perform(world, Action::ColdLog(at))?;
        }
        if driver.plan.has_slow_snapshots {
            driver.perform(world, Action::SlowSnapshots(at))?;
        }
        driver.start(world, at)?;
    }
    driver.begin();
    driver.run_until(world, options.seconds * 1_000_000)?;
    driver.linger(world)?;
    driver.heal(world, seed)?;
    driver.check_liveness(world)
}

/// Completes the report of a run.
pub(super) fn finish<P: Parts>(mut world: World<P>, driver: &mut Driver) -> Report {
    world.report.micros = world.now;
    world.report.terms_led = world.oracle.terms_led() as u64;
    world.report.committed = world.oracle.committed().get();
    world.report.changes = world.oracle.changes_made();
    world.report.fingerprint = world.nodes.iter().fold(world.report.events, |hash, node| {
        crate::hash::mix(crate::hash::mix(hash, node.machine.chain), driver.rng.u64(..))
    });
    world.report.coverage = world.coverage;
    world.report.operations = world.oracle.clients.into_operations();
    world.report
}
