//! The simulated cluster, and the effects of each action.

use std::collections::BTreeMap;

use raft_core::{Body, Index, Message, NodeId, PeerState, RoleKind, SnapshotStatus, StepError};

use super::action::{Action, Limits, MessageId, Sent};
use super::log_bounds::{Activity, check_rereads};
use super::observe::{Moment, Observer};
use super::report::Report;
use super::trail::Trail;
use crate::cluster::{CrashPoint, Node, Raw, windows_of};
use crate::coverage::{Coverage, InputMark, Mark};
use crate::invariant::Invariant;
use crate::members::{Members, Set};
use crate::network::{Kind, Summary};
use crate::oracle::{Cause, Context, Oracle};
use crate::parts::{Parts, StateMachine};
use crate::violation::{Check, broken};

/// The nodes, the checks, and everything else that isn't decided by the driver.
pub(super) struct World<P: Parts> {
    pub(super) now: u64,
    /// Makes the nodes' state machines and storages.
    pub(super) parts: P,
    pub(super) nodes: Vec<Node<P>>,
    pub(super) oracle: Oracle,
    pub(super) coverage: Coverage,
    pub(super) report: Report,
    /// The messages that the nodes have sent since the driver last took them.
    pub(super) sent: Vec<Sent>,
    /// The messages that are still in flight when the faults end.
    pub(super) lingering: Vec<Sent>,
    /// The node that has just crashed between the steps of a write, until the driver schedules its start.
    pub(super) torn: Option<usize>,
    /// Whether a node that lost its disk was given the storage of a new cluster.
    is_refounded: bool,
    /// The record of what happened, if it is wanted.
    pub(super) trail: Option<Trail>,
    /// Called after each action, if there is an observer.
    pub(super) observer: Option<Observer<P>>,
    pub(super) ready: Box<raft_core::Ready>,
    pub(super) activity: Vec<Activity>,
    numbers: Vec<u32>,
}

impl<P: Parts> World<P> {
    pub(super) fn new(parts: P, nodes: Vec<Node<P>>, oracle: Oracle) -> World<P> {
        let count = nodes.len();
        World {
            now: 0,
            parts,
            nodes,
            oracle,
            coverage: Coverage::default(),
            report: Report::default(),
            sent: Vec::new(),
            lingering: Vec::new(),
            torn: None,
            is_refounded: false,
            trail: None,
            observer: None,
            ready: Box::default(),
            activity: vec![Activity::default(); count],
            numbers: vec![0; count * count * Kind::ALL.len()],
        }
    }

    /// Returns the oracle, and the state that it may look at.
    pub(super) fn look(&mut self, at: usize) -> (&mut Oracle, Context<'_, P>) {
        let World { oracle, nodes, coverage, now, .. } = self;
        (oracle, Context { nodes, at, now: *now, coverage })
    }

    /// Performs an action. `sent` is the message if the action delivers one.
    ///
    /// # Errors
    /// Returns a violation of an invariant.
    pub(super) fn perform(&mut self, action: Action, sent: &mut Option<Sent>) -> Check {
        self.report.events += 1;
        if let Some(trail) = &mut self.trail {
            trail.begin(self.now, action, sent.as_ref().map(|sent| &sent.message));
        }
        let result = self.carry_out(action, sent);
        if self.trail.is_some() {
            let left: Vec<String> = self.sent.iter().map(|sent| sent.message.to_string()).collect();
            let World { trail: Some(trail), nodes, .. } = self else { return result };
            trail.end(action, nodes, &left);
        }
        self.show(action);
        result
    }

    /// Shows the cluster to the observer. Its reads don't use up the faults of the disks.
    fn show(&mut self, action: Action) {
        let Some(observer) = &mut self.observer else { return };
        let arrived = if let Action::Deliver(id) = action { Some(id) } else { None };
        let failing: Vec<u32> = self.nodes.iter().map(|node| node.disk.set_failing(0)).collect();
        observer(&Moment { micros: self.now, nodes: &self.nodes, arrived, sent: &self.sent });
        for (node, count) in self.nodes.iter().zip(failing) {
            node.disk.set_failing(count);
        }
    }

    fn carry_out(&mut self, action: Action, sent: &mut Option<Sent>) -> Check {
        match action {
            Action::Tick(at) => self.tick(at),
            Action::Deliver(_) => self.deliver(sent),
            Action::Complete { at, count } => self.complete(at, count),
            Action::Apply(at) => self.apply(at),
            Action::Crash { at, keep, torn } => self.crash(at, keep, torn),
            Action::SetCrashPoint { at, point } => {
                self.nodes[at].crash_point = Some(point);
                Ok(())
            }
            Action::SetTear { at, occasion, cut } => {
                let node = &mut self.nodes[at];
                node.tears.retain(|(other, _)| *other != occasion);
                node.tears.extend(node.writes_in_steps.then_some((occasion, cut)));
                Ok(())
            }
            Action::Start(at) => self.start(at),
            Action::CorruptDisk(at) => self.corrupt_disk(at),
            Action::Replace(at) => self.replace(at),
            Action::Wipe { at, as_founder } => self.wipe(at, as_founder),
            Action::Repair(at) => {
                self.nodes[at].corrupt = false;
                self.start(at)
            }
            Action::LoseVote(at) => {
                let node = &self.nodes[at];
                if node.raw.is_none() {
                    node.disk.lose_vote();
                }
                Ok(())
            }
            Action::FailReads { at, count, fault } => {
                self.nodes[at].disk.fail_reads(count, fault);
                Ok(())
            }
            Action::ColdLog(at) => {
                self.nodes[at].is_cold = true;
                Ok(())
            }
            Action::SlowSnapshots(at) => {
                self.nodes[at].has_slow_snapshots = true;
                Ok(())
            }
            Action::Fetched(at) => {
                self.coverage.hit(Mark::Fetched);
                self.coverage.hit_input(self.nodes[at].is_cold, InputMark::ColdLog);
                // The guide requires this, because the node would drop a snapshot for each short page.
                if self.nodes[at].raw.as_ref().is_some_and(|raw| raw.status().snapshot_wanted.is_some()) {
                    self.nodes[at].disk.load_whole_ranges();
                }
                self.nodes[at].disk.fetch();
                self.call(at, |raw| raw.on_entries_fetched())
            }
            Action::Write { at, client, first, count, padding } => {
                self.write(at, client, first, count, padding)
            }
            Action::Read { at, client, lease } => self.read(at, client, lease),
            Action::GiveUp(client) => {
                self.oracle.clients.give_up(client);
                Ok(())
            }
            Action::Change { at, change, old_format } => self.change(at, change, old_format),
            Action::Changes { at, from, ahead, changes } => self.changes(at, from, ahead, changes),
            Action::Transfer { at, to } => self.transfer(at, to),
            Action::Campaign(at) => {
                let Some(raw) = &mut self.nodes[at].raw else { return Ok(()) };
                let _ = raw.campaign();
                self.drain(at, Cause::Campaign)
            }
            Action::Forget(at) => self.call(at, |raw| {
                let _ = raw.forget_leader();
            }),
            Action::Ping(at) => self.call(at, |raw| raw.ping()),
            Action::Unreachable { at, peer } => self.unreachable(at, peer),
            Action::Committed { at, peer } => self.report_committed(at, peer),
            Action::Report { at, peer, finished } => self.report_snapshot(at, peer, finished),
            Action::Reconfigure { at, limits } => self.reconfigure(at, limits),
            Action::Window { at, peer, messages } => {
                let peer = self.nodes[peer].id;
                let windows = &mut self.nodes[at].windows;
                windows.0 = windows.0.max(messages);
                self.call(at, |raw| {
                    raw.set_max_inflight(peer, messages);
                })
            }
            Action::Pause { at, peer, is_paused } => self.pause_entries(at, peer, is_paused),
            Action::SetElectionTimeout { at, ticks } => {
                self.oracle.on_timeout_set(at, ticks);
                self.call(at, |raw| raw.set_election_timeout(ticks))
            }
            Action::Busy(at) => {
                self.nodes[at].busy = true;
                Ok(())
            }
            Action::Shrink(at) => self.call(at, |raw| raw.shrink_to_fit()),
            Action::Compact(at) => {
                let node = &mut self.nodes[at];
                if node.raw.is_some() { node.make_snapshot(0) } else { Ok(()) }
            }
            Action::Propose { at, count, bytes } => self.propose(at, count, bytes),
            Action::Damage(at) => self.damage(at),
            Action::Withdraw(at) => {
                self.nodes[at].damaged = false;
                self.call(at, |raw| raw.cancel_snapshot_request())
            }
            Action::Groups { at, second } => {
                let groups = second.map(|second| self.groups(second));
                self.nodes[at].second_group = second;
                self.call(at, |raw| raw.set_commit_groups(groups))
            }
            Action::Linger(_) => {
                self.lingering.extend(sent.take());
                Ok(())
            }
            Action::Heal => {
                self.nodes.iter_mut().for_each(|node| node.tears.clear());
                self.torn = None;
                Ok(())
            }
        }
    }

    fn groups(&self, second: u16) -> BTreeMap<NodeId, u64> {
        let ids = self.nodes.iter().enumerate();
        ids.map(|(at, node)| (node.id, if second >> at & 1 == 1 { 2 } else { 1 })).collect()
    }

    /// Calls the core and handles the consequences.
    fn call(&mut self, at: usize, call: impl FnOnce(&mut Raw<P>)) -> Check {
        let Some(raw) = &mut self.nodes[at].raw else { return Ok(()) };
        call(raw);
        self.drain(at, Cause::Other)
    }

    fn tick(&mut self, at: usize) -> Check {
        let node = &mut self.nodes[at];
        let Some(raw) = &mut node.raw else { return Ok(()) };
        raw.tick();
        node.make_wanted_snapshot()?;
        self.activity[at].check_compaction(node, &mut self.coverage)?;
        let (oracle, cx) = self.look(at);
        oracle.on_tick(&cx);
        self.drain_unless_busy(at, Cause::Tick)
    }

    fn deliver(&mut self, sent: &mut Option<Sent>) -> Check {
        let Some(Sent { id: MessageId { from, to: at, .. }, message }) = sent else { return Ok(()) };
        let at = *at;
        if self.nodes[at].raw.is_none() {
            return Ok(());
        }
        self.report.delivered += 1;
        self.activity[at].note(*from);
        let summary = Summary::of(message);
        let (oracle, cx) = self.look(at);
        oracle.before_step(&cx, &summary, message);
        self.nodes[at].unpack(message)?;
        let (Some(raw), Some(Sent { message, .. })) = (&mut self.nodes[at].raw, sent.take()) else {
            return Ok(());
        };
        // A leader reads applied entries for its peers.
        let leads = raw.role() == RoleKind::Leader;
        raw.storage().count_reads_up_to(if leads { Index::ZERO } else { raw.applied_index() });
        let result = raw.step(message);
        check_rereads(&self.nodes[at])?;
        let (oracle, cx) = self.look(at);
        oracle.after_step(&cx, &summary, &result)?;
        match result {
            Ok(()) | Err(StepError::Storage(_) | StepError::Proposal(_)) => {}
            // The sender has left the cluster, or this node hasn't applied its addition yet.
            Err(StepError::UnknownPeer(_)) => self.coverage.hit(Mark::StrangerAnswers),
            Err(error) => {
                let (id, kind) = (self.nodes[at].id, summary.kind.text());
                return broken(
                    Invariant::HonestPeers,
                    format!("node {id} rejects a {kind} message from an honest peer: {error}"),
                );
            }
        }
        self.drain(at, Cause::Message(summary.kind))
    }

    fn complete(&mut self, at: usize, count: usize) -> Check {
        if self.nodes[at].raw.is_none() {
            return Ok(());
        }
        for _ in 0..count.min(self.nodes[at].disk.queued()) {
            self.complete_one(at)?;
        }
        self.drain(at, Cause::Persisted)
    }

    fn apply(&mut self, at: usize) -> Check {
        if self.nodes[at].raw.is_none() || self.nodes[at].damaged {
            return Ok(());
        }
        if let Some(batch) = self.nodes[at].to_apply.pop_front() {
            self.apply_batch(at, &batch)?;
            self.acknowledge_applied(at)?;
        }
        self.drain(at, Cause::Other)
    }

    /// Crashes a node.
    pub(super) fn crash(&mut self, at: usize, keep: usize, torn: bool) -> Check {
        let node = &mut self.nodes[at];
        let Some(raw) = &node.raw else { return Ok(()) };
        let queued = node.disk.queued();
        let keep = keep.min(queued);
        let joint = Members::of(raw.membership()).is_joint();
        self.coverage.hit_if(joint, Mark::CrashInJoint);
        self.coverage.hit_if(node.disk.queued_snapshot().is_some(), Mark::CrashWithSnapshot);
        self.coverage.hit_if(keep < queued, Mark::WriteLost);
        self.coverage.hit_if(torn && keep < queued, Mark::WriteTorn);
        let (stored, synced) = (node.disk.look(raft_core::MemoryStorage::hard_state), node.disk.synced());
        self.coverage.hit_if(stored != synced, Mark::CommitLost);
        let promised = raw.inspect().hard_state();
        for _ in 0..keep {
            self.nodes[at].disk.complete_one()?;
            let (oracle, cx) = self.look(at);
            oracle.on_durable(&cx, false)?;
        }
        let node = &mut self.nodes[at];
        let halved = node.crash(0, torn)?;
        self.coverage.hit_if(halved, Mark::WriteHalved);
        let synced = node.disk.synced();
        let forgotten = (promised.term, promised.vote) != (synced.term, synced.vote);
        self.coverage.hit_if(forgotten && promised.vote.is_some(), Mark::VoteLost);
        self.report.crashes += 1;
        self.oracle.clients.on_crash(at);
        // Writes that reached the disk count, even though the node never learned about it.
        let (oracle, cx) = self.look(at);
        oracle.on_durable(&cx, true)
    }

    /// Starts a node unless it is running or its disk is corrupt.
    pub(super) fn start(&mut self, at: usize) -> Check {
        let World { nodes, parts, oracle, .. } = self;
        let node = &mut nodes[at];
        if node.raw.is_some() || node.corrupt {
            return Ok(());
        }
        node.start(parts)?;
        let id = node.id;
        oracle.on_restored(id, node.machine.index(), node.tested.digest())?;
        let snapshot = node.disk.newest_snapshot().map_or(Index::ZERO, |snapshot| snapshot.metadata.index);
        let applied = node.machine.index();
        self.coverage.hit_if(applied > snapshot && node.incarnation > 1, Mark::RestartedAhead);
        let (oracle, cx) = self.look(at);
        oracle.on_start(&cx)?;
        let unapplied = self.oracle.log(at).after(applied).any(|(_, record)| record.is_change);
        self.coverage.hit_if(unapplied, Mark::RestartedUnapplied);
        if self.oracle.committed() < applied {
            return broken(
                Invariant::StateMachineSafety,
                format!("node {id} starts with applied index {applied}, which isn't committed"),
            );
        }
        self.drain(at, Cause::Other)
    }

    /// Corrupts a node's disk and stops the node.
    fn corrupt_disk(&mut self, at: usize) -> Check {
        self.coverage.hit(Mark::DiskCorrupt);
        self.nodes[at].corrupt = true;
        self.crash(at, usize::MAX, false)
    }

    /// Starts a node with an empty disk in place of a corrupt one.
    fn replace(&mut self, at: usize) -> Check {
        if !self.nodes[at].corrupt {
            return Ok(());
        }
        self.coverage.hit(Mark::DiskReplaced);
        self.nodes[at].replace_disk(&self.parts)?;
        self.oracle.on_replaced(at);
        self.start(at)
    }

    /// Returns whether a node may lose data. Only [`may_found_again`](World::may_found_again) sets a limit.
    pub(super) fn may_lose_data(&self, at: usize) -> bool {
        !self.is_refounded || self.half_remembers_without(at)
    }

    /// Stops a node and wipes its disk.
    fn wipe(&mut self, at: usize, as_founder: bool) -> Check {
        if !self.may_lose_data(at) {
            return Ok(());
        }
        self.coverage.hit_if(self.oracle.newest_members().is_voter(self.nodes[at].id), Mark::VoterWiped);
        self.crash(at, usize::MAX, false)?;
        let as_founder = as_founder && self.may_found_again(at);
        self.is_refounded |= as_founder;
        let remember = if as_founder { self.nodes_that(Node::remembers) } else { Set::EMPTY };
        self.nodes[at].wipe_disk(&self.parts, self.now, remember)?;
        self.oracle.on_replaced(at);
        Ok(())
    }

    fn unreachable(&mut self, at: usize, peer: usize) -> Check {
        let id = self.nodes[peer].id;
        let Some(raw) = &mut self.nodes[at].raw else { return Ok(()) };
        let before = raw.inspect().peer(id);
        raw.report_unreachable(id);
        self.oracle.on_unreachable(at, peer);
        if let (Some(before), Some(after)) = (before, raw.inspect().peer(id)) {
            // Until the first acknowledgement, a probe begins with the first entry of the term.
            let prev = after.next_index.prev();
            let starts_term = after.match_index.is_zero() && raw.inspect().term_at(prev) != Some(raw.term());
            let ahead = !(prev == after.match_index || starts_term) || after.state != PeerState::Probe;
            // A large window is kept, because the queue may only be full.
            let config = raw.inspect().config();
            let is_large =
                before.inflight_messages > 1 && before.inflight_bytes > config.max_message_bytes / 4;
            let may_keep = config.imitates.is_none() && is_large;
            if before.state == PeerState::Replicate && ahead && peer != at && !may_keep {
                return broken(
                    Invariant::UnreachablePeer,
                    format!("node {} doesn't probe the unreachable peer: {after:?}", raw.id()),
                );
            }
        }
        self.drain(at, Cause::Other)
    }

    /// Damages a node's state machine. The node requests a snapshot, which will cover everything that the
    /// state machine was given to apply.
    fn damage(&mut self, at: usize) -> Check {
        let node = &mut self.nodes[at];
        let Some(raw) = &mut node.raw else { return Ok(()) };
        // Vouching at the next start would hide that a crash has lost the entries after the snapshot.
        let must_cover = node.writes_in_steps && node.vouched;
        let covers = must_cover || raw.membership().is_empty() || raw.inspect().config().seed % 3 == 0;
        let result = if covers { raw.request_covering_snapshot() } else { raw.request_snapshot() };
        if result.is_ok() {
            node.damaged = true;
            self.coverage.hit(Mark::SnapshotWanted);
            self.coverage.hit_if(node.disk.queued_snapshot().is_some(), Mark::SnapshotTwice);
        }
        self.drain(at, Cause::Other)
    }

    fn report_snapshot(&mut self, at: usize, peer: usize, finished: bool) -> Check {
        let id = self.nodes[peer].id;
        let Some(raw) = &mut self.nodes[at].raw else { return Ok(()) };
        let before = raw.inspect().peer(id).map(|peer| peer.state);
        let status = if finished { SnapshotStatus::Finished } else { SnapshotStatus::Failed };
        self.coverage.hit_if(!finished && raw.role() == RoleKind::Leader, Mark::SnapshotLost);
        raw.report_snapshot(id, status);
        if let Some(before) = before {
            Oracle::on_report(raw, id, before, status)?;
        }
        self.drain(at, Cause::Other)
    }

    fn pause_entries(&mut self, at: usize, peer: usize, is_paused: bool) -> Check {
        // A busy caller may still hold messages from before the pause.
        self.call(at, |_| {})?;
        let peer = self.nodes[peer].id;
        let paused = &mut self.nodes[at].paused;
        *paused = if is_paused { paused.with(peer) } else { paused.without(peer) };
        self.call(at, |raw| raw.pause_entries(peer, is_paused))
    }

    /// Checks that a paused peer gets neither entries nor a snapshot (`InflightWindow`).
    fn check_pause(&self, at: usize, message: &Message) -> Check {
        let has_data = match &message.body {
            Body::AppendEntries(append) => !append.entries.is_empty(),
            body => matches!(body, Body::InstallSnapshot(_)),
        };
        let is_paused = self.nodes[at].paused.contains(message.to);
        self.coverage.hit_input(is_paused, InputMark::PausedPeer);
        if is_paused && has_data {
            return broken(Invariant::InflightWindow, format!("a paused peer is sent {message}"));
        }
        Ok(())
    }

    fn reconfigure(&mut self, at: usize, limits: Limits) -> Check {
        // A busy caller may still hold messages that were made within the old limits.
        self.call(at, |_| {})?;
        let node = &mut self.nodes[at];
        let Some(raw) = &mut node.raw else { return Ok(()) };
        let result = raw.reconfigure(|config| {
            config.max_message_bytes = limits.message;
            config.max_inflight_messages = limits.inflight;
            config.max_inflight_bytes = limits.inflight_bytes;
            config.max_committed_bytes = limits.committed;
            config.max_uncommitted_bytes = limits.uncommitted;
            config.priority = limits.priority;
        });
        if let Err(error) = result {
            return broken(
                Invariant::Reconfiguration,
                format!("node {} rejects the settings {limits:?}: {error}", node.id),
            );
        }
        let (messages, bytes) = windows_of(raw.inspect().config());
        node.windows = (node.windows.0.max(messages), node.windows.1.max(bytes));
        self.coverage.hit(Mark::Reconfigured);
        self.drain(at, Cause::Other)
    }

    /// Crashes the node if it was meant to crash at this point. Returns whether it did.
    pub(super) fn crash_if_set(&mut self, at: usize, point: CrashPoint) -> Check<bool> {
        if self.nodes[at].crash_point.is_none_or(|crash_point| crash_point > point) {
            return Ok(false);
        }
        self.coverage.hit(match point {
            CrashPoint::Taken | CrashPoint::Sent => Mark::CrashBeforeWrite,
            CrashPoint::Written => Mark::CrashAfterWrite,
            CrashPoint::Released => Mark::CrashBeforeApply,
            CrashPoint::Applied => Mark::CrashBeforeAdvance,
        });
        self.nodes[at].crash_point = None;
        self.crash(at, 0, false)?;
        Ok(true)
    }

    /// Checks an outgoing message and hands it to the network.
    pub(super) fn send(&mut self, at: usize, mut message: Message) -> Check {
        self.nodes[at].pack(&mut message)?;
        let kind = Kind::of(&message.body);
        let to = usize::try_from(message.to.get() - 1).unwrap_or(usize::MAX);
        if to >= self.nodes.len() {
            return broken(
                Invariant::Addressing,
                format!(
                    "node {} sends a message to node {}, which doesn't exist",
                    self.nodes[at].id, message.to
                ),
            );
        }
        self.check_pause(at, &message)?;
        let (oracle, cx) = self.look(at);
        oracle.on_send(&cx, &message)?;
        let slot = (at * self.nodes.len() + to) * Kind::ALL.len() + kind as usize;
        let number = self.numbers[slot];
        self.numbers[slot] += 1;
        if kind == Kind::Snapshot {
            self.report.snapshots_sent += 1;
            self.activity[at].note_snapshot(to);
        }
        self.sent.push(Sent { id: MessageId { from: at, to, kind, number }, message });
        Ok(())
    }

    /// Returns the leader of the newest term that has one.
    pub(super) fn leader(&self) -> Option<usize> {
        let up = self.nodes.iter().enumerate().filter_map(|(at, node)| Some((at, node.raw.as_ref()?)));
        let leaders = up.filter(|(_, raw)| raw.role() == RoleKind::Leader);
        leaders.max_by_key(|(_, raw)| raw.term()).map(|(at, _)| at)
    }
}
