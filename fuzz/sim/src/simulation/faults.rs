//! Draws the faults of a run.

use super::action::Action;
use super::driver::{Driver, Due};
use super::fault::Fault;
use super::trigger::Trigger;
use super::world::World;
use crate::cluster::{CrashPoint, Occasion};
use crate::coverage::Mark;
use crate::disk::ReadFault;
use crate::members::Set;
use crate::network::NetworkConditions;
use crate::parts::Parts;
use crate::random::AnyIndex;
use crate::violation::Check;

impl Driver {
    /// Draws the next fault, or the repair of the links.
    pub(super) fn fault<P: Parts>(&mut self, world: &mut World<P>) -> Check {
        if !self.chaos {
            return Ok(());
        }
        let after = self.rng.u64(self.plan.fault.0..self.plan.fault.1);
        self.schedule(world.now + after, Due::Fault);
        if world.now < self.no_faults_until {
            return Ok(());
        }
        let may_become_pair = self.plan.changes && world.oracle.newest_members().voters.len() == 3;
        if self.plan.leases && may_become_pair && self.rng.bool() {
            return self.fault_of(world, Fault::LeaseRace);
        }
        if self.plan.loses_disks && self.rng.u32(0..3) > 0 {
            self.links.mend();
            return self.fault_of(world, Fault::Wiped);
        }
        if self.plan.leases && self.rng.u32(0..4) == 0 {
            return self.fault_of(world, Fault::LeaseRace);
        }
        let fault = match self.rng.u32(0..32) {
            0..8 if self.plan.has(Fault::Lie) => Fault::Lie,
            0..8 => Fault::Crash,
            8 => Fault::Outage,
            9..11 => Fault::Mend,
            11..13 => Fault::CutOff,
            13 | 26 | 27 => Fault::Partition,
            14 => Fault::NetworkConditions,
            15..17 => Fault::Reads,
            17 | 31 => Fault::Stuck,
            18 | 28 => Fault::Pause,
            19 => Fault::CorruptDisk,
            20 => Fault::Echo,
            21 | 22 => Fault::Rivals,
            23 => Fault::Stranded,
            24 | 25 => Fault::Wiped,
            _ => Fault::Damage,
        };
        self.fault_of(world, fault)
    }

    /// Causes a fault on a random node, unless this run has no such faults.
    fn fault_of<P: Parts>(&mut self, world: &mut World<P>, fault: Fault) -> Check {
        if !self.plan.has(fault) {
            return Ok(());
        }
        let at = self.rng.index(0..world.nodes.len());
        if self.inflict(world, fault, at)? {
            world.report.faults[fault as usize] += 1;
        }
        Ok(())
    }

    /// Causes a fault. Returns whether it had any effect.
    fn inflict<P: Parts>(&mut self, world: &mut World<P>, fault: Fault, at: usize) -> Check<bool> {
        let all = 0..world.nodes.len();
        match fault {
            Fault::Crash if self.rng.u32(0..32) == 0 => self.arm(Trigger::StopAfterAcknowledgement),
            Fault::Crash => return self.crash_node(world, at),
            Fault::Outage => {
                for at in all {
                    if self.rng.bool() {
                        self.crash_node(world, at)?;
                    }
                }
            }
            Fault::Mend => self.links.mend(),
            Fault::CutOff => {
                let (inward, outward) = [(true, true), (true, false), (false, true)][self.rng.index(0..3)];
                world.coverage.hit_if(inward != outward, Mark::CutOff);
                // Sometimes one other node can still communicate with it.
                let spared = if self.rng.u32(0..3) == 0 { Some(self.rng.index(all.clone())) } else { None };
                for other in all.filter(|other| *other != at && Some(*other) != spared) {
                    if inward {
                        self.links.cut(other, at);
                    }
                    if outward {
                        self.links.cut(at, other);
                    }
                }
            }
            Fault::Partition if self.rng.bool() => self.hold_any(world, at),
            Fault::Partition if self.plan.changes && self.rng.u32(0..3) == 0 => {
                self.arm(Trigger::FadeAfterChange)
            }
            Fault::Partition => {
                for from in all.clone() {
                    for to in all.clone() {
                        if self.rng.u32(0..4) == 0 {
                            self.links.cut(from, to);
                        }
                    }
                }
            }
            Fault::NetworkConditions => self.conditions = NetworkConditions::any(&mut self.rng),
            Fault::Reads => {
                let fault = if self.rng.bool() { ReadFault::Fetching } else { ReadFault::Error };
                let count = self.rng.u32(1..5);
                self.perform(world, Action::FailReads { at, count, fault })?;
            }
            Fault::Stuck if self.rng.bool() => {
                for at in all {
                    let micros = self.rng.u64(0..8_000_000).saturating_sub(3_000_000);
                    self.stick_machine(world, at, micros);
                }
            }
            Fault::Stuck => {
                world.coverage.hit(Mark::DiskStuck);
                let micros = self.rng.u64(100_000..5_000_000);
                self.stick(world, at, micros);
            }
            Fault::Pause if !self.may_disturb_clocks() => return Ok(false),
            Fault::Pause => {
                let micros = self.rng.u64(100_000..5_000_000);
                if self.rng.bool() {
                    // Replies that wait for a paused leader may commit entries after its term has ended.
                    let at = world.leader().filter(|_| self.rng.bool()).unwrap_or(at);
                    self.perform(world, Action::Propose { at, count: 1, bytes: 1 })?;
                    self.arm(Trigger::StallAfterElection);
                    world.coverage.hit(Mark::Paused);
                    self.pause(world, at, micros);
                } else {
                    // The clock runs ten times too fast, too slowly, or not at all, while the node works.
                    let tick_every = [10_000, 40_000, 400_000, 2 * micros][self.rng.index(0..4)];
                    self.skew(world, at, 2 * micros, tick_every);
                }
            }
            Fault::Echo => {
                world.coverage.hit(Mark::Echo);
                self.echo(world);
            }
            Fault::Rivals => self.rivals(world, at)?,
            Fault::Stranded => return self.strand(world),
            Fault::Damage => return self.damage(world, at),
            Fault::LeaseRace => return self.begin_lease_race(world),
            Fault::Lie => {
                self.perform(world, Action::Crash { at, keep: usize::MAX, torn: false })?;
                self.perform(world, Action::LoseVote(at))?;
                let after = self.rng.u64(10_000..200_000);
                self.schedule(world.now + after, Due::Start(at));
            }
            Fault::Wiped => return self.lose_disks(world, at),
            Fault::CorruptDisk => {
                // The node stays down until the others have removed it.
                let id = world.nodes[at].id;
                let is_member = world.oracle.newest_members().contains(id);
                if !self.plan.changes || !is_member || !world.can_spare(Set::EMPTY.with(id)) {
                    return Ok(false);
                }
                self.perform(world, Action::CorruptDisk(at))?;
                self.schedule(world.now + 1_000_000, Due::Start(at));
            }
        }
        Ok(true)
    }

    /// Wipes one disk or as many as possible, now or when a node has just made a promise.
    fn lose_disks<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check<bool> {
        match self.rng.u32(0..8) {
            0 => return self.wipe(world, at),
            1 | 2 => return self.wipe_many(world, at),
            3 | 4 => self.arm(Trigger::WipeAfterAcknowledgement),
            _ => {
                self.arm(Trigger::WipeAfterVote);
                match world.leader().filter(|_| self.plan.changes) {
                    Some(leader) => self.perform(world, Action::Transfer { at: leader, to: Some(at) })?,
                    None => self.perform(world, Action::Campaign(at))?,
                }
            }
        }
        Ok(true)
    }

    /// Makes two nodes campaign repeatedly, so that answers may arrive after the campaign that asked for
    /// them.
    fn rivals<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check {
        world.coverage.hit(Mark::Rivals);
        let spread = 4 * self.conditions.max_delay;
        for at in [at, self.rng.index(0..world.nodes.len())] {
            for _ in 0..self.rng.u32(1..4) {
                let after = self.rng.u64(0..spread);
                self.schedule(world.now + after, Due::Campaign(at));
            }
            if self.rng.bool() {
                let ticks = self.rng.u32(1..4);
                self.perform(world, Action::SetElectionTimeout { at, ticks })?;
            }
        }
        if self.rng.bool() && self.plan.has(Fault::Echo) {
            self.echo(world);
        }
        Ok(())
    }

    /// Cuts off the leader, whose disk stays stuck until after it is connected again. Meanwhile it accepts
    /// proposals that its successor doesn't know.
    fn strand<P: Parts>(&mut self, world: &mut World<P>) -> Check<bool> {
        let Some(at) = world.leader() else { return Ok(false) };
        let away = self.rng.u64(1_000_000..6_000_000);
        let stuck = away + self.rng.u64(0..1_000_000);
        self.stick(world, at, stuck);
        (0..world.nodes.len()).filter(|other| *other != at).for_each(|other| {
            self.links.cut(at, other);
            self.links.cut(other, at);
        });
        for _ in 0..self.rng.u32(1..4) {
            let count = self.rng.u32(1..20);
            self.perform(world, Action::Propose { at, count, bytes: 1 })?;
            if self.plan.changes && self.rng.bool() {
                let change = self.any_change(world);
                self.perform(world, Action::Change { at, change, old_format: false })?;
            }
        }
        self.schedule(world.now + away, Due::Rescue(at));
        Ok(true)
    }

    /// Connects a leader again that was cut off, and compacts its successor's log.
    pub(super) fn rescue<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check {
        self.links.mend();
        if let Some(leader) = world.leader().filter(|leader| *leader != at) {
            world.coverage.hit(Mark::Stranded);
            self.perform(world, Action::Compact(leader))?;
        }
        Ok(())
    }

    /// Damages a node's state machine. Sometimes the node then withdraws its request for a snapshot, or
    /// crashes. Only one state machine is damaged at a time, because its node doesn't campaign until it has a
    /// snapshot.
    pub(super) fn damage<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check<bool> {
        if world.nodes.iter().any(|node| node.damaged) {
            return Ok(false);
        }
        self.perform(world, Action::Damage(at))?;
        let (soon, incarnation) = (world.now + self.rng.u64(10_000..1_000_000), world.nodes[at].incarnation);
        match self.rng.u32(0..4) {
            0 => self.schedule(soon, Due::Withdraw(at, incarnation)),
            1 => return self.crash_node(world, at),
            _ => {}
        }
        Ok(world.nodes[at].damaged)
    }

    /// Crashes a node in the middle of its oldest pending write.
    pub(super) fn tear<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check {
        self.perform(world, Action::Crash { at, keep: 0, torn: true })?;
        let after = self.rng.u64(10_000..500_000);
        self.schedule(world.now + after, Due::Start(at));
        Ok(())
    }

    /// Draws the kinds of write during which a node that writes in steps will crash. The rare kinds are drawn
    /// most often.
    pub(super) fn set_tears<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check {
        if !(self.chaos && self.plan.has(Fault::Crash) && world.nodes[at].writes_in_steps) {
            return Ok(());
        }
        for &(occasion, _) in Occasion::ALL {
            let one_in = match occasion {
                Occasion::Replacement | Occasion::TwoChanges => 2,
                Occasion::NewTerm | Occasion::Standing | Occasion::Snapshot => 4,
                Occasion::Any | Occasion::Change => 8,
            };
            if self.rng.u32(0..one_in) == 0 {
                let cut = self.rng.index(0..1024);
                self.perform(world, Action::SetTear { at, occasion, cut })?;
            }
        }
        Ok(())
    }

    fn crash_node<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check<bool> {
        let node = &world.nodes[at];
        if node.raw.is_none() || node.crash_point.is_some() {
            return Ok(false);
        }
        let action = if node.is_async() || self.rng.u32(0..3) == 0 {
            let keep = self.rng.index(0..=node.disk.queued());
            Action::Crash { at, keep, torn: self.rng.bool() }
        } else {
            let point = CrashPoint::ALL[self.rng.index(0..CrashPoint::ALL.len())];
            Action::SetCrashPoint { at, point }
        };
        self.perform(world, action)?;
        let after = self.rng.u64(10_000..self.plan.down);
        self.schedule(world.now + after, Due::Start(at));
        Ok(true)
    }
}
