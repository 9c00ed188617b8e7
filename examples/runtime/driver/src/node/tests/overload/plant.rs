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
use crate::node::cluster::{Cluster, Site};
use crate::node::{Datagram, Done, Input, Job, JobKind, Lane, Node, NodeSettings, Request};
use crate::{GroupId, StateMachine, WriteSnapshot, logging};

pub(super) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

thread_local! {
    /// The calls of `check` and of `apply` that no node has been charged for yet.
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

/// A cluster whose methods number the nodes from zero.
pub(super) type Plant = Cluster<Count, Equipment>;

/// The machines and links of a plant.
pub(super) struct Equipment {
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
    /// The calls of `check` and of `apply` on each node, since its machine's last job.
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
        let mut plant = Cluster::on(Equipment {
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
            calls: vec![(0, 0); voters],
            machines: (0..voters).map(|_| Default::default()).collect(),
            lanes: BTreeMap::new(),
            files: (scratch(), Guard::without_faults(1)),
        });
        for node in 0..voters {
            plant.settings(node).bootstrap().unwrap();
            plant.start(node);
        }
        while plant.transfer_all(0) {
            plant.pass(ms(2_000));
        }
        // A service has had a few writes before it is overloaded.
        for node in (0..voters).filter(|_| !costs.is_untimed) {
            plant.ask(node, Request::write("", drop));
            plant.pass(ms(2_000));
        }
        plant
    }

    fn settings(&self, node: usize) -> NodeSettings {
        let members = (1..=self.site.machines.len() as u64).map(|it| (it, format!("node:{it}")));
        let dir = self.site.files.0.path().join(node.to_string());
        let mut settings = NodeSettings::new(node as u64 + 1, dir, members);
        (settings.log, settings.verify_rate) = (logging::with(logging::Level::Error, |_, _| ()), 0);
        settings.election_ticks = self.site.costs.election_ticks.unwrap_or(settings.election_ticks);
        settings.leader_policy =
            LeaderPolicy::new().priority((self.site.costs.prefers_first && node == 0).into());
        settings.commit_on_followers = self.site.costs.precommits;
        seams::stop_clock(&mut settings);
        (self.site.tune)(&mut settings);
        settings
    }

    fn start(&mut self, node: usize) {
        let mut started = Node::start(self.settings(node), Count(0), self.now).unwrap();
        for group in &self.site.groups[1..] {
            started.add_group(*group, (1..=self.site.machines.len() as u64).map(id), Count(0)).unwrap();
        }
        self.nodes.insert(node as u64 + 1, started);
    }

    /// Restarts a node, whose machines then replay their logs.
    pub(super) fn restart(&mut self, node: usize) {
        self.discard(|to, _| to == node as u64 + 1);
        self.site.machines[node] = Default::default();
        self.nodes.remove(&(node as u64 + 1));
        self.start(node);
    }

    /// Asks for a node to lead all groups. Returns whether it lacks any.
    pub(super) fn transfer_all(&mut self, node: usize) -> bool {
        let (to, mut groups) = (Some(id(node as u64 + 1)), self.site.groups.clone());
        groups.retain(|group| self.node(node).view(*group).unwrap().leader != to);
        groups.iter().for_each(|group| self.ask(node, Request::transfer(to, drop).in_group(*group)));
        !groups.is_empty()
    }

    /// Returns the sum of all groups' terms.
    pub(super) fn terms(&self) -> u64 {
        let term = |group| self.nodes.values().map(|node| node.view(group).unwrap().term.get()).max();
        self.site.groups.iter().copied().filter_map(term).sum()
    }

    /// Returns the number of groups that a node leads.
    pub(super) fn led_by(&self, node: usize) -> u64 {
        let leaders = self.site.groups.iter().filter_map(|group| self.node(node).view(*group)?.leader);
        leaders.filter(|leader| *leader == id(node as u64 + 1)).count() as u64
    }

    pub(super) fn node(&self, node: usize) -> &Node<Count> {
        &self.nodes[&(node as u64 + 1)]
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        self.node(0).view(GroupId::FIRST)?.leader
    }

    pub(super) fn ask(&mut self, node: usize, request: Request<Count>) {
        self.schedule(Duration::ZERO, node as u64 + 1, Input::Request(request));
    }
}

impl Site<Count> for Equipment {
    fn carry(&mut self, now: Duration, to: u64, datagram: &Datagram) -> Option<Duration> {
        let (from, to) = (datagram.from().get() as usize - 1, to as usize - 1);
        let Costs { has_one_lane, link_byte, delay, far, distance, .. } = self.costs;
        let is_apart = datagram.lane() == Lane::Control && !has_one_lane;
        let (busy, bytes) = (self.lanes.entry((from, to, is_apart)).or_default(), datagram.encode().len());
        *busy = now.max(*busy) + link_byte * bytes as u32;
        self.sent_bytes += bytes as u64;
        self.sent_datagrams += 1;
        let further =
            far * u32::from(from == 2 || to == 2) + distance.map_or(Duration::ZERO, |of| of(from, to));
        (self.mute != Some(from) && self.deaf != Some(to)).then_some(*busy - now + delay + further)
    }

    fn run(&mut self, now: Duration, number: u64, job: Job) -> Option<(Duration, Done)> {
        let node = number as usize - 1;
        if job.kind() == JobKind::Apply {
            self.machines[node].1.push_back(job);
            return None;
        }
        let Costs { sync, slow_disks, disk_byte, .. } = self.costs;
        let fixed = self.disks_stall_until.saturating_sub(now) + sync + slow_disks[node.min(2)];
        let mut done = job.run();
        Some((seams::time_sync(&mut done, |bytes| fixed + disk_byte * bytes).unwrap_or_default(), done))
    }

    /// Begins the next job of a node's state machines, unless it must wait for an earlier one.
    fn resume(&mut self, now: Duration, number: u64, owner: &Node<Count>) -> Option<(Duration, Done)> {
        let node = number as usize - 1;
        let Costs { apply, spread, batch, check, is_hidden, is_shared, .. } = self.costs;
        self.charge(node);
        if is_shared && self.machines[node].0 > now {
            return None;
        }
        let job = self.machines[node].1.pop_front()?;
        // A batch has one cost, so it must be the mean of its commands. Otherwise a long queue would pass in
        // a single cheap batch, and the node that admits most would have the least work.
        let commands = seams::unapplied(owner, &job).clamp(1, 16);
        let draws = (0..commands).map(|_| 2.0 * self.rng.f64() - 1.0);
        let usual = apply[node.min(2)].mul_f64(1.0 + spread * draws.sum::<f64>() / commands as f64);
        let apply = self.stalls[node].unwrap_or(usual);
        seams::time_machine(owner, &job, [(apply + check) * u32::from(!is_hidden), check, batch]);
        let done = job.run();
        self.charge(node);
        let (checks, applies) = std::mem::take(&mut self.calls[node]);
        if applies > 0 {
            self.stalls[node] = None;
        }
        let time = check * checks + apply * applies + batch * applies.min(1);
        self.machines[node].0 = now + time;
        Some((time, done))
    }
}

impl Equipment {
    /// Charges a node for the latest calls of its state machines.
    fn charge(&mut self, node: usize) {
        let (checks, applies) = CALLS.take();
        self.calls[node].0 += checks;
        self.calls[node].1 += applies;
    }
}
