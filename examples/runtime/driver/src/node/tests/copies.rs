//! Directories start at other addresses: as copies for a test, or because their nodes have moved.

use std::fs;

use super::*;

impl World {
    /// Starts a copy of a stopped node's directory at the address `node + 10`, with these members.
    fn start_copy(&mut self, node: u64, listed: &[u64]) {
        let (addr, to) = (node + 10, self.data_dir(node + 10));
        if fs::create_dir(&to).is_ok() {
            for file in self.data_dir(node).read_dir().unwrap().flatten() {
                fs::copy(file.path(), to.join(file.file_name())).unwrap();
            }
        }
        let mut settings = NodeSettings { id: node, ..self.settings(addr, 0) };
        settings.members = listed.iter().map(|addr| (addr % 10, format!("node:{addr}"))).collect();
        self.start_with(addr, settings);
    }
}

#[test]
fn copies_with_other_settings_never_contact_the_original_cluster() {
    for (has_manifest, has_snapshot) in [(true, false), (true, true), (false, false)] {
        let mut world = World::new(3);
        assert_eq!(world.write(1, "a"), Ok(1));
        for node in [1, 2] {
            if has_snapshot {
                world.ask(node, Request::snapshot).unwrap();
            }
            world.nodes.remove(&node);
            if !has_manifest {
                fs::remove_file(world.data_dir(node).join("MANIFEST")).unwrap();
            }
        }
        // The copies find each other, and record their addresses. That of node 3 remains.
        for count in 2..=3 {
            [1, 2].into_iter().for_each(|node| world.start_copy(node, &[11, 12, 13]));
            world.run(15);
            assert_eq!(world.write(11, "t"), Ok(count));
            assert_eq!(world.nodes[&3].view(FIRST).unwrap().leader, None);
            world.nodes.retain(|addr, _| *addr == 3);
        }
        world.start(1, 3);
        assert_eq!(world.read(3), Ok(1));
    }
}

#[test]
fn nodes_move_one_at_a_time_with_outdated_settings() {
    let mut world = World::new(3);
    for node in 1..=3 {
        world.nodes.remove(&node);
        let listed = [1, 2, 3].map(|it| if it == node { it + 10 } else { it });
        world.start_copy(node, &listed);
        // It restarts in the middle of its move.
        world.nodes.remove(&(node + 10));
        world.start_copy(node, &listed);
        world.settle();
        world.run(5);
        assert_eq!(world.write(node + 10, "a"), Ok(node as usize));
    }
}

#[test]
fn all_nodes_move_at_once_and_a_first_voter_moves_without_listing_its_peers() {
    let mut world = World::new(3);
    world.nodes.clear();
    (1..=3).for_each(|node| world.start_copy(node, &[11, 12, 13]));
    world.settle();

    let mut world = World::new(1);
    for node in 2..=3 {
        world.start(node, 3);
        let member = Member { addr: Some(format!("node:{node}")), ..Member::new(id(node), true) };
        world.ask(1, |done| Request::set_member(member, done)).unwrap();
    }
    world.settle();
    world.nodes.remove(&1);
    world.start_copy(1, &[11]);
    assert_eq!(world.write(11, "a"), Ok(1));
}
