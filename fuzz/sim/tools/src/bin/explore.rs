//! Explores every possible run of a small cluster, and stops at the first violation of an invariant.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use raft_sim::explore::{Bounds, Budget, Effort, Mistake, Scenario, explore_scenario};
use raft_sim::members::Set;

/// Explores every possible run of a small cluster, and exits with 1 if one violates an invariant
#[derive(Debug, Parser)]
struct Args {
    /// Number of nodes
    #[arg(long, default_value_t = Bounds::default().nodes, value_parser = clap::value_parser!(u64).range(1..=9))]
    nodes: u64,
    /// Highest term
    #[arg(long, default_value_t = Bounds::default().max_term)]
    max_term: u64,
    /// Longest log, in entries
    #[arg(long, default_value_t = Bounds::default().max_log)]
    max_log: usize,
    /// Most messages in flight at the same time
    #[arg(long, default_value_t = Bounds::default().in_flight)]
    in_flight: usize,
    /// Election timeouts in each run
    #[arg(long, default_value_t = Bounds::default().budget.timeouts)]
    timeouts: u8,
    /// Clock ticks in each run (in the highest term, only the leader's)
    #[arg(long, default_value_t = Bounds::default().budget.ticks)]
    ticks: u8,
    /// Extra heartbeat rounds in each run, besides those that ticks cause
    #[arg(long, default_value_t = Bounds::default().budget.heartbeats)]
    heartbeats: u8,
    /// Proposals in each run
    #[arg(long, default_value_t = Bounds::default().budget.proposals)]
    proposals: u8,
    /// Reads in each run
    #[arg(long, default_value_t = Bounds::default().budget.reads)]
    reads: u8,
    /// Crashes in each run
    #[arg(long, default_value_t = Bounds::default().budget.crashes)]
    crashes: u8,
    /// Lost messages in each run
    #[arg(long, default_value_t = Bounds::default().budget.drops)]
    drops: u8,
    /// Duplicated messages in each run
    #[arg(long, default_value_t = Bounds::default().budget.duplicates)]
    duplicates: u8,
    /// Finish each write at once instead of in the background
    #[arg(long)]
    sync: bool,
    /// Start a new cluster, whose first votes are provisional
    #[arg(long)]
    new_cluster: bool,
    /// Apply committed entries later, instead of as soon as they are delivered
    #[arg(long)]
    apply_late: bool,
    /// Send at most one entry in each message
    #[arg(long)]
    one_entry: bool,
    /// Enable pre-vote
    #[arg(long)]
    pre_vote: bool,
    /// Enable check-quorum (use it with --ticks)
    #[arg(long)]
    check_quorum: bool,
    /// Let followers complete the leader's precommits
    #[arg(long)]
    commit_on_followers: bool,
    /// Let the last node join through a joint membership change
    #[arg(long)]
    joint: bool,
    /// Wiped disks in each run
    #[arg(long, default_value_t = 0)]
    wipes: u8,
    /// Vouch for wiped disks, to test that the search notices
    #[arg(long)]
    vouched: bool,
    /// Start the first node whose disk is wiped as a founder of a new cluster
    #[arg(long)]
    refounded: bool,
    /// Check in each state that the cluster recovers if no fault follows, also while a node is down
    #[arg(long)]
    recovery: bool,
    /// Compact each log as far as it is applied, so that nodes need snapshots
    #[arg(long)]
    compact: bool,
    /// Disable the validation of membership changes, as etcd's option does
    #[arg(long)]
    unvalidated: bool,
    /// Let removed leaders lead on, as in etcd
    #[arg(long)]
    lead_on: bool,
    /// Sets of nodes that can't reach each other, as in 12,13
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    cut: Vec<Set>,
    /// Let the last acceptance that each follower sent before the run arrive once more
    #[arg(long)]
    late: bool,
    /// Messages from before the run that may arrive once more
    #[arg(long, default_value_t = 0)]
    echoes: u8,
    /// Start before the leader has applied the last change in --past (use it with --apply-late)
    #[arg(long)]
    behind: bool,
    /// The voters before the run: of the new cluster, then after each change, as in 12,123 [default: all]
    #[arg(long, value_name = "VOTERS", value_delimiter = ',')]
    past: Vec<Set>,
    /// The voters after each membership change in a run, as in 12,123
    #[arg(long, value_name = "VOTERS", value_delimiter = ',')]
    future: Vec<Set>,
    /// Make the nodes' caller break its contract, to test that the search notices
    #[arg(long, value_parser = mistake_by_name())]
    mistake: Option<Mistake>,
    /// Stop after this many states [default: no limit]
    #[arg(long, default_value_t = u64::MAX, hide_default_value = true)]
    states: u64,
    /// Stop after this many seconds
    #[arg(long = "for", default_value_t = 120)]
    seconds: u64,
    /// Also exit with 1 if the search is incomplete, or has fewer states than this
    #[arg(long, value_name = "STATES")]
    at_least: Option<u64>,
    /// Number of threads
    #[arg(long, default_value_t = 2)]
    threads: usize,
}

/// The name of each mistake, and its description in the help.
const MISTAKES: [(&str, &str, Mistake); 5] = [
    ("forget-vote", "A crash loses the vote but not the term", Mistake::ForgetVote),
    (
        "forget-commit",
        "A commit index that was written without a sync is lost, although a later write is durable",
        Mistake::ForgetCommit,
    ),
    ("lose-tail", "A crash loses the last entry", Mistake::LoseTail),
    ("send-early", "Messages that must wait for the disk are sent at once", Mistake::SendEarly),
    ("acknowledge-early", "Writes are acknowledged before they are durable", Mistake::AcknowledgeEarly),
];

fn mistake_by_name() -> impl TypedValueParser<Value = Mistake> {
    let names = MISTAKES.map(|(name, help, _)| PossibleValue::new(name).help(help));
    PossibleValuesParser::new(names).try_map(|given| {
        let found = MISTAKES.into_iter().find(|(name, ..)| *name == given);
        found.map(|(.., mistake)| mistake).ok_or("unknown mistake")
    })
}

impl Args {
    fn bounds(&self) -> Bounds {
        Bounds {
            nodes: self.nodes,
            max_term: self.max_term,
            max_log: self.max_log,
            in_flight: self.in_flight,
            budget: Budget {
                timeouts: self.timeouts,
                ticks: self.ticks,
                heartbeats: self.heartbeats,
                proposals: self.proposals,
                changes: u8::from(self.joint),
                reads: self.reads,
                crashes: self.crashes,
                drops: self.drops,
                duplicates: self.duplicates,
            },
            background: !self.sync,
            new_cluster: self.new_cluster,
            apply_late: self.apply_late,
            one_entry: self.one_entry,
            pre_vote: self.pre_vote,
            check_quorum: self.check_quorum,
            mistake: self.mistake,
        }
    }

    fn scenario(&self) -> Scenario {
        let mut scenario = Scenario::default();
        (scenario.past, scenario.future) = (self.past.clone(), self.future.clone());
        (scenario.wipes, scenario.vouched, scenario.recovery) = (self.wipes, self.vouched, self.recovery);
        (scenario.compact, scenario.unvalidated, scenario.lead_on) =
            (self.compact, self.unvalidated, self.lead_on);
        (scenario.refounded, scenario.echoes) = (self.refounded, self.echoes);
        (scenario.cut, scenario.late, scenario.behind) = (self.cut.clone(), self.late, self.behind);
        scenario.commit_on_followers = self.commit_on_followers;
        scenario
    }
}

fn main() -> ExitCode {
    let args = Args::parse();
    let begin = Instant::now();
    let effort =
        Effort { states: args.states, time: Duration::from_secs(args.seconds), threads: args.threads };
    let mut last_report = begin;
    let report = explore_scenario(&args.bounds(), &args.scenario(), effort, |progress| {
        if last_report.elapsed() >= Duration::from_secs(5) {
            last_report = Instant::now();
            eprintln!(
                "{:>6.1} s  depth {:>3}  {:>11} states  {:>12} transitions  {:>9} node states",
                begin.elapsed().as_secs_f64(),
                progress.depth,
                progress.states,
                progress.transitions,
                progress.node_states
            );
        }
    });
    let report = match report {
        Ok(report) => report,
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::FAILURE;
        }
    };
    let (progress, seconds) = (report.progress, begin.elapsed().as_secs_f64());
    println!(
        "{} states, {} transitions, depth {}, {} node states, {} messages; {seconds:.1} s, {:.0} states/s",
        progress.states,
        progress.transitions,
        progress.depth,
        progress.node_states,
        progress.messages,
        progress.states as f64 / seconds
    );
    println!(
        "{}",
        match (report.exhausted, &report.violation) {
            (true, _) => "complete: these are all the states within the bounds",
            (false, Some(_)) => "incomplete: stopped at the first violation",
            (false, None) => "incomplete: stopped at the limit of time or states",
        }
    );
    match report.violation {
        None => match args.at_least {
            Some(least) if !report.exhausted || progress.states < least => {
                println!("expected a complete search with at least {least} states");
                ExitCode::FAILURE
            }
            _ => ExitCode::SUCCESS,
        },
        Some(violation) => {
            println!("violated: {}", violation.broken);
            violation.schedule.iter().for_each(|line| println!("{line}"));
            ExitCode::FAILURE
        }
    }
}
