//! The evidence in reports, and what is printed before them.

use std::panic::catch_unwind;
use std::process::Command;

use raft_kit::Plan;
use raft_mistakes::{fuzz, run, trace};

fn report(mistake: &str) -> String {
    (0..200).find_map(|seed| run(mistake, &Plan::from_seed(seed)).err()).unwrap().to_string()
}

/// Runs a test of this module in another process, and returns its stderr.
fn printed_by(test: &str) -> String {
    let arguments = ["--nocapture", "--exact", &format!("reports::{test}")];
    let output = Command::new(std::env::current_exe().unwrap()).args(arguments).output().unwrap();
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn a_report_points_to_the_difference_of_two_states() {
    let report = report("apply-committed/no-addresses");
    let lines: Vec<&str> = report.split_once("first differ here:\n").expect(&report).1.lines().collect();
    let rest = |line: &str| String::from_iter(line.chars().skip(lines[2].find('^').unwrap()));
    assert!(rest(lines[0]) == "} }" && rest(lines[1]).contains("127.0.0.1:7404"), "{report}");
}

#[test]
fn a_report_has_the_bytes_that_a_crash_keeps() {
    let report = report("drop-torn-write/panics");
    let line = report.split_once("After that crash:\n").expect(&report).1.lines().next().unwrap();
    let numbers: Vec<u32> = line.split(|it: char| !it.is_numeric()).flat_map(str::parse).collect();
    let [_, left, whole, start, ..] = numbers[..] else { panic!("{report}") };
    assert!(line.ends_with(&format!("kept: {start}..{left}; lost: {left}..{whole}")), "{report}");
    assert!(report.contains(&format!(".log\", bytes {start}..{whole}\n")), "{report}");
}

#[test]
fn a_trace_fails_like_the_fuzzer() {
    let mistake = "apply-conf-change/skipped";
    let report = catch_unwind(|| fuzz(mistake, &[])).unwrap_err().downcast::<String>().unwrap();
    let traced = catch_unwind(|| trace(mistake, report.rsplit('"').nth(1).unwrap())).unwrap_err();
    assert_eq!(traced.downcast::<String>().unwrap(), report);
}

#[test]
fn the_duty_comes_before_shrinking_and_a_trace_has_the_whole_run() {
    let printed = printed_by("a_trace_fails_like_the_fuzzer");
    assert!(printed.starts_with("neglected duty `apply-conf-change`"), "{printed}");
    let parts =
        ["Shrinking", "Repeat it", "node 1 starts", "1. creates", "handles a tick", ". sends", "== change"];
    parts.iter().fold(&printed[..], |rest, part| rest.split_once(part).expect(part).1);
}

#[test]
fn a_sequence_of_rare_events_is_found() {
    assert!(report("rare/leader-after-snapshots").contains("has a wrong state"));
}
