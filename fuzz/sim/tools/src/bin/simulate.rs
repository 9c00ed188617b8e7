//! Simulates clusters, one for each seed, and stops at the first failure.

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use clap::Parser;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use raft_sim::coverage::{InputMark, Mark, StepMark};
use raft_sim::simulation::with_remarks;
use raft_sim::{Failure, Fault, Options, Report, run};

/// Simulates clusters with random faults, one for each seed, and exits with 1 if one breaks a guarantee of
/// Raft
#[derive(Debug, Parser)]
struct Args {
    /// Number of seeds to run [default: 1000, or no limit with --for]
    #[arg(long)]
    seeds: Option<u64>,
    /// First seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Stop after this time, for example 90, 90s, 10m or 2h
    #[arg(long = "for", value_parser = duration)]
    time: Option<Duration>,
    /// Simulated seconds with faults in each run, before everything is repaired
    #[arg(long, default_value_t = 60)]
    chaos: u64,
    /// Number of voters [default: chosen by each seed]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=12))]
    nodes: Option<u64>,
    /// Whether the membership changes [default: chosen by each seed]
    #[arg(long)]
    changes: Option<bool>,
    /// Faults to inject, separated by commas [default: all except lie, which should make runs fail]
    #[arg(long, value_delimiter = ',', value_parser = faults_by_name())]
    faults: Option<Vec<Fault>>,
    /// Number of seeds to run in parallel
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Continue after a failure
    #[arg(long)]
    keep_going: bool,
    /// Don't search for a shorter schedule that reproduces a failure
    #[arg(long)]
    no_shrink: bool,
    /// Directory for schedules that reproduce a failure
    #[arg(long, default_value = "target/simulate")]
    save: PathBuf,
    /// Fail if the runs don't reach every coverage mark
    #[arg(long)]
    all_met: bool,
}

fn duration(text: &str) -> Result<Duration, String> {
    let (number, unit) = match text.strip_suffix(['s', 'm', 'h']) {
        Some(number) => (number, &text[number.len()..]),
        None => (text, "s"),
    };
    let number: u64 =
        number.parse().map_err(|_| format!("expected a time such as 90, 90s, 10m or 2h, not '{text}'"))?;
    let seconds = match unit {
        "m" => number.saturating_mul(60),
        "h" => number.saturating_mul(3_600),
        _ => number,
    };
    Ok(Duration::from_secs(seconds))
}

fn faults_by_name() -> impl TypedValueParser<Value = Fault> {
    let names = PossibleValuesParser::new(Fault::ALL.iter().map(|fault| fault.text()));
    names.try_map(|name| Fault::of(&name).ok_or("unknown fault"))
}

impl Args {
    fn options(&self) -> Options {
        let faults = self.faults.clone().unwrap_or_else(Fault::to_be_borne);
        Options { seconds: self.chaos, nodes: self.nodes, changes: self.changes, faults }
    }
}

/// State shared by all threads.
struct Shared {
    next: AtomicU64,
    stop: AtomicBool,
}

type Outcome = Result<Report, Box<Failure>>;

fn main() -> ExitCode {
    let args = Args::parse();
    let options = args.options();
    let seeds = args.seeds.unwrap_or(if args.time.is_some() { u64::MAX } else { 1_000 });
    let end = args.seed.saturating_add(seeds);
    let shared = Arc::new(Shared { next: AtomicU64::new(args.seed), stop: AtomicBool::new(false) });
    let on_interrupt = Arc::clone(&shared);
    // If this fails, Ctrl-C ends the program without a summary, which is no reason not to start.
    let _ = ctrlc::set_handler(move || on_interrupt.stop.store(true, Ordering::Relaxed));
    // A panic is reported like other failures, with its seed.
    std::panic::set_hook(Box::new(|_| {}));

    let start = Instant::now();
    let bar = progress_bar(seeds);
    let (sender, outcomes) = mpsc::channel();
    let (mut runs, mut failed, mut sum) = (0_u64, 0_u64, Report::default());
    std::thread::scope(|scope| {
        for _ in 0..args.threads.max(1) {
            let (sender, shared, options) = (sender.clone(), &shared, &options);
            scope.spawn(move || work(shared, end, options, &sender));
        }
        drop(sender);
        for outcome in outcomes {
            match outcome {
                Ok(report) => {
                    runs += 1;
                    sum.add(&report);
                }
                Err(failure) => {
                    failed += 1;
                    bar.suspend(|| report_failure(&failure, &args));
                    if !args.keep_going {
                        shared.stop.store(true, Ordering::Relaxed);
                    }
                }
            }
            bar.set_position(runs + failed);
            bar.set_message(message(&sum, start.elapsed()));
            if args.time.is_some_and(|limit| start.elapsed() >= limit) {
                shared.stop.store(true, Ordering::Relaxed);
            }
        }
    });
    bar.finish_and_clear();
    println!("{}", summary(runs, failed, &sum, start.elapsed()));
    let mut missing: Vec<_> = sum.coverage.missing().map(|mark| mark.text()).collect();
    missing.extend(sum.coverage.step_counts().filter(|(_, count)| *count == 0).map(|(mark, _)| mark.text()));
    missing.extend(sum.coverage.input_counts().filter(|(_, count)| *count == 0).map(|(mark, _)| mark.text()));
    let marks = Mark::ALL.len() + InputMark::ALL.len() + StepMark::ALL.len();
    println!("{:<10} {} of {marks} marks reached", "coverage", marks - missing.len());
    // After only a few runs, the list would be long.
    if args.all_met || missing.len() < marks / 5 {
        missing.iter().for_each(|text| println!("not reached: {text}"));
    }
    if failed == 0 && (missing.is_empty() || !args.all_met) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs seeds until none are left or the threads are told to stop.
fn work(shared: &Shared, end: u64, options: &Options, outcomes: &mpsc::Sender<Outcome>) {
    while !shared.stop.load(Ordering::Relaxed) {
        let seed = shared.next.fetch_add(1, Ordering::Relaxed);
        if seed >= end || outcomes.send(run(seed, options)).is_err() {
            return;
        }
    }
}

fn progress_bar(seeds: u64) -> ProgressBar {
    let bar = ProgressBar::new(seeds);
    if !std::io::stderr().is_terminal() {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    let template = if seeds == u64::MAX {
        "{pos} seeds, {per_sec}, {msg}"
    } else {
        "{wide_bar} {pos}/{len} seeds, {per_sec}, {msg}"
    };
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar
}

fn message(sum: &Report, elapsed: Duration) -> String {
    let simulated = sum.micros as f64 / 1e6;
    let times = simulated / elapsed.as_secs_f64();
    format!("{:.1} simulated hours, {times:.0} times real time, {}", simulated / 3_600.0, faults(sum))
}

/// Returns how often each fault was injected.
fn faults(sum: &Report) -> String {
    let counts = Fault::ALL.iter().zip(sum.faults).filter(|(_, count)| *count > 0);
    counts.map(|(fault, count)| format!("{} {count}", fault.text())).collect::<Vec<_>>().join(", ")
}

/// Prints a failure, and saves the shortest schedule found that reproduces it.
fn report_failure(failure: &Failure, args: &Args) {
    eprint!("{failure}");
    eprintln!(
        "to reproduce: cargo run --release -p raft-tools --bin simulate -- --seed {} --seeds 1{}",
        failure.seed,
        settings(args)
    );
    eprintln!("to watch it: cargo run --release -p raft-kv -- lab {}", args.options().in_lab(failure.seed));
    if args.no_shrink {
        return;
    }
    let Some(schedule) = failure.shrink() else {
        eprintln!("no shorter schedule: replaying the recorded one doesn't reproduce the failure");
        return;
    };
    let path = args.save.join(format!("seed-{}.txt", failure.seed));
    let text = with_remarks(&schedule, &failure.violation.to_string());
    let saved = std::fs::create_dir_all(&args.save).and_then(|()| std::fs::write(&path, text));
    match saved {
        Ok(()) => eprintln!(
            "or with {} actions: cargo run --release -p raft-conformance -- {}",
            schedule.len(),
            path.display()
        ),
        Err(error) => eprintln!("{}: {error}", path.display()),
    }
}

/// Returns the options that are needed to reproduce a failure, besides the seed.
fn settings(args: &Args) -> String {
    let mut text = String::new();
    if args.chaos != 60 {
        text.push_str(&format!(" --chaos {}", args.chaos));
    }
    if let Some(nodes) = args.nodes {
        text.push_str(&format!(" --nodes {nodes}"));
    }
    if let Some(changes) = args.changes {
        text.push_str(&format!(" --changes {changes}"));
    }
    if let Some(faults) = &args.faults {
        let names: Vec<_> = faults.iter().map(|fault| fault.text()).collect();
        text.push_str(&format!(" --faults {}", names.join(",")));
    }
    text
}

fn summary(runs: u64, failed: u64, sum: &Report, elapsed: Duration) -> String {
    let seconds = elapsed.as_secs_f64();
    let simulated = sum.micros as f64 / 1e6;
    let rows = [
        ("runs", runs.to_string()),
        ("failed", failed.to_string()),
        (
            "time",
            format!(
                "{simulated:.0} simulated seconds in {seconds:.1} s, {:.0} times real time",
                simulated / seconds
            ),
        ),
        ("events", format!("{}, {:.0} per second", sum.events, sum.events as f64 / seconds)),
        ("messages", format!("{} delivered, {} lost", sum.delivered, sum.lost)),
        ("entries", format!("{} committed in {} terms", sum.committed, sum.terms_led)),
        ("reads", sum.reads.to_string()),
        ("snapshots", format!("{} sent, {} restored", sum.snapshots_sent, sum.snapshots)),
        ("crashes", sum.crashes.to_string()),
        ("changes", format!("{} membership changes, applied {} times", sum.changes, sum.changes_applied)),
        ("transfers", sum.transfers.to_string()),
        ("faults", faults(sum)),
        ("recovery", format!("within {} election timeouts after everything was repaired", sum.longest_wait)),
    ];
    rows.map(|(name, value)| format!("{name:<10} {value}")).join("\n")
}
