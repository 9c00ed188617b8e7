//! Runs nodes with several groups in processes of their own, and kills them.

use std::time::{Duration, Instant};

use raft_example_groups::Cluster;
use serde_json::Value;
use tempfile::TempDir;

/// The longest time that a test waits for anything.
const LIMIT: Duration = Duration::from_secs(60);
const GROUPS: u64 = 40;

struct Test {
    cluster: Cluster,
    /// The count of each group.
    counts: Vec<u64>,
    dir: TempDir,
}

fn wait(what: &str, mut is_done: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_done() {
        assert!(start.elapsed() < LIMIT, "{what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

impl Test {
    fn start() -> Test {
        let dir = tempfile::tempdir().unwrap();
        let program = env!("CARGO_BIN_EXE_raft-example-groups");
        let cluster = Cluster::start_with_tick(program, dir.path(), GROUPS, 100, Some(40)).unwrap();
        Test { cluster, counts: vec![0; GROUPS as usize + 1], dir }
    }

    /// Increments the counter of a group through its leader. A write with an unknown outcome ends the test.
    fn increment(&mut self, group: u64) {
        let count = &mut self.counts[group as usize];
        let nodes = &mut self.cluster.nodes;
        wait(&format!("no node accepts a write to group {group}"), || {
            nodes.values_mut().any(|node| {
                let answer = node.ask(&format!("+1 {group}")).unwrap();
                if let Ok(new) = answer.parse::<u64>() {
                    assert_eq!(new, *count + 1, "group {group}");
                    *count = new;
                    return true;
                }
                assert!(!answer.contains("in time"), "{answer}");
                false
            })
        });
    }

    /// Checks that each node returns the current count of every group.
    fn check(&mut self) {
        for (id, node) in &mut self.cluster.nodes {
            for (group, count) in self.counts.iter().enumerate() {
                wait(&format!("node {id} doesn't have {count} in group {group}"), || {
                    node.ask(&format!("get {group}")).unwrap().parse() == Ok(*count)
                });
            }
        }
    }

    fn status(&mut self, node: u64, group: u64) -> Value {
        let answer = self.cluster.nodes.get_mut(&node).unwrap().ask(&format!("status {group}")).unwrap();
        serde_json::from_str(&answer).unwrap()
    }

    fn fall_asleep(&mut self) {
        let cluster = &mut self.cluster;
        wait("some groups are still awake", || {
            cluster.ask_all("awake").unwrap().iter().all(|awake| awake == "0")
        });
    }

    fn kill(&mut self, id: u64) {
        drop(self.cluster.nodes.remove(&id).unwrap());
    }

    fn restart(&mut self, id: u64) {
        self.cluster.start_node(id).unwrap();
        assert_eq!(self.cluster.nodes.get_mut(&id).unwrap().answer().unwrap(), "started");
    }
}

/// No client writes to the groups when their leader dies, so only the lost connection tells the others.
#[test]
fn idle_groups_elect_another_leader_when_a_process_is_killed() {
    let mut test = Test::start();
    (0..=GROUPS).for_each(|group| test.increment(group));
    test.fall_asleep();
    let leads = |test: &mut Test, node: u64, id: u64| {
        (1..=GROUPS).filter(|group| test.status(node, *group)["leader"] == id).collect::<Vec<u64>>()
    };
    let led = leads(&mut test, 1, 1);
    assert!(!led.is_empty() && led.len() < GROUPS as usize, "node 1 leads {led:?}");
    test.kill(1);
    wait("node 2 still waits for node 1", || {
        led.iter().all(|group| [2, 3].map(Value::from).contains(&test.status(2, *group)["leader"]))
    });
    test.fall_asleep();
    (0..=GROUPS).for_each(|group| test.increment(group));
    test.restart(1);
    test.check();
    test.fall_asleep();
}

#[test]
fn each_group_has_its_own_log_and_snapshots() {
    let mut test = Test::start();
    // A new group needs all of its members until each has seen a commit. Only then may a node stop.
    (0..=GROUPS).for_each(|group| test.increment(group));
    test.check();
    test.kill(3);
    for _ in 0..250 {
        test.increment(7);
    }
    (0..=GROUPS).for_each(|group| test.increment(group));
    // The node that was down needs a snapshot of one group, and entries of the others.
    test.restart(3);
    test.check();
    for node in 1..=3 {
        wait("group 7 has no snapshot", || test.status(node, 7)["snapshot"].as_u64() >= Some(100));
        assert_eq!(test.status(node, 8)["snapshot"], 0);
        assert_eq!(test.status(node, 8)["first"], 1);
        assert!(test.status(node, 7)["first"].as_u64() > Some(1));
    }
    (1..=3).for_each(|id| test.kill(id));
    (1..=3).for_each(|id| test.cluster.start_node(id).unwrap());
    for node in test.cluster.nodes.values_mut() {
        assert_eq!(node.answer().unwrap(), "started");
    }
    test.check();
}

#[test]
fn a_wiped_node_bootstraps_no_group_and_gets_its_data_back() {
    let mut test = Test::start();
    (0..=GROUPS).for_each(|group| test.increment(group));
    test.check();
    for (node, group) in (1..=2).flat_map(|node| (0..=GROUPS).map(move |group| (node, group))) {
        wait("a node is catching up", || test.status(node, group)["standing"] == "full");
    }
    (1..=3).for_each(|id| test.kill(id));
    std::fs::remove_dir_all(test.dir.path().join("3")).unwrap();
    test.restart(3);
    for group in 0..=GROUPS {
        assert_eq!(test.status(3, group)["conf_state"]["voters"], Value::Array(Vec::new()));
    }
    (1..=2).for_each(|id| test.restart(id));
    test.check();
}

#[test]
fn a_line_that_is_not_utf_8_gets_an_error_and_a_byte_order_mark_is_harmless() {
    let mut test = Test::start();
    let node = test.cluster.nodes.values_mut().next().unwrap();
    node.send(b"\xeb+1 1").unwrap();
    assert!(node.answer().unwrap().starts_with("error: invalid utf-8"));
    wait("the node reads no count", || node.ask("\u{feff}get 1\r").unwrap() == "0");
}
