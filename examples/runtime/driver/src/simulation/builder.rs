//! Sets up a simulation.

use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;

use super::outcome::{Failure, Report};
use super::runner::Runner;
use super::service::{self, Service, Turn};
use super::settings::{Remedy, Setup};
use super::typed::Functions;
use crate::machine::Machine;

/// A simulation with further settings. Without any, it runs like [`simulate`](super::simulate).
#[must_use]
pub struct Simulation<'a, M: Machine, V> {
    subject: Functions<'a, M, V>,
    service: Option<Box<Service<'a>>>,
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
        let subject = Functions { open: Box::new(open), command, view: Box::new(view), version: None };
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
        self.service = Some(service::untyped(service));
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
        self.runner().simulate(seed)
    }

    /// Runs the requests and faults that `data` chooses, like [`simulate_bytes`](super::simulate_bytes).
    ///
    /// # Errors
    /// Returns a [`Failure`] in the same cases as [`simulate`](super::simulate). Any bytes are valid.
    pub fn simulate_bytes(&self, data: &[u8]) -> Result<Report, Failure> {
        self.runner().simulate_bytes(data)
    }

    /// Repeats the run of a [`Failure::plan`], like [`replay`](super::replay). Use the same settings.
    ///
    /// # Errors
    /// Returns a [`Failure`] in the same cases as [`simulate`](super::simulate), and if the text isn't a plan.
    pub fn replay(&self, plan: &str) -> Result<Report, Failure> {
        self.runner().replay(plan)
    }

    fn runner(&self) -> Runner<'_> {
        Runner {
            subject: &self.subject,
            service: self.service.as_deref(),
            setup: self.setup,
            calm: self.calm,
        }
    }
}
