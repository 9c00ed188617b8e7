//! The options of a request.

use super::*;

#[test]
fn a_write_returns_its_index_and_keeps_its_options() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    let once = WritePolicy::new().id(RequestId { client: 1, serial: 1, since: raft_proto::Index::ZERO });
    let applied = world.ask(follower, |done| Request::write_with("a", once, done)).unwrap();
    assert_eq!((applied.index.get(), applied.output), (world.nodes[&leader].status(FIRST).unwrap().last, 1));
    let refused = world.ask(follower, |done| Request::write_with("a", once, done).without_forwarding());
    assert_eq!(refused, Err(WriteError::NotProposed(ProposeError::NotLeader { leader: id(leader) })));

    world.loses = Box::new(|_| true);
    world.run(3);
    for (is_single, seconds, why) in
        [(true, 0, ProposeError::Campaigning), (false, 30, ProposeError::NoLeader)]
    {
        let (start, policy) = (world.now, WritePolicy::new().single_attempt(is_single));
        let deadline = start + Duration::from_secs(30);
        let refused = world.ask(follower, |done| Request::write_with("b", policy, done).deadline(deadline));
        assert_eq!(refused, Err(WriteError::NotProposed(why)));
        assert_eq!((world.now - start).as_secs_f64().round(), f64::from(seconds));
    }
}

#[test]
fn a_follower_holds_and_confirms_an_upgrade_without_a_time_limit() {
    let mut world = World::tuned(3, |it| it.timeout = Duration::MAX);
    let (leader, follower) = world.settle();
    let machine = world.nodes[&leader].machine(FIRST).unwrap();
    assert_eq!((world.ask(follower, Request::hold_upgrade), machine.is_upgrade_held()), (Ok(()), true));
    assert_eq!((world.ask(follower, Request::confirm_upgrade), machine.is_upgrade_held()), (Ok(()), false));
    world.start(4, 4);
    let member = Member { addr: Some("node:4".to_owned()), ..Member::new(id(4), true) };
    world.ask(leader, |done| Request::set_member(member, done)).unwrap();
}

#[test]
fn an_upgrade_is_held_while_a_member_is_down_but_not_confirmed() {
    let mut world = World::new(3);
    let is_held = |world: &World, node| world.nodes[&node].machine(FIRST).unwrap().is_upgrade_held();
    // After the restarts, no node knows the version of node 3.
    world.nodes.clear();
    (1..=2).for_each(|node| world.start(node, 3));
    for node in 1..=2 {
        assert_eq!(world.ask(node, Request::hold_upgrade), Ok(()));
    }
    let refused = world.ask(1, Request::confirm_upgrade);
    assert!(matches!(&refused, Err(AdminError::Refused(why)) if why.contains("node 3")), "{refused:?}");
    world.until(|it| (1..=2).all(|node| is_held(it, node)).then_some(()));

    // The member learns of the hold, even if it has lost its disk.
    world.wipe(3);
    world.start(3, 3);
    let (leader, follower) = world.settle();
    assert!(is_held(&world, 3));
    assert_eq!(world.ask(3, Request::confirm_upgrade), Ok(()));

    // The member that has just failed is the leader.
    world.run(1);
    world.nodes.remove(&leader);
    assert!(!is_held(&world, follower));
    assert_eq!(world.ask(follower, Request::hold_upgrade), Ok(()));
    world.until(|it| is_held(it, follower).then_some(()));
}
