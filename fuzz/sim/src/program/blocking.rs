//! Runs a blocking event loop on lent files and a lent network, and checks its duties.
//!
//! A *turn* is some inputs and the call of [`EventLoop::work`] after them. Nothing interrupts it: `io` only
//! records its effects. Afterwards, `turn` starts copies of the loop from what a crash leaves at each
//! moment. A real crash makes the later effects void (`process`).

mod clients;
mod duty;
mod event_loop;
mod files;
mod finding;
mod guard;
mod history;
mod io;
mod plan;
mod process;
mod restart;
mod run;
mod turn;
mod view;

pub use clients::Summary;
pub use duty::Duty;
pub use event_loop::{EventLoop, Input};
pub use finding::Finding;
pub use io::{File, Io, Reply};
pub use plan::Plan;
#[cfg(feature = "proptest")]
pub use plan::plans;

/// The most runs that shrinking takes.
const SHRINK_RUNS: usize = 400;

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
    /// Leaves out steps of the plan as long as the loop neglects the same duty. Takes at most 400 runs.
    #[must_use]
    pub fn shrink<L: EventLoop>(mut self) -> Finding {
        let (mut size, mut at, mut has_shrunk) = (self.plan.steps.len(), 0, false);
        for _ in 0..SHRINK_RUNS {
            if at >= self.plan.steps.len() {
                (size, at, has_shrunk) = ((size / 2).max(usize::from(has_shrunk)), 0, false);
            }
            if size == 0 || self.plan.steps.is_empty() {
                break;
            }
            let mut shorter = self.plan.clone();
            shorter.steps.drain(at..(at + size).min(self.plan.steps.len()));
            match shorter.run::<L>() {
                Err(finding) if finding.duty() == self.duty() => (self, has_shrunk) = (*finding, true),
                _ => at += size,
            }
        }
        self
    }
}
