//! The search: breadth-first, level by level, on several threads.
//!
//! Each thread owns the states whose fingerprints are assigned to it. The threads alternate between two
//! phases. First each finds the successors of some of its own states. Then each takes over the new states
//! that belong to it.

use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher;
use std::thread;
use std::time::Instant;

use super::bounds::Bounds;
use super::hasher::Words;
use super::reaction::{Action, Input};
use super::scenario::{Scenario, Setup};
use super::world::{Effect, State, World};
use super::{Effort, Progress, Report, Violation, schedule};
use crate::violation::{self, Check};

/// States, stored back to back.
#[derive(Debug, Default)]
struct States {
    words: Vec<u32>,
    /// The end of each state in `words`.
    ends: Vec<usize>,
}

impl States {
    fn push(&mut self, state: &State) {
        self.words.extend_from_slice(state);
        self.ends.push(self.words.len());
    }

    fn get(&self, at: usize) -> &State {
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.words[start..self.ends[at]]
    }

    fn clear(&mut self) {
        self.words.clear();
        self.ends.clear();
    }
}

/// The fingerprint of a new state, and the step that leads to it.
#[derive(Clone, Copy, Debug)]
struct Found {
    fingerprint: u64,
    step: Step,
}

/// The first step that reached a state.
#[derive(Clone, Copy, Debug)]
struct Step {
    from: u32,
    action: Action,
}

/// A violation, and the step that caused it.
#[derive(Debug)]
struct Fault {
    broken: Box<violation::Violation>,
    last: Step,
}

type Fingerprints = HashSet<u64, Words>;

/// The data of one thread.
#[derive(Debug, Default)]
struct Worker {
    /// The reactions of nodes that were computed so far.
    effects: HashMap<(u32, Input), Option<Effect>, Words>,
    /// The fingerprints of its states.
    ///
    /// Two states could share a fingerprint, and the search would skip one of them. With 100 million states,
    /// the probability is 1 in 3,700.
    visited: Fingerprints,
    /// The fingerprints of its states without the messages, for which the invariants hold.
    checked: Fingerprints,
    /// The fingerprints of the nodes' states from which the cluster recovers.
    recovered: Fingerprints,
    /// The step that reached each of its states.
    steps: Vec<Step>,
    /// The states of the current level. Those before `at` are done.
    level: States,
    at: usize,
    /// The states of the next level.
    next: States,
    /// The number of the first state in `level`.
    first: usize,
    /// The number of the first state in `next`.
    first_next: usize,
    /// The states it found, grouped by the thread that owns them.
    found: Vec<(Vec<Found>, States)>,
    transitions: u64,
    fault: Option<Fault>,
}

/// Number of states that a thread expands in each phase.
const BATCH: usize = 1 << 14;

/// Visits every state within the bounds. Stops early at the limits of `effort` or at the first violation of
/// an invariant. Reports its progress to `watch` now and then.
///
/// # Errors
/// Returns an error if the core doesn't start.
pub fn explore(bounds: &Bounds, effort: Effort, watch: impl FnMut(&Progress)) -> Result<Report, String> {
    explore_scenario(bounds, &Scenario::default(), effort, watch)
}

/// As [`explore`], with wiped disks and membership changes.
///
/// # Errors
/// Returns an error if the core doesn't start, or if the scenario contains an impossible membership change.
pub fn explore_scenario(
    bounds: &Bounds,
    scenario: &Scenario,
    effort: Effort,
    mut watch: impl FnMut(&Progress),
) -> Result<Report, String> {
    let begin = Instant::now();
    let mut world = World::new(Setup::new(bounds, scenario)?);
    let threads = effort.threads.clamp(1, 64);
    let mut workers: Vec<Worker> = (0..threads).map(|_| Worker::new(threads)).collect();
    let start = world.start().map_err(|violation| violation.to_string())?;
    let found = Found { fingerprint: fingerprint(&start), step: Step { from: 0, action: Action::Begin } };
    workers[0].take(&world, &found, &start);

    let mut progress = Progress::default();
    let mut exhausted = false;
    while workers.iter().all(|worker| worker.fault.is_none()) {
        if workers.iter().all(Worker::is_done) {
            workers.iter_mut().for_each(Worker::begin_level);
            exhausted = workers.iter().all(Worker::is_done);
            progress.depth += u32::from(!exhausted);
        }
        if exhausted || progress.states >= effort.states || begin.elapsed() >= effort.time {
            break;
        }
        run_phases(&world, &mut workers);
        progress.states = workers.iter().map(|worker| worker.steps.len() as u64).sum();
        progress.transitions = workers.iter().map(|worker| worker.transitions).sum();
        (progress.node_states, progress.messages) = world.counts();
        watch(&progress);
    }
    let fault = workers.iter_mut().find_map(|worker| worker.fault.take());
    let violation = fault.map(|Fault { broken, last }| {
        let mut actions = vec![last.action];
        let mut number = last.from as usize;
        while number != 0 {
            let Step { from, action } = workers[number % threads].steps[number / threads];
            actions.push(action);
            number = from as usize;
        }
        actions.reverse();
        Violation { schedule: schedule::describe_steps(&world, &start, &actions), broken: *broken }
    });
    Ok(Report { progress, exhausted, violation })
}

/// Runs one phase of each kind on all threads: finds successors, then distributes them to their owners.
fn run_phases(world: &World, workers: &mut [Worker]) {
    let threads = workers.len();
    thread::scope(|scope| {
        for (me, worker) in workers.iter_mut().enumerate() {
            scope.spawn(move || worker.expand(world, (me, threads)));
        }
    });
    let mut received: Vec<Vec<(Vec<Found>, States)>> = (0..threads).map(|_| Vec::new()).collect();
    for worker in workers.iter_mut() {
        for (to, found) in worker.found.iter_mut().enumerate() {
            received[to].push(std::mem::take(found));
        }
    }
    thread::scope(|scope| {
        for (worker, received) in workers.iter_mut().zip(&received) {
            scope.spawn(move || {
                for (found, states) in received {
                    for (at, one) in found.iter().enumerate() {
                        worker.take(world, one, states.get(at));
                    }
                }
            });
        }
    });
    // Reuse the buffers.
    for (to, from_all) in received.into_iter().enumerate() {
        for (worker, (mut found, mut states)) in workers.iter_mut().zip(from_all) {
            found.clear();
            states.clear();
            worker.found[to] = (found, states);
        }
    }
}

fn fingerprint(state: &State) -> u64 {
    Words::default().hash_one(state)
}

impl Worker {
    fn new(threads: usize) -> Worker {
        Worker { found: (0..threads).map(|_| Default::default()).collect(), ..Worker::default() }
    }

    /// Returns whether all states of this level are done.
    fn is_done(&self) -> bool {
        self.at == self.level.ends.len()
    }

    fn begin_level(&mut self) {
        std::mem::swap(&mut self.level, &mut self.next);
        self.next.clear();
        self.at = 0;
        self.first = self.first_next;
        self.first_next = self.steps.len();
    }

    /// Finds the successors of the next states of this level.
    fn expand(&mut self, world: &World, (me, threads): (usize, usize)) {
        let level = std::mem::take(&mut self.level);
        let end = level.ends.len().min(self.at + BATCH);
        let (mut actions, mut next) = (Vec::new(), Vec::new());
        for at in self.at..end {
            let state = level.get(at);
            let number = (self.first + at) * threads + me;
            world.actions(state, number == 0, &mut actions);
            for action in &actions {
                let step =
                    Step { from: u32::try_from(number).expect("fewer than 2^32 states"), action: *action };
                if let Err(broken) = self.take_step(world, state, step, &mut next) {
                    self.fault.get_or_insert(Fault { broken, last: step });
                }
            }
        }
        self.at = end;
        self.level = level;
    }

    fn take_step(&mut self, world: &World, state: &State, step: Step, next: &mut Vec<u32>) -> Check {
        let effect = match step.action.input() {
            Some((node, input)) => match self.effect(world, state[node], input)? {
                Some(effect) => Some(effect),
                None => return Ok(()),
            },
            None => None,
        };
        if !world.follow(state, step.action, effect, next)? {
            return Ok(());
        }
        self.transitions += 1;
        let fingerprint = fingerprint(next);
        let owner = (fingerprint >> 32) as usize % self.found.len();
        let (found, states) = &mut self.found[owner];
        found.push(Found { fingerprint, step });
        states.push(next);
        Ok(())
    }

    fn effect(&mut self, world: &World, node: u32, input: Input) -> Check<Option<&Effect>> {
        use std::collections::hash_map::Entry;
        let effect = match self.effects.entry((node, input)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(world.react(node, input)?),
        };
        Ok(effect.as_ref())
    }

    /// Takes over a state that this thread owns. If the state is new, checks it and adds it to the next
    /// level.
    fn take(&mut self, world: &World, found: &Found, state: &State) {
        if !self.visited.insert(found.fingerprint) {
            return;
        }
        self.steps.push(found.step);
        self.next.push(state);
        let nodes = world.nodes_of(state);
        let is_known = !self.checked.insert(fingerprint(world.without_messages(state)));
        let checked = match if is_known { Ok(()) } else { world.check(state) } {
            Ok(()) if world.setup.recovery && self.recovered.insert(fingerprint(nodes)) => {
                world.recover(state)
            }
            checked => checked,
        };
        if let Err(broken) = checked {
            self.fault.get_or_insert(Fault { broken, last: found.step });
        }
    }
}
