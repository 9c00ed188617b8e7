//! The command line for random worlds, which `raft-core/benches/worlds` uses.
//!
//! ```text
//! worlds FIRST COUNT [NAME=PROGRAM]...   judges these worlds, also against the libraries in other programs
//! trial SEED NUMBER                      prints the costs of one trial, or nothing if a feature is missing
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::process::{Command, ExitCode};
use std::sync::Mutex;

use cases::pairs::{Pairs, Verdict, for_each_world};

use super::designs::Design;
use super::draw::World;
use super::judge::{self, Excess, Trials};
use super::{kinds, release, trial};
use crate::simulated::replica::Replica;

/// The share of worlds in which we may be worse than another library, apart from a [`Design`]. The last
/// release needs no such limit, because it is compared in pairs.
const MAX_WORSE: f64 = 0.003;
/// The ratio of a cost from which a world is far worse, and the share of such worlds. The known kinds can
/// reach that ratio, so chance would decide if none were allowed. A world counts only if it has regressed.
const MAX_RATIO: f64 = 10.0;
const MAX_FAR_WORSE: f64 = 0.0001;

/// Another library's name, and the program that runs its trials.
type Rival<'a> = (&'a str, &'a str);

/// Runs the command in the program's arguments, if they have one.
pub fn run<R: Replica>() -> Option<ExitCode> {
    let args = Vec::from_iter(std::env::args().skip(1).filter(|arg| !arg.starts_with("--")));
    let (verb, rest) = args.split_first().filter(|(verb, _)| ["worlds", "trial"].contains(&verb.as_str()))?;
    let numbers = [0, 1].map(|at| rest.get(at)?.parse::<u64>().ok());
    let rivals: Option<Vec<_>> = rest.iter().skip(2).map(|arg| arg.split_once('=')).collect();
    let ([Some(seed), Some(number)], Some(rivals)) = (numbers, rivals) else {
        eprintln!("usage: worlds FIRST COUNT [NAME=PROGRAM]..., or trial SEED NUMBER");
        return Some(ExitCode::from(2));
    };
    if verb == "trial" {
        let world = World::draw(seed);
        if world.needs().all(R::has) {
            println!("{}", trial::run::<R>(world, number));
        }
        return Some(ExitCode::SUCCESS);
    }
    Some(if judge_all::<R>(seed..seed + number, &rivals) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The verdicts so far, in numbers of worlds.
#[derive(Default)]
struct Tally<'a> {
    traces: u64,
    /// Those of them that the last release doesn't have.
    new_traces: u64,
    /// The seeds, because a world counts once for all rivals.
    far_worse: BTreeSet<u64>,
    worse: BTreeMap<&'a str, u64>,
    by_design: BTreeMap<(&'a str, Design), u64>,
    pairs: Pairs,
}

fn judge_all<R: Replica>(seeds: Range<u64>, rivals: &[Rival<'_>]) -> bool {
    let (count, tally) = (seeds.end - seeds.start, Mutex::new(Tally::default()));
    for_each_world(&Vec::from_iter(seeds), |seed| judge_world::<R>(World::draw(seed), rivals, &tally));
    if let Some(&release) = rivals.iter().find(|(name, _)| Some(*name) == last_release(rivals)) {
        for round in 0.. {
            let further = tally
                .lock()
                .unwrap()
                .pairs
                .further_seeds(round, release::TRADES, |it| kinds::of(&World::draw(it)));
            if further.is_empty() {
                break;
            }
            eprintln!("a count leans towards worse, so {} more worlds run", further.len());
            for_each_world(&further, |seed| {
                let (world, mut last) = (World::draw(seed), trials_of(release, seed).unwrap());
                record_pairs(&world, &mut Trials::of::<R>(world), &mut last, &tally);
            });
        }
    }

    let Tally { traces, new_traces, far_worse, worse, by_design, pairs } = tally.into_inner().unwrap();
    let Verdict { losses, report } = pairs.judge(release::TRADES);
    print!("{report}");
    let far_worse = far_worse.len() as u64;
    // With that share, a few runs in a thousand exceed their limit by chance.
    let [limit, far_limit] = [MAX_WORSE, MAX_FAR_WORSE].map(|share| {
        let expected = share * count as f64;
        (expected + 3.5 * expected.sqrt()) as u64
    });
    println!("of {count} worlds, {traces} keep a trace, and {new_traces} a new one, where the limit is 0");
    println!("{} pairs of a kind and a cost are a LOSS against the last release", losses.len());
    println!("{far_worse} have become {MAX_RATIO} times as bad as elsewhere, where the limit is {far_limit}");
    for (name, _) in rivals.iter().filter(|(name, _)| Some(*name) != last_release(rivals)) {
        println!("{} are worse than {name}, where the limit is {limit}", worse.get(name).unwrap_or(&0));
    }
    for ((name, design), count) in by_design {
        println!("{count} are behind {name} by design: {design:?}");
    }
    let keeps_up = far_worse <= far_limit && worse.values().all(|count| *count <= limit);
    new_traces == 0 && losses.is_empty() && keeps_up
}

/// Returns the name of the rival that is a release of this library.
fn last_release<'a>(rivals: &[Rival<'a>]) -> Option<&'a str> {
    rivals.iter().map(|(name, _)| *name).find(|name| *name != "raft-rs")
}

/// Returns the trials of a rival, unless it can't run in this world.
fn trials_of<'a>((name, program): Rival<'a>, seed: u64) -> Option<Trials<'a>> {
    Trials::new(move |number| {
        let output = Command::new(program).args(["trial", &seed.to_string(), &number.to_string()]).output();
        let output = output.map_err(|error| format!("can't run {program}: {error}")).unwrap();
        assert!(output.status.success(), "{name} fails in world {seed}: {output:?}");
        (!output.stdout.is_empty()).then(|| String::from_utf8_lossy(&output.stdout).parse().unwrap())
    })
}

/// Records the costs of a world beside the last release's. Returns whether any is higher.
fn record_pairs(
    world: &World,
    own: &mut Trials<'_>,
    last: &mut Trials<'_>,
    tally: &Mutex<Tally<'_>>,
) -> bool {
    let costs = release::compare(own, last);
    let pairs = &mut tally.lock().unwrap().pairs;
    for kind in kinds::of(world) {
        costs.iter().for_each(|(cost, pair)| pairs.record(&kind, cost, world.seed, *pair));
    }
    costs.iter().any(|(_, pair)| pair.order.is_gt())
}

fn judge_world<'a, R: Replica>(world: World, rivals: &[Rival<'a>], tally: &Mutex<Tally<'a>>) {
    let release = last_release(rivals);
    let report = |verdict: &str| {
        println!("raft-core/benches/worlds {} 1 {}  # {world}: {verdict}", world.seed, release.unwrap_or(""));
    };
    let mut own = Trials::of::<R>(world);
    let mut others = Vec::from_iter(rivals.iter().filter_map(|it| Some((it.0, trials_of(*it, world.seed)?))));
    let trace = judge::trace(&world, &mut own);

    let mut is_new = trace.is_some() && release.is_none();
    // Whether a cost is higher than with the last release, or there is none to compare with.
    let mut may_have_regressed = true;
    if let Some((_, last)) = others.iter_mut().find(|(name, _)| Some(*name) == release) {
        is_new = trace.is_some() && judge::ends_worse(&world, &mut own, last);
        may_have_regressed = record_pairs(&world, &mut own, last, tally);
    }
    if let Some(trace) = trace {
        report(&format!("{}{trace}", if is_new { "NEW: " } else { "" }));
        let mut tally = tally.lock().unwrap();
        tally.traces += 1;
        tally.new_traces += u64::from(is_new);
        return;
    }

    for (name, mut other) in others {
        let is_last = Some(name) == release;
        if is_last && !may_have_regressed {
            continue;
        }
        let mut found = judge::regressions(&world, &mut own, &mut other);
        let design = found.iter().find_map(|it| Design::explaining(&world, it));
        found.retain(|it| Design::explaining(&world, it).is_none());

        let mut tally = tally.lock().unwrap();
        if let Some(worst) = found.iter().map(Excess::ratio).reduce(f64::max) {
            report(&format!("{worst:.0} times as bad as {name}: {}", judge::describe(&found)));
            *tally.worse.entry(name).or_default() += u64::from(!is_last);
            if worst >= MAX_RATIO && may_have_regressed {
                tally.far_worse.insert(world.seed);
            }
        } else if let Some(design) = design {
            *tally.by_design.entry((name, design)).or_default() += 1;
        }
    }
}
