//! Faults that wait for an event, because they matter most just after it: a node loses its disk when it has
//! voted, or a leader's links fail when it has sent a membership change. The seed decides the details.

use super::action::{Action, MessageId};
use super::delays::{ALL, Hold, of_kind, only};
use super::driver::{Driver, Due};
use super::fault::Fault;
use super::trigger::Trigger;
use super::world::World;
use crate::members::Members;
use crate::network::Kind;
use crate::parts::Parts;
use crate::random::AnyIndex;
use crate::violation::Check;

/// How many more appends pass on a failing link, and whether heartbeats do. Most peers get either the commit
/// index or more entries.
const FATES: [(u32, bool); 8] =
    [(1, true), (1, true), (1, true), (2, false), (2, false), (2, false), (1, false), (2, true)];

impl Driver {
    /// Lets a fault wait for its event.
    pub(super) fn arm(&mut self, trigger: Trigger) {
        if !self.armed.contains(&trigger) {
            self.armed.push(trigger);
        }
    }

    /// Causes the fault of a trigger. Its event was a message from node `from` to node `to`.
    pub(super) fn trip<P: Parts>(
        &mut self,
        world: &mut World<P>,
        trigger: Trigger,
        from: usize,
        to: usize,
    ) -> Check {
        match trigger {
            Trigger::WipeAfterVote => {
                if self.wipe(world, from)? {
                    self.hinder_others(world, from);
                    self.hinder_candidate(world, to);
                }
            }
            Trigger::WipeAfterAcknowledgement => {
                if self.wipe(world, from)? {
                    self.hinder_others(world, from);
                }
            }
            Trigger::StopAfterAcknowledgement => {
                self.perform(world, Action::Crash { at: from, keep: usize::MAX, torn: false })?;
                let after = self.rng.u64(10_000_000..45_000_000);
                self.schedule(world.now + after, Due::Return(from));
            }
            Trigger::StallAfterElection => {
                let until = self.any_end(world.now);
                self.hold(Hold::new(ALL, only(from), of_kind(Kind::AppendReply), until));
            }
            Trigger::FadeAfterChange => self.fade(world, from)?,
            Trigger::EndAfterFirstEntry | Trigger::EndAfterWrite => self.schedule(world.now, Due::End),
        }
        Ok(())
    }

    /// Starts a node that was down for long. Often it campaigns at once, and others have just lost their
    /// disks: their votes are the ones that an outdated node can get.
    pub(super) fn bring_back<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check {
        if self.plan.has(Fault::Wiped) && self.rng.u32(0..4) > 0 {
            self.wipe_many(world, 0)?;
            for _ in 0..3 {
                let after = self.rng.u64(0..1_000_000);
                self.schedule(world.now + after, Due::Campaign(at));
            }
        }
        self.start(world, at)
    }

    /// Wipes the disks of as many running nodes as the plan allows, from node `first` on. Returns whether it
    /// wiped any.
    pub(super) fn wipe_many<P: Parts>(&mut self, world: &mut World<P>, first: usize) -> Check<bool> {
        let (count, mut any) = (world.nodes.len(), false);
        for at in (first..first + count).map(|at| at % count) {
            any |= world.nodes[at].raw.is_some() && self.wipe(world, at)?;
        }
        Ok(any)
    }

    /// Wipes a node's disk if the plan allows it. Returns whether it did. The node often starts again at
    /// once, and then meets old messages instead of some new ones.
    pub(super) fn wipe<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check<bool> {
        // A cluster that can't make progress any more tests little in the rest of its run.
        let others = world.nodes_that(|node| node.remembers()).without(world.nodes[at].id);
        let is_reckless = world.now >= self.plan.reckless_from && self.rng.bool();
        if !is_reckless && !world.recovers_with(others) {
            return Ok(false);
        }
        let (disks, as_founder) = (world.nodes[at].disks, self.plan.refounds && self.rng.bool());
        self.perform(world, Action::Wipe { at, as_founder })?;
        if world.nodes[at].disks == disks {
            return Ok(false);
        }
        let longest = [10_000, 10_000, 500_000, self.plan.down][self.rng.index(0..4)];
        let start = world.now + self.rng.u64(0..longest);
        self.schedule(start, Due::Start(at));
        if world.now < self.no_faults_until {
            return Ok(true);
        }
        if self.plan.has(Fault::Echo) && self.rng.u32(0..4) > 0 {
            self.echo_around(at, start);
        }
        if self.rng.bool() {
            let (kinds, until) = (self.rng.u16(..) & self.rng.u16(..), self.any_end(start));
            self.hold(Hold::new(ALL, only(at), kinds, until));
        }
        if self.rng.u32(0..4) == 0 {
            let (kinds, until) = (self.rng.u16(..) & self.rng.u16(..), self.any_end(start));
            self.hold(Hold::new(only(at), ALL, kinds, until));
        }
        Ok(true)
    }

    /// Often holds back the entries for some or all nodes other than `at`. They still confirm their leader.
    fn hinder_others<P: Parts>(&mut self, world: &World<P>, at: usize) {
        let some = self.rng.u16(..);
        let to = [0, some, some & self.rng.u16(..), ALL][self.rng.index(0..4)] & !only(at);
        let until = self.any_end(world.now + 1_000_000);
        self.hold(Hold::new(ALL, to, of_kind(Kind::Append), until));
    }

    /// Keeps a campaign open for a long time. The candidate's messages are held back. It is paused, or loses
    /// its disk too.
    fn hinder_candidate<P: Parts>(&mut self, world: &World<P>, at: usize) {
        let until = self.any_end(world.now);
        if self.rng.u32(0..3) > 0 {
            self.hold(Hold::new(only(at), ALL, ALL, until));
            if self.may_disturb_clocks() {
                self.pause(world, at, until - world.now);
            }
            return;
        }
        // No other node learns of its term, so it may campaign in that term again.
        self.suspend_faults(until + 4_000_000);
        let lost_at = world.now + self.rng.u64(0..self.conditions.max_delay);
        let sent = Hold::new(only(at), ALL, ALL, lost_at + self.conditions.max_delay);
        self.hold(sent.released_at(until + 5_000_000));
        self.schedule(lost_at, Due::Wipe(at));
        for _ in 0..3 {
            let (rival, when) = (self.rng.index(0..world.nodes.len()), self.any_end(until));
            self.schedule(when, Due::Campaign(at));
            self.schedule(when, Due::Campaign(rival));
            if self.plan.has(Fault::Echo) {
                let is_vote = |id: MessageId| (id.to, id.kind) == (at, Kind::VoteReply);
                self.repeat(16, is_vote, when, 4 * self.conditions.max_delay);
            }
        }
    }

    /// Lets a leader's links fail after a few more appends each, while it takes proposals. Heartbeats still
    /// pass on some links. The nodes then differ in their logs and in their commit indexes.
    fn fade<P: Parts>(&mut self, world: &mut World<P>, at: usize) -> Check {
        let Some(raw) = &world.nodes[at].raw else { return Ok(()) };
        let members = Members::of(raw.membership());
        let until = self.any_end(world.now + 1_000_000);
        // Voters mostly share one fate and the other nodes another, because a quorum must agree for much to
        // happen.
        let fates = [(); 2].map(|()| FATES[self.rng.index(0..FATES.len())]);
        self.links.mend();
        for to in 0..world.nodes.len() {
            let is_exception = self.rng.u32(0..8) == 0;
            let (appends, heartbeats) =
                fates[usize::from(members.is_voter(world.nodes[to].id) != is_exception)];
            self.hold(Hold::new(only(at), only(to), of_kind(Kind::Append), until).after(appends));
            if !heartbeats {
                self.hold(Hold::new(only(at), only(to), of_kind(Kind::Heartbeat), until));
            }
        }
        self.perform(world, Action::Propose { at, count: 1, bytes: 0 })?;
        if self.plan.ends_in_change(world.now) {
            let after = self.rng.u64(0..1_000_000);
            self.schedule(world.now + after, Due::End);
        }
        Ok(())
    }

    /// Holds back some types of messages from or to a node.
    pub(super) fn hold_any<P: Parts>(&mut self, world: &World<P>, at: usize) {
        let others = if self.rng.bool() { ALL } else { self.rng.u16(..) };
        let (from, to) = if self.rng.bool() { (only(at), others) } else { (others, only(at)) };
        let kinds = if self.rng.bool() { ALL } else { self.rng.u16(..) };
        let until = self.any_end(world.now);
        self.hold(Hold::new(from, to, kinds, until));
    }

    /// Starts a hold, unless this run has no partitions.
    fn hold(&mut self, hold: Hold) {
        if self.plan.has(Fault::Partition) {
            self.holds.add(hold);
        }
    }

    /// Draws the end of a fault that lasts for up to a few election timeouts.
    fn any_end(&mut self, start: u64) -> u64 {
        start + self.rng.u64(300_000..4_000_000)
    }
}
