//! Changes of the members, through any node, and what an operator gets wrong.

use raft_proto::ConfChangeV2;

use super::*;

fn member(node: u64, addr: &str) -> Member {
    Member { addr: Some(addr.to_owned()), ..Member::new(id(node), true) }
}

fn replacing(old: u64, new: u64) -> Member {
    Member { replaces: Some(id(old)), ..member(new, &format!("node:{new}")) }
}

impl World {
    fn set_member(&mut self, on: u64, member: Member) -> Result<Changed, AdminError> {
        self.ask(on, |done| Request::set_member(member, done))
    }

    fn remove(&mut self, on: u64, node: u64) -> Result<Changed, AdminError> {
        self.ask(on, |done| Request::remove(id(node), done))
    }

    pub(super) fn add_group(&mut self, group: u64, nodes: &[u64], voters: &[u64]) {
        for node in nodes {
            let voters = voters.iter().copied().map(id);
            self.nodes.get_mut(node).unwrap().add_group(GroupId(group), voters, Text::default()).unwrap();
        }
        self.run(5);
    }

    /// Returns the voters and the learners.
    pub(super) fn members(&mut self, on: u64, group: u64) -> [Vec<u64>; 2] {
        self.run(1);
        let members = self.nodes[&on].status(GroupId(group)).unwrap().conf_state;
        [members.voters, members.learners]
    }
}

#[test]
fn a_wrong_address_changes_nothing() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    let mut foreign = world.settings(5, 5);
    foreign.cluster = "other".to_owned();
    world.start_with(5, foreign);
    for addr in ["0.0.0.0:7101", "[::]:7101", "10.0.0.4", "10.0.0.4:0", "10.0.0.4:70000", ":7101", "node:2"] {
        let refused = world.set_member(follower, member(4, addr));
        assert!(matches!(&refused, Err(AdminError::Refused(why)) if why.contains(addr)), "{refused:?}");
    }
    for (node, addr, words) in [
        (4, "node:4", "node 4 doesn't respond at node:4"),
        (5, "node:5", "different clusters"),
        (follower, "node:4", "To move it, restart it"),
        (leader, "node:4", "To move it, restart it"),
    ] {
        let refused = world.set_member(follower, member(node, addr)).unwrap_err().to_string();
        assert!(refused.contains(words), "{refused}");
    }
    assert_eq!(world.members(leader, 0), [vec![1, 2, 3], vec![]]);
}

#[test]
fn a_running_member_gets_another_address_only_if_it_responds_there_itself() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    for node in [leader, follower] {
        world.set_member(leader, member(node, &format!("node:0{node}"))).unwrap();
    }
    let mut twin = world.settings(follower, 0);
    twin.data_dir = world.site.dir.path().join("twin");
    twin.members.insert(follower, "node:9".to_owned());
    world.start_with(9, twin);
    let refused = world.set_member(leader, member(follower, "node:9")).unwrap_err().to_string();
    assert!(refused.contains("a second process with its id at node:9"), "{refused}");
}

#[test]
fn a_member_that_gets_a_new_address_while_it_is_down_frees_its_old_one_and_is_reached() {
    let mut world = World::new(3);
    let (leader, moved) = world.settle();
    let old = format!("node:{moved}");
    world.nodes.remove(&moved);
    world.run(3);
    world.set_member(leader, member(moved, "node:9")).unwrap();
    let mut settings = world.settings(4, 4);
    settings.members.insert(4, old.clone());
    settings.members.insert(moved, "node:9".to_owned());
    world.start_with(moved, settings);
    world.set_member(leader, member(4, &old)).unwrap();

    let mut settings = world.settings(moved, 3);
    settings.members.insert(moved, "node:9".to_owned());
    world.start_with(9, settings);
    world.settle();
    assert_eq!(world.write(9, "a"), Ok(1));
}

#[test]
fn the_wait_for_a_new_voter_lasts_as_long_as_its_progress() {
    let mut world = World::new(1);
    let start = world.now;
    let absent = world.set_member(1, Member { may_be_down: true, ..member(2, "node:2") });
    assert!(matches!(absent, Err(AdminError::StillLearner { responds: false, .. })), "{absent:?}");
    assert!(world.now - start <= Duration::from_secs(10));

    let mut world = World::tuned(1, |it| it.max_datagram_bytes = 2_048);
    world.write(1, vec![1; 20_000]).unwrap();
    world.start(2, 2);
    // Only the fourth copy of a chunk arrives.
    let (start, mut offsets) = (world.now, Vec::new());
    world.loses = Box::new(move |it| {
        let network::datagram::Content::Chunk(chunk) = &it.content else { return false };
        offsets.push(chunk.offset);
        offsets.iter().filter(|offset| **offset == chunk.offset).count() < 4
    });
    world.set_member(1, member(2, "node:2")).unwrap();
    assert!(world.now - start > Duration::from_secs(15), "{:?}", world.now - start);
}

/// The log of a busy member keeps growing, which must not pass for the progress of the request.
#[test]
fn a_refusal_ends_the_wait_for_a_member_although_an_earlier_attempt_was_lost() {
    for addr in ["0.0.0.0:7101", "node:4"] {
        let mut world = World::new(3);
        let (leader, follower) = world.settle();
        let answer = world.begin(follower, |done| Request::set_member(member(follower, addr), done));
        let (start, first_attempt) = (world.now, world.settings(leader, 3).timeout);
        while world.now < start + 2 * first_attempt {
            let is_lost = world.now <= start + first_attempt;
            world.loses = Box::new(move |it| is_lost && it.encode().windows(9).any(|it| it == b"SetMember"));
            world.write(leader, "a").unwrap();
            world.now += Duration::from_millis(10);
        }
        let result = answer.try_recv();
        assert!(matches!(result, Ok(Err(AdminError::Unknown(_)))), "{addr}: {result:?}");
    }
}

#[test]
fn a_leader_can_be_demoted_or_removed_but_not_the_last_voter() {
    let mut world = World::new(3);
    let (demoted, follower) = world.settle();
    world.set_member(follower, Member::new(id(demoted), false)).unwrap();
    world.run(3);
    let removed = world.settle().0;
    let last = world.remove(demoted, removed).unwrap().now.voters[0].get();
    assert_eq!(world.write(demoted, "a"), Ok(1));
    assert_eq!(world.remove(last, last).unwrap_err().to_string(), "the change would leave no voters");
}

#[test]
fn a_dead_node_and_a_leader_are_replaced_in_all_groups() {
    let mut world = World::new(3);
    let (leader, dead) = world.settle();
    let other = dead % 3 + 1;
    world.add_group(7, &[1, 2, 3], &[1, 2, 3]);
    world.add_group(8, &[1, 2, 3], &[other]);
    world
        .ask(other, |done| Request::set_member(Member::new(id(dead), false), done).in_group(GroupId(8)))
        .unwrap();
    world.nodes.remove(&dead);
    for (old, new) in [(dead, 4), (leader, 5)] {
        world.start(new, new);
        (7..=8).for_each(|group| world.add_group(group, &[new], &[]));
        world.set_member(other, replacing(old, new)).unwrap();
    }
    let all = [vec![other, 4, 5], vec![]];
    assert_eq!([0, 7, 8].map(|group| world.members(4, group)), [all.clone(), all, [vec![other], vec![4]]]);
}

#[test]
fn a_removed_node_leaves_all_groups_or_the_error_names_one() {
    let mut world = World::new(3);
    world.add_group(7, &[2, 3], &[2, 3]);
    world.add_group(8, &[3], &[3]);
    let refusal = world.remove(1, 3).unwrap_err().to_string();
    assert!(refusal.contains("group 8 (it has no other voter"), "{refusal}");
    assert_eq!(world.members(2, 7), [vec![2, 3], vec![]]);
    world.ask(1, |done| Request::delete_group(GroupId(8), done)).unwrap();
    world.remove(1, 3).unwrap();
    assert_eq!(world.members(2, 7), [vec![2], vec![]]);
    let forced =
        |done: Reply<_>| Request::change(ConfChangeV2::remove(id(2)).changes, Default::default(), true, done);
    assert_eq!(world.ask(1, forced).unwrap().now.voters, [id(1)]);
}

#[test]
fn a_removal_waits_for_an_earlier_change_and_survives_losses_and_copies() {
    let mut world = World::new(5);
    if world.settle().0 != 1 {
        world.ask(1, |done| Request::transfer(Some(id(1)), done)).unwrap();
    }
    world.run(1);
    let mut is_first = true;
    world.loses =
        Box::new(move |it| it.from() == id(2) && it.lane() == Lane::Log && std::mem::take(&mut is_first));
    for removal in [4, 5].map(|node| world.begin(2, |done| Request::remove(id(node), done))) {
        world.until(|_| removal.try_recv().ok()).unwrap();
    }
    let copies = world.site.sent.clone();
    world.set_member(1, member(4, "node:4")).unwrap();
    world.replay(copies);
    assert_eq!(world.members(1, 0), [vec![1, 2, 3, 4], vec![]]);
}

#[test]
fn a_removal_is_refused_only_if_no_group_has_the_node() {
    let mut world = World::new(4);
    world.add_group(7, &[1, 2, 4], &[1, 2, 4]);
    assert_eq!(world.remove(2, 44), Err(AdminError::NotAMember(id(44))));
    let in_other = world.ask(2, |done| Request::remove(id(3), done).in_group(GroupId(7)));
    assert_eq!(in_other, Err(AdminError::NotAMember(id(3))));

    let changes = ConfChangeV2::remove(id(4)).changes;
    world.ask(1, |done| Request::change(changes, Default::default(), true, done)).unwrap();
    world.remove(3, 4).unwrap();
    assert_eq!(world.members(1, 7), [vec![1, 2], vec![]]);
    assert_eq!(world.remove(3, 4), Err(AdminError::NotAMember(id(4))));
}

#[test]
fn a_mistyped_removal_is_refused_while_clients_write() {
    let mut world = World::new(3);
    world.add_group(7, &[1, 2, 3], &[1, 2, 3]);
    world.settle();
    for (on, steps) in (1..=3).flat_map(|on| (0..4).map(move |steps| (on, steps))) {
        for (node, group) in [(1, FIRST), (2, FIRST), (1, GroupId(7)), (2, GroupId(7))] {
            drop(world.begin(node, |done| Request::write(vec![b'a'; 300_000], done).in_group(group)));
            drop(world.begin(node, |done| Request::write(vec![b'a'; 300_000], done).in_group(group)));
        }
        (0..steps).for_each(|_| world.step());
        assert_eq!(world.remove(on, 9), Err(AdminError::NotAMember(id(9))), "on {on} after {steps} steps");
    }
}

#[test]
fn a_node_removes_a_member_of_whose_addition_it_has_not_learned() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    world.start(4, 4);
    world.loses = Box::new(move |it| it.to() == id(follower) && it.lane() == Lane::Log);
    world.set_member(leader, Member { votes: false, ..member(4, "node:4") }).unwrap();
    assert_eq!(world.members(follower, 0), [vec![1, 2, 3], vec![]]);
    let removal = world.begin(follower, |done| Request::remove(id(4), done));
    world.loses = Box::new(|_| false);
    assert_eq!(world.until(|_| removal.try_recv().ok()).unwrap().now.learners, []);
}

#[test]
fn a_wiped_node_does_not_wait_for_a_group_that_only_a_former_member_counts_it_in() {
    let mut world = World::new(3);
    world.add_group(7, &[1, 2, 3], &[1, 2, 3]);
    for node in [2, 3] {
        world.ask(1, |done| Request::remove(id(node), done).in_group(GroupId(7))).unwrap();
    }
    world.wipe(3);
    world.start(3, 3);
    world.add_group(7, &[3], &[]);
    world.run(5);
    assert_eq!(world.nodes[&3].health().fault(), None);
}

#[test]
fn a_replacement_names_the_group_that_the_new_node_does_not_run() {
    let mut world = World::new(3);
    (7..=8).for_each(|group| world.add_group(group, &[3], &[3]));
    world.start(4, 4);
    world.add_group(7, &[4], &[]);
    let patient = world.set_member(1, replacing(3, 4));
    let deadline = world.now + Duration::from_secs(5);
    let hasty = world.ask(1, |done| Request::set_member(replacing(3, 4), done).deadline(deadline));
    for error in [patient, hasty].map(|it| it.unwrap_err().to_string()) {
        assert!(error.contains("group 8 (node 4 is a learner"), "{error}");
    }
}

#[test]
fn a_leader_that_is_partitioned_amid_an_addition_does_not_claim_that_nothing_was_done() {
    for is_voter in [false, true] {
        let mut world = World::new(3);
        let (leader, follower) = world.settle();
        world.start(4, 4);
        let result = world.begin(leader, |done| Request::set_member(replacing(follower, 4), done));
        world.until(|it| {
            let now = it.nodes[&leader].status(FIRST)?.conf_state;
            if is_voter { now.voters } else { now.learners }.contains(&4).then_some(())
        });
        world.loses = Box::new(move |it| [it.from(), it.to()].contains(&id(leader)));
        let error = world.until(|_| result.try_recv().ok()).unwrap_err();
        assert!(matches!(error, AdminError::Unknown(_) | AdminError::StillLearner { .. }), "{error:?}");
    }
}

#[test]
fn an_addition_outlasts_its_leader() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    world.start(4, 4);
    let deadline = world.now + Duration::from_secs(10);
    let result =
        world.begin(follower, |done| Request::set_member(member(4, "node:4"), done).deadline(deadline));
    world.until(|it| it.nodes[&leader].status(FIRST)?.conf_state.learners.contains(&4).then_some(()));
    world.nodes.remove(&leader);
    assert_eq!(world.until(|_| result.try_recv().ok()).unwrap().now.voters.len(), 4);
}

#[test]
fn a_request_is_not_forwarded_to_a_leader_that_has_disconnected() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    world.nodes.remove(&leader);
    world.step();
    world.nodes.get_mut(&follower).unwrap().handle(world.now, Input::Disconnected(id(leader)));
    assert_eq!(world.ask(follower, |done| Request::remove(id(leader), done)).unwrap().now.voters.len(), 2);
}

#[test]
fn a_removal_that_any_group_would_refuse_changes_no_group() {
    let mut world = World::new(5);
    world.add_group(7, &[1, 2, 3], &[1, 2, 3]);
    world.add_group(8, &[2, 3, 5], &[2, 3, 5]);
    world.nodes.remove(&5);
    world.run(5);
    let error = world.remove(1, 3).unwrap_err().to_string();
    assert!(
        error.contains("group 8 (the cluster would stop") && error.ends_with("nothing was changed"),
        "{error}"
    );
    world.nodes.remove(&4);
    world.run(5);
    assert!(matches!(world.remove(1, 3), Err(AdminError::Refused(why)) if why.contains("would stop")));
    assert_eq!(world.members(1, 7), [vec![1, 2, 3], vec![]]);
}

#[test]
fn a_group_without_a_leader_prevents_only_the_removal_of_its_possible_members() {
    let mut world = World::new(7);
    world.add_group(7, &[1, 2, 6, 7], &[1, 2, 6, 7]);
    world.add_group(8, &[3, 6], &[3, 6]);
    world.nodes.retain(|node, _| *node < 7);
    world.add_group(9, &[5], &[5]);
    world.nodes.retain(|node, _| *node < 5);
    world.run(5);
    for (node, words) in
        [(6, "node 6 hasn't left group 7 (no reachable"), (5, "whether node 5 is in group 9")]
    {
        let error = world.remove(1, node).unwrap_err().to_string();
        assert!(error.contains(words) && !error.contains("delete"), "{error}");
    }
    world.ask(1, |done| Request::delete_group(GroupId(9), done)).unwrap();
    assert_eq!(world.remove(1, 5).unwrap().now.voters.len(), 6);
}

#[test]
fn a_follower_that_asks_for_a_transfer_is_chosen_last() {
    let mut world = World::new(3);
    for offset in [1, 2] {
        let leader = world.settle().0;
        let asker = (leader + offset - 1) % 3 + 1;
        world.ask(asker, |done| Request::transfer(None, done)).unwrap();
        assert_eq!(world.settle().0, 6 - leader - asker);
    }
    let (leader, asker) = world.settle();
    world.nodes.remove(&(6 - leader - asker));
    world.run(3);
    world.ask(asker, |done| Request::transfer(None, done)).unwrap();
    assert_eq!(world.nodes[&leader].view(FIRST).unwrap().leader, Some(id(asker)));
}

#[test]
fn nodes_with_different_initial_voters_refuse_each_other() {
    let mut world = World::empty();
    for (node, voters) in [(1, 2), (2, 3), (3, 3)] {
        world.settings(node, voters).bootstrap().unwrap();
        world.start(node, 3);
    }
    world.run(10);
    assert!(world.nodes.values().all(|node| node.view(FIRST).unwrap().leader.is_none()));
    assert!(world.lines_of(1).concat().contains("different members"));
}

#[test]
fn any_listed_member_may_begin_alone_and_add_the_others() {
    let mut world = World::empty();
    let mut alone = world.settings(3, 3);
    alone.members.retain(|id, _| *id == 3);
    alone.bootstrap().unwrap();
    for node in 1..=3 {
        world.start(node, 3);
    }
    for node in [1, 2] {
        world.set_member(3, member(node, &format!("node:{node}"))).unwrap();
    }
    assert_eq!(world.write(1, "a"), Ok(1));
}
