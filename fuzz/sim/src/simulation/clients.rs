//! Draws the actions of the clients and of the cluster's operator.

use raft_core::{ConfChangeKind, ConfChangeTransition};

use super::action::{Action, Change, Limits};
use super::driver::{Driver, Due};
use super::trigger::Trigger;
use super::world::World;
use crate::members::Set;
use crate::oracle::Request;
use crate::parts::Parts;
use crate::random::AnyIndex;
use crate::violation::Check;

impl Driver {
    /// Performs a client's next action.
    pub(super) fn client<P: Parts>(&mut self, world: &mut World<P>, client: usize) -> Check {
        if !self.chaos {
            return Ok(());
        }
        let think = self.rng.u64(self.plan.think.0..self.plan.think.1);
        self.schedule(world.now + think, Due::Client(client));
        let (until, tries) = self.patience[client];
        let action = match world.oracle.clients.request(client) {
            Some(_) if world.now < until => return Ok(()),
            // Send the same commands to another node. They must take effect only once.
            Some((Request::Write { first, count }, _)) if tries < 3 => {
                Action::Write { at: self.any_node(world), client, first, count, padding: 0 }
            }
            Some(_) => {
                self.patience[client].1 = 0;
                return self.perform(world, Action::GiveUp(client));
            }
            None if self.rng.u32(0..100) < 60 => {
                let first = world.oracle.clients.next_command(client);
                let count = if self.rng.bool() { 1 } else { self.rng.u32(2..=5) };
                let padding = [12, 12, 0, 300][self.rng.index(0..4)];
                Action::Write { at: self.any_node(world), client, first, count, padding }
            }
            None => {
                let lease = self.plan.leases && self.rng.bool();
                Action::Read { at: self.any_node(world), client, lease }
            }
        };
        self.patience[client] = (world.now + self.rng.u64(300_000..3_000_000), tries + 1);
        if let Some(at) = action.node() {
            self.keep_busy(world, at, 8)?;
        }
        self.perform(world, action)?;
        if world.oracle.clients.request(client).is_none() {
            self.patience[client].1 = 0;
        }
        Ok(())
    }

    /// Draws a node for a request: the leader in most cases.
    fn any_node<P: Parts>(&mut self, world: &World<P>) -> usize {
        if self.rng.bool()
            && let Some(leader) = world.leader()
        {
            return leader;
        }
        self.rng.index(0..world.nodes.len())
    }

    /// Performs the operator's next action.
    pub(super) fn operator<P: Parts>(&mut self, world: &mut World<P>) -> Check {
        if !self.chaos {
            return Ok(());
        }
        let after = self.rng.u64(self.plan.operator.0..self.plan.operator.1);
        self.schedule(world.now + after, Due::Operator);
        if self.plan.ends_in_change(world.now) {
            self.arm(Trigger::FadeAfterChange);
        }
        let at = self.any_node(world);
        let other = self.rng.index(0..world.nodes.len());
        let action = match self.rng.u32(0..22) {
            8 if self.plan.changes && other != at => {
                let changes = [self.any_change(world), self.any_change(world)];
                let ahead = self.rng.u32(0..4);
                Action::Changes { at, from: other, ahead, changes }
            }
            0..9 if self.plan.changes => {
                let change = self.any_change(world);
                Action::Change { at, change, old_format: self.rng.u32(0..4) == 0 }
            }
            9..13 if self.plan.changes => {
                let to = if self.rng.u32(0..4) == 0 { None } else { Some(other) };
                Action::Transfer { at, to }
            }
            13..17 if self.plan.pauses => {
                Action::Pause { at, peer: other, is_paused: self.rng.u32(0..3) > 0 }
            }
            13 => Action::Forget(at),
            14 => Action::Ping(at),
            15 => Action::Unreachable { at, peer: other },
            16 => Action::Report { at, peer: other, finished: self.rng.bool() },
            17 => Action::Reconfigure { at, limits: self.any_limits() },
            18 => Action::Window { at, peer: other, messages: self.rng.u32(1..20) },
            20 => Action::Shrink(at),
            21 => Action::Compact(at),
            19 if self.plan.groups => {
                let second = if self.rng.bool() { Some(self.rng.u16(..)) } else { None };
                Action::Groups { at, second }
            }
            19 if self.plan.changes && other != at => Action::Committed { at: other, peer: at },
            _ => Action::Campaign(self.rng.index(0..world.nodes.len())),
        };
        self.perform(world, action)
    }

    /// Draws new limits for a running node.
    pub(super) fn any_limits(&mut self) -> Limits {
        let message = [0, 100, 4_000, 1 << 20][self.rng.index(0..4)];
        // With tiny messages, a network that reorders would make the peer reject a long pipeline again and
        // again.
        let windows = if message < 1_000 { 3 } else { 4 };
        Limits {
            message,
            inflight: [1, 2, 16, 256][self.rng.index(0..windows)],
            inflight_bytes: [1, 1_000, 1 << 30][self.rng.index(0..3)],
            committed: [1, 200, 1 << 30][self.rng.index(0..3)],
            uncommitted: [1, 2_000, 1 << 30][self.rng.index(0..3)],
            priority: if self.rng.u32(0..8) == 0 { 1 } else { 0 },
        }
    }

    /// Draws a membership change, and whether the nodes cancel it.
    pub(super) fn any_change<P: Parts>(&mut self, world: &World<P>) -> Change {
        let change = self.any_steps(world);
        let is_cancelled = self.rng.u32(0..3) == 0 && self.plan.cancels && change != Change::LEAVE;
        Change { is_cancelled, ..change }
    }

    /// Draws a membership change of one or more nodes, sensible or not. A change that leaves no voters is
    /// rejected when it is applied. While a disk is corrupt, most changes remove its node.
    fn any_steps<P: Parts>(&mut self, world: &World<P>) -> Change {
        let members = world.oracle.newest_members();
        let corrupt = world.nodes.iter().find(|node| node.corrupt && members.contains(node.id));
        if let Some(corrupt) = corrupt.filter(|_| self.rng.u32(0..4) > 0) {
            let joint = members.is_joint();
            return if joint { Change::LEAVE } else { Change::of(ConfChangeKind::Remove, corrupt.id) };
        }
        if let Some(wanted) = self.plan.wanted_voters.filter(|_| self.rng.u32(0..8) > 0) {
            return self.any_orderly_change(world, wanted);
        }
        if self.rng.u32(0..4) == 0 {
            return Change::LEAVE;
        }
        if self.rng.u32(0..8) == 0 {
            return self.any_renewal(world);
        }
        let count = if self.rng.bool() { 1 } else { self.rng.index(0..=4) };
        let transition = match self.rng.u32(0..6) {
            0..4 => ConfChangeTransition::Auto,
            4 => ConfChangeTransition::JointImplicit,
            _ => ConfChangeTransition::JointExplicit,
        };
        let mut steps = [None; 4];
        for step in steps.iter_mut().take(count) {
            let id = world.nodes[self.rng.index(0..world.nodes.len())].id;
            let kind = match self.rng.u32(0..10) {
                0..4 => ConfChangeKind::AddVoter,
                4..7 => ConfChangeKind::Remove,
                7..9 => ConfChangeKind::AddLearner,
                _ => ConfChangeKind::Update,
            };
            *step = Some((kind, id));
        }
        Change { transition, steps, is_cancelled: false }
    }

    /// Draws a change as the guide advises: it adds a learner, promotes one, replaces a voter by one, or
    /// removes a voter if there are more than `wanted`.
    pub(super) fn any_orderly_change<P: Parts>(&mut self, world: &World<P>, wanted: u32) -> Change {
        let members = world.oracle.newest_members();
        let mut any_of = |set: Set| set.iter().nth(self.rng.index(0..set.len().max(1) as usize));
        let stranger = any_of(world.nodes_that(|node| !members.contains(node.id)));
        let (learner, voter) = (any_of(members.learners), any_of(members.voters));
        match (learner, stranger, voter) {
            _ if members.is_joint() => Change::LEAVE,
            (_, _, Some(voter)) if members.voters.len() > wanted => Change::of(ConfChangeKind::Remove, voter),
            (Some(learner), _, Some(voter)) if self.rng.u32(0..4) == 0 => {
                let (add, remove) = ((ConfChangeKind::AddVoter, learner), (ConfChangeKind::Remove, voter));
                Change {
                    transition: ConfChangeTransition::Auto,
                    steps: [Some(add), Some(remove), None, None],
                    is_cancelled: false,
                }
            }
            (Some(learner), _, _) => Change::of(ConfChangeKind::AddVoter, learner),
            (None, Some(stranger), _) => Change::of(ConfChangeKind::AddLearner, stranger),
            (None, None, _) => Change::LEAVE,
        }
    }

    /// Draws a change that removes a node and adds it again, as after replacing its disk. Prefers learners.
    fn any_renewal<P: Parts>(&mut self, world: &World<P>) -> Change {
        let members = world.oracle.newest_members();
        let learners: Vec<_> = members.learners.iter().collect();
        let id = match learners.as_slice() {
            [] => world.nodes[self.rng.index(0..world.nodes.len())].id,
            some => some[self.rng.index(0..some.len())],
        };
        let again = if self.rng.bool() { ConfChangeKind::AddLearner } else { ConfChangeKind::AddVoter };
        Change {
            transition: ConfChangeTransition::Auto,
            steps: [Some((ConfChangeKind::Remove, id)), Some((again, id)), None, None],
            is_cancelled: false,
        }
    }
}
