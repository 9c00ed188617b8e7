//! The course's tester on simulated time. Its methods have the names of the course.

use std::collections::BTreeMap;

use bytes::Bytes;
use fastrand::Rng;
use raft_core::{ConfState, Index, NodeId, Term};
use raft_sim::disk::Disk;
use raft_sim::network::NetworkConditions;
use raft_sim::program::{Cluster, Traffic};
use raft_sim::violation::Check;

use super::server::Server;

/// Milliseconds after which the course expects a new leader.
pub const ELECTION_TIMEOUT: u64 = 1_000;

/// Milliseconds that a test may take.
const TIME_LIMIT: u64 = 120_000;

/// Milliseconds in which a command must be committed.
const AGREEMENT: u64 = 10_000;

pub struct Lab {
    pub cluster: Cluster<Server>,
    pub rng: Rng,
}

/// Runs a test with several seeds.
pub fn lab(servers: u64, test: impl Fn(&mut Lab)) {
    for seed in 1..=cases::of(10) {
        println!("seed {seed}");
        let conf_state = ConfState::of_voters((1..=servers).filter_map(NodeId::new));
        let disks = (1..=servers).filter_map(NodeId::new).map(|id| Disk::new(id, conf_state.clone(), ()));
        let mut lab = Lab { cluster: done(Cluster::new(seed, disks)), rng: Rng::with_seed(seed) };
        test(&mut lab);
    }
}

fn done<T>(result: Check<T>) -> T {
    result.unwrap_or_else(|violation| panic!("{violation}"))
}

impl Lab {
    // -- faults

    pub fn sleep(&mut self, milliseconds: u64) {
        done(self.cluster.run_for(milliseconds * 1_000));
        assert!(self.cluster.now() < TIME_LIMIT * 1_000, "the test takes too long");
    }

    pub fn disconnect(&mut self, servers: &[usize]) {
        servers.iter().for_each(|server| self.cluster.disconnect(*server));
    }

    pub fn connect(&mut self, servers: &[usize]) {
        servers.iter().for_each(|server| self.cluster.connect(*server));
    }

    pub fn connect_all(&mut self) {
        (0..self.cluster.size()).for_each(|server| self.cluster.connect(server));
    }

    pub fn crash(&mut self, server: usize) {
        done(self.cluster.crash(server));
        self.cluster.disconnect(server);
    }

    /// Starts a server and connects it. If it is running, it crashes first.
    pub fn restart(&mut self, server: usize) {
        self.crash(server);
        done(self.cluster.start(server));
        self.cluster.connect(server);
    }

    pub fn restart_all(&mut self) {
        (0..self.cluster.size()).for_each(|server| self.crash(server));
        (0..self.cluster.size()).for_each(|server| self.restart(server));
    }

    /// Loses one message in ten, and delays the others by up to 26 ms.
    pub fn unreliable(&mut self) {
        self.cluster.conditions =
            NetworkConditions { loss: 100, min_delay: 0, max_delay: 26_000, ..NetworkConditions::reliable() };
    }

    /// Also delays a third of the messages by up to 2.6 seconds.
    pub fn long_reordering(&mut self) {
        self.unreliable();
        self.cluster.conditions.straggler = 333;
    }

    pub fn reliable(&mut self) {
        self.cluster.conditions =
            NetworkConditions { min_delay: 100, max_delay: 1_000, ..NetworkConditions::reliable() };
    }

    // -- what can be seen

    pub fn is_running(&self, server: usize) -> bool {
        self.cluster.program(server).is_some()
    }

    pub fn traffic(&self) -> Traffic {
        self.cluster.traffic()
    }

    fn connected(&self) -> impl Iterator<Item = (usize, (Term, bool))> {
        let cluster = &self.cluster;
        let state = |server| Some((server, cluster.program(server)?.state()));
        (0..cluster.size()).filter(|server| cluster.is_connected(*server)).filter_map(state)
    }

    /// Waits up to five seconds for a leader among the connected servers. No term may have two.
    pub fn check_one_leader(&mut self) -> usize {
        for _ in 0..10 {
            let wait = self.rng.u64(450..550);
            self.sleep(wait);
            let mut leaders = BTreeMap::new();
            for (server, (term, leads)) in self.connected() {
                let other = if leads { leaders.insert(term, server) } else { None };
                assert_eq!(other, None, "term {term} has two leaders");
            }
            if let Some((_, leader)) = leaders.pop_last() {
                return leader;
            }
        }
        panic!("expected one leader, got none");
    }

    /// Checks that no connected server claims to lead.
    pub fn check_no_leader(&self) {
        assert!(self.connected().all(|(_, (_, leads))| !leads), "expected no leader without a majority");
    }

    /// Checks that all connected servers are in the same term, and returns it.
    pub fn check_terms(&self) -> Term {
        let terms: Vec<Term> = self.connected().map(|(_, (term, _))| term).collect();
        assert!(terms.windows(2).all(|pair| pair[0] == pair[1]), "servers disagree on the term");
        terms[0]
    }

    /// Returns how many servers have applied the command at this index.
    pub fn n_committed(&self, index: Index) -> usize {
        (0..self.cluster.size()).filter(|server| self.cluster.applied(*server) >= index).count()
    }

    /// Returns the command at this index, if any server has applied it.
    pub fn committed(&self, index: Index) -> Option<&Bytes> {
        self.cluster.history().get(&index)
    }

    /// Returns the place of a committed command among all commands, from 1. The course calls this its index,
    /// but here each leader also appends an empty entry.
    pub fn place(&self, index: Index) -> usize {
        self.cluster.history().range(..=index).count()
    }

    pub fn last_index(&self, server: usize) -> Index {
        self.cluster.disk(server).last()
    }

    /// Returns the size of the largest log that a server stores, in bytes.
    pub fn log_size(&self) -> u64 {
        let size = |server| {
            self.cluster
                .disk(server)
                .look(|stored| stored.all_entries().map(raft_core::Entry::encoded_len).sum())
        };
        (0..self.cluster.size()).map(size).max().unwrap_or(0)
    }

    // -- commands

    /// Returns a command that no other call returns.
    pub fn command(&mut self) -> Bytes {
        Bytes::copy_from_slice(&self.rng.u64(..).to_be_bytes())
    }

    /// Lets a server propose a command. Returns its index and the term if the server leads.
    pub fn start(&mut self, server: usize, command: Bytes) -> Option<(Index, Term)> {
        done(self.cluster.call(server, |server| server.propose(command)))?
    }

    /// Lets a server that must be the leader propose random commands.
    pub fn start_many(&mut self, leader: usize, count: u64) {
        for _ in 0..count {
            let command = self.command();
            self.start(leader, command);
        }
    }

    /// Proposes a random command on every connected server. Returns the last one that leads.
    pub fn start_anywhere(&mut self) -> Option<usize> {
        let servers = (0..self.cluster.size()).filter(|server| self.cluster.is_connected(*server));
        let servers: Vec<usize> = servers.collect();
        let command = self.command();
        servers.into_iter().filter(|server| self.start(*server, command.clone()).is_some()).last()
    }

    /// Gets a command committed on at least this many servers within ten seconds, and returns its place.
    pub fn one(&mut self, servers: usize) -> usize {
        let command = self.command();
        self.agree(vec![command], servers)[0]
    }

    /// Gets several commands committed at the same time, each like [`one`](Lab::one).
    pub fn agree(&mut self, commands: Vec<Bytes>, servers: usize) -> Vec<usize> {
        let deadline = self.cluster.now() + AGREEMENT * 1_000;
        let mut started: Vec<Option<(Index, u64)>> = vec![None; commands.len()];
        while self.cluster.now() < deadline {
            let mut places = Vec::new();
            for (command, started) in commands.iter().zip(&mut started) {
                let is_late = |until| self.cluster.now() >= until;
                if let Some((index, _)) = *started
                    && self.n_committed(index) >= servers
                    && self.committed(index) == Some(command)
                {
                    places.push(self.place(index));
                } else if started.is_none_or(|(_, until)| is_late(until)) {
                    // Like the course's clients, try again after two seconds.
                    let until = self.cluster.now() + 2_000_000;
                    let mut connected = (0..self.cluster.size()).filter(|at| self.cluster.is_connected(*at));
                    let leader =
                        connected.find(|at| self.cluster.program(*at).is_some_and(|server| server.state().1));
                    *started = leader
                        .and_then(|leader| self.start(leader, command.clone()))
                        .map(|(index, _)| (index, until));
                }
            }
            if places.len() == commands.len() {
                return places;
            }
            self.sleep(10);
        }
        panic!("no agreement on {servers} servers");
    }
}
