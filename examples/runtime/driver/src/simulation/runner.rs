//! Runs the phases of a simulation, and shrinks a failure.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use fastrand::Rng;
use raft_disk::internal::simulated::Guard;
use raft_sim::choices::{Choices, padded};
use raft_sim::{last_panic, quietly};

use super::cluster::Cluster;
use super::files::unusable;
use super::outcome::{Check, Failure, Report};
use super::requests::Requests;
use super::service::{self, Service};
use super::settings::{Settings, Setup};
use super::shrinking::{Failed, decode, encode};
use super::slots::Slot;
use super::subject::Subject;
use super::trail::Trail;
use super::{damage, healthy, liveness, script, trials};
use crate::applier::message_of;

/// The number of bytes that a seed stands for. They make several hundred requests and faults.
const SEED_BYTES: usize = 1_500;

/// The length to which a fuzzer's input is continued. It begins with a few bytes, which only choose settings.
const MIN_BYTES: usize = 300;

/// The number of requests and faults between two calm periods.
const CALM_EVERY: usize = 200;

/// A [`Simulation`](super::Simulation) without its types.
pub(super) struct Runner<'a> {
    pub(super) subject: &'a dyn Subject,
    pub(super) service: Option<&'a Service<'a>>,
    pub(super) setup: Setup,
    pub(super) calm: Duration,
}

impl Runner<'_> {
    pub(super) fn simulate(&self, seed: u64) -> Result<Report, Failure> {
        let mut rng = Rng::with_seed(seed);
        let data: Vec<u8> = std::iter::repeat_with(|| rng.u8(..)).take(SEED_BYTES).collect();
        self.simulate_bytes(&data).map_err(|failure| Failure { seed: Some(seed), ..failure })
    }

    pub(super) fn simulate_bytes(&self, data: &[u8]) -> Result<Report, Failure> {
        self.attempt(&padded(data, MIN_BYTES)).map_err(|failed| match self.service {
            // It keeps the state of this run.
            Some(_) => failed.failure,
            None => failed.shrink(|data| self.attempt(data).err().map(|failed| *failed)),
        })
    }

    pub(super) fn replay(&self, plan: &str) -> Result<Report, Failure> {
        let invalid =
            || Failure::of("a plan has pairs of hexadecimal digits: copy it from a report".to_owned());
        self.attempt(&decode(plan).ok_or_else(invalid)?).map_err(|failed| failed.failure)
    }

    fn attempt(&self, data: &[u8]) -> Result<Report, Box<Failed>> {
        let _slot = Slot::wait();
        let mut trail = Trail::default();
        let mut actions = Vec::new();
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
        let service = self.service;
        let mut requests = Requests::new(Cluster::new(self.subject, settings, root, trail)?, service);
        for id in settings.ids() {
            requests.cluster.start(id)?;
        }
        if self.setup.bad_machines && settings.seed % 3 == 1 {
            trials::operator::stray_bootstrap(&mut requests)?;
        }
        while !choices.is_empty() {
            let start = length - choices.rest().len();
            if let Some(last) = actions.last_mut() {
                last.end = start;
            }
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
        damage::check_no_false_copy(&requests.cluster)?;
        if let Some(trial) = trial {
            trials::run(&mut requests, trial)?;
        }
        if let Some(mut group) = requests.cluster.groups.pop() {
            requests.cluster.note(format_args!("the reference continues alone"));
            // A service may compare the commands of its run.
            if service.is_none() {
                group.reference.continue_alone(Rng::with_seed(!settings.seed))?;
            }
            group.reference.restore_own_snapshot()?;
        }
        Ok(requests.cluster.report)
    }
}
