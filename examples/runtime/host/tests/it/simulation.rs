//! Tests `raft_host::simulation`, and with it the driver and the applier: correct state machines pass, and
//! each bug is found.
//!
//! `RAFT_HOST_SEEDS` sets the number of seeds for the correct ones:
//!
//! ```text
//! RAFT_HOST_SEEDS=1000 cargo test --release -p raft-host --test it simulation
//! ```

mod bad_machines;
mod durable;
mod in_memory;

use std::io;

use raft_host::simulation::{Failure, Report, Rng, replay, simulate, simulate_bytes};

use durable::{Behaviour, Database};
use in_memory::{BUG, Bug, Chain, Counter};

type Outcome = Result<Report, Failure>;

/// Returns a command that differs from all others.
fn number(rng: &mut Rng) -> Vec<u8> {
    rng.u64(..).to_be_bytes().to_vec()
}

fn hex(data: impl IntoIterator<Item = u8>) -> String {
    data.into_iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns a random plan. Its replay spends no time on shrinking a failure.
fn plan(seed: u64) -> String {
    let mut rng = Rng::with_seed(seed);
    hex((0..1_500).map(|_| rng.u8(..)))
}

fn chain(seed: u64, bug: Option<Bug>) -> Outcome {
    BUG.set(bug);
    let outcome = replay(&plan(seed), |_| Ok(Chain::default()), number, |chain| chain.hash);
    BUG.set(None);
    outcome
}

fn database(seed: u64, behaviour: Behaviour) -> Outcome {
    replay(&plan(seed), |directory| Database::open(directory, behaviour), number, Database::state)
}

fn seeds(default: u64) -> u64 {
    std::env::var("RAFT_HOST_SEEDS").map_or(cases::of(default), |text| text.parse().unwrap())
}

/// Returns what a sum must exceed, given the bound for ten seeds or more.
fn least(bound: u64) -> u64 {
    bound * seeds(30).min(10) / 10
}

/// Runs seeds that must pass, from `first` on. Returns a function that sums a count of their reports.
fn pass(first: u64, run: impl Fn(u64) -> Outcome) -> impl Fn(fn(&Report) -> u64) -> u64 {
    let reports: Vec<Report> = (first..first + seeds(30))
        .map(|seed| run(seed).unwrap_or_else(|it| panic!("seed {seed}: {it}")))
        .collect();
    move |count| reports.iter().map(count).sum()
}

/// Asserts that the runs have reached the situations that they are meant to test.
fn assert_eventful(sum: &impl Fn(fn(&Report) -> u64) -> u64) {
    assert!(
        sum(|it| it.commands) > least(300)
            && sum(|it| it.forwarded) > least(100)
            && sum(|it| it.reads) > least(30)
    );
    assert!(sum(|it| it.never_applied) > least(50) && sum(|it| it.unknown) > least(5));
    assert!(
        sum(|it| it.crashes) > least(50)
            && sum(|it| it.installed) > least(3)
            && sum(|it| it.changes) > least(5)
    );
}

/// Returns the first failure. Asserts that it has these words, and that it can be repeated.
fn find(words: &str, run: impl Fn(u64) -> Outcome) -> Failure {
    let found = (1..=40).find_map(|seed| Some((seed, run(seed).err()?)));
    let (seed, failure) = found.unwrap_or_else(|| panic!("not found: {words}"));
    assert!(failure.reason.contains(words), "expected \"{words}\": {failure}");
    assert_eq!(run(seed).as_ref(), Err(&failure));
    failure
}

#[test]
fn a_machine_in_memory_passes() {
    let sum = pass(0, |seed| chain(seed, None));
    assert_eventful(&sum);
    assert!(sum(|it| it.repeated) > least(10));
}

#[test]
fn a_machine_with_equal_and_refused_commands_and_without_a_codec_passes() {
    let command = |rng: &mut Rng| if rng.bool() { "+1" } else { "-1" };
    let sum = pass(1_000_000, |seed| simulate(seed, |_| Ok(Counter::in_memory()), command, |it| it.count));
    assert_eventful(&sum);
    assert_eq!(sum(|it| it.repeated), 0);
    assert!(sum(|it| it.refused_by_check) > sum(|it| it.commands) / 2);
}

#[test]
fn a_machine_on_disk_passes() {
    let sum = pass(2_000_000, |seed| database(seed, Behaviour::WritesEachBatch));
    assert_eventful(&sum);
    assert!(sum(|it| it.repeated) > least(10) && sum(|it| it.starts_ahead) > least(2));
}

#[test]
fn a_machine_that_forgets_unsynced_batches_passes() {
    assert_eventful(&pass(3_000_000, |seed| database(seed, Behaviour::WritesAtSync)));
}

#[test]
fn a_count_in_a_file_is_found_with_the_remedy() {
    let failure =
        find("implement `DurableMachine`", |seed| simulate(seed, Counter::in_file, |_| "+1", |it| it.count));
    let text = failure.to_string();
    assert!(
        text.contains("crashes") && text.ends_with(&format!("seed {}.", failure.seed.unwrap())),
        "{text}"
    );
}

#[test]
fn wrong_outputs_are_found() {
    // This bug can also show in a repeated write first.
    let mut failures = (1..=40).filter_map(|seed| chain(seed, Some(Bug::HiddenState)).err());
    assert!(failures.any(|failure| failure.reason.contains("and applying each command once gives")));
    find("it repeats a `write_once` whose output was", |seed| chain(seed, Some(Bug::LossyCodec)));
}

#[test]
fn short_reads_and_writes_of_snapshots_are_found_in_a_small_state() {
    for bug in [Bug::ShortRead, Bug::ShortWrite] {
        find("use `write_all` and `read_exact`", |seed| chain(seed, Some(bug)));
    }
}

#[test]
fn a_value_that_snapshots_rarely_meet_is_found_within_a_few_runs() {
    // These plans have no actions, so the cluster itself commits only a few commands.
    BUG.set(Some(Bug::RareValue));
    let run = |seed| replay(&hex([seed; 8]), |_| Ok(Chain::default()), number, |chain| chain.hash);
    let failure = (1..=10).find_map(|seed| run(seed).err());
    BUG.set(None);
    assert!(failure.unwrap().reason.contains("with each value exactly"));
}

#[test]
fn a_check_that_reads_the_state_is_named() {
    find("`check` must depend only on the command", |seed| chain(seed, Some(Bug::StatefulCheck)));
}

#[test]
fn a_wrong_digest_is_found_without_bad_machines() {
    find("A `digest` must", |seed| chain(seed, Some(Bug::UnstableDigest)));
}

#[test]
fn the_bugs_of_a_machine_on_disk_are_found() {
    for (behaviour, words) in [
        (Behaviour::WritesAtDrop, "must keep both once `sync` has returned"),
        (Behaviour::IgnoresRecords, "`records` doesn't return the records"),
        (Behaviour::LosesRecords, "must store each batch and its records"),
        (Behaviour::KeepsOldRecords, "records"),
        (Behaviour::SnapshotLacksCount, "A snapshot must hold the whole state"),
        (Behaviour::SnapshotLacksRecords, "must include the records of that moment"),
        (Behaviour::SnapshotIsLate, "must include the records of that moment"),
    ] {
        find(words, |seed| database(seed, behaviour));
    }
}

#[test]
fn errors_and_panics_of_the_three_functions_are_failures() {
    let open = |_: &_| Ok(Counter::in_memory());
    let unopened = |_: &_| Err::<Counter, _>(io::Error::other("no licence"));
    find("can't be opened in an empty directory: no licence", |seed| {
        simulate(seed, unopened, |_| "+1", |it| it.count)
    });
    find("`check` refuses 1000 commands in a row", |seed| simulate(seed, open, |_| "-1", |it| it.count));
    find("panics: too many", |seed| {
        simulate(seed, open, |_| "+1", |it| 2_u64.checked_sub(it.count).expect("too many"))
    });
}

/// This plan limits the log to 8 kB, so each command needs a snapshot.
#[test]
fn commands_that_exceed_the_limit_of_the_log_raise_no_alarm() {
    let large = |rng: &mut Rng| number(rng).repeat(2_500);
    let plan = "912073912c095de8e9ce8ea82886908b96d1fb71751a";
    replay(plan, |_| Ok(Chain::default()), large, |chain| chain.hash).unwrap();
}

#[test]
fn any_bytes_are_a_valid_run() {
    for data in [vec![], vec![0; 200], vec![255; 200], (0..=255).collect(), (0..=255).rev().collect()] {
        let report = simulate_bytes(&data, |_| Ok(Chain::default()), number, |it| it.hash).unwrap();
        assert!(report.acknowledged > 0 && report.reads > 0, "{report:?}");
    }
}

#[test]
fn bytes_choose_each_step() {
    let settings = [0; 8];
    // Each action begins with its node.
    let (wait, write, restart) = ([0, 0, 5], [0, 18, 0, 0], [0, 51, 1]);
    let text = |data: &[u8]| data.iter().map(|byte| format!("{byte:02x} ")).collect::<String>();
    let run = |data: &[u8]| replay(&text(data), Counter::in_file, |_| "+1", |it| it.count);
    let ten = [&settings[..], &wait.repeat(5), &write.repeat(10), &wait].concat();
    assert!(run(&ten).is_ok());
    let failure = run(&[&ten[..], &restart].concat()).unwrap_err();
    assert!(failure.reason.starts_with("node 1 starts and has the state 10 at index 0"), "{failure}");
    assert!(failure.to_string().ends_with("with the same bytes."));
}

#[test]
fn a_short_input_finds_a_mistake_whose_shrunk_plan_repeats_it() {
    let run = |byte| simulate_bytes(&[byte], Counter::in_file, |_| "+1", |it| it.count);
    let again = |plan: &str| replay(plan, Counter::in_file, |_| "+1", |it| it.count).unwrap_err();
    let failure = (0..20).find_map(|byte| run(byte).err()).unwrap();
    assert!(failure.plan.len() < 80 && failure.to_string().contains(&failure.plan), "{failure}");
    assert_eq!(again(&failure.plan), failure);
    assert!(["abc", "seed 7", "é1"].iter().all(|text| again(text).reason.contains("hexadecimal")));
}

#[test]
fn a_rare_command_that_panics_is_found_and_named() {
    let command = |rng: &mut Rng| if rng.u16(..2_500) == 0 { b"short".to_vec() } else { number(rng) };
    let run = |seed| replay(&hex([seed, 1]), |_| Ok(Chain::default()), command, |it| it.hash);
    let failure = (0..10).find_map(|seed| run(seed).err()).unwrap();
    assert!(failure.reason.starts_with("the command b\"short\" at index"), "{failure}");
}
