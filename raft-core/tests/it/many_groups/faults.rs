//! All recipes together, on five machines with random faults.
//!
//! After the faults are healed, every replica must catch up without the help of a request, and every group
//! must fall asleep and then take a write.

use std::collections::BTreeMap;

use fastrand::Rng;
use raft_core::{Bytes, ConfChangeV2, Config, Index, PeerState, RawNode, Standing, Storage, WhyPaused};

use super::cold_log::ColdLog;
use super::machines::{COMMAND, MAX_MACHINES, MILLISECOND, Machines, SECOND, TICK, id_of, machine_of};
use super::replica::split_command;
use super::{add, balance, replace};

const FIRST_GROUPS: usize = 6;
const GROUPS: usize = FIRST_GROUPS + 4;
const FAULT_TIME: u64 = 40 * SECOND;
const RECOVERY_TIME: u64 = 120 * SECOND;
const SLOW_SNAPSHOT: u64 = 7 * SECOND;
/// The longest pause of a replica that only lacks entries. It is too short to wait for a slow snapshot.
const MAX_PAUSE: u64 = 4 * SECOND;

/// A replica that moves to another machine.
#[derive(Clone, Copy, Debug)]
struct Move {
    from: usize,
    to: usize,
    /// Whether one change swaps the two voters.
    is_joint: bool,
}

fn is_changing(leader: &RawNode<ColdLog>) -> bool {
    leader.inspect().has_pending_conf_change() || leader.membership().voters().is_joint()
}

struct World {
    machines: Machines,
    rng: Rng,
    /// The group from which each later one was to be split. The split may have been lost.
    parents: BTreeMap<usize, usize>,
    moves: BTreeMap<usize, Move>,
    /// The time since which a leader has paused a peer that only lacks entries, by group, leader and peer.
    paused_since: BTreeMap<(usize, usize, usize), u64>,
}

impl World {
    fn new(seed: u64) -> World {
        let mut rng = Rng::with_seed(seed);
        let config = Config {
            max_inflight_bytes: 256 << 10,
            max_message_bytes: 128 << 10,
            ..Config::new(id_of(0), rng.u64(..))
        };
        let mut machines = Machines::with(MAX_MACHINES, FIRST_GROUPS, GROUPS - FIRST_GROUPS, config);
        (0..MAX_MACHINES).for_each(|at| machines.pace(at));
        machines.offers_sleep = true;
        machines.fetch_time = if rng.bool() { MILLISECOND } else { 20 * MILLISECOND };
        machines.snapshot_times.fill_with(|| if rng.bool() { SLOW_SNAPSHOT } else { rng.u64(..SECOND / 2) });
        World {
            machines,
            rng,
            parents: BTreeMap::new(),
            moves: BTreeMap::new(),
            paused_since: BTreeMap::new(),
        }
    }

    fn node(&self, at: usize, group: usize) -> &RawNode<ColdLog> {
        self.machines.node(at, group)
    }

    /// Returns the machines that store a replica of the group.
    fn holders(&self, group: usize) -> impl Iterator<Item = usize> {
        (0..MAX_MACHINES).filter(move |at| self.machines.all[*at].replicas[group].exists)
    }

    fn groups(&self) -> Vec<usize> {
        (0..GROUPS).filter(|group| self.holders(*group).next().is_some()).collect()
    }

    /// Returns the members according to the replica that has applied the most.
    fn members(&self, group: usize) -> Vec<usize> {
        let newest = self.holders(group).max_by_key(|at| self.node(*at, group).applied_index());
        let is_member =
            |at: &usize| newest.is_some_and(|it| self.node(it, group).membership().contains(id_of(*at)));
        (0..MAX_MACHINES).filter(is_member).collect()
    }
}

/// # Faults and requests
impl World {
    fn draw_fault(&mut self) {
        let (at, other) = (self.rng.usize(..MAX_MACHINES), self.rng.usize(..MAX_MACHINES));
        let is_up = self.machines.all[at].is_up;
        match self.rng.u8(..100) {
            0..2 if is_up => self.machines.stop(at),
            2..7 if !is_up => self.machines.start(at),
            7..16 if !is_up && self.survives_lost_disk(at) => self.machines.wipe(at),
            16..18 if at != other => self.machines.disconnect(at, other),
            18..40 if at != other => self.machines.connect(at, other),
            40..50 if is_up => {
                let group = self.rng.usize(..GROUPS);
                let exists = self.machines.all[at].replicas[group].exists;
                let slot = self.machines.slot_mut(at, group);
                slot.is_hung = exists && !slot.is_hung && self.rng.u8(..4) == 0;
            }
            50..80 if is_up => (0..GROUPS).for_each(|group| self.machines.compact(at, group)),
            _ => {}
        }
    }

    /// Returns whether all other members of all groups have full standing, as the guide demands.
    fn survives_lost_disk(&self, lost: usize) -> bool {
        self.groups().into_iter().all(|group| {
            let is_full = |at| self.node(at, group).inspect().basic_status().standing == Standing::Full;
            self.members(group).into_iter().all(|at| at == lost || is_full(at))
        })
    }

    fn draw_request(&mut self, group: usize) {
        let Some(leader) = self.machines.leader(group) else { return };
        let members = self.members(group);
        let member = members[self.rng.usize(..members.len())];
        let (to, new) = (self.rng.usize(..MAX_MACHINES), FIRST_GROUPS + self.parents.len());
        match self.rng.u8(..100) {
            0..3 if new < GROUPS && !is_changing(self.node(leader, group)) => {
                self.parents.insert(new, group);
                _ = self.machines.call(leader, group, |node| node.propose(split_command(new)));
            }
            3..12 if members.len() == 3 && !members.contains(&to) => {
                self.moves.entry(group).or_insert(Move { from: member, to, is_joint: self.rng.bool() });
            }
            12..20 => {
                self.machines.call(leader, group, |node| balance::transfer_if_level(node, id_of(member)));
            }
            20..23 if self.machines.all[member].is_up && self.machines.all[member].replicas[group].exists => {
                let covers_log = self.rng.bool();
                _ = self.machines.call(member, group, |node| {
                    if covers_log { node.request_covering_snapshot() } else { node.request_snapshot() }
                });
            }
            23..70 => {
                let commands = vec![Bytes::from_static(COMMAND); self.rng.usize(1..6)];
                _ = self.machines.call(leader, group, |node| node.propose_batch(commands));
            }
            _ => {}
        }
    }

    fn heal(&mut self) {
        for at in 0..MAX_MACHINES {
            (0..GROUPS).for_each(|group| self.machines.slot_mut(at, group).is_hung = false);
            if !self.machines.all[at].is_up {
                self.machines.start(at);
            }
            (0..at).for_each(|peer| self.machines.connect(at, peer));
        }
    }
}

/// # The work of a placement service
impl World {
    /// Lets a tick pass.
    fn advance(&mut self) -> Result<(), String> {
        self.machines.run(TICK);
        for group in self.groups() {
            self.place_replicas(group);
            match self.machines.leader(group) {
                Some(leader) => self.continue_move(leader, group),
                None => self.cancel_snapshot_requests(group),
            }
        }
        self.check_pauses()
    }

    /// Starts the replicas that no split will create, and deletes those that no member needs any more.
    fn place_replicas(&mut self, group: usize) {
        let members = self.members(group);
        for at in (0..MAX_MACHINES).filter(|at| self.machines.all[*at].is_up).collect::<Vec<_>>() {
            let replicas = &self.machines.all[at].replicas;
            let awaits_split = self.parents.get(&group).is_some_and(|parent| {
                let is_coming = replicas[*parent].exists || self.members(*parent).contains(&at);
                is_coming && !self.machines.children(at, *parent).any(|child| child == group)
            });
            let is_unknown_to = |member: &usize| {
                let membership = self.node(*member, group).membership();
                membership.contains(id_of(*member)) && !membership.contains(id_of(at))
            };
            if !replicas[group].exists && members.contains(&at) && !awaits_split {
                self.machines.join(at, group);
            } else if replicas[group].exists && members.iter().all(is_unknown_to) && !members.is_empty() {
                self.machines.delete(at, group);
            }
        }
    }

    fn continue_move(&mut self, leader: usize, group: usize) {
        let Some(&Move { from, to, is_joint }) = self.moves.get(&group) else { return };
        let may_leave = self.knows_all_splits(from, leader, group);
        let (from, to) = (id_of(from), id_of(to));
        let is_done = self.machines.call(leader, group, |node| {
            let (old, new) = (node.inspect().peer(from), node.inspect().peer(to));
            if is_changing(node) {
                return false;
            }
            if is_joint && new.is_some_and(|new| new.is_learner && new.caught_up) {
                if may_leave {
                    _ = node.propose_conf_change(replace::replace(from, to));
                }
            } else if add::add(node, to).is_ok_and(|is_voter| is_voter) {
                if old.is_none() {
                    return true;
                }
                if may_leave {
                    _ = node.propose_conf_change(ConfChangeV2::remove(from));
                }
            }
            false
        });
        if is_done {
            self.moves.remove(&group);
        }
    }

    /// Returns whether a machine has its replicas of the groups that were split from this one.
    fn knows_all_splits(&self, at: usize, leader: usize, group: usize) -> bool {
        let lacks = |new| self.members(new).contains(&at) && !self.machines.all[at].replicas[new].exists;
        self.has_applied_all(leader, leader, group) && !self.machines.children(leader, group).any(lacks)
    }

    fn has_applied_all(&self, at: usize, leader: usize, group: usize) -> bool {
        self.node(at, group).applied_index() == self.node(leader, group).inspect().last_index()
    }

    /// Lets the replicas that wait for a snapshot campaign, as the guide advises.
    fn cancel_snapshot_requests(&mut self, group: usize) {
        for at in self.holders(group).filter(|at| self.machines.all[*at].is_up).collect::<Vec<_>>() {
            self.machines.call(at, group, RawNode::cancel_snapshot_request);
        }
    }
}

/// # Checks
impl World {
    /// Checks that no replica which could take entries waits for the snapshots of other groups.
    fn check_pauses(&mut self) -> Result<(), String> {
        let before = std::mem::take(&mut self.paused_since);
        for group in 0..GROUPS {
            let Some(leader) = self.machines.leader(group) else { continue };
            let node = self.node(leader, group);
            let first = node.storage().first_index().unwrap().max(Index::new(2));
            let mut paused = node.inspect().progress();
            paused.retain(|peer| {
                node.inspect().why_paused(peer.id) == Some(WhyPaused::PausedByCaller)
                    && peer.state == PeerState::Replicate
                    && (first..=node.inspect().last_index()).contains(&peer.next_index)
            });
            for at in paused.iter().map(|peer| machine_of(peer.id)) {
                if self.machines.reaches(leader, at) && self.machines.all[at].replicas[group].exists {
                    let since = before.get(&(group, leader, at)).copied().unwrap_or(self.machines.now);
                    if self.machines.now - since > MAX_PAUSE {
                        return Err(format!(
                            "a replica waits too long for its turn\n{}",
                            self.describe(group)
                        ));
                    }
                    self.paused_since.insert((group, leader, at), since);
                }
            }
        }
        Ok(())
    }

    fn has_caught_up(&self, group: usize) -> bool {
        let Some(leader) = self.machines.leader(group) else { return false };
        let is_level = |at| {
            let status = self.node(at, group).inspect().basic_status();
            self.has_applied_all(at, leader, group)
                && status.standing == Standing::Full
                && status.snapshot_wanted.is_none()
        };
        self.has_applied_all(leader, leader, group)
            && !self.moves.contains_key(&group)
            && self.members(group).into_iter().all(is_level)
    }

    fn is_asleep(&self, group: usize) -> bool {
        self.machines.leader(group).is_some_and(|at| self.machines.all[at].replicas[group].is_asleep)
    }

    fn await_all(&mut self, goal: &str, holds: impl Fn(&World, usize) -> bool) -> Result<(), String> {
        let deadline = self.machines.now + RECOVERY_TIME;
        while let Some(group) = self.groups().into_iter().find(|group| !holds(self, *group)) {
            if self.machines.now > deadline {
                return Err(format!("a group doesn't {goal}\n{}", self.describe(group)));
            }
            self.advance()?;
        }
        Ok(())
    }

    fn describe(&self, group: usize) -> String {
        let (parent, moves) = (self.parents.get(&group), self.moves.get(&group));
        let mut text =
            format!("group {group}, split from {parent:?}, {moves:?}, on {:?}\n", self.members(group));
        for at in self.holders(group) {
            let (inspect, replica) = (self.node(at, group).inspect(), &self.machines.all[at].replicas[group]);
            let status = inspect.basic_status();
            text += &format!(
                "  machine {at}: {}, applied {} of {}, asleep: {}, wants snapshot: {:?}, {:?}\n",
                status.standing,
                status.applied,
                status.last,
                replica.is_asleep,
                status.snapshot_wanted,
                inspect.why_not_leader(),
            );
            for peer in inspect.progress() {
                text += &format!("    {:?}, {peer:?}\n", inspect.why_paused(peer.id));
            }
        }
        text
    }
}

fn run(seed: u64) -> Result<(), String> {
    let mut world = World::new(seed);
    while world.machines.now < FAULT_TIME {
        world.draw_fault();
        let group = world.rng.usize(..GROUPS);
        world.draw_request(group);
        world.advance()?;
    }
    world.heal();
    world.await_all("catch up", World::has_caught_up)?;
    world.await_all("fall asleep", |world, group| world.is_asleep(group) && world.has_caught_up(group))?;
    let mut writes = BTreeMap::new();
    for group in world.groups() {
        let leader = world.machines.leader(group).unwrap();
        world.machines.propose(leader, group, 1);
        writes.insert(group, (leader, world.node(leader, group).inspect().last_position()));
    }
    world.await_all("take a write", |world, group| {
        let (leader, write) = writes[&group];
        world.has_caught_up(group)
            && world.node(leader, group).inspect().term_at(write.index) == Some(write.term)
    })
}

/// `RAFT_RECIPE_SEEDS=100..200` runs other seeds.
#[test]
fn all_groups_recover_from_random_faults() {
    let seeds: Vec<u64> =
        std::env::var("RAFT_RECIPE_SEEDS").map_or((0..cases::of(cases::of(120))).collect(), |text| {
            let (first, end) = text.split_once("..").expect("a range of seeds, such as 100..200");
            (first.parse().unwrap()..end.parse().unwrap()).collect()
        });
    let failures: Vec<_> =
        seeds.into_iter().filter_map(|seed| Some(format!("seed {seed}: {}", run(seed).err()?))).collect();
    assert!(failures.is_empty(), "{}", failures.concat());
}
