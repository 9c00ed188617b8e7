//! The command line for random worlds, which `raft-core/benches/worlds` uses.
//!
//! ```text
//! worlds FIRST COUNT [NAME=PROGRAM]...   judges these worlds, also against the libraries in other programs
//! trial SEED NUMBER                      prints the costs of one trial
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::process::{Command, ExitCode};
use std::sync::Mutex;

use super::designs::Design;
use super::draw::World;
use super::judge::{self, Excess, Trials};
use super::trial;
use crate::simulated::model::Log;
use crate::simulated::replica::Replica;

/// The share of worlds in which we may be worse than another library, apart from a [`Design`].
const MAX_WORSE: f64 = 0.003;
/// The share of worlds that may keep a trace. `BENCHMARKS.md` names the known kinds.
const MAX_TRACES: f64 = 0.001;
/// The ratio of a cost from which a world is far worse, and the share of such worlds. The known kinds can
/// reach that ratio, so chance would decide if none were allowed.
const MAX_RATIO: f64 = 10.0;
const MAX_FAR_WORSE: f64 = 0.0001;

/// Another library's name, and the program that runs its trials.
type Rival<'a> = (&'a str, &'a str);

/// Runs the command in the program's arguments, if they have one.
pub(crate) fn run<R: Replica>() -> Option<ExitCode> {
    let args = Vec::from_iter(std::env::args().skip(1).filter(|arg| !arg.starts_with("--")));
    let (verb, rest) = args.split_first().filter(|(verb, _)| ["worlds", "trial"].contains(&verb.as_str()))?;
    let numbers = [0, 1].map(|at| rest.get(at)?.parse::<u64>().ok());
    let rivals: Option<Vec<_>> = rest.iter().skip(2).map(|arg| arg.split_once('=')).collect();
    let ([Some(seed), Some(number)], Some(rivals)) = (numbers, rivals) else {
        eprintln!("usage: worlds FIRST COUNT [NAME=PROGRAM]..., or trial SEED NUMBER");
        return Some(ExitCode::from(2));
    };
    if verb == "trial" {
        println!("{}", trial::run::<R>(World::draw(seed), number));
        return Some(ExitCode::SUCCESS);
    }
    Some(if judge_all::<R>(seed..seed + number, &rivals) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The verdicts so far, in numbers of worlds.
#[derive(Default)]
struct Tally<'a> {
    traces: u64,
    /// The seeds, because a world counts once for all rivals.
    far_worse: BTreeSet<u64>,
    worse: BTreeMap<&'a str, u64>,
    by_design: BTreeMap<(&'a str, Design), u64>,
}

fn judge_all<R: Replica>(seeds: Range<u64>, rivals: &[Rival<'_>]) -> bool {
    let (count, first) = (seeds.end - seeds.start, seeds.start);
    let (seeds, tally) = (Mutex::new(seeds), Mutex::new(Tally::default()));
    let next = || seeds.lock().unwrap().next();
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    if seed > first && (seed - first) % 100 == 0 {
                        eprintln!("{} of {count} worlds", seed - first);
                    }
                    judge_world::<R>(World::draw(seed), rivals, &tally);
                }
            });
        }
    });

    let Tally { traces, far_worse, worse, by_design } = tally.into_inner().unwrap();
    let far_worse = far_worse.len() as u64;
    // With that share, a few runs in a thousand exceed their limit by chance.
    let [limit, trace_limit, far_limit] = [MAX_WORSE, MAX_TRACES, MAX_FAR_WORSE].map(|share| {
        let expected = share * count as f64;
        (expected + 3.5 * expected.sqrt()) as u64
    });
    println!("of {count} worlds, {traces} keep a trace, where the limit is {trace_limit}");
    println!("{far_worse} are {MAX_RATIO} times as bad as elsewhere, where the limit is {far_limit}");
    for (name, _) in rivals {
        println!("{} are worse than {name}, where the limit is {limit}", worse.get(name).unwrap_or(&0));
    }
    for ((name, design), count) in by_design {
        println!("{count} are behind {name} by design: {design:?}");
    }
    traces <= trace_limit && far_worse <= far_limit && worse.values().all(|count| *count <= limit)
}

fn judge_world<'a, R: Replica>(world: World, rivals: &[Rival<'a>], tally: &Mutex<Tally<'a>>) {
    let report = |verdict: &str| {
        let releases =
            rivals.iter().filter(|(name, _)| *name != "raft-rs").map(|(name, _)| format!(" {name}"));
        println!(
            "raft-core/benches/worlds {} 1{}  # {world}: {verdict}",
            world.seed,
            String::from_iter(releases)
        );
    };
    let mut own = Trials::of::<R>(world);
    if let Some(trace) = judge::trace(&world, &mut own) {
        report(&trace);
        tally.lock().unwrap().traces += 1;
        return;
    }
    for &(name, program) in rivals {
        // raft-rs blocks for most reads, and doesn't say how far a log may be compacted.
        if name == "raft-rs" && world.model.log != Log::InMemory {
            continue;
        }
        let mut other = Trials::new(|number| {
            let args = ["trial".to_owned(), world.seed.to_string(), number.to_string()];
            let output = Command::new(program).args(args).output();
            let output = output.map_err(|error| format!("can't run {program}: {error}")).unwrap();
            assert!(output.status.success(), "{name} fails in world {}: {output:?}", world.seed);
            String::from_utf8_lossy(&output.stdout).parse().unwrap()
        });
        let mut found = judge::regressions(&world, &mut own, &mut other);
        let design = found.iter().find_map(|it| Design::explaining(&world, it));
        found.retain(|it| Design::explaining(&world, it).is_none());

        let mut tally = tally.lock().unwrap();
        if let Some(worst) = found.iter().map(Excess::ratio).reduce(f64::max) {
            report(&format!("{worst:.0} times as bad as {name}: {}", judge::describe(&found)));
            *tally.worse.entry(name).or_default() += 1;
            if worst >= MAX_RATIO {
                tally.far_worse.insert(world.seed);
            }
        } else if let Some(design) = design {
            *tally.by_design.entry((name, design)).or_default() += 1;
        }
    }
}
