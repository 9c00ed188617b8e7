//! The mistakes of the lists.

use std::panic::catch_unwind;

use proptest::test_runner::{Config, TestCaseError, TestError, TestRunner};
use raft_kit::{Duty, Plan, plans};
use raft_mistakes::{MISTAKES, fuzz, run};

#[test]
fn each_mistake_is_found_and_named() {
    let mut wrong = Vec::new();
    for mistake in MISTAKES.iter().filter(|it| !it.starts_with("harmless/")) {
        match (0..200).find_map(|seed| run(mistake, &Plan::from_seed(seed)).err()) {
            Some(finding)
                if finding
                    .duty()
                    .is_some_and(|duty| mistake.split(['+', '/']).any(|part| part == duty.to_string())) => {}
            Some(finding) => wrong.push(format!("{mistake} is reported as {finding}")),
            None => wrong.push(format!("{mistake} isn't found")),
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn harmless_changes_raise_no_alarm() {
    for change in MISTAKES.iter().filter(|it| it.starts_with("harmless/")) {
        let runs = (10..16)
            .map(|seed| run(change, &Plan::from_seed(seed)).unwrap_or_else(|it| panic!("{change}: {it}")));
        assert!(runs.map(|it| it.writes.min(it.snapshots).min(it.crashes)).sum::<u64>() > 0, "{change}");
    }
}

#[test]
fn each_duty_has_a_mistake_and_a_row_in_the_checklist() {
    let checklist = include_str!("../../../../raft-core/guide/duties.md");
    for duty in Duty::ALL {
        assert!(
            MISTAKES.iter().any(|it| it.split(['+', '/']).any(|part| part == duty.to_string())),
            "no list has {duty}"
        );
        let row = format!("| `{duty}` | {} |", duty.rule());
        assert!(checklist.contains(&row), "duties.md lacks {row}");
    }
    assert_eq!(checklist.matches("\n| `").count(), Duty::ALL.len());
}

#[test]
fn a_report_has_a_short_plan_that_repeats_it() {
    let mistake = "apply-conf-change/skipped";
    let panic = (0..20).find_map(|byte| catch_unwind(|| fuzz(mistake, &[byte])).err()).unwrap();
    let report = panic.downcast::<String>().unwrap();
    let plan = report.rsplit('"').nth(1).unwrap();
    assert!(plan.split(',').count() <= 6 && report.contains("Leader in term"), "{report}");
    assert_eq!(run(mistake, &plan.parse().unwrap()).unwrap_err().to_string(), *report);
}

#[test]
fn proptest_finds_and_shrinks_a_mistake() {
    let mut runner = TestRunner::new(Config { failure_persistence: None, ..Config::default() });
    let test = |plan| run("apply-conf-change/skipped", &plan).map(drop).map_err(TestCaseError::from);
    let Err(TestError::Fail(reason, plan)) = runner.run(&plans(), test) else {
        panic!("the mistake isn't found")
    };
    assert!(reason.message().contains("`apply-conf-change`"), "{reason}");
    assert!(plan.to_string().split(',').count() < 40, "{plan}");
}
