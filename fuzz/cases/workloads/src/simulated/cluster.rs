//! Runs the loops, disks and links of a cluster. It checks that all nodes apply the same commands, and that
//! no read is stale.

use std::collections::{BTreeMap, VecDeque};
use std::mem::{replace, take};

use bytes::Bytes;
use fastrand::Rng;

use super::model::{FETCH, MICROSECOND, Model, SECOND, SYNC};
use super::replica::{Packet, Replica, Seat, Write};
use super::uplink::Uplink;

/// The least time between two turns of a loop. Computing takes no other time.
const TURN: u64 = 20 * MICROSECOND;

enum Event<M> {
    Tick,
    Turn,
    /// So many writes are durable.
    Synced(usize),
    Fetched,
    Sent(Option<Packet<M>>),
    Arrived(usize, M),
}

/// By time and order of creation, each with its node.
type Events<M> = BTreeMap<(u64, u64), (usize, Event<M>)>;

enum Input<M> {
    Tick,
    Message(M),
    Read(Bytes),
}

struct Machine<R: Replica> {
    replica: R,
    inputs: Vec<Input<R::Message>>,
    /// The time of the last turn, or of the next one if it is due.
    turn: u64,
    is_due: bool,
    writes: VecDeque<Write<R::Message>>,
    is_syncing: bool,
    is_fetching: bool,
    uplink: Uplink<R::Message>,
    is_sending: bool,
    /// The time at which the last message arrives at each peer.
    arrivals: Vec<u64>,
    applied: usize,
    has_led: bool,
    reads: Vec<(u64, Bytes)>,
}

pub(super) struct Cluster<R: Replica> {
    pub(super) model: Model,
    pub(super) now: u64,
    /// The node whose connections are broken.
    pub(super) isolated: Option<usize>,
    /// The node that receives nothing, and the one whose messages are lost. Neither loss is reported.
    pub(super) deaf: Option<usize>,
    pub(super) mute: Option<usize>,
    /// The time until which the network holds all messages back.
    pub(super) held_until: u64,
    /// If set, it holds back only the messages from this node, or only those to this node.
    pub(super) held_from: Option<usize>,
    pub(super) held_to: Option<usize>,
    /// The node that takes the writes in place of the leader, and answers when it has applied them.
    pub(super) contact: Option<usize>,
    /// The first word of each finished write, and the time of its end.
    pub(super) writes: Vec<(u64, u64)>,
    /// The start and the end of each finished read.
    pub(super) reads: Vec<(u64, u64)>,
    /// The bytes that the links have taken.
    pub(super) sent_bytes: u64,
    pub(super) elections: u64,
    /// For each committed entry, the times at which the first node and the latest so far have applied it.
    pub(super) apply_times: Vec<(u64, u64)>,
    machines: Vec<Machine<R>>,
    events: Events<R::Message>,
    created: u64,
    rng: Rng,
    /// The commands that no leader has accepted yet.
    waiting: Vec<Bytes>,
    /// The first word of each committed entry.
    log: Vec<Option<u64>>,
}

fn word(bytes: &[u8], at: usize) -> Option<u64> {
    bytes.as_chunks().0.get(at).copied().map(u64::from_le_bytes)
}

impl<R: Replica> Cluster<R> {
    /// Starts nodes with empty logs.
    pub(super) fn new(model: Model, seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let machine = |number| Machine {
            replica: R::start(number, &model, rng.u64(..)),
            inputs: Vec::new(),
            turn: 0,
            is_due: false,
            writes: VecDeque::new(),
            is_syncing: false,
            is_fetching: false,
            uplink: Uplink::new(model.voters),
            is_sending: false,
            arrivals: vec![0; model.voters],
            applied: 0,
            has_led: false,
            reads: Vec::new(),
        };
        let machines = (0..model.voters).map(machine).collect();
        let (now, isolated, writes, reads, events, created, waiting, log) = Default::default();
        let mut cluster = Cluster {
            model,
            now,
            isolated,
            deaf: None,
            mute: None,
            sent_bytes: 0,
            elections: 0,
            apply_times: Vec::new(),
            held_until: 0,
            held_from: None,
            held_to: None,
            contact: None,
            writes,
            reads,
            machines,
            events,
            created,
            rng,
            waiting,
            log,
        };
        for node in 0..model.voters {
            let first = cluster.rng.u64(..model.timing.tick);
            cluster.plan(first, node, Event::Tick);
        }
        cluster
    }

    /// Returns an idle cluster with a leader. Its nodes have been restarted, as in any cluster of some age.
    pub(super) fn running(model: Model, seed: u64) -> Self {
        let mut cluster = Self::new(model, seed);
        cluster.time_write();
        cluster.run(SECOND);
        cluster.machines.iter_mut().for_each(|machine| machine.replica.restart(cluster.rng.u64(..)));
        cluster.time_write();
        let pause = SECOND + cluster.rng.u64(..model.timing.tick);
        cluster.run(pause);
        cluster.writes.clear();
        cluster
    }

    /// Returns the leader that clients reach.
    pub(super) fn leader(&self) -> Option<usize> {
        (0..self.model.voters).find(|node| self.machines[*node].replica.leads())
    }

    pub(super) fn follower(&self) -> usize {
        (self.leader().unwrap() + 1) % self.model.voters
    }

    pub(super) fn applied(&self, node: usize) -> usize {
        self.machines[node].applied
    }

    /// Returns the number of committed entries.
    pub(super) fn committed(&self) -> usize {
        self.log.len()
    }

    /// Returns the number of events so far, which measures the cost of the simulation.
    pub(super) fn events(&self) -> u64 {
        self.created
    }

    pub(super) fn storage_reads(&self) -> u64 {
        self.machines.iter().map(|machine| machine.replica.storage_reads()).sum()
    }

    /// Stops the leader for good.
    pub(super) fn crash_leader(&mut self) {
        self.stop(self.leader().unwrap());
    }

    /// Stops a node, which keeps its storage.
    pub(super) fn stop(&mut self, node: usize) {
        self.isolated = Some(node);
        self.events.retain(|_, (at, _)| *at != node);
        let machine = &mut self.machines[node];
        machine.replica.restart(0);
        machine.inputs.clear();
        machine.writes.clear();
        machine.reads.clear();
        machine.uplink = Uplink::new(self.model.voters);
        machine.is_due = false;
        machine.is_syncing = false;
        machine.is_fetching = false;
        machine.is_sending = false;
    }

    /// Starts a stopped node again.
    pub(super) fn resume(&mut self, node: usize) {
        self.isolated = None;
        self.machines[node].replica.restart(self.rng.u64(..));
        self.plan(self.now, node, Event::Tick);
    }

    /// Replaces a node's connections at once. Both ends report the loss of all that these held.
    pub(super) fn reset(&mut self, node: usize) {
        self.events.retain(|_, (at, event)| match event {
            Event::Arrived(from, _) => *at != node && *from != node,
            Event::Sent(packet) => {
                packet.take_if(|it| *at == node || it.to == node);
                true
            }
            Event::Tick | Event::Turn | Event::Synced(_) | Event::Fetched => true,
        });
        for peer in (0..self.model.voters).filter(|peer| *peer != node) {
            for (from, to) in [(node, peer), (peer, node)] {
                self.machines[from].uplink.clear(to);
                self.machines[from].replica.report_unreachable(to);
                self.wake(from);
            }
        }
    }

    /// Takes back the commands that no leader has accepted, if their first word is below `end`. Returns
    /// those words.
    pub(super) fn withdraw(&mut self, end: u64) -> Vec<u64> {
        let count = self.waiting.partition_point(|command| word(command, 0) < Some(end));
        self.waiting.drain(..count).filter_map(|command| word(&command, 0)).collect()
    }

    pub(super) fn transfer(&mut self) {
        let (leader, follower) = (self.leader().unwrap(), self.follower());
        self.machines[leader].replica.transfer(follower);
        self.wake(leader);
    }

    /// Pauses or resumes the entries for a node, whichever other node leads.
    pub(super) fn pause_entries(&mut self, peer: usize, is_paused: bool) {
        for node in (0..self.model.voters).filter(|node| *node != peer) {
            self.machines[node].replica.pause_entries(peer, is_paused);
            self.wake(node);
        }
    }

    /// Returns whether there is a leader, for which a node has this seat. Otherwise asks it for the change.
    pub(super) fn seat(&mut self, node: usize, seat: Seat) -> bool {
        let Some(leader) = self.leader() else { return false };
        self.wake(leader);
        self.machines[leader].replica.seat(node, seat)
    }

    /// Proposes a command whose first word is the present time.
    pub(super) fn write(&mut self) {
        let mut command = vec![0; self.model.command_bytes as usize];
        command[..8].copy_from_slice(&self.now.to_le_bytes());
        self.load(command.into());
    }

    /// Proposes a command as it is.
    pub(super) fn load(&mut self, command: Bytes) {
        self.waiting.push(command);
        self.contact.or(self.leader()).into_iter().for_each(|node| self.wake(node));
    }

    pub(super) fn read(&mut self, node: usize) {
        let context = [self.now, self.log.len() as u64].map(u64::to_le_bytes).concat();
        self.input(node, Input::Read(context.into()));
    }

    /// Returns the time until a new write has finished. The client repeats it every second or timeout.
    pub(super) fn time_write(&mut self) -> u64 {
        let (start, timeout) = (self.now, self.model.timing.timeout().max(SECOND));
        let is_done = (0..60).any(|_| {
            self.write();
            self.run_until(timeout, |it| it.writes.last().is_some_and(|(began, _)| *began >= start))
        });
        assert!(is_done, "no write has finished in 60 attempts");
        self.now - start
    }

    pub(super) fn run(&mut self, time: u64) {
        self.run_until(time, |_| false);
    }

    /// Runs for at most `time`. Returns whether the condition holds.
    pub(super) fn run_until(&mut self, time: u64, holds: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + time;
        while !holds(self) {
            let Some(next) = self.events.first_entry().filter(|next| next.key().0 <= end) else {
                self.now = end;
                return false;
            };
            self.now = next.key().0;
            let (node, event) = next.remove();
            self.handle(node, event);
        }
        true
    }

    fn plan(&mut self, time: u64, node: usize, event: Event<R::Message>) {
        self.created += 1;
        self.events.insert((time, self.created), (node, event));
    }

    fn is_cut(&self, from: usize, to: usize) -> bool {
        self.isolated.is_some_and(|node| node == from || node == to)
    }

    fn handle(&mut self, node: usize, event: Event<R::Message>) {
        match event {
            Event::Tick => {
                self.input(node, Input::Tick);
                self.plan(self.now + self.model.timing.tick, node, Event::Tick);
            }
            Event::Turn => self.turn(node),
            Event::Synced(count) => {
                self.machines[node].is_syncing = false;
                (0..count).for_each(|_| self.finish_write(node));
                self.use_disk(node);
                self.wake(node);
            }
            Event::Fetched => {
                self.machines[node].is_fetching = false;
                self.machines[node].replica.on_fetched();
                self.wake(node);
            }
            Event::Sent(packet) => {
                self.machines[node].is_sending = false;
                packet.into_iter().for_each(|packet| self.carry(node, packet));
                self.send(node, Vec::new());
            }
            Event::Arrived(from, _) if self.is_cut(from, node) => {}
            Event::Arrived(_, message) => self.input(node, Input::Message(message)),
        }
    }

    fn input(&mut self, node: usize, input: Input<R::Message>) {
        self.machines[node].inputs.push(input);
        self.wake(node);
    }

    fn wake(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        if !replace(&mut machine.is_due, true) {
            machine.turn = self.now.max(machine.turn + TURN);
            self.plan(self.machines[node].turn, node, Event::Turn);
        }
    }

    fn is_blocked(&self, node: usize) -> bool {
        self.model.blocks && self.machines[node].is_syncing
    }

    fn turn(&mut self, node: usize) {
        self.machines[node].is_due = false;
        if self.is_blocked(node) {
            return;
        }
        let Machine { replica, inputs, .. } = &mut self.machines[node];
        for input in inputs.drain(..) {
            match input {
                Input::Tick => replica.tick(),
                Input::Message(message) => replica.step(message),
                Input::Read(context) => replica.read(context),
            }
        }
        let takes_writes = self.contact.map_or(replica.leads(), |contact| contact == node);
        if !self.waiting.is_empty() && takes_writes && replica.propose(self.waiting.clone()) {
            self.waiting.clear();
        }
        while !self.is_blocked(node)
            && let Some(work) = self.machines[node].replica.work()
        {
            self.send(node, work.packets);
            if let Some(index) = work.restored {
                self.machines[node].applied = index as usize;
            }
            self.apply(node, &work.applied, work.reads);
            self.machines[node].writes.push_back(work.write);
            self.use_disk(node);
        }
        let machine = &mut self.machines[node];
        let leads = machine.replica.leads();
        self.elections += u64::from(leads && !machine.has_led);
        machine.has_led = leads;
        if machine.replica.is_fetching() && !replace(&mut machine.is_fetching, true) {
            self.plan(self.now + FETCH, node, Event::Fetched);
        }
    }

    fn apply(&mut self, node: usize, commands: &[Bytes], reads: Vec<(u64, Bytes)>) {
        let machine = &mut self.machines[node];
        for start in commands.iter().map(|command| word(command, 0)) {
            let is_new = machine.applied == self.log.len();
            if is_new {
                self.log.push(start);
                self.apply_times.push((self.now, self.now));
            }
            if self.contact.map_or(is_new, |contact| contact == node) {
                self.writes.extend(start.map(|start| (start, self.now)));
            }
            self.apply_times[machine.applied].1 = self.now;
            assert_eq!(self.log[machine.applied], start, "the nodes apply different commands");
            machine.applied += 1;
        }
        for (index, context) in take(&mut machine.reads).into_iter().chain(reads) {
            assert!(Some(index) >= word(&context, 1), "a read is stale");
            if index <= machine.applied as u64 {
                self.reads.extend(word(&context, 0).map(|start| (start, self.now)));
            } else {
                machine.reads.push((index, context));
            }
        }
    }

    /// Finishes the writes that need no sync, and starts one for all others.
    fn use_disk(&mut self, node: usize) {
        while let Machine { is_syncing: false, writes, .. } = &self.machines[node]
            && let Some(first) = writes.front()
        {
            if first.must_sync {
                let end = self.now + self.rng.u64(SYNC * 9 / 10..SYNC * 11 / 10);
                self.plan(end, node, Event::Synced(writes.len()));
                self.machines[node].is_syncing = true;
            } else {
                self.finish_write(node);
            }
        }
    }

    fn finish_write(&mut self, node: usize) {
        let write = self.machines[node].writes.pop_front().unwrap();
        self.machines[node].replica.on_persisted(write.number);
        self.send(node, write.packets);
    }

    fn send(&mut self, node: usize, packets: Vec<Packet<R::Message>>) {
        for packet in packets {
            let (to, bytes) = (packet.to, packet.bytes);
            if self.is_cut(node, to) || !self.machines[node].uplink.push(packet, &self.model) {
                self.machines[node].replica.report_unreachable(to);
            } else {
                self.sent_bytes += bytes;
            }
        }
        let machine = &mut self.machines[node];
        if !machine.is_sending
            && let Some((time, packet)) = machine.uplink.send(&self.model)
        {
            machine.is_sending = true;
            self.plan(self.now + time, node, Event::Sent(packet));
        }
    }

    /// Delays or loses a packet that has left its machine.
    fn carry(&mut self, from: usize, packet: Packet<R::Message>) {
        let Model { round_trip, jitter, reorders, lost_percent, .. } = self.model;
        let is_held =
            self.held_from.is_none_or(|it| it == from) && self.held_to.is_none_or(|it| it == packet.to);
        let start = if is_held { self.now.max(self.held_until) } else { self.now };
        let drawn = start + (round_trip - jitter) / 2 + self.rng.u64(..=jitter);
        let last = &mut self.machines[from].arrivals[packet.to];
        *last = if reorders { drawn } else { drawn.max(*last) };
        let arrival = *last;
        if self.rng.u64(..100) >= lost_percent && self.mute != Some(from) && self.deaf != Some(packet.to) {
            self.plan(arrival, packet.to, Event::Arrived(from, packet.message));
        }
    }
}
