//! Checks that a majority which has kept its disks recovers about as soon as [plain Raft](Plain), whatever
//! the standing of its nodes, and however long snapshots take (`LeaderElected`).

use raft_core::{ConfChangeKind, LogPosition};

use super::action::{Action, Change};
use super::delays::{Defect, of_kind};
use super::driver::Driver;
use super::fault::Fault;
use super::plain::Plain;
use super::trail::describe_cluster;
use super::world::World;
use crate::invariant::Invariant;
use crate::members::Set;
use crate::network::Kind;
use crate::parts::Parts;
use crate::random::AnyIndex;
use crate::violation::{Check, broken};

/// The number of election timeouts by which the cluster may be later than plain Raft. Both draw their own
/// timeouts, so this allows for a series of split votes.
const SLACK: u64 = 12;

/// The number of election timeouts after which a cluster counts as stuck, however busy it is.
const PATIENCE: u64 = 600;

impl Driver {
    /// Gives a settled cluster work that takes long, and then checks an outage.
    pub(super) fn check_hard_outage<P: Parts>(&mut self, world: &mut World<P>, election: u64) -> Check {
        let Some(leader) = world.leader() else { return Ok(()) };
        let usual: Vec<u32> =
            world.nodes.iter().map(|node| node.options.config.snapshot_retry_ticks).collect();
        self.transfer = election * [1, 1, 3, 3, 8, 12, 20, 120][self.rng.index(0..8)];
        for node in &mut world.nodes {
            node.set_snapshot_retry(((self.transfer + election) / node.options.tick_every) as u32)?;
        }
        let mut needed = Set::EMPTY;
        if self.plan.is_guarded && self.plan.has(Fault::Partition) && self.rng.u32(0..8) == 0 {
            self.break_all_links(world, election)?;
        } else if self.plan.changes && self.rng.u32(0..4) == 0 && world.is_whole() {
            self.check_growth(world, leader, election)?;
        } else if self.plan.changes && self.rng.u32(0..4) > 0 {
            for _ in 0..self.rng.u32(1..=2) {
                let Some(at) = self.add_empty_voter(world, leader, election)? else { break };
                needed = needed.with(world.nodes[at].id);
                if self.plan.has(Fault::Damage) && self.rng.bool() {
                    let any = [at, at, self.rng.index(0..world.nodes.len())][self.rng.index(0..3)];
                    self.perform(world, Action::Damage(any))?;
                } else if self.plan.has(Fault::Outage) && self.rng.u32(0..3) > 0 {
                    self.restart_all(world)?;
                }
            }
        } else {
            needed = self.leave_behind(world, leader, election)?;
        }
        self.check_outage(world, election, needed)?;
        (self.transfer, self.transfers_until) = (0, 0);
        world.nodes.iter_mut().zip(usual).try_for_each(|(node, ticks)| node.set_snapshot_retry(ticks))
    }

    /// Loses one type of message everywhere for long, so that all nodes back off.
    fn break_all_links<P: Parts>(&mut self, world: &mut World<P>, election: u64) -> Check {
        let kind = [Kind::Append, Kind::HeartbeatReply, Kind::VoteReply][self.rng.index(0..3)];
        let all = 0..world.nodes.len();
        for at in all.clone() {
            self.defects.extend(all.clone().map(|to| ((at, to), Defect::Loses(of_kind(kind)))));
        }
        self.restart_all(world)?;
        let end = world.now + self.rng.u64(20..150) * election;
        self.run_until(world, end)?;
        self.defects.clear();
        Ok(())
    }

    /// Makes a new node a voter without the stage of a learner. Returns it.
    fn add_empty_voter<P: Parts>(
        &mut self,
        world: &mut World<P>,
        leader: usize,
        election: u64,
    ) -> Check<Option<usize>> {
        let members = world.oracle.newest_members();
        let new = world.nodes_that(|node| node.disks == 0 && node.disk.last().is_zero() && !node.corrupt);
        let Some(id) = new.iter().find(|id| !members.contains(*id)) else { return Ok(None) };
        let (at, change) = (id.get() as usize - 1, Change::of(ConfChangeKind::AddVoter, id));
        self.perform(world, Action::Change { at: leader, change, old_format: false })?;
        self.run_until(world, world.now + election / 2)?;
        self.perform(world, Action::Propose { at: leader, count: 1, bytes: 1 })?;
        self.start(world, at)?;
        Ok(Some(at))
    }

    /// Adds voters in a row, and restarts all nodes. No voter fails, so the guide makes no exception.
    fn check_growth<P: Parts>(&mut self, world: &mut World<P>, leader: usize, election: u64) -> Check {
        let terms = world.oracle.terms_led();
        for _ in 0..world.oracle.newest_members().voters.len() {
            self.add_empty_voter(world, leader, election)?;
            // Until it responds, it looks like a failed voter.
            self.run_until(world, world.now + election / 2)?;
        }
        if world.oracle.terms_led() > terms {
            // To another leader, a new voter may have looked like a failed one.
            return Ok(());
        }
        self.restart_all(world)?;
        self.race_plain_raft(world, election, world.nodes_that(|node| node.raw.is_some()), |_| false)
    }

    /// Stops some followers while the others compact their logs. Returns them.
    pub(super) fn leave_behind<P: Parts>(
        &mut self,
        world: &mut World<P>,
        leader: usize,
        election: u64,
    ) -> Check<Set> {
        let mut behind = Set::EMPTY;
        // With many draws, nearly always as many stop as the cluster can spare.
        for _ in 0..[3, 20, 20][self.rng.index(0..3)] {
            let at = self.rng.index(0..world.nodes.len());
            let id = world.nodes[at].id;
            let is_follower = at != leader && world.nodes[at].raw.is_some();
            if is_follower && world.oracle.newest_members().is_voter(id) && world.can_spare(behind.with(id)) {
                behind = behind.with(id);
                self.perform(world, Action::Crash { at, keep: 0, torn: false })?;
            }
        }
        self.perform(world, Action::Propose { at: leader, count: 2, bytes: 1 })?;
        self.run_until(world, world.now + election)?;
        (0..world.nodes.len()).try_for_each(|at| self.perform(world, Action::Compact(at)))?;
        behind.iter().try_for_each(|id| self.start(world, id.get() as usize - 1))?;
        Ok(behind)
    }

    /// Stops all nodes but a majority that includes the `needed` ones, and checks that a write succeeds. Then
    /// starts them again.
    pub(super) fn check_outage<P: Parts>(
        &mut self,
        world: &mut World<P>,
        election: u64,
        needed: Set,
    ) -> Check {
        let running = world.nodes_that(|node| node.raw.is_some());
        let mut left = world.nodes_that(|node| node.raw.is_some() && !node.is_forgetful());
        if !world.is_majority(left) {
            return Ok(());
        }
        let (count, first) = (world.nodes.len(), self.rng.index(0..world.nodes.len()));
        // With more voters, the leader and some of the `needed` are spare, but no other node would do better.
        let mut bare = left;
        let most = needed.len().saturating_sub(1);
        let mut extra = if self.rng.bool() { most } else { self.rng.u32(0..=most / 2) };
        for at in (first..first + count).map(|at| at % count) {
            let id = world.nodes[at].id;
            let is_spare = !needed.contains(id) && world.is_majority(bare.without(id));
            let may_stay = left.contains(id) && world.oracle.newest_members().is_voter(id);
            if !is_spare {
                continue;
            }
            bare = bare.without(id);
            if may_stay && extra > 0 {
                extra -= 1;
            } else {
                left = left.without(id);
                self.perform(world, Action::Crash { at, keep: 0, torn: false })?;
            }
        }
        self.cut_power(world)?;
        if is_led(world, left) && self.plan.has(Fault::Stuck) && self.rng.u32(0..4) == 0 {
            // A write takes as long as a snapshot.
            needed.iter().for_each(|id| self.stick(world, id.get() as usize - 1, self.transfer));
            self.transfers_until = self.transfers_until.max(world.now + self.transfer);
        }
        self.race_plain_raft(world, election, left, World::is_exception)?;
        running.iter().try_for_each(|id| self.start(world, id.get() as usize - 1))
    }

    /// Checks that a write succeeds about as soon as in plain Raft, unless the state `is_excused`.
    fn race_plain_raft<P: Parts>(
        &mut self,
        world: &mut World<P>,
        election: u64,
        running: Set,
        is_excused: fn(&World<P>) -> bool,
    ) -> Check {
        // Slow writes split votes, in any Raft.
        let usual = std::mem::replace(&mut self.plan.write, (1_000, 10_000));
        self.wait_for_write(world, election, running, is_excused)?;
        self.plan.write = usual;
        Ok(())
    }

    /// Waits for a write. The time in which a leader brings nodes up to date doesn't count, unless its term
    /// ends without a commit. Plain Raft runs only once the slack is used up.
    fn wait_for_write<P: Parts>(
        &mut self,
        world: &mut World<P>,
        election: u64,
        running: Set,
        is_excused: fn(&World<P>) -> bool,
    ) -> Check {
        let mut plain = Some(Plain::of(&world.nodes));
        let mut proposed = vec![LogPosition::ZERO; world.nodes.len()];
        let (begun, step) = (world.now, election / 4);
        let (mut allowed, mut working) = (SLACK * election, 0);
        // The snapshots may be sent one after the other.
        let longest = PATIENCE * election + self.transfer * u64::from(running.len());
        let work_done = |world: &World<P>| -> u64 {
            world.nodes.iter().map(|node| node.disk.last().get() + node.machine.index().get()).sum()
        };
        while !self.offer_write(world, &mut proposed)? {
            let (terms, committed, done) =
                (world.oracle.terms_led(), world.oracle.committed(), work_done(world));
            self.run_until(world, world.now + step)?;
            self.assist(world, if world.leader().is_some() { running } else { Set::EMPTY })?;
            if world.oracle.committed() > committed {
                allowed += std::mem::take(&mut working);
            }
            if world.oracle.terms_led() > terms {
                working = 0;
            } else if world.now < self.transfers_until || work_done(world) > done {
                working += step;
            }
            if world.now - begun < (allowed + working).min(longest) {
                continue;
            }
            if !world.is_majority(running) || is_excused(world) {
                return Ok(());
            }
            match plain.take().map(|plain| plain.recovery(self.transfer, PATIENCE * election)) {
                Some(Ok(Some(time))) => allowed += time,
                Some(Ok(None)) => return Ok(()),
                Some(Err(error)) => {
                    return broken(Invariant::Simulation, format!("plain Raft fails: {error}"));
                }
                None => {
                    let (cluster, transfer) = (describe_cluster(&world.nodes), self.transfer / election);
                    return broken(
                        Invariant::LeaderElected,
                        format!(
                            "no write succeeds {SLACK} election timeouts after plain Raft's, while a snapshot takes {transfer}: {cluster}"
                        ),
                    );
                }
            }
        }
        Ok(())
    }
}

/// Returns whether a leader runs whose term is durable on all these nodes, so that it needs no election.
fn is_led<P: Parts>(world: &World<P>, nodes: Set) -> bool {
    let term = world.leader().map(|at| world.nodes[at].disk.synced().term);
    world.nodes.iter().all(|node| !nodes.contains(node.id) || Some(node.disk.synced().term) == term)
}
