//! A cluster is recovered from one node, while others of the old cluster run or return.

use std::fs;

use super::*;
use crate::backup::{NewCluster, Recovery};

impl World {
    /// Recovers a new cluster from a stopped node, into the directory with the number `to`.
    fn recover(&self, node: u64, from: u64, to: u64) {
        let recovery = Recovery::read([self.data_dir(from)]).unwrap();
        let cluster = NewCluster::new(id(node), self.data_dir(to)).check_first_start(false);
        cluster.recover(&recovery, |_, _| Ok(Text::default())).unwrap();
    }

    fn start_on(&mut self, node: u64, dir: u64, listed: impl IntoIterator<Item = u64>) {
        let mut settings = NodeSettings { data_dir: self.data_dir(dir), ..self.settings(node, 0) };
        settings.members = listed.into_iter().map(|it| (it, format!("node:{it}"))).collect();
        self.start_with(node, settings);
    }

    /// Returns a stopped cluster that has taken one write.
    fn stopped(voters: u64) -> World {
        let mut world = World::new(voters);
        assert_eq!(world.write(1, "a"), Ok(1));
        world.run(2);
        world.nodes.clear();
        world
    }

    fn assert_yields(&mut self, node: u64) {
        assert_eq!(self.write(node, "x"), Err(WriteError::NotProposed(ProposeError::NoLeader)));
        assert_eq!(self.nodes[&node].health().fault().map(|it| it.kind), Some(ProblemKind::Replaced));
    }
}

#[test]
fn old_nodes_that_return_elect_no_leader_until_the_recovery_is_undone() {
    for (survivor, pre_vote) in [(1, true), (3, true), (3, false)] {
        let (mut world, old) = (World::stopped(3), [survivor % 3 + 1, (survivor + 1) % 3 + 1]);
        if !pre_vote {
            world.site.tune = |settings| settings.pre_vote = false;
        }
        world.recover(survivor, survivor, 11);
        world.start_on(survivor, 11, 1..=3);
        assert_eq!(world.write(survivor, "bb"), Ok(3));
        old.into_iter().for_each(|node| world.start(node, 3));
        world.assert_yields(old[0]);

        // A restart of the new cluster gives the old one no chance, and the old nodes don't stop it.
        world.nodes.remove(&survivor);
        world.assert_yields(old[1]);
        world.start_on(survivor, 11, 1..=3);
        assert_eq!(world.write(survivor, "c"), Ok(4));

        world.nodes.remove(&survivor);
        world.start(survivor, 3);
        assert_eq!(world.write(old[0], "d"), Ok(2));
    }
}

#[test]
fn one_old_node_that_reaches_the_new_cluster_is_enough() {
    let mut world = World::stopped(3);
    world.recover(1, 1, 11);
    world.start_on(1, 11, 1..=3);
    assert_eq!(world.write(1, "b"), Ok(2));
    world.loses = Box::new(|it| (it.from(), it.to()) == (id(3), id(1)));
    (2..=3).for_each(|node| world.start(node, 3));
    world.assert_yields(2);
    assert_eq!(world.read(3), Err(ReadError::NoLeader));
}

#[test]
fn nodes_that_have_joined_and_later_recoveries_know_the_old_cluster_too() {
    let mut world = World::stopped(5);
    world.recover(1, 1, 11);
    // An empty node may start early.
    world.start_on(2, 12, 1..=5);
    world.start_on(1, 11, 1..=5);
    let member = Member { addr: Some("node:2".to_owned()), ..Member::new(id(2), true) };
    world.ask(1, |done| Request::set_member(member, done)).unwrap();
    world.settle();
    world.nodes.remove(&1);
    (3..=5).for_each(|node| world.start(node, 5));
    world.assert_yields(3);

    world.nodes.clear();
    world.recover(2, 12, 22);
    world.start_on(2, 22, 1..=5);
    assert_eq!(world.write(2, "b"), Ok(2));
    (3..=5).for_each(|node| world.start(node, 5));
    world.assert_yields(4);
}

#[test]
fn of_two_recoveries_only_one_begins() {
    for (first, second, pause) in [(1, 2, 0), (2, 1, 0), (1, 2, 5), (2, 1, 5)] {
        let mut world = World::stopped(5);
        for node in [first, second] {
            world.recover(node, node, node + 10);
            world.start_on(node, node + 10, 1..=5);
            world.run(pause);
        }
        world.run(5);
        let (kept, refused) = if pause == 0 { (1, 2) } else { (first, second) };
        assert_eq!(world.failed.remove(&refused), Some(Fatal::MemberHasCluster { member: id(kept) }));
        assert_eq!(world.write(kept, "b"), Ok(2));

        // The refusal leaves no mark, and a restart doesn't evade it.
        world.start_on(refused, refused + 10, 1..=5);
        world.run(5);
        assert!(world.failed.remove(&refused).is_some());
        world.nodes.clear();
        world.start_on(refused, refused + 10, 1..=5);
        assert_eq!(world.write(refused, "cc"), Ok(3));
    }
}

#[test]
fn a_drill_in_place_never_stops_production() {
    let mut world = World::new(3);
    assert_eq!(world.write(1, "a"), Ok(1));
    world.nodes.remove(&1);
    world.recover(1, 1, 11);
    world.start_on(1, 11, 1..=3);
    world.run(5);
    assert!(matches!(world.failed.remove(&1), Some(Fatal::MemberHasCluster { .. })));
    assert!(!fs::exists(world.data_dir(11).join("DIVERGED")).unwrap());

    world.start_on(1, 11, [1]);
    assert_eq!(world.write(1, "drill"), Ok(6));
    for (round, node) in [2, 3, 3, 2].into_iter().enumerate() {
        world.nodes.remove(&node);
        world.run(5);
        world.start(node, 3);
        assert_eq!(world.write(node, "b"), Ok(2 + round));
    }
}

#[test]
fn a_drill_elsewhere_lets_all_of_production_restart() {
    let mut world = World::stopped(3);
    world.recover(1, 1, 11);
    let mut drill = NodeSettings { id: 1, ..world.settings(11, 0) };
    drill.members = [(1, "node:11".to_owned())].into();
    world.start_with(11, drill);
    assert_eq!(world.write(11, "drill"), Ok(6));
    (1..=3).for_each(|node| world.start(node, 3));
    assert_eq!(world.write(2, "b"), Ok(2));
}
