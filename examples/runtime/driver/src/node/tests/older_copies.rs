//! A node starts from an undeclared older copy of its data directory.

use std::fs;

use super::*;

impl World {
    fn copy_files(&self, from: u64, to: u64) {
        let _ = fs::remove_dir_all(self.data_dir(to));
        fs::create_dir(self.data_dir(to)).unwrap();
        for file in self.data_dir(from).read_dir().unwrap().flatten().filter(|it| it.file_name() != "LOCK") {
            fs::copy(file.path(), self.data_dir(to).join(file.file_name())).unwrap();
        }
    }

    fn save(&self, node: u64) {
        self.copy_files(node, node + 10);
    }

    fn roll_back(&self, node: u64) {
        self.copy_files(node + 10, node);
    }

    fn restart(&mut self, node: u64) {
        self.nodes.remove(&node);
        self.start(node, 3);
        self.settle();
    }

    fn assert_no_copy_was_found(&mut self) {
        self.settle();
        for (node, running) in &self.nodes {
            assert!(self.repairs(*node) == 0 && !running.health().has(ProblemKind::OlderCopy), "node {node}");
        }
    }
}

#[test]
fn a_copy_never_counts_beside_a_node_that_has_seen_a_later_state() {
    for case in ["stopped", "running", "restarts", "no manifest", "no repair"] {
        let mut world = World::new(3);
        world.save(2);
        if case == "stopped" {
            world.restart(2);
        } else {
            assert_eq!(world.write(1, "a"), Ok(1));
            world.run(12);
        }
        world.nodes.remove(&3);
        world.run(5);
        let paid = world.write(1, "paid").unwrap();
        world.nodes.clear();

        world.roll_back(2);
        if case == "no manifest" {
            fs::remove_file(world.data_dir(2).join("MANIFEST")).unwrap();
        }
        let mut settings = world.settings(2, 3);
        (settings.pre_vote, settings.tuning.repairs) = (case != "restarts", case != "no repair");
        // Without pre-votes, each campaign is a write.
        for _ in 0..if case == "restarts" { 3 } else { 0 } {
            world.start_with(2, settings.clone());
            world.run(10);
            world.nodes.clear();
        }
        world.start_with(2, settings);
        world.start(3, 3);
        assert_eq!(world.read(3), Err(ReadError::NoLeader), "{case}");
        let said = match world.failed.remove(&2) {
            Some(failure) => failure.to_string(),
            None => world.nodes[&2].health().fault().unwrap().to_string(),
        };
        assert!(said.contains("node 3 has seen a later state") && !said.contains("state machine"), "{said}");
        world.start(1, 3);
        world.settle();
        assert_eq!((world.read(3), world.repairs(2)), (Ok(paid), usize::from(case != "no repair")), "{case}");
    }
}

#[test]
fn copies_that_have_served_warn_when_their_witness_returns_and_keep_serving() {
    let mut world = World::new(3);
    [2, 3].into_iter().for_each(|node| world.save(node));
    assert_eq!(world.write(1, "a"), Ok(1));
    world.run(12);
    world.nodes.clear();
    for node in [2, 3] {
        world.roll_back(node);
        world.start(node, 3);
    }
    assert_eq!(world.write(2, "bb"), Ok(2));
    world.start(1, 3);
    world.run(5);
    assert!(world.failed.remove(&1).unwrap().is_divergence());
    let health = world.nodes[&2].health();
    assert!(health.has(ProblemKind::OlderCopy) && health.is_healthy(), "{health:?}");
    assert_eq!(world.write(3, "c"), Ok(3));
}

#[test]
fn restarts_and_moves_are_no_copies() {
    let mut world = World::new(3);
    world.nodes.remove(&3);
    // More starts than a directory remembers, of which many end before they are stored or told.
    for round in 0..40 {
        world.nodes.remove(&2);
        world.start(2, 3);
        (0..round % 8 * 3).for_each(|_| world.step());
        if round % 10 == 0 {
            world.write(1, "a").unwrap();
        }
    }
    world.start(3, 3);
    world.assert_no_copy_was_found();

    world.write(1, "a").unwrap();
    world.run(12);
    world.nodes.clear();
    (1..=3).for_each(|node| world.save(node));
    for _ in 0..2 {
        // The second time, all nodes return to the same moment.
        (1..=3).for_each(|node| world.roll_back(node));
        (1..=2).for_each(|node| world.start(node, 3));
        assert_eq!(world.write(1, "b"), Ok(6));
        world.start(3, 3);
        world.assert_no_copy_was_found();
        world.nodes.clear();
    }
}

#[test]
fn a_manifest_that_is_lost_or_cannot_be_stored_is_no_copy() {
    let mut world = World::new(3);
    world.restart(2);
    world.nodes.remove(&2);
    fs::remove_file(world.data_dir(2).join("MANIFEST")).unwrap();
    world.restart(2);

    let obstacle = world.data_dir(2).join("MANIFEST.tmp");
    world.nodes.remove(&2);
    world.start(2, 3);
    fs::create_dir(&obstacle).unwrap();
    assert_eq!(world.write(2, "a"), Ok(1));
    world.run(12);
    assert!(world.lines_of(2).iter().any(|line| line.contains("can't store the manifest")));
    fs::remove_dir(obstacle).unwrap();
    world.restart(2);
    world.assert_no_copy_was_found();
}

#[test]
fn a_node_that_has_run_without_a_cluster_can_still_be_bootstrapped() {
    let mut world = World::empty();
    (1..=3).for_each(|node| world.start(node, 3));
    world.run(12);
    world.nodes.clear();
    for node in 1..=3 {
        world.settings(node, 3).bootstrap().unwrap();
        world.start(node, 3);
    }
    world.assert_no_copy_was_found();
}
