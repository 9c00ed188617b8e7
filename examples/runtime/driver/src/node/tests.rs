//! Drives nodes only through their public interface, as a user's loop does. The simulation covers the faults.

mod copies;
mod duplicates;
mod first_start;
mod late_jobs;
mod members;
mod memory;
mod older_copies;
mod options;
mod outages;
mod overload;
mod recovery;
mod repair;
mod space;
mod transports;

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{ProposeError, ReadError, ReadMode};
use raft_proto::Index;
use tempfile::TempDir;

use super::cluster::{Cluster, DELAY, Site};
use super::engine::polling::network;
use super::*;
use crate::driver::{AdminError, Member};
use crate::fixtures::{id, scratch};
use crate::health::{ClusterHealth, ProblemKind};
use crate::{Codec, MAX_COMMAND, RequestId, StateMachine, WriteError, WriteSnapshot, logging};
use crate::{Fatal, GroupId};

const FIRST: GroupId = GroupId::FIRST;

/// All commands, joined.
#[derive(Default)]
struct Text(Vec<u8>);

impl StateMachine for Text {
    type Output = usize;
    const OUTPUT_CODEC: Option<Codec<usize>> = Some(Codec::JSON);

    fn check(&self, command: &Bytes) -> Result<(), String> {
        if command.is_empty() { Err("it is empty".to_owned()) } else { Ok(()) }
    }

    fn apply(&mut self, _: Index, command: &Bytes) -> usize {
        self.0.extend(command);
        self.0.len()
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let text = self.0.clone();
        Box::new(move |to| to.write_all(&text))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Text> {
        let mut text = Vec::new();
        from.read_to_end(&mut text).map(|_| Text(text))
    }
}

/// Real directories, and the warnings and datagrams of all nodes.
struct Files {
    /// Everything that was sent, with the number of its address.
    sent: Vec<(u64, Bytes)>,
    tune: fn(&mut NodeSettings),
    log: (Sender<String>, Receiver<String>),
    dir: TempDir,
}

impl Site<Text> for Files {
    fn carry(&mut self, _: Duration, to: u64, datagram: &Datagram) -> Option<Duration> {
        let bytes = datagram.encode();
        assert_eq!(&Datagram::decode(bytes.clone()).unwrap(), datagram);
        self.sent.push((to, bytes));
        Some(DELAY)
    }

    fn restart(&mut self, node: Node<Text>, now: Duration) -> Node<Text> {
        node.restart(Text::default(), now).unwrap()
    }
}

type World = Cluster<Text, Files>;

impl World {
    fn empty() -> World {
        Cluster::on(Files { sent: Vec::new(), tune: |_| (), log: channel(), dir: scratch() })
    }

    fn new(voters: u64) -> World {
        World::tuned(voters, |_| ())
    }

    fn tuned(voters: u64, tune: fn(&mut NodeSettings)) -> World {
        let mut world = World::empty();
        world.site.tune = tune;
        for node in 1..=voters {
            world.settings(node, voters).bootstrap().unwrap();
            world.start(node, voters);
        }
        world.settle();
        world
    }

    fn data_dir(&self, node: u64) -> std::path::PathBuf {
        self.site.dir.path().join(node.to_string())
    }

    fn settings(&self, node: u64, members: u64) -> NodeSettings {
        let members = (1..=members).map(|it| (it, format!("node:{it}")));
        let (mut settings, lines) =
            (NodeSettings::new(node, self.data_dir(node), members), self.site.log.0.clone());
        settings.log = logging::with(logging::Level::Warning, move |_, line| {
            drop(lines.send(format!("{node}: {line}")))
        });
        settings.tuning.disk = Some(crate::disk::Options { reserve_bytes: 4_096, ..Default::default() });
        (self.site.tune)(&mut settings);
        settings
    }

    fn start(&mut self, node: u64, members: u64) {
        self.start_with(node, self.settings(node, members));
    }

    fn start_with(&mut self, addr: u64, settings: NodeSettings) {
        self.nodes.insert(addr, Node::start(settings, Text::default(), self.now).unwrap());
    }

    /// Delivers copies of datagrams that were sent earlier.
    fn replay(&mut self, copies: impl IntoIterator<Item = (u64, Bytes)>) {
        for (to, bytes) in copies {
            self.schedule(DELAY, to, Input::Datagram(Datagram::decode(bytes).unwrap()));
        }
    }

    fn wipe(&mut self, node: u64) {
        self.nodes.remove(&node);
        std::fs::remove_dir_all(self.data_dir(node)).unwrap();
    }

    fn run(&mut self, seconds: u64) {
        self.within(Duration::from_secs(seconds), |_| None::<()>);
    }

    #[track_caller]
    fn until<T>(&mut self, result: impl FnMut(&World) -> Option<T>) -> T {
        match self.within(Duration::from_secs(60), result) {
            Some(result) => result,
            None => panic!("{:#?}", Vec::from_iter(self.site.log.1.try_iter())),
        }
    }

    /// Waits until all nodes are healthy. Returns the leader, and the next of three nodes.
    #[track_caller]
    fn settle(&mut self) -> (u64, u64) {
        self.until(|it| it.nodes.values().all(|node| node.health().is_healthy()).then_some(()));
        self.run(1);
        let leader = self.nodes.values().find_map(|node| node.view(FIRST)?.leader).unwrap().get();
        (leader, leader % 3 + 1)
    }

    fn begin<T: Send + 'static>(
        &mut self,
        node: u64,
        request: impl FnOnce(Reply<T>) -> Request<Text>,
    ) -> Receiver<T> {
        let (answer, answered) = channel();
        let request = request(Box::new(move |result| drop(answer.send(result))));
        self.nodes.get_mut(&node).unwrap().handle(self.now, Input::Request(request));
        answered
    }

    fn ask<T: Send + 'static>(&mut self, node: u64, request: impl FnOnce(Reply<T>) -> Request<Text>) -> T {
        let answered = self.begin(node, request);
        self.until(|_| answered.try_recv().ok())
    }

    fn write(&mut self, node: u64, command: impl Into<Bytes>) -> Result<usize, WriteError> {
        self.ask(node, |done| Request::write(command, done))
    }

    fn read(&mut self, node: u64) -> Result<usize, ReadError> {
        self.ask(node, |done| Request::<Text>::read(ReadMode::Quorum, |text| done(text.map(|it| it.0.len()))))
    }

    fn health(&self) -> ClusterHealth {
        ClusterHealth::of(&Vec::from_iter(self.nodes.values().map(Node::health)))
    }

    fn lines_of(&self, node: u64) -> Vec<String> {
        self.site
            .log
            .1
            .try_iter()
            .filter_map(|line| Some(line.strip_prefix(&format!("{node}: "))?.to_owned()))
            .collect()
    }
}

type Reply<T> = Box<dyn FnOnce(T) + Send>;

#[test]
fn requests_outlast_their_leader_and_take_effect_once() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    let once = |done: Reply<_>| {
        Request::write_once(RequestId { client: 7, serial: 1, since: raft_proto::Index::ZERO }, "a", done)
    };
    // The write commits, but its node doesn't learn that from this leader.
    world.loses = Box::new(move |it| (it.from(), it.to()) == (id(leader), id(follower)));
    let written = world.begin(follower, once);
    world.until(|it| (it.nodes[&leader].machine(FIRST)?.with_state(|text| text.0 == b"a")).then_some(()));
    world.nodes.remove(&leader);
    assert_eq!(world.read(follower), Ok(1));
    assert_eq!(world.until(|_| written.try_recv().ok()), Ok(1));
    assert_eq!((world.ask(follower % 3 + 1, once), world.write(follower, "b")), (Ok(1), Ok(2)));
}

#[test]
fn a_failed_write_says_whether_it_may_take_effect() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    assert_eq!(world.write(follower, ""), Err(WriteError::Refused("it is empty".to_owned())));
    assert_eq!(world.write(leader, "").unwrap_err().to_string(), "the command was refused: it is empty");
    assert!(matches!(world.write(leader, vec![0; MAX_COMMAND + 1]), Err(WriteError::TooLarge { .. })));
    world.loses = Box::new(|_| true);
    let (start, stopped) = (world.now, world.begin(follower, |done| Request::write("a", done)));
    world.step();
    world.nodes.remove(&follower).unwrap().stop().unwrap();
    assert!(matches!(stopped.try_recv(), Ok(Err(WriteError::Unknown(_)))));
    assert!(matches!(world.write(leader, "b"), Err(WriteError::Unknown(_))));
    assert_eq!((world.now - start).as_secs(), 10);
    assert_eq!(world.write(leader, "c"), Err(WriteError::NotProposed(ProposeError::NoLeader)));
    assert_eq!(world.read(leader), Err(ReadError::NoLeader));
    (0..1 << 16).for_each(|_| drop(world.begin(leader, |done| Request::write("d", done))));
    assert_eq!(world.write(leader, "e"), Err(WriteError::Overloaded));
}

#[test]
fn a_request_waits_while_a_job_on_another_thread_has_the_machine() {
    let mut world = World::new(1);
    let machine = world.nodes[&1].machine(FIRST).unwrap();
    let (busy, written) = (machine.write(), world.begin(1, |done| Request::write("a", done)));
    let node = world.nodes.get_mut(&1).unwrap();
    let actions = Vec::from_iter(std::iter::from_fn(|| node.poll(world.now).unwrap()));
    assert!(written.try_recv().is_err());
    drop(busy);
    for action in actions {
        let Action::Run(job) = action else { panic!("{action:?}") };
        node.handle(world.now, Input::Done(job.run()));
    }
    assert_eq!(world.until(|_| written.try_recv().ok()), Ok(1));
}

#[test]
fn a_new_member_gets_a_large_snapshot_despite_losses_and_replaces_the_founder() {
    let (mut world, mut rng) = (World::new(1), fastrand::Rng::with_seed(1));
    world.write(1, vec![1; 1 << 20]).unwrap();
    world.start(2, 2);
    world.loses = Box::new(move |_| rng.u8(..8) == 0);
    let member = Member { addr: Some("node:2".to_owned()), ..Member::new(id(2), true) };
    assert_eq!(world.ask(1, |done| Request::set_member(member, done)).unwrap().now.voters, [id(1), id(2)]);
    world.loses = Box::new(|_| false);
    assert_eq!(
        world.ask(2, |done| Request::remove(id(1), done).without_forwarding()),
        Err(AdminError::NotLeader)
    );
    world.ask(1, |done| Request::transfer(None, done)).unwrap();
    world.ask(2, |done| Request::remove(id(1), done)).unwrap();
    world.nodes.remove(&1);
    assert_eq!(world.read(2), Ok(1 << 20));
    assert_eq!(world.nodes[&2].status(FIRST).unwrap().conf_state.voters, [2]);
}

#[test]
fn a_further_group_has_its_own_state_until_it_is_deleted() {
    let (mut world, group) = (World::new(3), GroupId(7));
    let add = |node: &mut Node<Text>| node.add_group(group, [1, 2, 3].map(id), Text::default());
    let write = |done: Reply<_>| Request::write("ab", done).in_group(group);
    world.nodes.values_mut().try_for_each(add).unwrap();
    assert!(world.nodes.values_mut().all(|node| matches!(add(node), Err(StartError::Options(_)))));
    assert_eq!((world.ask(1, write), world.read(1)), (Ok(2), Ok(0)));
    assert!(matches!(
        world.ask(1, |done| Request::delete_group(group, done).in_group(group)),
        Err(AdminError::Refused(_))
    ));
    world.ask(1, |done| Request::delete_group(group, done)).unwrap();
    assert!(matches!(world.ask(1, write), Err(WriteError::Refused(_))));
    world.run(1);
    assert!(world.nodes.values_mut().all(|node| matches!(add(node), Err(StartError::Deleted(_)))));
}

#[test]
fn the_log_says_once_what_broke_and_once_that_it_is_well_again() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    world.nodes.remove(&follower);
    world.run(20);
    world.start(follower, 3);
    world.settle();
    let lines = world.lines_of(leader);
    assert!(
        matches!(&lines[..], [lost, back] if lost.contains("can't connect") && back.contains("again")),
        "{lines:?}"
    );

    world.write(follower, "a").unwrap();
    world.nodes.remove(&follower);
    std::fs::remove_file(world.site.dir.path().join(format!("{follower}/log-1"))).unwrap();
    world.start(follower, 3);
    assert!(world.nodes[&follower].health().fault().unwrap().detail.starts_with("the repair waits"));
    world.settle();
    let lines = world.lines_of(follower);
    assert!(lines[0].starts_with("this node can't use its files"), "{lines:?}");
    assert_eq!(
        (lines.last().unwrap().as_str(), world.read(follower)),
        ("this node has all data again", Ok(1))
    );
}

#[test]
fn a_leader_whose_directory_is_deleted_restarts_and_all_say_so() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    std::fs::remove_dir_all(world.site.dir.path().join(leader.to_string())).unwrap();
    assert!(matches!(world.write(leader, "a"), Err(WriteError::Unknown(_))));
    world.settle();
    let lines = Vec::from_iter(world.site.log.1.try_iter());
    let warning = format!("{follower}: a peer has a new data directory peer={leader} remedy=");
    assert!(lines.iter().any(|line| line.starts_with(&warning)), "{lines:?}");
    assert!(lines.contains(&format!("{leader}: this node has all data again")), "{lines:?}");
}

#[test]
fn a_lone_voter_reports_that_another_cluster_claims_it() {
    let mut world = World::new(2);
    world.nodes.clear();
    world.wipe(1);
    world.settings(1, 1).bootstrap().unwrap();
    world.start(1, 1);
    world.run(2);
    world.start(2, 2);
    world.run(20);
    assert!(world.nodes[&1].health().has(ProblemKind::Claimed));
    assert!(world.nodes[&2].health().fault().unwrap().detail.contains("different clusters"));
    assert!(!world.lines_of(1).is_empty());
    world.run(5);
    assert!(world.lines_of(1).is_empty(), "a refusal is logged once");
    world.nodes.remove(&2);
    world.run(11);
    assert_eq!(world.nodes[&1].health().problems, []);
}

#[test]
fn the_late_greetings_of_a_dead_process_begin_no_session() {
    let mut world = World::new(3);
    let late = world.site.sent.clone();
    world.nodes.remove(&3);
    world.run(15);
    world.start(3, 3);
    world.settle();
    world.nodes.remove(&3);
    world.run(3);
    world.replay(late.into_iter().filter(|(_, it)| Datagram::decode(it.clone()).unwrap().from() == id(3)));
    world.pass(4 * DELAY);
    assert!(world.nodes.values().all(|node| node.engine.connected(id(3)).is_none()));
}

#[test]
fn damaged_datagrams_are_refused_or_encode_to_the_same() {
    let (mut world, mut rng) = (World::new(3), fastrand::Rng::with_seed(1));
    world.wipe(3);
    world.start(3, 3);
    world.settle();
    for (_, intact) in world.site.sent.iter().cycle().take(20_000) {
        let mut bytes = intact.to_vec();
        bytes[rng.usize(..intact.len())] = rng.u8(..);
        bytes.truncate(rng.usize(..4 * intact.len()));
        if let Ok(datagram) = Datagram::decode(bytes) {
            assert_eq!(Datagram::decode(datagram.encode()).unwrap(), datagram);
        }
    }
}

#[test]
fn wrong_settings_are_refused_with_advice() {
    let world = World::new(1);
    let error = |settings| Node::start(settings, Text::default(), world.now).unwrap_err().to_string();
    assert_eq!(error(world.settings(2, 1)), "node 2 has no address: add it to the members");
    assert!(error(NodeSettings { tick: Duration::ZERO, ..world.settings(2, 2) }).contains("tick"));
    assert!(error(NodeSettings { max_datagram_bytes: 1_400, ..world.settings(2, 2) }).contains("2048"));
}

#[test]
fn a_panic_in_the_leaders_check_refuses_a_forwarded_write() {
    let mut world = World::new(3);
    let (leader, follower) = world.settle();
    world.nodes[&leader].engine.group(FIRST).unwrap().machine.lock::<Text>().check_command =
        |_, _| panic!("a bug");
    assert!(matches!(world.write(follower, "a"), Err(WriteError::Refused(why)) if why.contains("a bug")));
    assert_eq!(world.write(leader, "b"), Ok(1));
}

#[test]
fn a_wiped_node_catches_up_until_it_has_the_data_of_its_further_groups() {
    use crate::protocol::packet::Packet;
    use network::datagram::Content;

    let (mut world, group, foreign) = (World::new(3), GroupId(7), GroupId(8));
    let add = |node: &mut Node<Text>| {
        node.add_group(group, [1, 2, 3].map(id), Text::default()).unwrap();
        node.add_group(foreign, [id(1)], Text::default()).unwrap();
    };
    world.nodes.values_mut().for_each(add);
    assert_eq!(world.ask(1, |done| Request::write("a", done).in_group(group)), Ok(1));
    world.run(5);
    world.wipe(3);
    world.run(5);
    world.start(3, 3);
    add(world.nodes.get_mut(&3).unwrap());
    // Nothing of the group arrives at first, then only reports, and then all but the snapshot.
    for (phase, seconds) in [1, 5, 5].into_iter().enumerate() {
        world.loses = Box::new(move |it| {
            it.to == id(3)
                && match &it.content {
                    Content::Packet(Packet::Relay(of, _)) => *of == group && phase < 1,
                    Content::Packet(Packet::Message(of, _)) => *of == group && phase < 2,
                    Content::Chunk(chunk) => chunk.group == group,
                    _ => false,
                }
        });
        let end = world.now + Duration::from_secs(seconds);
        while world.now < end {
            world.step();
            assert!(world.nodes[&3].health().has(ProblemKind::CatchingUp), "phase {phase}");
        }
    }
    assert_eq!(world.nodes[&3].health().why_not_serving().unwrap().group, Some(group.0));
    world.loses = Box::new(|_| false);
    world.settle();
    assert_eq!(world.nodes[&3].machine(group).unwrap().read().0, b"a");
}

#[test]
fn a_follower_is_unhealthy_while_its_stuck_leader_refuses_writes() {
    let mut world = World::tuned(3, |it| {
        it.tuning.max_uncommitted_bytes = 1;
        it.tuning.has_policy = false;
    });
    let (leader, follower) = world.settle();
    // A claimed mailbox gets no job.
    let mailbox = world.nodes[&leader].engine.group(FIRST).unwrap().machine.mailbox.clone();
    mailbox.push(crate::applier::Task::Apply(Vec::new()));
    assert!(mailbox.claim());
    assert_eq!(
        (world.write(follower, "a"), world.write(follower, "b")),
        (Ok(1), Err(WriteError::Overloaded))
    );
    assert!(world.nodes[&follower].health().has(ProblemKind::NoCommit));
}
