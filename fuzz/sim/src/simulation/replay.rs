//! Replays schedules, and shrinks those that fail.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::mem::discriminant;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use fastrand::Rng;

use super::action::{Action, MessageId, Sent};
use super::driver::Driver;
use super::failure::{Failure, words_of};
use super::report::{Options, Report};
use super::run::finish;
use super::script::Schedule;
use super::setup;
use super::trail::Trail;
use super::world::World;
use crate::invariant::Invariant;
use crate::oracle::Clients;
use crate::parts::{Own, Parts};
use crate::violation::{Check, Violation};

impl Failure {
    /// Searches for a shorter schedule that violates the same invariant, for up to 50 seconds. Returns `None`
    /// if replaying the complete schedule doesn't violate it again.
    pub fn shrink(&self) -> Option<Schedule> {
        self.shrink_with(&Own)
    }

    /// Like [`shrink`](Failure::shrink), for a run with a user's [`Parts`].
    pub fn shrink_with<P: Parts>(&self, parts: &P) -> Option<Schedule> {
        shrink(self.schedule.as_ref()?, self.violation.invariant, parts)
    }
}

/// The largest number of schedules to try.
const ATTEMPTS: usize = 4_000;

/// The time after which no further schedule is tried.
const SHRINKING: Duration = Duration::from_secs(50);

/// Replays a schedule.
///
/// # Errors
/// Returns the first violation of an invariant.
pub fn replay(schedule: &Schedule) -> Result<(), Box<Failure>> {
    replay_with(schedule, &Own)
}

/// Replays a schedule on nodes made of a user's [`Parts`].
///
/// # Errors
/// Returns the first violation of an invariant.
pub fn replay_with<P: Parts>(schedule: &Schedule, parts: &P) -> Result<(), Box<Failure>> {
    let trail = Some(Trail::default());
    let Schedule { seed, options, actions, .. } = schedule;
    let mut actions = actions.iter().copied();
    let Err((world, violation)) = attempt(*seed, options, &mut |_, _| actions.next(), trail, parts) else {
        return Ok(());
    };
    let trail = world.as_ref().and_then(|world| world.trail.as_ref()).map_or(Vec::new(), Trail::lines);
    let at = world.map_or(0, |world| world.now);
    Err(Box::new(Failure { seed: schedule.seed, at, violation, trail, schedule: None }))
}

/// Runs a cluster whose actions `next` chooses one after the other. The seed determines the nodes and their
/// settings. Returns what happened.
///
/// # Errors
/// Returns the first violation of an invariant.
pub(super) fn drive<P: Parts>(
    seed: u64,
    options: &Options,
    parts: &P,
    next: Next,
) -> Result<Report, Box<Failure>> {
    let mut actions = Vec::new();
    let mut recorded = |in_flight: &[MessageId], clients: &Clients| {
        next(in_flight, clients).inspect(|action| actions.push(*action))
    };
    let (world, violation) = match attempt(seed, options, &mut recorded, None, parts) {
        Ok(report) => return Ok(report),
        Err(broken) => broken,
    };
    let at = world.map_or(0, |world| world.now);
    let schedule = Schedule { seed, options: options.clone(), actions };
    // Recording the trail is slow, so only a second run of a failed schedule does it.
    let trail = replay_with(&schedule, parts).err().map_or(Vec::new(), |again| again.trail);
    Err(Box::new(Failure { seed, at, violation, trail, schedule: Some(schedule) }))
}

/// Leaves out parts of a schedule as long as it still violates the same invariant. Returns `None` if the
/// complete schedule doesn't.
pub(super) fn shrink<P: Parts>(schedule: &Schedule, invariant: Invariant, parts: &P) -> Option<Schedule> {
    // Returns how many actions it takes until the invariant is violated.
    let fails = |actions: &[(u64, Action)]| {
        let mut rest = actions.iter().copied();
        let result = attempt(schedule.seed, &schedule.options, &mut |_, _| rest.next(), None, parts);
        let is_violated = matches!(result, Err((_, violation)) if violation.invariant == invariant);
        is_violated.then(|| actions.len() - rest.len())
    };
    let mut actions = schedule.actions.clone();
    fails(&actions)?;
    let (attempts, began) = (Cell::new(0), Instant::now());
    let is_over = || attempts.get() >= ATTEMPTS || began.elapsed() >= SHRINKING;
    // Takes over a shorter schedule if it fails too.
    let adopt = |actions: &mut Vec<(u64, Action)>, mut shorter: Vec<(u64, Action)>| {
        attempts.set(attempts.get() + 1);
        let Some(used) = fails(&shorter) else { return false };
        shorter.truncate(used);
        *actions = shorter;
        true
    };
    // Leave out whole nodes and kinds of actions first. Most other messages keep their numbers then.
    let nodes = actions.iter().filter_map(|(_, action)| action.node()).max().map_or(0, |last| last + 1);
    for node in (0..nodes).filter(|_| !is_over()) {
        let others = actions.iter().filter(|(_, action)| action.node() != Some(node)).copied().collect();
        adopt(&mut actions, others);
    }
    let mut tried = Vec::new();
    while let Some(kind) =
        actions.iter().map(|(_, action)| discriminant(action)).find(|it| !tried.contains(it))
        && !is_over()
    {
        tried.push(kind);
        let others = actions.iter().filter(|(_, action)| discriminant(action) != kind).copied().collect();
        adopt(&mut actions, others);
    }
    let mut size = actions.len().div_ceil(2);
    while size > 0 && !is_over() {
        let mut at = 0;
        let before = actions.len();
        while at < actions.len() && !is_over() {
            let end = (at + size).min(actions.len());
            let shorter = actions[..at].iter().chain(&actions[end..]).copied().collect();
            if !adopt(&mut actions, shorter) {
                at = end;
            }
        }
        // Try to leave out single actions until none can go.
        size = if size == 1 && actions.len() < before { 1 } else { size / 2 };
    }
    Some(Schedule { actions, ..schedule.clone() })
}

/// Chooses the next action and its time in microseconds, given the messages in flight and the clients'
/// pending requests. `None` ends the run.
pub(super) type Next<'a> = &'a mut dyn FnMut(&[MessageId], &Clients) -> Option<(u64, Action)>;

type Broken<P> = (Option<Box<World<P>>>, Violation);

fn attempt<P: Parts>(
    seed: u64,
    options: &Options,
    next: Next,
    trail: Option<Trail>,
    parts: &P,
) -> Result<Report, Broken<P>> {
    let _salt = raft_kit::parts::Salt::set(seed);
    let mut rng = Rng::with_seed(seed);
    let (mut world, plan) =
        setup::any_run(&mut rng, options, parts).map_err(|violation| (None, *violation))?;
    world.trail = trail;
    let leases = plan.leases;
    let mut driver = Driver::new(rng, plan, world.nodes.len());
    let all = || all_of(&mut world, &mut driver, seed, next, leases);
    let violation = match catch_unwind(AssertUnwindSafe(all)) {
        Ok(Ok(())) => return Ok(finish(world, &mut driver)),
        Ok(Err(violation)) => *violation,
        Err(panic) => Violation { invariant: Invariant::NoPanic, what: words_of(&*panic) },
    };
    Err((Some(Box::new(world)), violation))
}

fn all_of<P: Parts>(world: &mut World<P>, driver: &mut Driver, seed: u64, next: Next, leases: bool) -> Check {
    let mut sent: BTreeMap<MessageId, Sent> = BTreeMap::new();
    let mut in_flight: Vec<MessageId> = Vec::new();
    let mut ticked = vec![0; world.nodes.len()];
    while let Some((now, action)) = next(&in_flight, &world.oracle.clients) {
        if !exists(world, action) {
            continue;
        }
        world.now = now;
        match action {
            Action::Heal => {
                driver.heal(world, seed)?;
                return driver.check_liveness(world);
            }
            // Leases rely on the clocks. If one has stood still for long, later violations prove nothing.
            Action::Tick(at) if leases && world.nodes[at].raw.is_some() => {
                if now - ticked[at] > 2 * world.nodes[at].options.tick_every {
                    return Ok(());
                }
                ticked[at] = now;
            }
            Action::Start(at) | Action::Replace(at) | Action::Repair(at) if world.nodes[at].raw.is_none() => {
                ticked[at] = now;
            }
            _ => {}
        }
        let mut message = match action {
            Action::Deliver(id) | Action::Linger(id) => {
                in_flight.retain(|other| *other != id);
                sent.get(&id).cloned()
            }
            _ => None,
        };
        world.perform(action, &mut message)?;
        in_flight.extend(world.sent.iter().map(|one| one.id));
        sent.extend(world.sent.drain(..).map(|one| (one.id, one)));
    }
    Ok(())
}

/// Returns whether the nodes and the client that an action names exist. A schedule may have been written by
/// hand.
fn exists<P: Parts>(world: &World<P>, action: Action) -> bool {
    let nodes = world.nodes.len();
    let peer = match action {
        Action::Deliver(id) => id.from,
        Action::Changes { from, .. } => from,
        Action::Transfer { to, .. } => to.unwrap_or(0),
        Action::Unreachable { peer, .. }
        | Action::Committed { peer, .. }
        | Action::Report { peer, .. }
        | Action::Pause { peer, .. }
        | Action::Window { peer, .. } => peer,
        _ => 0,
    };
    let client = match action {
        Action::Write { client, .. } | Action::Read { client, .. } | Action::GiveUp(client) => client,
        _ => 0,
    };
    let at = action.node().unwrap_or(0);
    at < nodes && peer < nodes && client < crate::parts::CLIENTS
}
