//! Nodes with default settings, whose commands, disks and links take simulated time.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read};
use std::time::Duration;

use bytes::Bytes;
use raft_proto::{Index, NodeId};
use tempfile::TempDir;

use super::seams::{self, Guard};
use crate::driver::LeaderPolicy;
use crate::fixtures::{id, scratch};
use crate::node::{Action, Input, Job, JobKind, Lane, Node, NodeSettings, Request};
use crate::{GroupId, StateMachine, WriteSnapshot, logging};

pub(super) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

thread_local! {
    /// The calls of `check` and of `apply` on the present node, since its machine's last job.
    static CALLS: Cell<(u32, u32)> = const { Cell::new((0, 0)) };
}

pub(super) struct Count(pub(super) usize);

impl StateMachine for Count {
    type Output = ();

    fn check(&self, _: &Bytes) -> Result<(), String> {
        CALLS.set((CALLS.get().0 + 1, CALLS.get().1));
        Ok(())
    }

    fn apply(&mut self, _: Index, _: &Bytes) {
        CALLS.set((CALLS.get().0, CALLS.get().1 + 1));
        self.0 += 1;
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let count = self.0;
        Box::new(move |to| write!(to, "{count}"))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Count> {
        io::read_to_string(from)?.parse().map(Count).map_err(io::Error::other)
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Costs {
    /// The leader's comes first. The last also holds for further nodes.
    pub(super) apply: [Duration; 3],
    /// The share by which a command is cheaper or dearer than that, at most.
    pub(super) spread: f64,
    /// The time for each batch, as for a database's commit.
    pub(super) batch: Duration,
    /// Whether the groups of a node wait for each other, as in one database.
    pub(super) is_shared: bool,
    pub(super) check: Duration,
    /// Whether the nodes can't time single commands, as if a database did all work in its commit.
    pub(super) is_hidden: bool,
    pub(super) sync: Duration,
    /// The further time of a sync, in the order of `apply`.
    pub(super) slow_disks: [Duration; 3],
    pub(super) disk_byte: Duration,
    pub(super) delay: Duration,
    /// The further delay to and from the third node.
    pub(super) far: Duration,
    /// Returns the further delay from one node to another.
    pub(super) distance: Option<fn(usize, usize) -> Duration>,
    pub(super) link_byte: Duration,
    /// Whether heartbeats wait behind entries.
    pub(super) has_one_lane: bool,
    /// The election timeout that suits these links, in place of the default. Nodes read it when they start.
    pub(super) election_ticks: Option<u32>,
    /// Whether the first node has a higher priority than the others. Nodes read it when they start.
    pub(super) prefers_first: bool,
    /// Whether the nodes set `commit_on_followers`. They read it when they start.
    pub(super) precommits: bool,
    /// Whether the nodes have timed no small write before the load begins.
    pub(super) is_untimed: bool,
}

pub(super) struct Plant {
    pub(super) nodes: Vec<Node<Count>>,
    pub(super) now: Duration,
    /// The timeouts of the writes, in turn.
    pub(super) timeouts: Vec<Duration>,
    pub(super) costs: Costs,
    /// The node that receives nothing, and the one whose datagrams are lost.
    pub(super) deaf: Option<usize>,
    pub(super) mute: Option<usize>,
    /// The time that the next command takes on each node, in place of the usual one.
    pub(super) stalls: Vec<Option<Duration>>,
    /// The time before which no sync ends, on any node.
    pub(super) disks_stall_until: Duration,
    pub(super) sent_bytes: u64,
    pub(super) sent_datagrams: u64,
    /// Changes the default settings.
    tune: Box<dyn Fn(&mut NodeSettings)>,
    groups: Vec<GroupId>,
    rng: fastrand::Rng,
    inputs: BTreeMap<(Duration, u64), (usize, Input<Count>)>,
    scheduled: u64,
    calls: Vec<(u32, u32)>,
    /// The time until which each shared machine is busy, and the jobs that wait for it.
    machines: Vec<(Duration, VecDeque<Job>)>,
    /// The time until which each lane is busy.
    lanes: BTreeMap<(usize, usize, bool), Duration>,
    files: (TempDir, Guard),
}

impl Plant {
    /// Starts three nodes with two groups, which the first node leads.
    pub(super) fn new(costs: Costs) -> Plant {
        Plant::of(costs, 3, 2)
    }

    /// Starts these numbers of nodes and groups. The first node leads all of them.
    pub(super) fn of(costs: Costs, voters: usize, groups: u64) -> Plant {
        Plant::tuned(costs, voters, groups, Box::new(|_| ()))
    }

    /// Starts nodes whose settings differ from the defaults.
    pub(super) fn tuned(
        costs: Costs,
        voters: usize,
        groups: u64,
        tune: Box<dyn Fn(&mut NodeSettings)>,
    ) -> Plant {
        let mut plant = Plant {
            nodes: Vec::new(),
            now: Duration::ZERO,
            timeouts: vec![ms(10_000)],
            costs,
            deaf: None,
            mute: None,
            stalls: vec![None; voters],
            disks_stall_until: Duration::ZERO,
            sent_bytes: 0,
            sent_datagrams: 0,
            tune,
            groups: (0..groups).map(GroupId).collect(),
            rng: fastrand::Rng::with_seed(1),
            inputs: BTreeMap::new(),
            scheduled: 0,
            calls: vec![(0, 0); voters],
            machines: (0..voters).map(|_| Default::default()).collect(),
            lanes: BTreeMap::new(),
            files: (scratch(), Guard::without_faults(1)),
        };
        for node in 0..voters {
            plant.settings(node).bootstrap().unwrap();
            plant.start(node);
        }
        while plant.transfer_all(0) {
            plant.run(ms(2_000));
        }
        // A service has had a few writes before it is overloaded.
        for node in (0..voters).filter(|_| !costs.is_untimed) {
            plant.ask(node, Request::write("", drop));
            plant.run(ms(2_000));
        }
        plant
    }

    fn settings(&self, node: usize) -> NodeSettings {
        let members = (1..=self.machines.len() as u64).map(|it| (it, format!("node:{it}")));
        let dir = self.files.0.path().join(node.to_string());
        let mut settings = NodeSettings::new(node as u64 + 1, dir, members);
        (settings.log, settings.verify_rate) = (logging::with(logging::Level::Error, |_, _| ()), 0);
        settings.election_ticks = self.costs.election_ticks.unwrap_or(settings.election_ticks);
        settings.leader_policy = LeaderPolicy::new().priority((self.costs.prefers_first && node == 0).into());
        settings.commit_on_followers = self.costs.precommits;
        seams::stop_clock(&mut settings);
        (self.tune)(&mut settings);
        settings
    }

    fn start(&mut self, node: usize) {
        let mut started = Node::start(self.settings(node), Count(0), self.now).unwrap();
        for group in &self.groups[1..] {
            started.add_group(*group, (1..=self.machines.len() as u64).map(id), Count(0)).unwrap();
        }
        self.nodes.insert(node, started);
    }

    /// Restarts a node, whose machines then replay their logs.
    pub(super) fn restart(&mut self, node: usize) {
        self.inputs.retain(|_, (to, _)| *to != node);
        self.machines[node] = Default::default();
        self.nodes.remove(node);
        self.start(node);
    }

    /// Asks for a node to lead all groups. Returns whether it lacks any.
    pub(super) fn transfer_all(&mut self, node: usize) -> bool {
        let (to, mut groups) = (Some(id(node as u64 + 1)), self.groups.clone());
        groups.retain(|group| self.nodes[node].view(*group).unwrap().leader != to);
        groups.iter().for_each(|group| self.ask(node, Request::transfer(to, drop).in_group(*group)));
        !groups.is_empty()
    }

    /// Returns the sum of all groups' terms.
    pub(super) fn terms(&self) -> u64 {
        let term = |group| self.nodes.iter().map(|node| node.view(group).unwrap().term.get()).max();
        self.groups.iter().copied().filter_map(term).sum()
    }

    /// Returns the number of groups that a node leads.
    pub(super) fn led_by(&self, node: usize) -> u64 {
        let leaders = self.groups.iter().filter_map(|group| self.nodes[node].view(*group)?.leader);
        leaders.filter(|leader| *leader == id(node as u64 + 1)).count() as u64
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        self.nodes[0].view(GroupId::FIRST)?.leader
    }

    pub(super) fn ask(&mut self, node: usize, request: Request<Count>) {
        self.schedule(self.now, node, Input::Request(request));
    }

    fn schedule(&mut self, at: Duration, node: usize, input: Input<Count>) {
        self.scheduled += 1;
        self.inputs.insert((at, self.scheduled), (node, input));
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            while let Some(next) = self.inputs.first_entry().filter(|it| it.key().0 <= self.now) {
                let (node, input) = next.remove();
                self.nodes[node].handle(self.now, input);
            }
            for node in 0..self.nodes.len() {
                CALLS.set(self.calls[node]);
                self.poll(node);
                self.run_machine(node);
                self.calls[node] = CALLS.get();
            }
            let input = self.inputs.keys().next().map(|(at, _)| *at);
            self.now =
                self.nodes.iter().map(Node::next_deadline).chain(input).fold(end, Ord::min).max(self.now);
        }
    }

    fn poll(&mut self, node: usize) {
        while self.nodes[node].next_deadline() <= self.now
            && let Some(action) = self.nodes[node].poll(self.now).unwrap()
        {
            match action {
                Action::Send(_, datagram) => {
                    let to = datagram.to().get() as usize - 1;
                    let is_apart = datagram.lane() == Lane::Control && !self.costs.has_one_lane;
                    let busy = self.lanes.entry((node, to, is_apart)).or_default();
                    let bytes = datagram.encode().len() as u32;
                    *busy = self.now.max(*busy) + self.costs.link_byte * bytes;
                    let arrival = *busy + self.costs.delay + self.costs.far * u32::from(node == 2 || to == 2);
                    let arrival = arrival + self.costs.distance.map_or(Duration::ZERO, |of| of(node, to));
                    self.sent_bytes += u64::from(bytes);
                    self.sent_datagrams += 1;
                    if self.mute != Some(node) && self.deaf != Some(to) {
                        self.schedule(arrival, to, Input::Datagram(datagram));
                    }
                }
                Action::Run(job) if job.kind() == JobKind::Apply => self.machines[node].1.push_back(job),
                Action::Run(job) => {
                    let Costs { sync, slow_disks, disk_byte, .. } = self.costs;
                    let fixed =
                        self.disks_stall_until.saturating_sub(self.now) + sync + slow_disks[node.min(2)];
                    let mut done = job.run();
                    let time =
                        seams::time_sync(&mut done, |bytes| fixed + disk_byte * bytes).unwrap_or_default();
                    self.schedule(self.now + time, node, Input::Done(done));
                }
                Action::Restart => panic!("node {node} has failed"),
            }
        }
    }

    /// Begins the jobs of a node's state machines, unless they must wait for an earlier one.
    fn run_machine(&mut self, node: usize) {
        let Costs { apply, spread, batch, check, is_hidden, is_shared, .. } = self.costs;
        while (!is_shared || self.machines[node].0 <= self.now)
            && let Some(job) = self.machines[node].1.pop_front()
        {
            // A batch has one cost, so it must be the mean of its commands. Otherwise a long queue would pass
            // in a single cheap batch, and the node that admits most would have the least work.
            let commands = seams::unapplied(&self.nodes[node], &job).clamp(1, 16);
            let draws = (0..commands).map(|_| 2.0 * self.rng.f64() - 1.0);
            let usual = apply[node.min(2)].mul_f64(1.0 + spread * draws.sum::<f64>() / commands as f64);
            let apply = self.stalls[node].unwrap_or(usual);
            seams::time_machine(
                &self.nodes[node],
                &job,
                [(apply + check) * u32::from(!is_hidden), check, batch],
            );
            let (done, (checks, applies)) = (job.run(), CALLS.take());
            if applies > 0 {
                self.stalls[node] = None;
            }
            self.machines[node].0 = self.now + check * checks + apply * applies + batch * applies.min(1);
            self.schedule(self.machines[node].0, node, Input::Done(done));
        }
    }
}
