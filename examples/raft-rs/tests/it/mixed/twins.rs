//! A property test: the same random caller gets the same results from a cluster of either library.
//!
//! The libraries may differ in single messages, so the clusters are compared when they have come to rest.

use fastrand::Rng;

use super::disk::{Machine, sorted};
use super::program::{Input, Pace};
use super::{Cluster, NODES, seeds};

const OPERATIONS: usize = 40;

#[derive(Clone, Debug)]
enum Operation {
    Call(u64, Input),
    Read(u64),
    Compact(u64),
    /// A node is killed after this many writes for two proposals. Its last messages are lost.
    Kill(u64, usize),
    /// A node is down while the others go on, and may compact their logs.
    Outage {
        id: u64,
        compacts: bool,
    },
}

/// Everything that the caller sees of a member.
#[derive(Debug, PartialEq)]
struct Member {
    id: u64,
    term: u64,
    leads: bool,
    last: (u64, u64),
    commit: (u64, u64),
    members: raft::eraftpb::ConfState,
    machine: Machine,
}

fn proposal(number: u8) -> Input {
    Input::Propose {
        context: vec![number; usize::from(number % 2)],
        data: vec![number; usize::from(number % 32)],
    }
}

impl Cluster {
    fn of_one_library(seed: u64, is_ours: bool) -> Cluster {
        let mut cluster = Cluster::new(seed);
        cluster.nodes.iter_mut().for_each(|node| node.is_ours = is_ours);
        cluster.rest(None);
        cluster
    }

    fn leader(&self) -> Option<u64> {
        let views = self.nodes.iter().filter_map(|node| Some(node.running.as_ref()?.view()));
        views.filter(|view| view.leads).max_by_key(|view| view.term).map(|view| view.id)
    }

    fn exchange(&mut self) {
        loop {
            for id in 1..=NODES {
                while self.node(id).running.as_ref().is_some_and(|it| it.has_ready()) {
                    self.work(id, Pace::Quick);
                }
            }
            if self.network.is_empty() {
                return;
            }
            std::mem::take(&mut self.network).into_iter().for_each(|message| self.deliver(message, false));
        }
    }

    /// Runs exactly the members that aren't `down`, until they have had a leader for some ticks.
    fn rest(&mut self, down: Option<u64>) {
        let mut led = 0;
        for _ in 0..200 {
            self.exchange();
            led = if self.leader().is_some() { led + 1 } else { 0 };
            if led == 5 {
                return;
            }
            for id in 1..=NODES {
                if !self.checks.newest().knows(id) || down == Some(id) {
                    self.node(id).running = None;
                } else if self.node(id).running.is_none() {
                    // No two nodes campaign at once.
                    self.start_with(id, 10 + 3 * id as usize, id.is_multiple_of(2));
                }
                self.input(id, Input::Tick);
            }
        }
        panic!("no leader is elected");
    }

    fn draw(&self, rng: &mut Rng) -> Operation {
        let newest = self.checks.newest();
        let members: Vec<u64> = (1..=NODES).filter(|id| newest.knows(*id)).collect();
        let [id, other] = [(); 2].map(|()| *rng.choice(&members).unwrap());
        let is_needed = [&newest.members.voters, &newest.members.voters_outgoing]
            .iter()
            .any(|voters| voters.len() < 3 && voters.contains(&id));
        match rng.u8(0..12) {
            0..3 => match super::change(rng, &newest.members) {
                // Only our leader stays until the voter that replaces it has caught up.
                Input::Change(change)
                    if change.changes.len() > 1
                        && change.changes.iter().any(|it| Some(it.node_id) == self.leader()) =>
                {
                    self.draw(rng)
                }
                change => Operation::Call(id, change),
            },
            3 => Operation::Call(id, Input::Transfer(other)),
            4 => Operation::Call(id, Input::RequestSnapshot),
            5 => Operation::Read(id),
            6 => Operation::Compact(id),
            7 if !is_needed => Operation::Kill(id, rng.usize(0..3)),
            8..10 if !is_needed => Operation::Outage { id, compacts: rng.bool() },
            _ => Operation::Call(id, proposal(rng.u8(..))),
        }
    }

    /// Returns whether a call was accepted.
    fn perform(&mut self, operation: Operation) -> bool {
        match operation {
            Operation::Call(id, input) => return self.input(id, input),
            Operation::Read(id) => {
                let number = self.checks.begin_read();
                self.input(id, Input::Read(number));
            }
            Operation::Compact(id) => self.node(id).disk.0.borrow_mut().compact(),
            Operation::Kill(id, writes) => {
                let leader = self.leader().unwrap();
                (1..3).for_each(|number| _ = self.input(leader, proposal(number)));
                if id != leader {
                    self.work(leader, Pace::Quick);
                    std::mem::take(&mut self.network).into_iter().for_each(|it| self.deliver(it, false));
                }
                self.work(id, Pace::Crash(writes));
                self.network.clear();
                self.rest(Some(id));
            }
            Operation::Outage { id, compacts } => {
                self.node(id).running = None;
                self.rest(Some(id));
                (1..5).for_each(|number| _ = self.input(self.leader().unwrap(), proposal(number)));
                self.rest(Some(id));
                self.nodes.iter().filter(|_| compacts).for_each(|node| node.disk.0.borrow_mut().compact());
            }
        }
        true
    }

    fn members(&self) -> Vec<Member> {
        let member = |node: &super::Node| {
            let super::views::View { id, term, leads, last, commit, members, .. } =
                node.running.as_ref()?.view();
            let machine = node.disk.0.borrow().machine.clone();
            Some(Member { id, term, leads, last, commit, members: sorted(&members), machine })
        };
        self.nodes.iter().filter_map(member).collect()
    }
}

#[test]
fn the_same_caller_gets_the_same_results_from_both_libraries() {
    for seed in seeds() {
        let mut rng = Rng::with_seed(!seed);
        let mut clusters = [true, false].map(|is_ours| Cluster::of_one_library(seed, is_ours));
        for _ in 0..OPERATIONS {
            let operation = clusters[0].draw(&mut rng);
            println!("seed {seed}: {operation:?}");
            let [ours, theirs] = clusters.each_mut().map(|cluster| {
                let is_accepted = cluster.perform(operation.clone());
                cluster.rest(None);
                (is_accepted, cluster.checks.confirmed_reads, cluster.members())
            });
            assert_eq!(ours, theirs, "{:?}", clusters[0].settings);
        }
    }
}
