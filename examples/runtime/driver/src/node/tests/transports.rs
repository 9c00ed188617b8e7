//! Transports that lose, repeat, delay or limit datagrams, and nodes that move.

use super::*;
use crate::node::engine::polling::network::datagram::Content;
use crate::protocol::packet::Packet;
use crate::protocol::relay::Relay;

const MIB: usize = 1 << 20;

fn relay_in(datagram: &Datagram) -> Option<&Relay> {
    if let Content::Packet(Packet::Relay(_, relay)) = &datagram.content { Some(relay) } else { None }
}

fn once(done: Reply<Result<usize, WriteError>>) -> Request<Text> {
    Request::write_once(RequestId { client: 7, serial: 1, since: raft_proto::Index::ZERO }, "a", done)
}

impl World {
    fn lose_first(&mut self, kind: fn(&Relay) -> bool) {
        let mut is_first = true;
        self.loses = Box::new(move |it| relay_in(it).is_some_and(kind) && std::mem::take(&mut is_first));
    }

    /// Stores this many bytes, and wipes a follower once they are in a snapshot. Returns the leader and it.
    fn refill(&mut self, bytes: usize) -> (u64, u64) {
        let (leader, follower) = self.settle();
        self.write(leader, vec![1; bytes]).unwrap();
        while self.nodes.values().any(|node| node.status(FIRST).unwrap().snapshot == 0) {
            self.write(leader, "a").unwrap();
        }
        self.run(1);
        self.wipe(follower);
        self.start(follower, 3);
        self.site.sent.clear();
        (leader, follower)
    }

    fn bytes_sent(&self) -> usize {
        self.site.sent.iter().map(|(_, bytes)| bytes.len()).sum()
    }
}

fn compacting(settings: &mut NodeSettings) {
    settings.snapshot_every = 20;
    settings.tuning.disk.as_mut().unwrap().keep_entries = 0;
}

#[test]
fn a_forwarded_write_survives_the_loss_of_its_request_or_reply_and_late_copies() {
    let mut world = World::new(3);
    let (_, follower) = world.settle();
    let kinds: [fn(&Relay) -> bool; 2] =
        [|it| matches!(it, Relay::Propose { .. }), |it| matches!(it, Relay::Appended { .. })];
    for (length, kind) in (1..).zip(kinds) {
        let start = world.now;
        world.lose_first(kind);
        assert_eq!(world.write(follower, "a"), Ok(length));
        assert!(world.now - start < Duration::from_millis(300));
    }
    let copies = world.site.sent.clone();
    for seconds in [40, 1] {
        world.replay(copies.clone());
        world.run(seconds);
    }
    assert_eq!(world.read(follower), Ok(2));
}

#[test]
fn a_probe_reveals_the_loss_of_a_larger_write_or_of_its_reply_and_has_no_effect() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    let last = world.nodes[&leader].status(FIRST).unwrap().last;
    let kinds: [fn(&Relay) -> bool; 2] =
        [|it| matches!(it, Relay::Propose { .. }), |it| matches!(it, Relay::Appended { .. })];
    for (count, kind) in (1..).zip(kinds) {
        let (start, command) = (world.now, "a".repeat(1_000));
        world.lose_first(kind);
        assert_eq!(world.ask(follower, |done| Request::write(command, done)), Ok(1_000 * count));
        assert!(world.now - start < Duration::from_millis(400));
    }
    assert_eq!(world.nodes[&leader].status(FIRST).unwrap().last, last + 2);
}

#[test]
fn a_write_without_a_reply_delays_no_read() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    world.loses = Box::new(|it| matches!(relay_in(it), Some(Relay::Propose { .. })));
    let (start, written) = (world.now, world.begin(follower, |done| Request::write("a", done)));
    world.step();
    assert_eq!((world.write(leader, "a"), world.read(follower)), (Ok(1), Ok(1)));
    assert!(world.now - start < Duration::from_millis(500));
    world.loses = Box::new(|_| false);
    assert_eq!(world.until(|_| written.try_recv().ok()), Ok(2));
}

#[test]
fn a_write_with_an_id_is_not_copied_while_it_can_still_succeed() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    let last = world.nodes[&leader].status(FIRST).unwrap().last;
    world.loses = Box::new(move |it| it.to() == id(follower) && it.lane() == Lane::Log);
    let written = world.begin(follower, once);
    world.run(5);
    assert_eq!(world.nodes[&leader].status(FIRST).unwrap().last, last + 1);
    world.loses = Box::new(|_| false);
    assert_eq!(world.until(|_| written.try_recv().ok()), Ok(1));
}

#[test]
fn entries_are_a_sign_of_life() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    let (view, end) = (world.nodes[&follower].view(FIRST), world.now + Duration::from_secs(3));
    world.loses = Box::new(move |it| it.from() == id(leader) && it.lane() == Lane::Control);
    while world.now < end {
        world.write(follower, "a").unwrap();
        world.now += Duration::from_millis(90);
    }
    assert_eq!(world.nodes[&follower].view(FIRST), view);
}

#[test]
fn no_datagram_exceeds_the_limit() {
    let mut world = World::tuned(3, |it| {
        compacting(it);
        it.max_datagram_bytes = 4_096;
    });
    let (_, follower) = world.refill(200_000);
    world.settle();
    let writes = [(); 15].map(|()| world.begin(follower, |done| Request::write(vec![1; 1_000], done)));
    writes.iter().for_each(|write| _ = world.until(|_| write.try_recv().ok()).unwrap());
    assert!(world.site.sent.iter().all(|(_, bytes)| bytes.len() <= 4_096));
}

#[test]
fn a_transfer_whose_chunks_never_arrive_names_the_setting() {
    let mut world = World::tuned(3, compacting);
    let (leader, _) = world.refill(MIB);
    world.loses = Box::new(|it| it.encode().len() > 100_000);
    world.until(|it| it.lines_of(leader).into_iter().find(|line| line.contains("max_datagram_bytes")));
}

#[test]
fn a_transfer_resumes_after_a_break_and_after_its_senders_restart() {
    for restarts in [false, true] {
        let mut world = World::tuned(3, compacting);
        let (leader, follower) = world.refill(4 * MIB);
        let is_end = |it: &Datagram| matches!(&it.content, Content::Chunk(it) if it.offset > 3 * MIB as u64);
        world.loses = Box::new(is_end);
        world.until(|it| (it.bytes_sent() > 4 * MIB).then_some(()));
        world.run(1);
        world.loses = Box::new(move |it| [it.from(), it.to()].contains(&id(follower)));
        if restarts {
            world.nodes.remove(&leader);
            world.start(leader, 3);
        }
        world.run(20);
        let before = world.bytes_sent();
        world.loses = Box::new(|_| false);
        world.settle();
        assert!(world.bytes_sent() - before < 2 * MIB && world.read(follower).unwrap() > 4 * MIB);
    }
}

#[test]
fn all_nodes_move_in_turn_and_each_knows_only_its_own_address() {
    for order in [[1, 2, 3], [2, 3, 1], [3, 1, 2]] {
        let mut world = World::new(3);
        for (count, node) in (1..).zip(order) {
            world.until(|it| it.health().can_stop(id(node)).ok());
            let mut settings = world.settings(node, 3);
            settings.members.insert(node, format!("node:{}", 10 + node));
            world.nodes.remove(&node);
            world.start_with(10 + node, settings);
            world.until(|it| it.nodes[&(10 + node)].health().is_healthy().then_some(()));
            if count == 3 {
                assert_eq!(world.write(10 + node, "a"), Ok(1));
            }
        }
        world.until(|it| (it.health().tolerance == Some(1)).then_some(()));
    }
}

#[test]
fn a_node_that_lacks_a_new_address_cannot_be_stopped() {
    let mut world = World::new(5);
    let leader = world.settle().0;
    let (moved, late) = (leader % 5 + 1, (leader + 1) % 5 + 1);
    world.loses = Box::new(move |it| it.to() == id(late) && it.lane() == Lane::Log);
    let mut settings = world.settings(moved, 5);
    settings.members.insert(moved, "node:10".to_owned());
    world.nodes.remove(&moved);
    world.start_with(10, settings);
    world.until(|it| it.nodes[&10].health().is_healthy().then_some(()));
    let reason = format!("node {late} hasn't stored the new address of node {moved} yet");
    assert_eq!(world.health().can_stop(id(late)), Err(reason));
}

#[test]
fn an_announced_address_that_does_not_work_replaces_none() {
    let mut world = World::new(1);
    let mut settings = world.settings(2, 2);
    settings.members.insert(2, "node:99".to_owned());
    world.start_with(2, settings);
    let member = Member { addr: Some("node:2".to_owned()), ..Member::new(id(2), true) };
    world.ask(1, |done| Request::set_member(member, done)).unwrap();
    world.ask(1, |done| Request::transfer(None, done)).unwrap();
    world.run(2);
    assert_eq!(world.nodes[&1].health().addresses[&2], "node:2");
}

#[test]
fn a_write_succeeds_although_each_job_waits_longer_than_the_logs_maintenance_does() {
    let mut world = World::new(1);
    world.now += Duration::from_millis(600);
    let written = world.begin(1, |done| Request::write("a", done));
    let node = world.nodes.get_mut(&1).unwrap();
    for _ in 0..15 {
        let actions = Vec::from_iter(std::iter::from_fn(|| node.poll(world.now).unwrap()));
        world.now += Duration::from_millis(600);
        for action in actions {
            let Action::Run(job) = action else { panic!("{action:?}") };
            node.handle(world.now, Input::Done(job.run()));
        }
    }
    assert_eq!(written.try_recv(), Ok(Ok(1)));
}

#[test]
fn a_broken_log_connection_is_no_peer_that_has_gone() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    let view = world.nodes[&follower].view(FIRST);
    for count in 1..=5 {
        for (node, peer) in [(follower, leader), (leader, follower)] {
            world.nodes.get_mut(&node).unwrap().handle(world.now, Input::Unreachable(id(peer)));
        }
        // The next keepalive would end a wrong suspicion at once.
        world.loses = Box::new(|_| true);
        let has_problem = |it: &World| it.nodes.values().any(|node| !node.health().problems.is_empty());
        assert_eq!(world.within(Duration::from_millis(330), |it| has_problem(it).then_some(())), None);
        world.loses = Box::new(|_| false);
        assert_eq!((world.write(follower, "a"), world.nodes[&follower].view(FIRST)), (Ok(count), view));
    }
}
