//! Runs an event loop on lent files and a lent network, and checks its duties.
//!
//! A *turn* is some inputs, the call of [`EventLoop::work`] after them, and the steps that `threads` lets the
//! background take. Nothing interrupts it: `recorder` only notes its effects. Afterwards, `monitor` checks
//! the running node, and `turn` starts copies of the loop from what a crash leaves at each moment. A real
//! crash makes the later effects void (`process`).
//!
//! A node is *idle* when its threads have no work, as a blocking loop is after each turn. Then everything
//! must be durable and applied. Until then, only what the loop has acknowledged or sent must be.

mod clients;
mod contents;
mod contract;
mod duty;
mod episodes;
mod event_loop;
mod file;
mod files;
mod finding;
mod guard;
mod high_start;
mod history;
mod io;
mod monitor;
mod pages;
mod plan;
mod process;
mod recorder;
mod restart;
mod run;
mod store;
mod threads;
mod turn;
mod view;

pub use clients::Summary;
pub use duty::Duty;
#[cfg(feature = "proptest")]
pub use episodes::plans;
pub use event_loop::{EventLoop, Input};
pub use file::File;
pub use finding::Finding;
pub use io::Io;
pub use plan::Plan;
pub use recorder::Reply;
pub use store::Store;

/// The most runs that shrinking takes.
const SHRINK_RUNS: usize = 400;

/// The number of steps in those runs after which shrinking ends early.
const SHRINK_STEPS: usize = 4_000;

/// Tests a loop with a fuzzer's input. Call it from a fuzz target.
///
/// # Panics
/// Panics with the shrunk [`Finding`] if the loop neglects a duty.
#[track_caller]
pub fn fuzz<L: EventLoop>(data: &[u8]) {
    if let Err(finding) = Plan::from_bytes(data).run::<L>() {
        panic!("{}", finding.shrink::<L>());
    }
}

/// Tests a loop with a [`Plan`] in the form in which a [`Finding`] prints it.
///
/// # Panics
/// Panics with the [`Finding`] if the loop neglects a duty, or with the reason if the text isn't a plan.
#[track_caller]
pub fn replay<L: EventLoop>(plan: &str) {
    let plan: Plan = plan.parse().unwrap_or_else(|error| panic!("{error}"));
    if let Err(finding) = plan.run::<L>() {
        panic!("{finding}");
    }
}

impl Plan {
    /// Runs a cluster of loops through the plan. Then it repairs everything, and waits until all members
    /// have caught up and all requests have their replies.
    ///
    /// # Errors
    /// Returns the first neglected duty. The same plan always fails in the same way.
    pub fn run<L: EventLoop>(&self) -> Result<Summary, Box<Finding>> {
        run::run::<L>(self)
    }
}

impl Finding {
    /// Leaves out steps of the plan as long as the loop neglects the same duty. Tries at most 400 plans.
    #[must_use]
    pub fn shrink<L: EventLoop>(mut self) -> Finding {
        let (mut size, mut at, mut has_shrunk) = (self.plan.steps.len(), 0, false);
        let mut steps = 0;
        for _ in 0..SHRINK_RUNS {
            if at >= self.plan.steps.len() {
                (size, at, has_shrunk) = ((size / 2).max(usize::from(has_shrunk)), 0, false);
            }
            if size == 0 || steps > SHRINK_STEPS || self.plan.steps.is_empty() {
                break;
            }
            let mut shorter = self.plan.clone();
            shorter.steps.drain(at..(at + size).min(self.plan.steps.len()));
            steps += shorter.steps.len();
            match shorter.run::<L>() {
                Err(finding) if finding.duty() == self.duty() => (self, has_shrunk) = (*finding, true),
                _ => at += size,
            }
        }
        self
    }
}
