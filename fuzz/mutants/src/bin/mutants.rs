//! Breaks the core on purpose and shows which tests notice.

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use clap::Parser;
use raft_mutants::{
    Mutant, Package, Scratch, Severity, Stop, Suite, TestKind, Trial, Verdict, catalogue, explore_all,
    listing, searches, summary, table,
};

/// Puts one fault after another into the core, raft-host or the store, and shows which tests, scripts and
/// simulations notice. Exits with 1 if a mutant survives without an explanation, and with 2 if one can't be
/// tested
#[derive(Debug, Parser)]
struct Args {
    /// Test only this mutant (repeatable)
    #[arg(long)]
    only: Vec<String>,
    /// Test only mutants of this severity, S0 to S4 (repeatable)
    #[arg(long, value_parser = |name: &str| Severity::named(name).ok_or("expected S0 to S4"))]
    severity: Vec<Severity>,
    /// Test only mutants of this crate: raft-core, raft-host or raft-kv-store (repeatable)
    #[arg(long, value_parser = package)]
    package: Vec<Package>,
    /// Time that the simulator has to find each fault, in seconds ("60" or "60s")
    #[arg(long, default_value = "60s", value_parser = seconds)]
    budget: Duration,
    /// Number of mutants to test in parallel, each in its own copy of the sources
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// Kinds of tests to run, separated by commas: tests, scenarios, simulator or all
    #[arg(long, default_value = "all", value_parser = test_kind, value_delimiter = ',')]
    by: Vec<Option<TestKind>>,
    /// Stop testing a mutant once it is caught
    #[arg(long)]
    first: bool,
    /// Test the model checker instead: it must find each mutant in fuzz/mutants/explorer.txt with the options
    /// given there
    #[arg(long)]
    explorer: bool,
    /// Print a table of all mutants and the rules that they break, and exit
    #[arg(long)]
    list: bool,
}

fn seconds(text: &str) -> Result<Duration, std::num::ParseIntError> {
    text.trim_end_matches('s').parse().map(Duration::from_secs)
}

fn package(name: &str) -> Result<Package, &'static str> {
    let all = [Package::Core, Package::Host, Package::Store];
    all.into_iter()
        .find(|package| package.to_string() == name)
        .ok_or("expected raft-core, raft-host or raft-kv-store")
}

fn test_kind(name: &str) -> Result<Option<TestKind>, String> {
    match name {
        "all" => Ok(None),
        name => TestKind::named(name)
            .map(Some)
            .ok_or_else(|| "expected tests, scenarios, simulator or all".to_owned()),
    }
}

impl Args {
    fn wants(&self, mutant: &Mutant) -> bool {
        (self.only.is_empty() || self.only.contains(&mutant.name))
            && (self.severity.is_empty() || self.severity.contains(&mutant.severity))
            && (self.package.is_empty() || self.package.contains(&mutant.package))
    }

    fn runs(&self, kind: TestKind) -> bool {
        self.by.contains(&None) || self.by.contains(&Some(kind))
    }
}

fn main() -> ExitCode {
    let args = Args::parse();
    match run(&args) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

fn run(args: &Args) -> Result<ExitCode, String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let root = root.canonicalize().map_err(|error| format!("{}: {error}", root.display()))?;
    let mut mutants = catalogue(&root.join("fuzz/mutants/patches"))?;
    if args.list {
        print!("{}", listing(&mutants));
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(name) = args.only.iter().find(|name| !mutants.iter().any(|mutant| mutant.name == **name)) {
        return Err(format!("unknown mutant '{name}': --list prints the names"));
    }
    mutants.retain(|mutant| args.wants(mutant));

    let searches =
        if args.explorer { searches(&root.join("fuzz/mutants/explorer.txt"))? } else { Vec::new() };

    let stop = Stop::default();
    let on_interrupt = stop.clone();
    ctrlc::set_handler(move || on_interrupt.request()).map_err(|error| error.to_string())?;

    let start = Instant::now();
    let directory = scratch_directory(&root);
    if args.explorer {
        let searched = searches
            .iter()
            .filter_map(|search| Some((mutants.iter().find(|mutant| mutant.name == search.mutant)?, search)));
        let searched: Vec<_> = searched.collect();
        let held: Vec<_> = searched.iter().map(|(mutant, _)| (*mutant).clone()).collect();
        let tree = Scratch::new(&root, &directory.join("0"))?.holding(&held)?;
        if searched.len() < args.only.len().max(1) {
            return Err("fuzz/mutants/explorer.txt lacks some of these mutants".to_owned());
        }
        let finds_all = explore_all(&searched, &tree, &directory.join("sound-explore"), &stop)?;
        println!("{} mutants, {:.0} s", searched.len(), start.elapsed().as_secs_f64());
        return Ok(ExitCode::from(u8::from(!finds_all)));
    }
    let tree = |job: usize| Scratch::new(&root, &directory.join(job.to_string()))?.holding(&mutants);
    let trees = (0..args.jobs.max(1)).map(tree).collect::<Result<Vec<_>, _>>()?;
    // Those that need builds of their own come last, because they replace the common one.
    mutants.sort_by_key(|mutant| trees.first().is_some_and(|tree| !tree.holds(mutant)));
    let trials = try_mutants(args, mutants, &directory, &trees, &stop)?;

    print!("\n{}\n{}", table(&trials), summary(&trials));
    println!("{:.0} s", start.elapsed().as_secs_f64());
    if stop.is_requested() {
        return Ok(ExitCode::from(130));
    }
    let survived = trials.iter().any(|trial| trial.survived() && trial.mutant.explained.is_none());
    let broken = trials.iter().any(|trial| trial.result.is_err());
    Ok(if broken { ExitCode::from(2) } else { ExitCode::from(u8::from(survived)) })
}

/// Returns the directory that keeps the modified sources and their builds, so that the next run needn't build
/// everything again.
fn scratch_directory(root: &Path) -> PathBuf {
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from);
    root.join(target).join("mutants-scratch")
}

/// Tests the mutants and returns them sorted by severity.
///
/// If one failing test is enough, each kind of test is built only if the cheaper ones missed a mutant.
fn try_mutants(
    args: &Args,
    mutants: Vec<Mutant>,
    directory: &Path,
    trees: &[Scratch],
    stop: &Stop,
) -> Result<Vec<Trial>, String> {
    let start = Instant::now();
    let kinds: Vec<TestKind> = TestKind::CHEAPEST_FIRST.into_iter().filter(|kind| args.runs(*kind)).collect();
    let at_once = if args.first { 1 } else { kinds.len().max(1) };
    let untested = || Ok([Verdict::NotRun, Verdict::NotRun, Verdict::NotRun]);
    let mut left: Vec<Trial> =
        mutants.into_iter().map(|mutant| Trial { mutant, result: untested() }).collect();
    let mut trials = Vec::new();
    for kinds in kinds.chunks(at_once) {
        let (now, later): (Vec<Trial>, Vec<Trial>) =
            left.into_iter().partition(|trial| kinds.iter().any(|kind| trial.mutant.is_for(*kind)));
        left = later;
        if now.is_empty() || stop.is_requested() {
            left.extend(now);
            continue;
        }
        let suite = check_sound(args, kinds, &now, directory, trees, stop)?;
        println!("the unmodified sources pass, {:.0} s", start.elapsed().as_secs_f64());
        let (open, done): (Vec<Trial>, Vec<Trial>) =
            try_all(kinds, now, trees, &suite, stop).into_iter().partition(Trial::is_open);
        left.extend(open);
        trials.extend(done);
    }
    trials.append(&mut left);
    trials.sort_by(|a, b| (a.mutant.severity, &a.mutant.name).cmp(&(b.mutant.severity, &b.mutant.name)));
    Ok(trials)
}

/// Builds the unmodified sources in each scratch copy, and runs the tests that these trials need.
///
/// If they failed, every mutant would seem to be caught.
fn check_sound(
    args: &Args,
    kinds: &[TestKind],
    trials: &[Trial],
    directory: &Path,
    trees: &[Scratch],
    stop: &Stop,
) -> Result<Suite, String> {
    let mut suite = Suite { budget: SOUND, first: args.first, sound: directory.join("sound-simulate") };
    for tree in trees {
        for &kind in kinds {
            let mutants = trials.iter().map(|trial| &trial.mutant).filter(|mutant| mutant.is_for(kind));
            let mut packages: BTreeSet<Package> = mutants.map(|mutant| mutant.package).collect();
            let has_core = packages.remove(&Package::Core);
            for package in packages {
                if let Verdict::Caught { by, .. } = test_package(package, tree, &suite, stop)? {
                    return Err(format!("the unmodified sources fail too, in the tests of {package}: {by}"));
                }
            }
            if !has_core {
                continue;
            }
            let programs = tree.build(kind, stop)?;
            if let (TestKind::Simulator, [simulate]) = (kind, programs.as_slice()) {
                // Building a mutant overwrites this program.
                std::fs::copy(simulate, &suite.sound)
                    .map_err(|error| format!("{}: {error}", suite.sound.display()))?;
            }
            if let Verdict::Caught { by, .. } = suite.run(kind, &programs, tree.output(), stop)? {
                return Err(format!("the unmodified sources fail too, in {kind}: {by}"));
            }
        }
    }
    suite.budget = args.budget;
    Ok(suite)
}

/// Time for the simulator on the unmodified sources.
///
/// It can be short: each failure that the simulator finds in a mutant is repeated on the unmodified sources.
const SOUND: Duration = Duration::from_secs(5);

/// Runs these kinds of tests for each mutant, and adds their results.
fn try_all(
    kinds: &[TestKind],
    trials: Vec<Trial>,
    trees: &[Scratch],
    suite: &Suite,
    stop: &Stop,
) -> Vec<Trial> {
    let count = trials.len();
    let waiting = Mutex::new(VecDeque::from(trials));
    let done = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for tree in trees {
            let (waiting, done) = (&waiting, &done);
            scope.spawn(move || {
                while let Some(mut trial) = waiting.lock().ok().and_then(|mut waiting| waiting.pop_front()) {
                    if let Err(error) = try_one(kinds, &mut trial, tree, suite, stop) {
                        trial.result = Err(error);
                    }
                    if stop.is_requested() {
                        return;
                    }
                    let Ok(mut done) = done.lock() else { return };
                    println!("[{}/{count}] {}", done.len() + 1, trial.line());
                    done.push(trial);
                }
            });
        }
    });
    done.into_inner().unwrap_or_default()
}

fn try_one(
    kinds: &[TestKind],
    trial: &mut Trial,
    tree: &Scratch,
    suite: &Suite,
    stop: &Stop,
) -> Result<(), String> {
    tree.restore()?;
    tree.apply(&trial.mutant)?;
    for &kind in kinds {
        if trial.mutant.is_for(kind) {
            let verdict = match kind {
                TestKind::Tests => test_package(trial.mutant.package, tree, suite, stop)?,
                _ => suite.run(kind, &tree.build(kind, stop)?, tree.output(), stop)?,
            };
            trial.add(kind, verdict);
        }
    }
    tree.restore()
}

/// Builds the tests of a crate and runs them.
fn test_package(package: Package, tree: &Scratch, suite: &Suite, stop: &Stop) -> Result<Verdict, String> {
    suite.run_tests(package, &tree.build_tests(package, stop)?, tree.output(), stop)
}
