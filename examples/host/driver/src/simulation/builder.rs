//! Sets up a simulation, and runs its phases.

use std::cell::RefCell;
use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use raft_sim::choices::{Choices, padded};
use raft_sim::{last_panic, quietly};

use super::cluster::Cluster;
use super::files::unusable;
use super::outcome::{Check, Failure, Report};
use super::requests::Requests;
use super::service::{self, Service, Turn};
use super::settings::{Remedy, Settings, Setup};
use super::shrinking::{Failed, decode, encode};
use super::slots::Slot;
use super::subject::Subject;
use super::trail::Trail;
use super::{healthy, liveness, script, trials};
use crate::applier::message_of;
use crate::disk::internal::simulated::Guard;
use crate::machine::Machine;

/// The number of bytes that a seed stands for. They make several hundred requests and faults.
const SEED_BYTES: usize = 1_500;

/// The length to which a fuzzer's input is continued. It begins with a few bytes, which only choose settings.
const MIN_BYTES: usize = 300;

/// The number of requests and faults between two calm periods.
const CALM_EVERY: usize = 200;

/// A simulation with further settings. Without any, it runs like [`simulate`](super::simulate).
#[must_use]
pub struct Simulation<'a, M: Machine, V> {
    subject: Subject<'a, M, V>,
    service: Option<Box<Service<'a, M>>>,
    setup: Setup,
    /// The length of the calm periods of a service.
    calm: Duration,
}

impl<'a, M: Machine<Output: Debug>, V: PartialEq + Debug> Simulation<'a, M, V> {
    /// Creates a simulation from the three functions that [`simulate`](super::simulate) describes.
    pub fn new<C: Into<Bytes>>(
        open: impl Fn(&Path) -> io::Result<M> + 'a,
        command: impl Fn(&mut Rng) -> C + 'a,
        view: impl Fn(&M::State) -> V + 'a,
    ) -> Self {
        let command = Box::new(move |rng: &mut Rng| command(rng).into());
        let subject = Subject { open: Box::new(open), command, view: Box::new(view), version: None };
        Simulation {
            subject,
            service: None,
            calm: Duration::ZERO,
            setup: Setup { groups: 1, bad_machines: false, disabled: 0 },
        }
    }

    /// Runs this many groups on each node, each with its own machine and members. Default and minimum 1.
    pub fn groups(mut self, count: usize) -> Self {
        self.setup.groups = count.max(1);
        self
    }

    /// Adds the faults and checks of [bad machines](super#bad-machines). Default false.
    pub fn bad_machines(mut self, enabled: bool) -> Self {
        self.setup.bad_machines = enabled;
        self
    }

    /// Simulates a rolling upgrade. `version` returns the `COMMAND_VERSION` that has introduced a command.
    ///
    /// Some nodes announce the previous version until they are upgraded, though all run your current type.
    /// Clients write only the commands that their node's `command_version` allows. No member may get a
    /// command that it doesn't know, and the latest version must be allowed in the end.
    pub fn command_versions(mut self, version: impl Fn(&Bytes) -> u32 + 'a) -> Self {
        self.subject.version = Some(Box::new(version));
        self
    }

    /// Runs your code around the machine, such as a leader's timer or a stream of changes. `service` gets a
    /// [`Turn`] in each [`TURN_INTERVAL`](super::TURN_INTERVAL), and panics if one of its own checks fails.
    /// It keeps its state, so create a simulation for each run. Its failures aren't shrunk.
    ///
    /// The faults pause for `calm` a few times in a run, and at its end, so that you can check deadlines.
    pub fn service(mut self, calm: Duration, service: impl FnMut(&mut Turn<'_, M>) + 'a) -> Self {
        let service = RefCell::new(service);
        self.service = Some(Box::new(move |turn| service.borrow_mut()(turn)));
        self.calm = calm;
        self
    }

    /// Turns a remedy off, to show what it prevents. The faults and checks stay, so some runs fail.
    pub fn without(mut self, remedy: Remedy) -> Self {
        self.setup.disabled |= 1 << remedy as u32;
        self
    }

    /// Runs the requests and faults that follow from `seed`.
    ///
    /// # Errors
    /// Returns a [`Failure`] in the same cases as [`simulate`](super::simulate).
    pub fn simulate(&self, seed: u64) -> Result<Report, Failure> {
        let mut rng = Rng::with_seed(seed);
        let data: Vec<u8> = std::iter::repeat_with(|| rng.u8(..)).take(SEED_BYTES).collect();
        self.simulate_bytes(&data).map_err(|failure| Failure { seed: Some(seed), ..failure })
    }

    /// Runs the requests and faults that `data` chooses, like [`simulate_bytes`](super::simulate_bytes).
    ///
    /// # Errors
    /// Returns a [`Failure`] in the same cases as [`simulate`](super::simulate). Any bytes are valid.
    pub fn simulate_bytes(&self, data: &[u8]) -> Result<Report, Failure> {
        self.attempt(&padded(data, MIN_BYTES)).map_err(|failed| match self.service {
            // It keeps the state of this run.
            Some(_) => failed.failure,
            None => failed.shrink(|data| self.attempt(data).err().map(|failed| *failed)),
        })
    }

    /// Repeats the run of a [`Failure::plan`], like [`replay`](super::replay). Use the same settings.
    ///
    /// # Errors
    /// Returns a [`Failure`] in the same cases as [`simulate`](super::simulate), and if the text isn't a plan.
    pub fn replay(&self, plan: &str) -> Result<Report, Failure> {
        let invalid =
            || Failure::of("a plan has pairs of hexadecimal digits: copy it from a report".to_owned());
        self.attempt(&decode(plan).ok_or_else(invalid)?).map_err(|failed| failed.failure)
    }

    fn attempt(&self, data: &[u8]) -> Result<Report, Box<Failed>> {
        let (_slot, mut trail, mut actions) = (Slot::wait(), Trail::default(), Vec::new());
        let failed = |failure, actions| Box::new(Failed { failure, data: data.to_vec(), actions });
        let root = tempfile::tempdir().map_err(|error| failed(Failure::of(unusable(error)), Vec::new()))?;
        let mut choices = Choices::new(data);
        let result = quietly(|| self.run(&mut choices, root.path(), &mut trail, &mut actions));
        if let Some(last) = actions.last_mut() {
            last.end = data.len() - choices.rest().len();
        }
        let result = result.unwrap_or_else(|panic| Err(format!("a node panics: {}", message_of(&*panic))));
        // The directory has another name in each run.
        let repeatable = |text: String| text.replace(&*root.path().to_string_lossy(), ".");
        let panic = Some(last_panic()).filter(|text| !text.is_empty());
        let trail = trail.into_lines().into_iter().chain(panic).map(repeatable);
        result.map_err(|reason| {
            let failure =
                Failure { trail: trail.collect(), plan: encode(data), ..Failure::of(repeatable(reason)) };
            failed(failure, actions)
        })
    }

    /// Notes the place of each action in the input, except for the end of the last.
    fn run(
        &self,
        choices: &mut Choices<'_>,
        root: &Path,
        trail: &mut Trail,
        actions: &mut Vec<Range<usize>>,
    ) -> Check<Report> {
        let length = choices.rest().len();
        let trial = self.setup.bad_machines.then(|| choices.below(trials::COUNT));
        let settings = Settings::choose(self.setup, choices);
        let _system = Guard::new(settings.seed.rotate_left(32));
        let service = self.service.as_deref();
        let mut requests = Requests::new(Cluster::new(&self.subject, settings, root, trail)?, service);
        settings.ids().try_for_each(|id| requests.cluster.start(id))?;
        if self.setup.bad_machines && settings.seed % 3 == 1 {
            trials::operator::stray_bootstrap(&mut requests)?;
        }
        while !choices.is_empty() {
            let start = length - choices.rest().len();
            actions.last_mut().into_iter().for_each(|last| last.end = start);
            actions.push(start..start);
            requests.vary_commands(choices.clone());
            script::act(&mut requests, choices)?;
            script::act_on_machine(&mut requests, choices)?;
            if !self.calm.is_zero() && (actions.len().is_multiple_of(CALM_EVERY) || choices.is_empty()) {
                liveness::check(&mut requests)?;
                service::run_for(&mut requests.cluster, service, self.calm.as_micros() as u64, true)?;
            }
        }
        liveness::check(&mut requests)?;
        healthy::check(&mut requests)?;
        trial.map_or(Ok(()), |trial| trials::run(&mut requests, trial))?;
        // A service may compare the commands of its run.
        if let (None, Some(group)) = (service, requests.cluster.groups.pop()) {
            requests.cluster.note(format_args!("the reference continues alone"));
            group.reference.continue_alone(Rng::with_seed(!settings.seed))?;
        }
        Ok(requests.cluster.report)
    }
}
