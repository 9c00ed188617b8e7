//! A fault that tests leases: other nodes try to be elected while a leader that is cut off still holds one.
//!
//! One node that breaks its promise does no harm while all others keep theirs. So a minority loses contact
//! with the leader first. Its promises end, and the lease then depends on every node that is left.

use raft_core::ConfChangeKind;

use super::action::{Action, Change};
use super::driver::{Driver, Due};
use super::fault::Fault;
use super::world::World;
use crate::coverage::Mark;
use crate::members::Members;
use crate::network::NetworkConditions;
use crate::parts::Parts;
use crate::random::AnyIndex;
use crate::violation::Check;

impl Driver {
    /// Begins a race. Often the leader first removes itself, and is the only node that doesn't apply that.
    pub(super) fn begin_lease_race<P: Parts>(&mut self, world: &mut World<P>) -> Check<bool> {
        let may_change = self.plan.leases && self.plan.changes && self.plan.has(Fault::Stuck);
        // Two voters have rules of their own.
        let one_in = if world.oracle.newest_members().voters.len() == 3 { 1 } else { 8 };
        let Some(at) = world
            .leader()
            .filter(|at| may_change && world.nodes[*at].is_async() && self.rng.u32(0..one_in) == 0)
        else {
            return self.cut_off_minority(world);
        };
        let timeout = world.nodes[at].election_timeout();
        self.links.mend();
        self.conditions = NetworkConditions::reliable();
        self.suspend_faults(world.now + 6 * timeout);
        self.stick_machine(world, at, 6 * timeout);
        let change = Change::of(ConfChangeKind::Remove, world.nodes[at].id);
        self.perform(world, Action::Change { at, change, old_format: false })?;
        self.schedule(world.now + timeout, Due::LeaseCut);
        Ok(true)
    }

    /// Cuts off a minority of the voters from the leader until their promises have ended. Sometimes the
    /// leader tries to transfer leadership to any of them meanwhile.
    pub(super) fn cut_off_minority<P: Parts>(&mut self, world: &mut World<P>) -> Check<bool> {
        let Some(at) = world.leader().filter(|_| self.plan.leases) else { return Ok(false) };
        let Some(raw) = &world.nodes[at].raw else { return Ok(false) };
        let members = Members::of(raw.membership());
        let timeout = world.nodes[at].election_timeout();
        let mut others: Vec<usize> = (0..world.nodes.len())
            .filter(|other| *other != at && members.is_voter(world.nodes[*other].id))
            .collect();
        for at in 1..others.len() {
            others.swap(at, self.rng.index(..=at));
        }
        self.links.mend();
        self.conditions = NetworkConditions::reliable();
        // The voter with the longest timeout rarely wins an election, but would hold the longest lease.
        let slowest = others.iter().copied().max_by_key(|other| world.nodes[*other].election_timeout());
        if let Some(to) =
            slowest.filter(|to| world.nodes[*to].election_timeout() > timeout * 3 / 2 && self.rng.bool())
        {
            self.perform(world, Action::Transfer { at, to: Some(to) })?;
            self.schedule(world.now + timeout, Due::LeaseRead(to));
            return Ok(true);
        }
        let to = others.get(self.rng.index(0..others.len().max(1))).copied();
        others.truncate(others.len() / 2);
        for other in others {
            self.links.cut(at, other);
            self.links.cut(other, at);
        }
        if !lags_change(world, at) && self.rng.bool() {
            self.perform(world, Action::Transfer { at, to })?;
        }
        let after = self.rng.u64(timeout..timeout * 5 / 2);
        self.schedule(world.now + after, Due::LeaseRead(at));
        Ok(true)
    }

    /// Makes a client read by the leader's lease, which a quorum extends. Sometimes the replies are late, and
    /// the race begins before they arrive.
    pub(super) fn read_by_lease<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check {
        if !self.chaos {
            return Ok(());
        }
        if !lags_change(world, at) && self.rng.bool() {
            let max_delay = self.rng.u64(10_000..world.nodes[at].election_timeout());
            self.conditions = NetworkConditions { max_delay, ..NetworkConditions::reliable() };
        }
        self.perform(world, Action::GiveUp(0))?;
        self.perform(world, Action::Read { at, client: 0, lease: true })?;
        self.perform(world, Action::Ping(at))?;
        let after = if self.rng.u32(0..3) == 0 { 0 } else { self.rng.u64(20_000..500_000) };
        let after = if lags_change(world, at) { 30_000 } else { after };
        self.schedule(world.now + after, Due::LeaseRace(at));
        Ok(())
    }

    /// Cuts off a leader, and makes the other nodes campaign until well after the end of its lease. Some of
    /// them restart, lose their disk or forget the leader first, which must not end the lease early.
    pub(super) fn race_lease<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check {
        if !self.chaos || world.leader() != Some(at) {
            return Ok(());
        }
        let holds = world.nodes[at].raw.as_ref().is_some_and(|raw| raw.inspect().holds_lease());
        world.coverage.hit_if(holds, Mark::LeaseRace);
        self.conditions = NetworkConditions::reliable();
        self.links.mend();
        let others: Vec<usize> = (0..world.nodes.len()).filter(|other| *other != at).collect();
        let (mut speaks, mut hears) = (false, self.rng.bool());
        match self.rng.u32(0..6) {
            0 => {
                let to = others.get(self.rng.index(0..others.len().max(1))).copied();
                self.perform(world, Action::Transfer { at, to })?;
                // The other node is told to campaign, but the leader doesn't learn the result.
                (speaks, hears) = (true, false);
            }
            // An order to campaign may arrive long after the transfer has failed.
            1 | 2 => self.echo(world),
            _ => {}
        }
        for &other in &others {
            if !speaks {
                self.links.cut(at, other);
            }
            if !hears {
                self.links.cut(other, at);
            }
        }
        let timeout = world.nodes[at].election_timeout();
        let is_changing = lags_change(world, at);
        for other in others {
            let follows = world.nodes[other].raw.as_ref().is_some_and(|raw| raw.leader().is_some());
            match self.rng.u32(0..6) {
                _ if is_changing && follows && self.plan.has(Fault::Wiped) => {
                    let is_wiped = self.wipe(world, other)?;
                    if is_wiped {
                        self.start(world, other)?;
                    }
                }
                0 | 1 => {
                    self.perform(world, Action::Crash { at: other, keep: usize::MAX, torn: false })?;
                    let soon = self.rng.u64(1_000..50_000);
                    self.schedule(world.now + soon, Due::Start(other));
                }
                2 => self.perform(world, Action::Forget(other))?,
                _ => {}
            }
            if is_changing {
                self.schedule(world.now + 20_000, Due::Campaign(other));
            }
            for _ in 0..CAMPAIGNS {
                let after = self.rng.u64(0..timeout * 3 / 2);
                self.schedule(world.now + after, Due::Campaign(other));
            }
        }
        Ok(())
    }
}

/// Returns whether other nodes have applied a membership change before this one.
fn lags_change<P: Parts>(world: &World<P>, at: usize) -> bool {
    world.oracle.changed_at() > world.nodes[at].machine.index()
}

/// How often each node campaigns in a race.
const CAMPAIGNS: usize = 8;
