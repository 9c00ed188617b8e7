//! One cluster with nodes of both libraries, on simulated time, with all messages as bytes. Its nodes are
//! replaced one by one, on their stored data, and then replaced again. Nodes are killed between any two
//! writes.

mod checks;
mod disk;
mod program;
mod twins;
mod views;

use std::collections::BTreeSet;

use fastrand::Rng;
use raft::eraftpb::{
    ConfChange, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, Message, MessageType,
};
use tikv_proto::new_conf_change_single;

use crate::decode;
use checks::Checks;
use disk::{Disk, Fuse, Machine, Step};
use program::{Input, Ours, Pace, Program, Settings, Theirs};
use views::Views;

const NODES: u64 = 6;
/// The random steps between two replacements.
const STEPS: usize = 1_500;

#[derive(Default)]
struct Node {
    disk: Disk,
    is_ours: bool,
    running: Option<Box<dyn Program>>,
}

struct Cluster {
    rng: Rng,
    settings: Settings,
    nodes: Vec<Node>,
    /// The sender and the bytes of each message in flight.
    network: Vec<(u64, Vec<u8>)>,
    /// One side of a partition.
    apart: BTreeSet<u64>,
    checks: Checks,
    views: Views,
    /// The types of the messages that have passed between the libraries, and whether the sender was ours.
    crossed: BTreeSet<(i32, bool)>,
    /// The writes between which one of our nodes was killed.
    kills: BTreeSet<(Step, Step)>,
}

impl Cluster {
    fn new(seed: u64) -> Cluster {
        let mut rng = Rng::with_seed(seed);
        let settings = Settings {
            pre_vote: rng.bool(),
            check_quorum: rng.bool(),
            max_size_per_msg: [0, 100, 1 << 20][rng.usize(0..3)],
            max_committed: [50, u64::MAX][rng.usize(0..2)],
            batch_append: rng.bool(),
            by_number: seed.is_multiple_of(2),
        };
        let first = Machine { index: 1, term: 1, hash: seed, members: (1..=3, []).into() };
        let nodes: Vec<Node> = (0..NODES).map(|_| Node::default()).collect();
        for node in &nodes[..3] {
            let disk = &mut *node.disk.0.borrow_mut();
            (disk.base, disk.machine) = (first.clone(), first.clone());
            (disk.hard_state.term, disk.hard_state.commit) = (1, 1);
        }
        let (network, apart, crossed, kills) = Default::default();
        let views = Views::new(nodes.iter().map(|node| node.disk.clone()).collect());
        Cluster { rng, settings, nodes, network, apart, checks: Checks::new(&first), views, crossed, kills }
    }

    fn node(&mut self, id: u64) -> &mut Node {
        &mut self.nodes[id as usize - 1]
    }

    fn start(&mut self, id: u64) {
        let (timeout, from_snapshot) = (self.rng.usize(10..20), self.rng.bool());
        self.start_with(id, timeout, from_snapshot);
    }

    fn start_with(&mut self, id: u64, timeout: usize, from_snapshot: bool) {
        let node = &mut self.nodes[id as usize - 1];
        if from_snapshot {
            let disk = &mut *node.disk.0.borrow_mut();
            disk.machine = disk.base.clone();
        }
        let start = if node.is_ours { Ours::start } else { Theirs::start };
        let view = node.running.insert(start(id, &node.disk, timeout, self.settings)).view();
        self.views.on_start(view, node.is_ours);
    }

    /// Returns whether the node runs and accepts the input.
    fn input(&mut self, id: u64, input: Input) -> bool {
        let Some(program) = &mut self.nodes[id as usize - 1].running else { return false };
        let is_accepted = program.input(input);
        self.views.on_event(program.view());
        is_accepted
    }

    fn work(&mut self, id: u64, pace: Pace) {
        let node = &mut self.nodes[id as usize - 1];
        let Some(program) = &mut node.running else { return };
        let (mut fuse, mut sent) = (Fuse::default(), Vec::new());
        program.work(&mut self.checks, pace, &mut fuse, &mut sent);
        self.kills.extend(fuse.between.filter(|_| node.is_ours));
        self.network.extend(sent.into_iter().map(|bytes| (id, bytes)));
        let view = program.view();
        let leads = view.leads;
        self.views.on_event(view);
        // Both libraries let a leader go on that is no longer a voter.
        let members = node.disk.0.borrow().machine.members.clone();
        let is_voter = members.voters.contains(&id) || members.voters_outgoing.contains(&id);
        if fuse.writes_left.is_some() || leads && !is_voter {
            node.running = None;
        }
    }

    fn deliver(&mut self, (from, bytes): (u64, Vec<u8>), is_lost: bool) {
        let message = decode::<Message>(&bytes).unwrap();
        let to = message.to;
        let is_cut = self.apart.contains(&from) != self.apart.contains(&to);
        let has_arrived = !is_lost && !is_cut && self.node(to).running.is_some();
        if has_arrived {
            let is_ours = self.node(from).is_ours;
            if is_ours != self.node(to).is_ours {
                self.crossed.insert((message.msg_type as i32, is_ours));
            }
            self.input(to, Input::Message(bytes));
        } else if self.rng.u8(0..8) == 0 {
            self.input(from, Input::Unreachable(to));
        }
        if message.get_msg_type() == MessageType::MsgSnapshot {
            self.input(from, Input::SnapshotSent { to, has_arrived });
        }
    }

    fn random_step(&mut self) {
        let (id, other) = (self.rng.u64(1..=NODES), self.rng.u64(1..=NODES));
        let writes = (1..).take_while(|_| self.rng.u8(0..3) > 0).count();
        let input = match self.rng.u32(0..1_000) {
            0..350 if !self.network.is_empty() => {
                // Mostly one of the oldest. Sometimes a copy stays behind.
                for _ in 0..self.network.len().div_ceil(8) {
                    let window = if self.rng.u8(0..10) == 0 { usize::MAX } else { 2 };
                    let message = self.network.remove(self.rng.usize(..self.network.len().min(window)));
                    if self.rng.u8(0..40) == 0 {
                        self.network.push(message.clone());
                    }
                    let is_lost = self.rng.u8(0..30) == 0;
                    self.deliver(message, is_lost);
                }
                return;
            }
            0..600 => return self.work(id, Pace::Slow),
            600..620 => return self.work(id, Pace::Quick),
            // Mostly right after a snapshot or a truncation.
            620..690 => return self.work(id, Pace::Fragile(1)),
            690..750 => return self.work(id, Pace::Fragile(writes)),
            750..915 => Input::Tick,
            915..945 => {
                let context = vec![id as u8; self.rng.usize(0..2)];
                Input::Propose {
                    context,
                    data: self.rng.u64(..).to_be_bytes()[self.rng.usize(0..=8)..].to_vec(),
                }
            }
            945..960 => Input::Read(self.checks.begin_read()),
            960..966 => change(&mut self.rng, &self.checks.newest().members),
            966..968 => Input::Transfer(other),
            968..970 => Input::RequestSnapshot,
            970..976 => return self.node(id).disk.0.borrow_mut().compact(),
            976..979 => return self.work(id, Pace::Crash(writes)),
            979..980 => return self.apart = (1..=NODES).filter(|_| self.rng.bool()).collect(),
            980..983 => return self.apart.clear(),
            _ if self.node(id).running.is_none() => return self.start(id),
            _ => return,
        };
        self.input(id, input);
    }

    fn highest_term(&self) -> u64 {
        self.nodes.iter().map(|node| node.disk.0.borrow().hard_state.term).max().unwrap()
    }

    /// Ends all faults. The members must commit a write and all apply it.
    fn recover(&mut self) {
        self.apart.clear();
        let (mut target, mut term) = (None, self.highest_term());
        for round in 0..12_000 {
            // A node keeps its election timeout until it restarts, so elections can fail forever. That is
            // the only reason to restart one of ours.
            let (restarts, highest) = (round % 200 == 199, self.highest_term());
            let duels = restarts && std::mem::replace(&mut term, highest) < highest;
            for id in 1..=NODES {
                // Nodes that were removed could disturb every leader. But they may be needed for an election.
                let is_wanted = self.checks.newest().knows(id) || round % 400 >= 300;
                if !is_wanted {
                    self.node(id).running = None;
                } else if self.node(id).running.is_none() || restarts && (duels || !self.node(id).is_ours) {
                    self.start(id);
                }
                if self.rng.u8(0..8) > 0 {
                    self.input(id, Input::Tick);
                }
                if round % 20 == 0 {
                    self.input(id, Input::Propose { context: Vec::new(), data: b"x".to_vec() });
                }
            }
            for _ in 0..3 {
                (1..=NODES).for_each(|id| self.work(id, Pace::Quick));
                std::mem::take(&mut self.network)
                    .into_iter()
                    .for_each(|message| self.deliver(message, false));
            }
            let target = *target.get_or_insert(self.checks.newest().index + 1);
            let newest = self.checks.newest().clone();
            if (1..=NODES)
                .all(|id| !newest.knows(id) || self.node(id).disk.0.borrow().machine.index >= target)
            {
                return;
            }
        }
        let states = self.nodes.iter().map(|node| {
            let disk = node.disk.0.borrow();
            format!(
                "ours {}, {:?}, last {}, {:?}\n",
                node.is_ours,
                disk.hard_state,
                disk.last(),
                disk.machine
            )
        });
        panic!("the cluster doesn't recover with {:?}:\n{}", self.settings, states.collect::<String>());
    }
}

/// Returns a change that keeps at least two voters.
fn change(rng: &mut Rng, members: &ConfState) -> Input {
    use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
    let spare = members.voters.len().saturating_sub(2);
    let steps = if members.voters_outgoing.is_empty() { rng.usize(1..=2) } else { 0 };
    let mut change = ConfChangeV2::default();
    for step in 0..steps {
        let kinds = if step < spare { &[AddNode, AddLearnerNode, RemoveNode][..] } else { &[AddNode] };
        let (id, kind) = (rng.u64(1..=NODES), *rng.choice(kinds).unwrap());
        change.mut_changes().push(new_conf_change_single(id, kind));
    }
    match (rng.u8(0..8), change.get_changes()) {
        (0..3, [step]) => {
            let (node_id, change_type) = (step.node_id, step.change_type);
            return Input::ChangeOne(ConfChange { node_id, change_type, id: 7, ..ConfChange::default() });
        }
        (3, [_, ..]) => change.set_transition(ConfChangeTransition::Explicit),
        (4, [_, ..]) => change.context = b"decline".to_vec().into(),
        _ => {}
    }
    Input::Change(change)
}

/// `RAFT_SEED` is the first seed, and `RAFT_SEEDS` their number.
fn seeds() -> std::ops::Range<u64> {
    let number = |variable, default| std::env::var(variable).map_or(default, |text| text.parse().unwrap());
    let first = number("RAFT_SEED", 1);
    first..first + number("RAFT_SEEDS", 40)
}

#[test]
fn nodes_are_replaced_one_by_one_and_back_again() {
    let (mut crossed, mut reads, mut restored, mut joint, mut overlapping) = (BTreeSet::new(), 0, 0, 0, 0);
    let (mut kills, mut repairs) = (BTreeSet::new(), 0);
    // Some events are rare, so more seeds follow until each has happened.
    for seed in seeds().start..seeds().end + 200 {
        println!("seed {seed}");
        let mut cluster = Cluster::new(seed);
        cluster.recover();
        for is_ours in [true, false] {
            let mut order: Vec<u64> = (1..=NODES).collect();
            cluster.rng.shuffle(&mut order);
            for id in order {
                cluster.node(id).is_ours = is_ours;
                cluster.start(id);
                (0..STEPS).for_each(|_| cluster.random_step());
                joint += usize::from(!cluster.checks.newest().members.voters_outgoing.is_empty());
                cluster.recover();
            }
        }
        crossed.append(&mut cluster.crossed);
        kills.append(&mut cluster.kills);
        repairs += cluster.views.repairs;
        reads += cluster.checks.confirmed_reads;
        restored += cluster.checks.restored;
        overlapping += cluster.checks.overlapping_writes;

        let all_messages_crossed_both_ways = crossed.len() == 2 * 14;
        let killed_after: BTreeSet<Step> = kills.iter().map(|(last, _)| *last).collect();
        let all_happened = reads > 0 && restored > 0 && joint > 0 && overlapping > 0 && repairs > 0;
        if seed + 1 >= seeds().end
            && all_messages_crossed_both_ways
            && killed_after.len() == 5
            && all_happened
        {
            return;
        }
    }
    panic!(
        "some event never happened: {} kinds of message, {reads} reads, {restored} snapshots, {joint} joint, \
         {overlapping} overlapping writes, {repairs} repaired terms, kills between {kills:?}",
        crossed.len()
    );
}
