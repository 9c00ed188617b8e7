//! Runs plans, and reduces those that fail.

use std::any::type_name;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use crate::checked::Checked;
use crate::clients::Summary;
use crate::duty::Duty;
use crate::episodes::tour;
use crate::event_loop::EventLoop;
use crate::finding::Finding;
use crate::plan::{Action, Plan, Step, Target};
use crate::run::run;

/// The most runs that shrinking takes.
const SHRINK_RUNS: usize = 400;

/// The number of steps in those runs after which shrinking ends early.
const SHRINK_STEPS: usize = 30_000;

thread_local! {
    /// The loop that is being fuzzed, and its copies. Most inputs begin like an earlier one.
    static FUZZED: RefCell<(&'static str, Rc<Checked>)> = RefCell::default();
}

/// Tests a loop with each kind of fault in short runs, and then with a [random plan](Plan::from_seed) for each
/// seed. Returns the sum of the seeds' events. Prints a line to stderr after each 1,000 seeds.
///
/// # Panics
/// Panics with the shrunk [`Finding`] if the loop neglects a duty.
#[track_caller]
pub fn test<L: EventLoop>(seeds: Range<u64>) -> Summary {
    let (mut sum, checked) = (Summary::default(), Rc::default());
    for plan in tour() {
        check::<L>(&plan, &checked);
    }
    for (seed, count) in seeds.zip(1_u64..) {
        sum = sum.plus(check::<L>(&Plan::from_seed(seed), &checked));
        if count % 1_000 == 0 {
            eprintln!("{count} seeds have passed");
        }
    }
    sum
}

/// Tests a loop with a [fuzzer's input](Plan::from_bytes). Call it from a fuzz target. The empty input, with
/// which libFuzzer begins, also tries each kind of fault in short runs.
///
/// The thread remembers from which files `L` has started correctly, in at most about 100 MB. So give each
/// variant of a loop a type or a process of its own.
///
/// # Panics
/// Panics with the shrunk [`Finding`] if the loop neglects a duty.
#[track_caller]
pub fn fuzz<L: EventLoop>(data: &[u8]) {
    let checked = FUZZED.with_borrow_mut(|(name, checked)| {
        if *name != type_name::<L>() {
            (*name, *checked) = (type_name::<L>(), Rc::default());
        }
        Rc::clone(checked)
    });
    for plan in tour().take_while(|_| data.is_empty()) {
        check::<L>(&plan, &checked);
    }
    check::<L>(&Plan::from_bytes(data), &checked);
}

/// Tests a loop with a [`Plan`] in the form in which a [`Finding`] prints it.
///
/// # Panics
/// Panics with the [`Finding`] if the loop neglects a duty. Panics with the reason if the text isn't a plan,
/// or has a [version](Plan#versions) whose faults this release can't repeat.
#[track_caller]
pub fn replay<L: EventLoop>(plan: &str) {
    if let Err(finding) = parse(plan).run::<L>() {
        panic!("{finding}");
    }
}

/// Like [`replay`], but prints each step, input and effect to stderr as it happens, after its tick.
///
/// # Panics
/// Panics like `replay`.
#[track_caller]
pub fn trace<L: EventLoop>(plan: &str) {
    if let Err(finding) = run::<L>(&parse(plan), &Rc::default(), true) {
        panic!("{finding}");
    }
}

#[track_caller]
fn parse(plan: &str) -> Plan {
    match plan.parse() {
        Ok(plan) => plan,
        Err(error) => panic!("{error}"),
    }
}

#[track_caller]
fn check<L: EventLoop>(plan: &Plan, checked: &Rc<Checked>) -> Summary {
    match diagnose::<L>(plan, checked) {
        Ok(summary) => summary,
        Err(finding) => panic!("{}", shrink::<L>(*finding, checked)),
    }
}

impl Plan {
    /// Runs a cluster of loops through the plan. Then it repairs everything, and waits until all members
    /// have caught up and all requests have their replies.
    ///
    /// # Errors
    /// Returns the first neglected duty, which you can [shrink](Finding::shrink). The same plan always fails
    /// in the same way.
    pub fn run<L: EventLoop>(&self) -> Result<Summary, Box<Finding>> {
        diagnose::<L>(self, &Rc::default())
    }
}

impl Finding {
    /// Leaves out steps of the plan as long as the loop neglects the same duty. Tries at most 400 plans. That
    /// can take a while, so it first prints the duty and the plan to stderr.
    #[must_use]
    pub fn shrink<L: EventLoop>(self) -> Finding {
        shrink::<L>(self, &Rc::default())
    }
}

/// Runs a plan. After a failure, also tries it without the faults that can disguise a plainer mistake.
fn diagnose<L: EventLoop>(plan: &Plan, checked: &Rc<Checked>) -> Result<Summary, Box<Finding>> {
    use Action::{FailDirectorySync, FailSync, FailWrite, Fill, Kill, Shorten, Stall, Tear};

    run::<L>(plan, checked, false).map_err(|finding| {
        if let Some((duty, steps)) = finding.duty().and_then(plainer::<L>)
            && let Err(plain) = run::<L>(&Plan::new(plan.seed, steps), checked, false)
            && plain.duty() == Some(duty)
        {
            return plain;
        }
        let disguises = |step: &Step| match step {
            Step::On(FailSync | FailDirectorySync | FailWrite | Fill | Shorten, _) => true,
            Step::Lag | Step::On(Stall | Tear | Kill, _) => true,
            Step::Begin(_) => finding.journal.tick == 0,
            _ => false,
        };
        if !finding.plan.steps.iter().any(disguises) {
            return finding;
        }
        let simpler = Plan::new(plan.seed, plan.steps.iter().copied().filter(|it| !disguises(it)).collect());
        run::<L>(&simpler, checked, false).err().unwrap_or(finding)
    })
}

/// Returns a duty whose neglect can look like that of this one, and steps that would show it alone.
fn plainer<L: EventLoop>(duty: Duty) -> Option<(Duty, Vec<Step>)> {
    use Step::{Elect, Lag, On, Wait};

    let write = On(Action::Write, Target::Leader);
    match duty {
        Duty::CreateAtomically => {
            Some((Duty::DropTornWrite, [Elect, On(Action::Tear, Target::Leader), write, Wait(1)].repeat(20)))
        }
        Duty::TruncateConflicts if L::THREADS > 0 => {
            Some((Duty::KeepWriteOrder, [Elect, Lag, write, write, Wait(1)].repeat(4)))
        }
        _ => None,
    }
}

fn shrink<L: EventLoop>(mut found: Finding, checked: &Rc<Checked>) -> Finding {
    eprintln!("{}\nShrinking the plan {:?}", found.headline(), found.plan);
    let (mut size, mut at, mut has_shrunk, mut steps) = (found.plan.steps.len(), 0, false, 0);
    for _ in 0..SHRINK_RUNS {
        if at >= found.plan.steps.len() {
            (size, at, has_shrunk) = ((size / 2).max(usize::from(has_shrunk)), 0, false);
        }
        if size == 0 || steps > SHRINK_STEPS || found.plan.steps.is_empty() {
            break;
        }
        let mut shorter = found.plan.clone();
        shorter.steps.drain(at..(at + size).min(found.plan.steps.len()));
        steps += shorter.steps.len();
        match diagnose::<L>(&shorter, checked) {
            Err(finding) if finding.duty() == found.duty() => (found, has_shrunk) = (*finding, true),
            _ => at += size,
        }
    }
    found
}
