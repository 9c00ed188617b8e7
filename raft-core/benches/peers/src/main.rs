//! Runs the same workloads alternately on this core and on the `raft` crate or omnipaxos, and prints tables
//! of the results.

mod allocator;
mod encoded;
mod paxos;
mod theirs;

/// The same program as `theirs`, on the package that takes the place of the `raft` crate.
#[cfg(feature = "layer")]
#[path = "."]
#[allow(clippy::duplicate_mod)]
mod layered {
    use layer as raft;
    pub mod theirs;
}

#[allow(clippy::single_component_path_imports)]
use raft;

use allocator::{Allocations, freed_by};
use encoded::Wire;
use harness::clock::{CpuTime, median};
use harness::codec::Codec;
use harness::weight::{self, Weight};
use harness::{Scale, Spec, Unmeasured, chosen, codec, valgrind};
use large::Encoding;
#[cfg(feature = "layer")]
use layered::theirs::{TheirCodec as OurCodec, Theirs as Ours, Theirs as OursShared};
use theirs::{TheirCodec, Theirs};
use workloads::{harness, large};
#[cfg(not(feature = "layer"))]
use workloads::{our_codec::OurCodec, ours, ours::Ours};

#[cfg(not(feature = "layer"))]
type OursShared = Ours<ours::Shared>;

const ROUNDS: usize = 14;
/// The prefix of a workload that runs on the other core.
const THEIRS: &str = "theirs:";

fn ours() -> Vec<Spec> {
    workloads::<Ours, OurCodec>()
}

fn theirs() -> Vec<Spec> {
    workloads::<Theirs, TheirCodec>()
}

fn workloads<N: Wire + 'static, C: Codec + Encoding + 'static>() -> Vec<Spec> {
    [encoded::all::<N>(), harness::all::<N>(), codec::all::<C>(), large::all::<C>()]
        .into_iter()
        .flatten()
        .collect()
}

/// Returns the nanoseconds of both cores and the ratio of theirs to ours, each as the median of alternating
/// rounds.
fn times(ours: &Spec, theirs: &Spec) -> (f64, f64, f64) {
    let mut sides = [ours, theirs].map(|spec| (spec.make)(Scale::Full));
    sides.iter_mut().for_each(|workload| _ = workload.round(&mut Unmeasured));
    let rounds: Vec<[f64; 2]> =
        (0..ROUNDS).map(|_| sides.each_mut().map(|workload| CpuTime::per_unit(workload.as_mut()))).collect();
    sides.iter_mut().for_each(|workload| workload.check());
    let of = |what: fn(&[f64; 2]) -> f64| median(rounds.iter().map(what).collect());
    (of(|round| round[0]), of(|round| round[1]), of(|round| round[1] / round[0]))
}

fn allocations(spec: &Spec) -> f64 {
    let mut workload = (spec.make)(Scale::Counted);
    workload.round(&mut Unmeasured);
    let mut allocations = Allocations(0);
    let units = workload.round(&mut allocations);
    workload.check();
    allocations.0 as f64 / units as f64
}

/// Prints a row for each workload of another library whose counterpart on this core is chosen.
fn compare(library: &str, specs: &[Spec], counts: bool) {
    print!("| {library} | per | ns ours | ns theirs | ratio ");
    println!("| instructions ours | theirs | allocations ours | theirs |");
    println!("|---|---|---|---|---|---|---|---|---|");
    let instructions =
        |name: &str| if counts { format!("{:.0}", valgrind::count(name, None)) } else { "–".into() };
    for ours in &chosen(ours(), |spec| spec.name) {
        for theirs in specs.iter().filter(|spec| spec.name.split('/').next() == Some(ours.name)) {
            let (our_time, their_time, ratio) = times(ours, theirs);
            println!(
                "| {} | {} | {our_time:.1} | {their_time:.1} | {ratio:.2} | {} | {} | {:.3} | {:.3} |",
                theirs.name,
                ours.unit,
                instructions(ours.name),
                instructions(&format!("{THEIRS}{}", theirs.name)),
                allocations(ours),
                allocations(theirs),
            );
        }
    }
    println!();
}

fn main() {
    if let Some(name) = valgrind::asked_for() {
        return match name.strip_prefix(THEIRS) {
            Some(name) => valgrind::run(&Vec::from_iter(theirs().into_iter().chain(paxos::all())), name),
            None => valgrind::run(&ours(), &name),
        };
    }
    let counts = valgrind::is_there();
    if !counts {
        println!("valgrind isn't installed: instructions are not counted\n");
    }
    compare("raft", &theirs(), counts);
    compare("omnipaxos", &paxos::all(), counts);
    println!("| raft | bytes ours | bytes theirs |\n|---|---|---|");
    let name = |weight: &Weight| weight.name;
    for (ours, theirs) in
        chosen(weight::all::<OursShared>(), name).iter().zip(&chosen(weight::all::<Theirs>(), name))
    {
        println!("| {} | {} | {} |", ours.name, ours.weigh(freed_by), theirs.weigh(freed_by));
    }
}
