//! A second process has the id of node 3.

use std::fs;

use super::*;
use crate::disk::internal::Marks;

impl World {
    fn clone_directory(&self, addr: u64) {
        let to = self.site.dir.path().join(addr.to_string());
        fs::create_dir(&to).unwrap();
        for file in
            self.site.dir.path().join("3").read_dir().unwrap().flatten().filter(|it| it.file_name() != "LOCK")
        {
            fs::copy(file.path(), to.join(file.file_name())).unwrap();
        }
    }

    fn duplicate_settings(&self, addr: u64) -> NodeSettings {
        let mut settings = NodeSettings { id: 3, ..self.settings(addr, 3) };
        settings.members.insert(3, format!("node:{addr}"));
        settings
    }

    fn start_duplicate(&mut self, addr: u64) {
        self.start_with(addr, self.duplicate_settings(addr));
    }

    fn warning(&self, node: u64) -> Option<String> {
        self.nodes[&node].health().problem(ProblemKind::Duplicate).map(ToString::to_string)
    }

    pub(super) fn repairs(&self, addr: u64) -> usize {
        Marks::of(&self.site.dir.path().join(addr.to_string())).set_aside().count
    }
}

#[test]
fn a_refused_clone_never_counts_with_its_data() {
    for repairs in [true, false] {
        let mut world = World::new(3);
        world.clone_directory(4);
        let mut settings = world.duplicate_settings(4);
        settings.tuning.repairs = repairs;
        world.start_with(4, settings.clone());
        world.run(1);
        assert_eq!(world.failed.remove(&4).is_none(), repairs);
        world.nodes.remove(&2);
        world.run(5);
        assert_eq!(world.write(1, "paid"), Ok(4));

        world.nodes.clear();
        world.start(2, 3);
        world.nodes.extend(Node::start(settings, Text::default(), world.now).map(|node| (4, node)));
        assert_eq!(world.read(2), Err(ReadError::NoLeader));
        world.start(1, 3);
        assert_eq!(world.read(2), Ok(4));
    }
}

#[test]
fn a_replacement_that_starts_early_takes_over() {
    for is_clone in [false, true] {
        let mut world = World::new(3);
        if is_clone {
            world.clone_directory(4);
        }
        world.start_duplicate(4);
        world.run(12);
        assert_eq!(world.write(3, "a"), Ok(1));
        world.nodes.remove(&3);
        world.settle();
        assert_eq!((world.read(4), world.repairs(4)), (Ok(1), usize::from(is_clone)));
        assert_eq!(world.warning(1), None);
    }
}

#[test]
fn the_members_name_each_duplicate_while_it_runs_and_warn_at_each_incident() {
    let mut world = World::new(3);
    world.clone_directory(4);
    for _ in 0..2 {
        [4, 5].into_iter().for_each(|addr| world.start_duplicate(addr));
        world.run(25);
        for warning in [1, 2].map(|node| world.warning(node).unwrap()) {
            assert!(warning.contains("node:4") && warning.contains("node:5"), "{warning}");
        }
        let lines = world.lines_of(1);
        let count = |text| lines.iter().filter(|line| line.contains(text)).count();
        assert_eq!((count("a peer runs twice"), count("stop one of the processes")), (2, 1), "{lines:?}");
        world.nodes.retain(|addr, _| *addr <= 3);
        world.run(30);
        assert_eq!(world.warning(1), None);
        world.run(35);
    }
}

#[test]
fn a_restart_is_no_duplicate_however_late_the_packets_of_its_predecessor_arrive() {
    let mut world = World::new(3);
    let is_from_third = |(_, bytes): &&(u64, Bytes)| Datagram::decode(bytes.clone()).unwrap().from() == id(3);
    let late = Vec::from_iter(world.site.sent.iter().rev().filter(is_from_third).take(20).cloned());
    world.nodes.remove(&3);
    world.start(3, 3);
    let end = world.now + Duration::from_secs(8);
    while world.now < end {
        world.replay(late.clone());
        let next = world.now + Duration::from_millis(200);
        world.until(|it| (it.now >= next).then_some(()));
    }
    assert!(world.nodes[&3].health().fault().unwrap().detail.contains("runs twice"));
    assert_eq!(world.warning(1), None);
    world.settle();
    assert_eq!(world.repairs(3), 0);
}

#[test]
fn the_original_keeps_its_data_if_only_a_follower_admits_the_clone() {
    let mut world = World::new(3);
    let (leader, _) = world.settle();
    if leader != 1 {
        world.ask(leader, |done| Request::transfer(Some(id(1)), done)).unwrap();
    }
    world.clone_directory(4);
    let original = world.nodes[&3].engine.identity().process;
    world.loses = Box::new(move |it| it.from == id(3) && (it.sender == original) == (it.to == id(2)));
    world.run(2);
    world.start_duplicate(4);
    world.run(1);
    world.loses = Box::new(move |it| it.from == id(3) && it.sender != original && it.to == id(1));
    world.run(3);
    assert!(world.warning(2).unwrap().contains("node:3"));
    world.nodes.remove(&4);
    world.until(|it| it.nodes[&2].engine.connected(id(3)).filter(|it| it.process == original).map(drop));
}
