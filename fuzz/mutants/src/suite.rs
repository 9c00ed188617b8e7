//! The three independent kinds of tests that look for a fault.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::Package;
use super::child::{self, Finished, Limits, Stop};

/// A kind of test that can notice a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TestKind {
    /// The unit tests of the crate that has the fault, and those of its public interface.
    Tests,
    /// The conformance scripts, whose expected output came from etcd's code.
    Scenarios,
    /// The simulator.
    Simulator,
}

impl TestKind {
    /// All kinds, in the order of the table.
    pub const ALL: [TestKind; 3] = [TestKind::Tests, TestKind::Scenarios, TestKind::Simulator];

    /// All kinds, the cheapest first. The tests take longest to build, and the simulator uses all the time it
    /// gets.
    pub const CHEAPEST_FIRST: [TestKind; 3] = [TestKind::Scenarios, TestKind::Tests, TestKind::Simulator];

    /// Returns the kind with this name.
    pub fn named(name: &str) -> Option<TestKind> {
        TestKind::ALL.into_iter().find(|kind| kind.to_string() == name)
    }
}

impl fmt::Display for TestKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            TestKind::Tests => "tests",
            TestKind::Scenarios => "scenarios",
            TestKind::Simulator => "simulator",
        })
    }
}

/// The result of one kind of test for one mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The fault was noticed.
    Caught {
        /// The tests or scripts that failed, or the violated invariant.
        by: String,
        /// The processor time it took.
        cpu: Duration,
    },
    /// The fault wasn't noticed.
    Survived {
        /// How much was tried, for example "582 passed".
        tried: String,
    },
    /// These tests weren't run.
    NotRun,
}

impl Verdict {
    /// Returns whether the fault was noticed.
    pub fn is_caught(&self) -> bool {
        matches!(self, Verdict::Caught { .. })
    }
}

/// The settings of a run.
#[derive(Clone, Debug)]
pub struct Suite {
    /// Time that the simulator has to find a fault.
    pub budget: Duration,
    /// Whether one failing test is enough.
    pub first: bool,
    /// The simulator built from the unmodified sources. A failure that it reproduces isn't caused by the
    /// mutant.
    pub sound: PathBuf,
}

/// The scripts take about a second. After this time, they count as hanging.
const HANGS_AFTER: Duration = Duration::from_secs(60);

/// The time after which the core's tests count as hanging. Unoptimised, they can take two minutes.
const CORE_TESTS_HANG_AFTER: Duration = Duration::from_secs(400);

/// The limits for the tests of raft-host and the store. They take longer than those of the core, and each of
/// their many threads reserves address space.
const RUNTIME: Limits = Limits { time: Duration::from_secs(1_200), memory: 32 << 20, until: None };

impl Suite {
    /// Runs one kind of test, with the programs that were built for it.
    ///
    /// # Errors
    /// Returns an error if a program can't be started, if a seed also fails without the mutant, or if the run
    /// was interrupted.
    pub fn run(
        &self,
        kind: TestKind,
        programs: &[PathBuf],
        output: &Path,
        stop: &Stop,
    ) -> Result<Verdict, String> {
        match kind {
            TestKind::Tests => self.run_tests(Package::Core, programs, output, stop),
            TestKind::Scenarios => Suite::scenarios(programs, output, stop),
            TestKind::Simulator => self.simulator(programs, output, stop),
        }
    }

    /// Runs the tests of a crate, with the programs that were built for them.
    ///
    /// # Errors
    /// Returns an error if a program can't be started, or if the run was interrupted.
    pub fn run_tests(
        &self,
        package: Package,
        programs: &[PathBuf],
        output: &Path,
        stop: &Stop,
    ) -> Result<Verdict, String> {
        let limits = if package == Package::Core { Limits::of(CORE_TESTS_HANG_AFTER) } else { RUNTIME };
        tests(programs, self.first, limits, output, stop)
    }

    fn scenarios(programs: &[PathBuf], output: &Path, stop: &Stop) -> Result<Verdict, String> {
        let [scenario] = programs else { return Ok(Verdict::NotRun) };
        let run = child::run_limited(&mut Command::new(scenario), Limits::of(HANGS_AFTER), output, stop)?;
        if run.succeeded() {
            return Ok(Verdict::Survived { tried: run.output.lines().last().unwrap_or_default().to_owned() });
        }
        let first = run.output.lines().find_map(|line| {
            let (path, rest) = line.split_once(": line ")?;
            Some((name_of(Path::new(path)), rest.split(':').next()?.to_owned()))
        });
        let counted =
            run.output.lines().last().and_then(|line| line.strip_suffix(" failed")?.split(' ').nth(2));
        let by = match (first, counted) {
            (Some((script, line)), Some(count)) => format!("{count}, first {script}:{line}"),
            _ => how_it_ended(&run),
        };
        Ok(Verdict::Caught { by, cpu: run.cpu })
    }

    fn simulator(&self, programs: &[PathBuf], output: &Path, stop: &Stop) -> Result<Verdict, String> {
        let [simulate] = programs else { return Ok(Verdict::NotRun) };
        let budget = self.budget.as_secs().max(1);
        let mut command = Command::new(simulate);
        command.args(["--no-shrink", "--for", &budget.to_string()]);
        let run = child::run_limited(&mut command, Limits::of(self.budget + HANGS_AFTER), output, stop)?;
        if run.succeeded() {
            let runs = run.output.lines().find_map(|line| line.strip_prefix("runs ")).unwrap_or_default();
            return Ok(Verdict::Survived { tried: format!("{} runs", runs.trim()) });
        }
        let Some((seed, violation)) = run.output.lines().find_map(violation) else {
            return Ok(Verdict::Caught { by: how_it_ended(&run), cpu: run.cpu });
        };
        let mut again = Command::new(&self.sound);
        again.args(["--no-shrink", "--seed", &seed.to_string(), "--seeds", "1"]);
        if !child::run_limited(&mut again, Limits::of(HANGS_AFTER), output, stop)?.succeeded() {
            return Err(format!("seed {seed} fails without the mutant too: {violation}"));
        }
        Ok(Verdict::Caught { by: format!("seed {seed}: {violation}"), cpu: run.cpu })
    }
}

/// Returns the name of a script: its directory and file, as in `generated/g0001.txt`.
fn name_of(script: &Path) -> String {
    let mut parts: Vec<_> = script.iter().rev().take(2).map(|part| part.to_string_lossy()).collect();
    parts.reverse();
    parts.join("/")
}

/// These tests read the sources as text, so they would notice any patch.
const READS_SOURCES: &str = "layering::";

/// These tests try many schedules, and take most of the time. If one failing test is enough, they run last.
const LONG: [&str; 3] = ["sync_async::", "disruption::", "hostile::"];

fn tests(
    programs: &[PathBuf],
    first: bool,
    limits: Limits,
    output: &Path,
    stop: &Stop,
) -> Result<Verdict, String> {
    let (mut failed, mut passed, mut cpu) = (Vec::new(), 0, Duration::ZERO);
    let short = LONG.iter().flat_map(|test| ["--skip", test]).collect();
    let parts = if first { vec![short, LONG.to_vec()] } else { vec![Vec::new()] };
    for (part, program) in parts.iter().flat_map(|part| programs.iter().map(move |program| (part, program))) {
        let mut command = Command::new(program);
        command
            .args(part)
            .args(["--skip", READS_SOURCES])
            .env("RAFT_ALL_CASES", "1")
            .env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "true");
        let limits = Limits { until: first.then_some(" ... FAILED\n"), ..limits };
        let run = child::run_limited(&mut command, limits, output, stop)?;
        cpu += run.cpu;
        let results = run.output.lines().filter_map(|line| line.strip_prefix("test ")?.split_once(" ... "));
        for (name, result) in results {
            match result {
                "FAILED" => failed.push(name.to_owned()),
                _ => passed += 1,
            }
        }
        if !run.succeeded() && failed.is_empty() {
            failed.push(how_it_ended(&run));
        }
        if first && !failed.is_empty() {
            break;
        }
    }
    failed.sort();
    Ok(match failed.first() {
        Some(first) => Verdict::Caught { by: format!("{}, first {first}", failed.len()), cpu },
        None => Verdict::Survived { tried: format!("{passed} passed") },
    })
}

/// Parses a line that reports a violation. Returns the seed, and the name of the invariant with what happened
/// instead.
fn violation(line: &str) -> Option<(u64, String)> {
    let (seed, rest) = line.strip_prefix("seed ")?.split_once(' ')?;
    let (_, violation) = rest.split_once(": ")?;
    let (invariant, what) = violation.split_once(": ")?;
    let (_, what) = what.split_once(". ")?;
    Some((seed.parse().ok()?, format!("{invariant}: {what}")))
}

/// Describes how a program ended, if its output has no better explanation.
fn how_it_ended(run: &Finished) -> String {
    let panic = run.output.lines().position(|line| line.contains("panicked at"));
    match (run.status, panic) {
        (None, _) => "it hangs".to_owned(),
        (Some(_), Some(at)) => {
            format!("panic: {}", run.output.lines().nth(at + 1).unwrap_or_default())
        }
        (Some(status), None) => format!("it ended with {status}"),
    }
}

#[cfg(test)]
mod tests {
    use raft_sim::Failure;
    use raft_sim::invariant::Invariant;
    use raft_sim::violation::Violation;

    #[test]
    fn a_reported_violation_is_parsed() {
        let violation = Violation { invariant: Invariant::VoteOnce, what: "node 2 votes twice".to_owned() };
        let failure = Failure { seed: 7, at: 1_500_000, violation, trail: Vec::new(), schedule: None };
        let said = failure.to_string();
        assert_eq!(
            said.lines().find_map(super::violation),
            Some((7, "Vote Once: Node 2 votes twice".to_owned()))
        );
    }
}
