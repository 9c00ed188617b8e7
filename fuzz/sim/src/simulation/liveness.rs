//! Checks liveness: what must happen after all faults are repaired (`LeaderElected`, `Convergence`,
//! `LeaderStability`, `DataLoss`).

use bytes::Bytes;
use fastrand::Rng;
use raft_core::{ConfChangeKind, ConfChangeProposal, NodeId, PeerState, RoleKind, Standing, Status};

use super::action::{Action, Change};
use super::driver::{Driver, Due};
use super::fault::Fault;
use super::trail::describe_cluster;
use super::world::World;
use crate::cluster::Node;
use crate::disk::ReadFault;
use crate::invariant::Invariant;
use crate::members::{Members, Set};
use crate::parts::Parts;
use crate::random::AnyIndex;
use crate::violation::{Check, broken};

/// The number of election timeouts within which the cluster must settle.
const PATIENCE: u64 = 60;

/// The number of election timeouts during which the leader must then not change.
const STABLE: u64 = 5;

impl Driver {
    /// Ends the random faults. The random numbers from here on don't depend on those drawn before.
    pub(super) fn heal<P: Parts>(&mut self, world: &mut World<P>, seed: u64) -> Check {
        self.rng = Rng::with_seed(seed);
        world.perform(Action::Heal, &mut None)?;
        world.sent.clear();
        self.calm(world, election_timeout(world));
        world.oracle.clients.give_up_all();
        // Decide about corrupt disks after the other nodes are running. Only then is it clear whether they
        // can do without those disks.
        let (corrupt, sound) = (0..world.nodes.len()).partition::<Vec<_>, _>(|at| world.nodes[*at].corrupt);
        for at in sound.into_iter().chain(corrupt) {
            world.nodes[at].crash_point = None;
            world.nodes[at].disk.fail_reads(0, ReadFault::Fetching);
            if world.nodes[at].corrupt && !world.can_spare(Set::EMPTY) {
                // The node can't be removed, so its disk must become readable again.
                self.perform(world, Action::Repair(at))?;
            }
            self.perform(world, Action::Groups { at, second: None })?;
            for peer in 0..world.nodes.len() {
                if world.nodes[at].paused.contains(world.nodes[peer].id) {
                    self.perform(world, Action::Pause { at, peer, is_paused: false })?;
                }
            }
            let ticks = world.nodes[at].options.config.election_ticks + self.rng.u32(0..5);
            self.perform(world, Action::SetElectionTimeout { at, ticks })?;
            if world.nodes[at].raw.is_some() {
                // The node's scheduled ticks were dropped.
                self.start_clock(world, at);
            } else {
                self.start(world, at)?;
            }
        }
        if self.plan.reports {
            self.report_snapshots(world);
        }
        Ok(())
    }

    /// Reports the snapshots that were in flight as failed.
    fn report_snapshots<P: Parts>(&mut self, world: &World<P>) {
        for (at, node) in world.nodes.iter().enumerate() {
            let Some(raw) = &node.raw else { continue };
            for peer in raw.inspect().progress() {
                let Some(to) = world.nodes.iter().position(|node| node.id == peer.id) else { continue };
                if !matches!(peer.state, PeerState::Snapshot { .. }) && !world.nodes[to].damaged {
                    continue;
                }
                self.schedule(world.now + 10_000, Due::Report { at, peer: to, finished: false });
            }
        }
    }

    /// Checks that a bare majority makes progress right after the faults, and that the repaired cluster
    /// settles. Then checks another majority of the idle cluster, often right after a membership change.
    pub(super) fn check_liveness<P: Parts>(&mut self, world: &mut World<P>) -> Check {
        let (election, healed) = (election_timeout(world), world.now);
        if self.plan.has(Fault::Crash) && self.rng.u32(0..4) == 0 {
            self.check_outage(world, election, Set::EMPTY)?;
        }
        self.cut_power(world)?;
        self.check_majority(world, election)?;
        // The last lingering message arrives meanwhile.
        self.run_until(world, world.now.max(healed + election) + election / 4)?;
        if !world.can_spare(Set::EMPTY) {
            for at in 0..world.nodes.len() {
                world.nodes[at].corrupt = false;
                self.start(world, at)?;
            }
        }
        if !world.must_progress() {
            // Too few voters have full standing. Safety must hold anyway, and more may regain it.
            self.run_until(world, world.now + STABLE * election)?;
            if !world.must_progress() {
                return Ok(());
            }
        }
        self.check_repaired(world, election)?;
        // Large clusters are rare, and only they can leave many voters behind.
        let is_large = world.oracle.newest_members().voters.len() >= 7;
        if self.plan.has(Fault::Crash) && (is_large || self.rng.bool()) {
            self.check_hard_outage(world, election)?;
        }
        if let Some(at) = world.leader().filter(|_| self.plan.changes) {
            let wanted = self.rng.u32(1..=5);
            let change = self.any_orderly_change(world, wanted);
            self.perform(world, Action::Change { at, change, old_format: false })?;
            self.run_until(world, world.now + election)?;
        }
        if let Some(leader) =
            world.leader().filter(|_| self.plan.has(Fault::Crash) && self.rng.u32(0..3) == 0)
        {
            self.leave_behind(world, leader, election)?;
        }
        self.cut_power(world)?;
        self.check_majority(world, election)
    }

    /// Checks that the cluster settles: it has a leader, all logs are equal and nothing is pending. It must
    /// do so after the repair, after a proposal, with all nodes running, after a membership change and after
    /// a leadership transfer.
    fn check_repaired<P: Parts>(&mut self, world: &mut World<P>, election: u64) -> Check {
        for round in ["after the repair", "after a proposal"] {
            let leader = self.settle(world, election, round)?;
            self.propose(world, leader)?;
        }
        for at in 0..world.nodes.len() {
            if !self.is_retired(world, at) {
                self.start(world, at)?;
            }
        }
        let leader = self.settle(world, election, "with all nodes running")?;
        self.check_stability(world, election, leader)?;
        if self.plan.changes {
            self.check_change(world, election)?;
            self.check_readmission(world, election)?;
        }
        self.check_transfer(world, election)
    }

    fn propose<P: Parts>(&mut self, world: &mut World<P>, leader: usize) -> Check {
        let Some(raw) = &mut world.nodes[leader].raw else { return Ok(()) };
        if let Err(error) = raw.propose(Bytes::from_static(b"after")) {
            return broken(
                Invariant::Convergence,
                format!("a proposal is rejected by a settled cluster: {error}"),
            );
        }
        self.perform(world, Action::Ping(leader))
    }

    /// Waits until the cluster has settled. Returns the leader.
    fn settle<P: Parts>(&mut self, world: &mut World<P>, election: u64, when: &str) -> Check<usize> {
        let begun = world.now;
        loop {
            if let Some(leader) = settled(world) {
                let waited = (world.now - begun) / election;
                world.report.longest_wait = world.report.longest_wait.max(waited);
                return Ok(leader);
            }
            if world.now >= begun + PATIENCE * election {
                let invariant =
                    if world.leader().is_some() { Invariant::Convergence } else { Invariant::LeaderElected };
                return broken(
                    invariant,
                    format!(
                        "the cluster hasn't settled within {PATIENCE} election timeouts {when}, with {} reads pending: {}",
                        world.oracle.clients.pending_reads(),
                        describe_cluster(&world.nodes)
                    ),
                );
            }
            self.run_until(world, world.now + election)?;
            if world.leader().is_none() {
                self.do_without_snapshots(world)?;
            }
            if self.plan.changes {
                self.retire(world)?;
            }
        }
    }

    /// Withdraws all requests for snapshots when there is no leader, because a node that waits for a snapshot
    /// doesn't campaign.
    fn do_without_snapshots<P: Parts>(&mut self, world: &mut World<P>) -> Check {
        for at in 0..world.nodes.len() {
            if world.nodes[at].damaged {
                self.perform(world, Action::Withdraw(at))?;
            }
        }
        Ok(())
    }

    /// Checks that no other node takes over while a leader is active (`LeaderStability`).
    fn check_stability<P: Parts>(&mut self, world: &mut World<P>, election: u64, leader: usize) -> Check {
        let term = world.nodes[leader].raw.as_ref().map(|raw| raw.term());
        self.run_until(world, world.now + STABLE * election)?;
        let now = world.leader().map(|at| (at, world.nodes[at].raw.as_ref().map(|raw| raw.term())));
        if now != Some((leader, term)) {
            return broken(
                Invariant::LeaderStability,
                format!(
                    "node {} lost its leadership without a fault: {}",
                    world.nodes[leader].id,
                    describe_cluster(&world.nodes)
                ),
            );
        }
        Ok(())
    }

    /// Checks that a membership change is accepted and takes effect.
    fn check_change<P: Parts>(&mut self, world: &mut World<P>, election: u64) -> Check {
        // The operator removes these nodes as soon as it can, if need be during the check.
        let corrupt_members = |world: &World<P>| -> Set {
            let members = world.oracle.newest_members();
            let corrupt = world.nodes.iter().filter(|node| node.corrupt && members.contains(node.id));
            corrupt.map(|node| &node.id).collect()
        };
        for _ in 0..PATIENCE {
            if corrupt_members(world).is_empty() {
                break;
            }
            self.retire(world)?;
            self.run_until(world, world.now + election)?;
        }
        let corrupt = corrupt_members(world);
        let Some(leader) = settled(world) else { return Ok(()) };
        let members = world.oracle.newest_members();
        let stranger = world.nodes.iter().find(|node| node.raw.is_some() && !members.contains(node.id));
        let change = match stranger {
            _ if members.is_joint() => Change::LEAVE,
            Some(stranger) => Change::of(ConfChangeKind::AddLearner, stranger.id),
            None => Change::of(ConfChangeKind::AddVoter, world.nodes[leader].id),
        };
        let Some(raw) = &mut world.nodes[leader].raw else { return Ok(()) };
        match raw.propose_conf_change(change.to_v2()) {
            Ok(ConfChangeProposal::Appended { .. }) => {}
            other => {
                return broken(
                    Invariant::Convergence,
                    format!("a membership change is rejected by a settled cluster: {other:?}"),
                );
            }
        }
        self.perform(world, Action::Ping(leader))?;
        self.settle(world, election, "after a membership change")?;
        let others = |members: Members| corrupt.iter().fold(members, without);
        if members.after(&change.to_v2()).map(others) != Some(others(world.oracle.newest_members())) {
            return broken(
                Invariant::Convergence,
                format!("the change of {members} resulted in {}", world.oracle.newest_members()),
            );
        }
        Ok(())
    }

    /// Replaces a follower's disk. The leader must restore its log, also if the follower restarts, campaigns,
    /// or is removed and added again in the meantime.
    fn check_readmission<P: Parts>(&mut self, world: &mut World<P>, election: u64) -> Check {
        let Some(leader) = settled(world) else { return Ok(()) };
        let members = world.oracle.newest_members();
        let at = self.rng.index(0..world.nodes.len());
        let id = world.nodes[at].id;
        if at == leader
            || members.is_joint()
            || !members.voters.contains(id)
            || world.nodes[at].raw.is_none()
            || !world.can_spare(Set::EMPTY.with(id))
        {
            return Ok(());
        }
        // The snapshot that the follower is sent may then end before the last entry that it had acknowledged.
        for _ in 0..self.rng.u32(0..6) {
            self.propose(world, leader)?;
            self.settle(world, election, "before a disk is replaced")?;
        }
        let quorum_checked = world.nodes[at].options.config.check_quorum;
        let may_mislead = members.voters.len() > 3 && !quorum_checked && self.rng.bool();
        if !may_mislead || !self.mislead(world, (leader, at), election)? {
            let Some(leader) = world.leader().filter(|leader| *leader != at) else {
                // The node has been elected in the meantime.
                return Ok(());
            };
            self.empty_disk(world, at)?;
            if self.rng.bool() {
                // An append then tells the node the current term before a heartbeat reveals the loss.
                self.propose(world, leader)?;
            }
            self.run_until(world, world.now + election)?;
        }
        let lost = |world: &World<P>| {
            world.nodes[at].raw.as_ref().is_some_and(|raw| raw.status().basic.lost.is_some())
        };
        if self.rng.bool() {
            // The leader restores it by itself.
            return self.settle(world, election, "after a disk was replaced").map(|_| ());
        }
        if self.rng.bool() {
            self.perform(world, Action::Crash { at, keep: 0, torn: false })?;
            self.start(world, at)?;
        }
        self.perform(world, Action::Campaign(at))?;
        if self.rng.bool() {
            // Another node campaigns and asks for this node's vote, though this node has an active leader.
            let to = (0..world.nodes.len()).find(|to| {
                let node = &world.nodes[*to];
                *to != at && *to != leader && members.voters.contains(node.id) && node.raw.is_some()
            });
            if let Some(leader) = world.leader() {
                self.perform(world, Action::Transfer { at: leader, to })?;
            }
            self.run_until(world, world.now + election)?;
        }
        for kind in [ConfChangeKind::Remove, ConfChangeKind::AddLearner, ConfChangeKind::AddVoter] {
            // A change is rejected while another is in progress, and until a new leader has applied its first
            // entry. Without pre-vote, a removed node may also campaign, depose the leader and even win. So
            // try several times.
            for _ in 0..20 {
                if let Some(leader) = world.leader() {
                    let change = Change::of(kind, id);
                    self.perform(world, Action::Change { at: leader, change, old_format: false })?;
                }
                self.run_until(world, world.now + election)?;
                self.retire(world)?;
                let members = world.oracle.newest_members();
                let now = (members.voters.contains(id), members.learners.contains(id));
                if now == (kind == ConfChangeKind::AddVoter, kind == ConfChangeKind::AddLearner) {
                    break;
                }
            }
            if world.nodes[at].raw.is_none() {
                // `retire` has stopped it together with the other removed nodes.
                self.start(world, at)?;
            }
        }
        self.settle(world, election, "after a readmission")?;
        if lost(world) || !world.oracle.newest_members().voters.contains(id) {
            return broken(
                Invariant::DataLoss,
                format!(
                    "node {id} isn't a voter with full standing again: {}",
                    describe_cluster(&world.nodes)
                ),
            );
        }
        Ok(())
    }

    /// Lets a stale leader fill the replaced disk of node `at`, so that its entries take the place of those
    /// that the node had acknowledged to the current leader. Returns whether this succeeded.
    fn mislead<P: Parts>(
        &mut self,
        world: &mut World<P>,
        (leader, at): (usize, usize),
        election: u64,
    ) -> Check<bool> {
        // The node must be down during the transfer, so that the future stale leader doesn't rely on it.
        self.perform(world, Action::Crash { at, keep: 0, torn: false })?;
        self.perform(world, Action::Transfer { at: leader, to: None })?;
        self.run_until(world, world.now + election)?;
        let Some(stale) = world.leader() else { return self.reconnect(world, at, election) };
        let others = (0..world.nodes.len()).filter(|other| *other != stale);
        others.clone().for_each(|other| {
            self.links.cut(stale, other);
            self.links.cut(other, stale);
        });
        self.start(world, at)?;
        for _ in 0..8 {
            self.run_until(world, world.now + election)?;
        }
        let Some(now) = world.leader().filter(|now| *now != stale && *now != at) else {
            return self.reconnect(world, at, election);
        };
        for _ in 0..3 {
            if let Some(raw) = &mut world.nodes[stale].raw {
                // The core rejects the proposal if its limit allows no uncommitted entry.
                let _ = raw.propose(Bytes::from_static(b"stale"));
                self.perform(world, Action::Ping(stale))?;
            }
        }
        self.links.mend();
        let rest = others.filter(|other| *other != at);
        rest.for_each(|other| {
            for (from, to) in [(stale, other), (other, stale), (at, other), (other, at)] {
                self.links.cut(from, to);
            }
        });
        self.empty_disk(world, at)?;
        let forgets = self.rng.bool();
        if forgets {
            self.propose(world, now)?;
        }
        self.run_until(world, world.now + 2 * election)?;
        if forgets {
            // After the compaction the leader no longer knows the term of the entry that it relies on.
            self.perform(world, Action::Compact(now))?;
        }
        self.links.mend();
        self.run_until(world, world.now + election)?;
        Ok(true)
    }

    /// Connects and starts all nodes again because no stale leader could be set up.
    fn reconnect<P: Parts>(&mut self, world: &mut World<P>, at: usize, election: u64) -> Check<bool> {
        self.links.mend();
        self.start(world, at)?;
        self.settle(world, election, "after a leader was cut off").map(|_| false)
    }

    /// Checks that leadership can be transferred to an up-to-date voter within one election timeout. The
    /// first attempt may fail because a removed node campaigns at the same time.
    fn check_transfer<P: Parts>(&mut self, world: &mut World<P>, election: u64) -> Check {
        for _ in 0..2 {
            if self.transfer_once(world, election)? {
                return Ok(());
            }
        }
        broken(
            Invariant::Convergence,
            format!("leadership isn't transferred: {}", describe_cluster(&world.nodes)),
        )
    }

    /// Transfers leadership once, if there is a suitable voter. Returns whether it succeeded.
    fn transfer_once<P: Parts>(&mut self, world: &mut World<P>, election: u64) -> Check<bool> {
        let Some(leader) = settled(world) else { return Ok(true) };
        let members = world.oracle.newest_members();
        let Some(raw) = &world.nodes[leader].raw else { return Ok(true) };
        let fit = |(at, node): &(usize, &Node<P>)| {
            let last = raw.inspect().last_position();
            *at != leader
                && members.voters.contains(node.id)
                && node.raw.as_ref().is_some_and(|raw| {
                    raw.inspect().last_position() == last && raw.membership().contains(node.id)
                })
        };
        let Some((to, _)) = world.nodes.iter().enumerate().find(fit) else { return Ok(true) };
        // A voter with a higher priority may refuse to vote for the target.
        let priority =
            |at: usize| world.nodes[at].raw.as_ref().map_or(0, |raw| raw.inspect().config().priority);
        let highest = (0..world.nodes.len()).map(priority).max();
        if highest.is_some_and(|highest| priority(to) < highest) {
            return Ok(true);
        }
        self.perform(world, Action::Transfer { at: leader, to: Some(to) })?;
        self.run_until(world, world.now + election)?;
        let done = world.leader() == Some(to);
        self.settle(world, election, "after a transfer").map(|_| done)
    }

    /// Returns whether the node was removed and stopped.
    fn is_retired<P: Parts>(&self, world: &World<P>, at: usize) -> bool {
        self.plan.changes
            && world.nodes[at].raw.is_none()
            && !world.oracle.newest_members().contains(world.nodes[at].id)
    }

    /// Acts as the cluster's operator. A leader that isn't a voter transfers its leadership. A node with a
    /// corrupt disk is removed. Removed nodes are stopped once every voter knows about the removal, because
    /// without pre-vote and check-quorum they would campaign forever.
    fn retire<P: Parts>(&mut self, world: &mut World<P>) -> Check {
        let Some(at) = world.leader() else { return Ok(()) };
        let Some(raw) = &world.nodes[at].raw else { return Ok(()) };
        let (id, members) = (raw.id(), Members::of(raw.membership()));
        if !members.is_voter(id) {
            // Choose any running voter, because the others may refuse to vote for the most up-to-date one.
            let fit = |(_, node): &(usize, &Node<P>)| node.raw.is_some() && members.is_voter(node.id);
            let fit: Vec<usize> = world.nodes.iter().enumerate().filter(fit).map(|(to, _)| to).collect();
            let to = fit.get(self.rng.index(0..fit.len().max(1))).copied();
            return self.perform(world, Action::Transfer { at, to });
        }
        if let Some(corrupt) = world.nodes.iter().find(|node| node.corrupt && members.contains(node.id)) {
            let joint = members.is_joint();
            let change = if joint { Change::LEAVE } else { Change::of(ConfChangeKind::Remove, corrupt.id) };
            return self.perform(world, Action::Change { at, change, old_format: false });
        }
        let applied = raw.applied_index() == raw.inspect().last_index();
        let knows = |id: NodeId| {
            let raw = world.nodes.iter().find(|node| node.id == id).and_then(|node| node.raw.as_ref());
            raw.is_none_or(|raw| Members::of(raw.membership()) == members)
        };
        // A membership change that isn't applied yet may add a removed node again.
        if !applied || !members.voters.iter().all(knows) {
            return Ok(());
        }
        for at in 0..world.nodes.len() {
            if !members.contains(world.nodes[at].id) {
                self.perform(world, Action::Crash { at, keep: 0, torn: false })?;
            }
        }
        Ok(())
    }
}

/// Returns the election timeout of the slowest node, in simulated microseconds.
fn election_timeout<P: Parts>(world: &World<P>) -> u64 {
    world.nodes.iter().map(Node::election_timeout).max().unwrap_or(1)
}

/// Returns a configuration without one node.
fn without(members: Members, id: NodeId) -> Members {
    Members {
        voters: members.voters.without(id),
        outgoing: members.outgoing.without(id),
        learners: members.learners.without(id),
        learners_next: members.learners_next.without(id),
        auto_leave: members.auto_leave,
    }
}

/// Returns the leader if nothing is pending on any running node.
fn settled<P: Parts>(world: &World<P>) -> Option<usize> {
    let at = world.leader()?;
    let leader = world.nodes[at].raw.as_ref()?.status();
    let members = Members::of_state(&leader.conf_state);
    let machine = &world.nodes[at].machine;
    let up = |id: NodeId| world.nodes.iter().any(|node| node.id == id && node.raw.is_some());
    let quiet = leader.uncommitted_bytes == 0
        && leader.transferee.is_none()
        && members.is_voter(leader.id)
        && !members.auto_leave
        && world.oracle.clients.pending_reads() == 0;
    let sent = leader.progress.iter().filter(|peer| up(peer.id)).all(|peer| {
        peer.match_index == leader.last && peer.inflight_messages == 0 && peer.state == PeerState::Replicate
    });
    let member = |node: &&Node<P>| members.contains(node.id) && node.raw.is_some();
    let equal = world.nodes.iter().filter(member).all(|node| {
        let Some(status) = node.raw.as_ref().map(|raw| raw.status()) else { return false };
        is_equal(&status, &leader) && node.machine == *machine && node.disk.queued() == 0
    });
    (quiet && sent && equal).then_some(at)
}

fn is_equal(status: &Status, leader: &Status) -> bool {
    status.term == leader.term
        && status.leader == Some(leader.id)
        && status.standing == Standing::Full
        && (status.role == RoleKind::Leader) == (status.id == leader.id)
        && status.commit == leader.last
        && status.applied == leader.last
        && status.last == leader.last
        && status.durable == leader.last
        && status.pending_reads == 0
        && status.writes_in_flight == 0
        && status.log_bytes_in_memory == 0
        && status.conf_state == leader.conf_state
}
