//! A leader whose disk writes are triggered by the test: what happens while one is in progress, and how many
//! flushes it takes.

mod threads;

use std::io;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{ReadMode, RoleKind};
use raft_driver::driver::{Applied, Status, View, WriteError};
use raft_driver::internal::{
    Engine, HostEvent, NewMachine, Packet, PeerEvent, Query, Read, Relay, Start, Write, oneshot,
};
use raft_driver::node::uptime;
use raft_driver::{GroupId, StateMachine, WriteSnapshot};
use raft_proto::{
    AppendEntries, AppendEntriesReply, Body, Entries, Entry, Heartbeat, HeartbeatReply, Index, LogPosition,
    Message, NodeId, Payload, Term, VoteReply,
};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use super::input::LoopInput;
use super::lifecycle::launch::Parts;
use super::settings::Settings;
use super::threads::disk_thread::DiskWriter;
use super::threads::event_loop::EventLoop;
use super::threads::raft_threads::{Queues, pace};
use crate::transport::OwnedPort;

type Answer = oneshot::Receiver<Result<Applied<()>, WriteError>>;

/// A state machine without state.
struct Nothing;

impl StateMachine for Nothing {
    type Output = ();

    fn check(&self, command: &Bytes) -> Result<(), String> {
        if command == "later" { Err("unknown kind".to_owned()) } else { Ok(()) }
    }

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&mut self) -> WriteSnapshot {
        Box::new(|_| Ok(()))
    }

    fn restore(_: &mut dyn io::Read) -> io::Result<Nothing> {
        Ok(Nothing)
    }
}

fn id(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

fn write(write: Write<()>) -> LoopInput {
    // These tests fill the log without acknowledging anything, so they need room beyond the window.
    let (unchecked, forwards, is_urgent, claim) = (None, false, true, Default::default());
    let attempt = raft_driver::internal::Attempt {
        write: write.into(),
        unchecked,
        forwards,
        term: None,
        is_urgent,
        deadline: Duration::MAX,
        claim,
    };
    LoopInput::Event(HostEvent::Write { group: GroupId::FIRST, attempt })
}

fn received(message: Message) -> PeerEvent {
    PeerEvent::Packet(message.from, Packet::Message(GroupId::FIRST, message))
}

/// Node 1 of three, the leader of term 1, with two entries. The test plays the other nodes.
struct Leader {
    event_loop: EventLoop,
    writer: DiskWriter,
    queues: Queues,
    now: Duration,
    _runtime: Runtime,
    _dir: TempDir,
}

impl Leader {
    fn elected() -> Leader {
        let mut leader = Leader::start(false);
        leader.campaign();
        leader.write();
        leader.receive(2, Body::RequestVoteReply(VoteReply::Granted));
        // The leader's empty entry, and the one that identifies its term.
        for index in [1, 2] {
            leader.write();
            [2, 3].into_iter().for_each(|peer| leader.acknowledge(peer, index));
            leader.write();
            leader.turn(vec![LoopInput::Event(HostEvent::Applied(GroupId::FIRST))]);
        }
        assert_eq!(leader.status().applied, 2);
        leader
    }

    /// Starts the node, which doesn't lead yet.
    fn start(pre_vote: bool) -> Leader {
        let dir = tempfile::tempdir().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        // No peer listens at these addresses and the runtime doesn't run, so each message to a peer counts as
        // dropped.
        let members = (1..=3).map(|id| (id, format!("127.0.0.1:{id}")));
        let log = slog::Logger::root(slog::Discard, slog::o!());
        let mut settings = Settings::new(1, dir.path(), members);
        (settings.pre_vote, settings.vouch, settings.log) = (pre_vote, true, log);
        let mut disk = settings.open_disk().unwrap();
        disk.writer.bootstrap(settings.for_node().initial_voters().unwrap()).unwrap();
        let now = uptime();
        let mut node =
            Engine::run(&Start::new(settings.for_node().into()), disk, NewMachine::new(Nothing), now)
                .unwrap();
        for peer in [2, 3] {
            node.on_event(
                now,
                HostEvent::Peer(PeerEvent::Responded(
                    id(peer),
                    raft_driver::internal::handshake::Finding::Empty,
                )),
            );
        }
        let Parts { event_loop, writer, queues, .. } = runtime.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            Parts::new(settings, node, listener).unwrap()
        });
        Leader { event_loop, writer, queues, now, _runtime: runtime, _dir: dir }
    }

    fn status(&self) -> Status {
        self.event_loop.node.status(GroupId::FIRST).unwrap()
    }

    fn view(&self) -> View {
        self.event_loop.node.view(GroupId::FIRST).unwrap()
    }

    fn campaign(&mut self) {
        let query = Query::Campaign(oneshot::channel().0);
        self.turn(vec![LoopInput::Event(HostEvent::Query { group: GroupId::FIRST, query })]);
    }

    /// Returns the number of flushes so far.
    fn flushes(&self) -> u64 {
        self.status().disk_writes
    }

    /// Runs one turn of the event loop.
    fn turn(&mut self, inputs: Vec<LoopInput>) {
        self.turn_with(vec![], inputs);
    }

    fn turn_with(&mut self, mut events: Vec<PeerEvent>, mut inputs: Vec<LoopInput>) {
        assert!(!self.event_loop.turn(self.now, &mut events, &mut inputs).unwrap());
        self.event_loop.node.on_event(self.now, HostEvent::Stopping);
        self.apply();
    }

    /// Does the work of the pool.
    fn apply(&mut self) {
        for group in self.event_loop.to_apply.drain(..) {
            while group.machine.run_next() {}
        }
    }

    fn receive(&mut self, from: u64, body: Body) {
        let message = Message { from: id(from), to: id(1), term: Term::new(1), body };
        self.turn_with(vec![received(message)], vec![]);
    }

    fn acknowledge(&mut self, peer: u64, index: u64) {
        let index = Index::new(index);
        self.receive(peer, Body::AppendEntriesReply(AppendEntriesReply::Accepted { index }));
    }

    /// Does the work of the disk thread, and then runs the event loop.
    fn write(&mut self) {
        self.writer.write_queued().unwrap();
        let results = std::iter::from_fn(|| self.queues.inputs.try_recv().ok()).collect();
        self.turn(results);
    }

    /// Proposes writes of several clients in a single turn.
    fn propose(&mut self, count: u64) -> Vec<Answer> {
        let (inputs, answers) = (0..count)
            .map(|number| {
                let (answer, answered) = oneshot::channel();
                let command = Bytes::from(number.to_string());
                (write(Write { number, command, answer }), answered)
            })
            .unzip();
        self.turn(inputs);
        answers
    }

    /// Returns the number of messages to each peer.
    fn sent(&self) -> Vec<u64> {
        self.event_loop.transport.links().iter().map(|link| link.messages_dropped).collect()
    }
}

/// One part of a program may supervise the node while another one stops it.
#[tokio::test]
async fn the_port_is_free_for_everyone_who_waits_for_the_end() {
    let dir = tempfile::tempdir().unwrap();
    let settings = Settings::new(1, dir.path(), [(1, "127.0.0.1:0")]);
    let disk = settings.open_disk().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let copy = socket2::SockRef::from(&listener).try_clone().unwrap();
    let node = Engine::run(&Start::new(settings.for_node().into()), disk, NewMachine::new(Nothing), uptime())
        .unwrap();
    let node = Parts::new(settings, node, listener).unwrap();
    let transport = &node.event_loop.transport;
    transport.free_at_stop(OwnedPort(copy));
    transport.stop();
    let ended = async || {
        transport.ended().await;
        std::net::TcpListener::bind(addr).map(drop)
    };
    let (first, second) = tokio::join!(ended(), ended());
    first.and(second).unwrap();
}

#[test]
fn writes_that_arrive_during_a_flush_share_the_next_one() {
    let mut leader = Leader::elected();
    let (flushes, last) = (leader.flushes(), leader.status().last);
    // Ten turns of the event loop, with three writes each, while the disk is busy.
    let mut answers: Vec<Answer> = (0..10).flat_map(|_| leader.propose(3)).collect();
    assert_eq!(leader.flushes(), flushes);
    leader.write();
    assert_eq!(leader.flushes(), flushes + 1, "one flush for thirty writes");
    // With the acknowledgement of one other node, all of them are committed.
    leader.acknowledge(3, last + 30);
    assert!(answers.iter_mut().all(|answer| answer.try_recv().unwrap().unwrap().is_ok()));
}

/// The log since the last snapshot can have several gigabytes.
#[test]
fn a_node_responds_while_it_applies_a_long_log() {
    let mut leader = Leader::elected();
    let first = leader.status().last;
    for number in 0..40 {
        // A follower's writes don't wait for admission on the leader.
        let relay =
            Relay::Propose { id: number, term: Term::new(1), commands: vec![vec![0; 1 << 20].into()] };
        let packet = PeerEvent::Packet(id(2), Packet::Relay(GroupId::FIRST, relay));
        leader.turn(vec![LoopInput::Event(HostEvent::Peer(packet))]);
        leader.turn(vec![LoopInput::Event(HostEvent::Applied(GroupId::FIRST))]);
        leader.write();
    }
    assert_eq!(leader.status().durable, first + 40);
    leader.acknowledge(2, first + 40);
    let mut turns = 0;
    while leader.status().applied < first + 40 {
        leader.turn(vec![LoopInput::Event(HostEvent::Applied(GroupId::FIRST))]);
        turns += 1;
        assert!(turns < 100);
    }
    assert!(turns > 1, "{turns} turns");
}

#[test]
fn a_leader_replicates_and_commits_before_its_own_disk_write_is_done() {
    let mut leader = Leader::elected();
    let (flushes, last) = (leader.flushes(), leader.status().last);
    let before = leader.sent();
    let mut answers = leader.propose(5);
    let after = leader.sent();
    assert_eq!(before.len(), 2);
    assert!(before.iter().zip(&after).all(|(before, after)| *after == before + 1), "one message to each");
    leader.acknowledge(2, last + 5);
    assert_eq!(leader.status().commit, last, "one node of three isn't a majority");
    leader.acknowledge(3, last + 5);
    assert_eq!(leader.status().commit, last + 5);
    assert_eq!(leader.flushes(), flushes, "none of the entries is on this node's disk yet");
    // A node applies only entries on its own disk.
    assert!(answers.iter_mut().all(|answer| answer.try_recv() == Ok(None)));
    leader.write();
    assert_eq!(leader.flushes(), flushes + 1);
    assert!(answers.iter_mut().all(|answer| answer.try_recv().unwrap().unwrap().is_ok()));
}

#[test]
fn the_next_turn_is_delayed_only_while_many_requests_wait() {
    let mut leader = Leader::elected();
    let last = leader.status().last;
    let pause = |leader: &Leader| pace(leader.event_loop.node.load().waiting);
    let mut answers = leader.propose(7);
    assert_eq!(pause(&leader), Duration::ZERO);
    answers.extend(leader.propose(1));
    assert_eq!(pause(&leader), Duration::from_micros(250));
    answers.extend(leader.propose(1000));
    assert_eq!(pause(&leader), Duration::from_millis(1));
    leader.write();
    leader.acknowledge(2, last + 1008);
    assert!(answers.iter_mut().all(|answer| answer.try_recv().unwrap().unwrap().is_ok()));
    assert_eq!(pause(&leader), Duration::ZERO);
}

/// Each write to the disk costs a flush or wakes two threads. The commit index isn't worth it.
#[test]
fn the_commit_index_waits_for_the_next_write() {
    let mut leader = Leader::elected();
    let last = leader.status().last;
    let mut answers = leader.propose(1);
    leader.write();
    let acknowledged = AppendEntriesReply::Accepted { index: Index::new(last + 1) };
    let reply =
        Message { from: id(2), to: id(1), term: Term::new(1), body: Body::AppendEntriesReply(acknowledged) };
    leader.event_loop.turn(leader.now, &mut vec![received(reply)], &mut vec![]).unwrap();
    leader.apply();
    assert!(answers.iter_mut().all(|answer| answer.try_recv().unwrap().unwrap().is_ok()));
    assert!(!leader.writer.queue.has_work());
    leader.propose(1);
    assert_eq!(leader.writer.queue.write_next().unwrap().batches.len(), 2);
}

/// Operators look for slow disks if the leader changes often.
#[test]
fn a_failed_campaign_is_not_a_change_of_leader() {
    let mut follower = Leader::start(true);
    let heartbeat = || Body::Heartbeat(Heartbeat::default());
    follower.receive(2, heartbeat());
    follower.campaign();
    assert_eq!(follower.view().leader, None);
    follower.receive(2, heartbeat());
    assert_eq!(follower.view().leader, Some(id(2)));
    assert_eq!(follower.event_loop.measured.leader_changes.get(), 1);
}

/// While the machine sleeps, the other nodes can elect another leader.
#[test]
fn a_lease_ends_while_the_machine_sleeps() {
    let mut leader = Leader::elected();
    let read = |leader: &mut Leader| {
        let (answer, answered) = oneshot::channel();
        let read = Read { mode: ReadMode::Lease, answer };
        leader.turn(vec![LoopInput::Event(HostEvent::Read { group: GroupId::FIRST, read })]);
        answered
    };
    let mut first = read(&mut leader);
    assert_eq!(first.try_recv(), Ok(None), "there is no lease yet");
    // The first round of heartbeats has the number 1, and the follower promises for 10 ticks.
    let context = Bytes::from([&1_u64.to_be_bytes()[..], &10_u32.to_be_bytes()].concat());
    leader.receive(2, Body::HeartbeatReply(HeartbeatReply { context }));
    assert_eq!(first.try_recv(), Ok(Some(Ok(()))));
    assert_eq!(read(&mut leader).try_recv(), Ok(Some(Ok(()))), "the lease confirms it at once");
    leader.now += Duration::from_secs(2);
    assert_ne!(read(&mut leader).try_recv(), Ok(Some(Ok(()))));
}

/// While the machine sleeps, a node that voted can lose its disk, and help another leader to commit.
#[test]
fn a_campaign_ends_while_the_machine_sleeps() {
    let mut candidate = Leader::start(false);
    candidate.campaign();
    candidate.write();
    candidate.now += Duration::from_secs(60);
    candidate.receive(2, Body::RequestVoteReply(VoteReply::Granted));
    assert_ne!(candidate.view().role, RoleKind::Leader);
}

#[test]
fn a_follower_keeps_its_leader_while_the_machine_sleeps() {
    let mut follower = Leader::start(false);
    follower.receive(2, Body::Heartbeat(Heartbeat::default()));
    follower.now += Duration::from_secs(60);
    follower.turn(vec![]);
    assert_eq!(follower.view().leader, Some(id(2)));
}

#[test]
fn an_acknowledgement_is_sent_as_soon_as_its_write_is_durable() {
    let mut follower = Leader::elected();
    // Node 2 leads term 2.
    let append = |follower: &mut Leader, from: u64, count: u64| {
        let entry = |number| Entry {
            term: Term::new(2),
            index: Index::new(number),
            payload: Payload::Normal(Bytes::from_static(b"x")),
        };
        let prev =
            LogPosition { term: Term::new(if from == 3 { 1 } else { 2 }), index: Index::new(from - 1) };
        let entries: Entries = (from..from + count).map(entry).collect();
        let body = Body::AppendEntries(AppendEntries { prev, entries, commit: Index::new(1) });
        let message = Message { from: id(2), to: id(1), term: Term::new(2), body };
        follower.turn_with(vec![received(message)], vec![]);
    };
    let flushes = follower.flushes();
    let before = follower.sent()[0];
    append(&mut follower, 3, 3);
    assert_eq!(follower.sent()[0], before, "only durable entries are acknowledged");
    follower.writer.write_queued().unwrap();
    assert_eq!(follower.sent()[0], before + 1, "the acknowledgement doesn't wait for the event loop");
    append(&mut follower, 6, 3);
    append(&mut follower, 9, 3);
    follower.writer.write_queued().unwrap();
    assert_eq!(follower.flushes(), flushes + 2, "the others shared a flush");
    assert_eq!(follower.sent()[0], before + 2, "and an acknowledgement");
}

#[test]
fn a_node_stops_before_a_command_that_only_a_later_version_knows() {
    let mut leader = Leader::elected();
    let (answer, mut answered) = oneshot::channel();
    leader.turn(vec![write(Write { number: 1, command: "later".into(), answer })]);
    leader.acknowledge(2, 3);
    leader.write();
    let stopped = leader
        .event_loop
        .turn(leader.now, &mut vec![], &mut vec![LoopInput::Event(HostEvent::Applied(GroupId::FIRST))])
        .unwrap_err();
    let expected = "the command at index 3 needs a later version of this program (unknown kind): update this node, \
                    then start it again";
    assert!(stopped.starts_with(expected) && stopped.contains("`check`"), "{stopped}");
    assert!(!matches!(answered.try_recv(), Ok(Some(_))));
}
