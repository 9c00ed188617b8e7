//! Faults on real servers with a network of their own: see `raft_live::torture`.

use std::collections::{BTreeMap, HashSet};
use std::process::Command;
use std::time::Duration;

use porcupine_rs::{CheckResult, Model, check_operations_timeout};
use serde_json::{Value, json};

/// A key, as porcupine sees it. Its operations are the lines that `torture` saves.
#[derive(Clone, Debug)]
struct Key;

impl Model for Key {
    type State = Option<u64>;
    type Op = Value;
    type Metadata = ();

    fn init() -> Option<u64> {
        None
    }

    fn step(state: &Option<u64>, call: &Value) -> (bool, Option<u64>) {
        let is_unknown = call["outcome"] == "unknown";
        match call["operation"].as_str() {
            Some("get") => (call["seen"] == json!(state), *state),
            Some("exists") => (call["seen"] == state.is_some(), *state),
            Some("swap") if call["expected"] != json!(state) => {
                (is_unknown || (call["outcome"] == "found" && call["seen"] == json!(state)), *state)
            }
            _ => (is_unknown || call["outcome"] == "done", call["value"].as_u64()),
        }
    }
}

/// Checks with a checker of others that each key has a linearizable history. Returns the number of calls that
/// it could judge in time.
fn judge(saved: &str) -> usize {
    let mut keys: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for call in saved.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()) {
        keys.entry(call["key"].to_string()).or_default().push(call);
    }
    let mut judged = 0;
    for (key, calls) in keys {
        let seen: HashSet<u64> = calls
            .iter()
            .flat_map(|call| [&call["seen"], &call["expected"]])
            .filter_map(Value::as_u64)
            .collect();
        let time = |call: &Value, name: &str| call[name].as_i64().unwrap();
        // Values are unique. A write that may not have happened is left out if no call saw its value.
        let (calls, unseen): (Vec<Value>, Vec<Value>) = calls.into_iter().partition(|call| {
            call["outcome"] != "unknown"
                || call["operation"] == "delete"
                || call["value"].as_u64().is_some_and(|value| seen.contains(&value))
        });
        // So are the lists that may have the key because of it.
        let writes = unseen.iter().filter(|call| call["value"].is_u64());
        let first_unseen = writes.map(|call| time(call, "from")).min().unwrap_or(i64::MAX);
        let operations: Vec<_> = calls
            .into_iter()
            .filter(|call| call["seen"] != true || time(call, "to") < first_unseen)
            .map(|call| porcupine_rs::Operation {
                client_id: None,
                call_time: time(&call, "from"),
                // It may happen at any time, or never.
                return_time: if call["outcome"] == "unknown" { i64::MAX } else { time(&call, "to") },
                op: call,
                metadata: None,
            })
            .collect();
        // Many unknown outcomes can take too long.
        let result = check_operations_timeout::<Key>(&operations, Duration::from_secs(10));
        assert_ne!(result, CheckResult::Illegal, "the history of key {key} isn't linearizable");
        if result == CheckResult::Ok {
            judged += operations.len();
        }
    }
    judged
}

/// Tortures servers with these further options, and checks the history of each key.
fn assert_linearizable(options: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    let histories = dir.path().join("histories");
    let mut torture = Command::new(std::env::var_os("RAFT_KV").expect("set RAFT_KV to the server's binary"));
    torture.args(["torture", "--for", "5s", "--seed", "2", "--histories"]).arg(&histories).args(options);
    for fault in ["kill", "kill-all", "pause", "cut-off", "one-way", "transfer", "lose-disk", "replace"] {
        torture.args(["--fault", fault]);
    }
    assert!(torture.status().unwrap().success());
    assert!(judge(&std::fs::read_to_string(histories).unwrap()) > 100);
}

#[test]
fn the_history_of_each_key_is_linearizable_despite_faults() {
    assert_linearizable(&[]);
}

#[test]
fn the_histories_are_linearizable_if_followers_commit() {
    assert_linearizable(&["--commit-on-followers"]);
}

#[test]
fn porcupine_finds_a_lost_write() {
    let call = |operation: &str, value: u64, outcome: &str, seen: Option<u64>, from: u64| {
        json!({ "key": "k", "from": from, "to": from + 1, "operation": operation, "value": value,
            "outcome": outcome, "seen": seen })
        .to_string()
    };
    let written = call("put", 1, "done", None, 0);
    assert_eq!(judge(&format!("{written}\n{}", call("get", 0, "value", Some(1), 2))), 2);
    let lost = format!("{written}\n{}", call("get", 0, "value", None, 2));
    assert!(std::panic::catch_unwind(|| judge(&lost)).is_err());

    let listed = json!({ "key": "k", "from": 2, "to": 3, "operation": "exists", "seen": true }).to_string();
    assert!(std::panic::catch_unwind(|| judge(&listed)).is_err());
    judge(&format!("{}\n{listed}", call("put", 1, "unknown", None, 0)));
}
