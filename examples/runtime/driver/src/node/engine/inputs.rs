//! Passes the time, the events of the peers and the results of jobs to the groups.

use std::time::Duration;

use raft_disk::GroupId;
use raft_proto::{Body, Message, NodeId, Snapshot};
use slog::{debug, warn};

use super::group_turn::forbids;
use super::{Engine, State};
use crate::applier::StoredSnapshot;
use crate::handshake::Identity;
use crate::health::ProblemKind;
use crate::node::admission::Refusing;
use crate::node::files::log_queue::{LogTask, LogWritten};
use crate::node::job::{Done, JobOutcome, SnapshotFailure};
use crate::node::request::AnyRequest;
use crate::node::state::effect::Effect;
use crate::node::state::event::PeerEvent;
use crate::node::state::groups::{Groups, mark};
use crate::node::state::replies::{REMEMBERED_TIMEOUTS, Seen};
use crate::parts::snapshots::late::late_snapshot;
use crate::protocol::packet::Packet;
use crate::protocol::relay::Relay;

/// The time after which a snapshot that didn't fit counts as unneeded, because no leader has sent it again.
const RETRIED_WITHIN: Duration = Duration::from_secs(60);

impl Engine {
    /// Notes the time of an input. Returns whether the node still takes inputs besides the results of jobs.
    pub(super) fn begin_input(&mut self, now: Duration) -> bool {
        self.advance(now);
        self.jobs.is_idle = false;
        self.failure.is_none()
    }

    pub fn handle_request(&mut self, now: Duration, AnyRequest { call, scope }: AnyRequest) {
        if self.begin_input(now) {
            self.calls.add(call, scope, self.now.saturating_add(self.settings.timeout));
        }
    }

    /// Counts the ticks that have passed. Call this before any other input. Otherwise, after the process or
    /// the machine was suspended, an old input could rely on an expired lease.
    pub(crate) fn advance(&mut self, now: Duration) {
        self.now = self.now.max(now);
        let (passed, patience) = (self.ticks.passed(self.now), u64::from(self.settings.election_ticks));
        let for_others = self.ticks.for_further_groups(passed, patience);
        if self.failure.is_some() || (passed == 0 && for_others == 0) {
            return;
        }
        if passed > 1 {
            debug!(self.settings.log, "missed some ticks"; "ticks" => passed - 1);
        }
        match &mut self.state {
            State::Waiting(waiting) => self.effects.extend(waiting.tick(self.now).map(Effect::RepairWaits)),
            State::Running(storage) => {
                storage.hurry();
                let (Groups { all, awake, due, .. }, sync_time) = (&mut self.groups, storage.sync_time());
                for id in &*awake {
                    debug_assert!(all.contains_key(id), "the deleted group {id} is awake");
                    let passed = if *id == GroupId::FIRST { passed } else { for_others };
                    let group = (passed > 0).then(|| all.get_mut(id)).flatten();
                    let Some(group) = group.filter(|it| !it.driver.awaits_bootstrap()) else { continue };
                    if *id == GroupId::FIRST {
                        group.driver.set_stamp(storage.stamp(&self.own));
                    }
                    group.driver.set_sync_time(sync_time);
                    group.driver.set_fixed_sync(storage.fixed_sync());
                    group.driver.set_uptime(self.now);
                    if let Some(sleep) = group.driver.fall_asleep() {
                        self.effects.push_back(Effect::Broadcast(Packet::Sleep(*id, sleep)));
                    } else {
                        group.driver.tick_times(passed);
                    }
                    mark(group, due);
                }
                if passed > 0 {
                    self.effects.push_back(Effect::Broadcast(Packet::Alive));
                }
            }
        }
        if passed > 0 {
            // After a pause, the keepalives still wait in a queue. So this counts only one tick.
            self.groups.tell(self.neighbours.tick(patience));
            self.groups.listen();
            self.calls.tick();
            self.tick_budget();
            self.warn_of_refusals();
            self.tick_greeting();
            self.review_duplicates();
            if self.neighbours.now().is_multiple_of(REMEMBERED_TIMEOUTS * patience) {
                self.replies.expire(|id| self.groups.all.contains_key(&id));
            }
        }
    }

    fn warn_of_refusals(&mut self) {
        let Some(refusing) = self.groups.limits.refusals.review(self.now) else {
            return self.problems.resolve(ProblemKind::Overloaded);
        };
        let (id, is_new) = (self.own.id, !self.problems.has(ProblemKind::Overloaded));
        let detail = match refusing {
            Refusing::All(time) => {
                let seconds = time.as_secs();
                if is_new {
                    warn!(self.settings.log, "this node refuses all writes"; "seconds" => seconds,
                        "remedy" => "look for very slow commands, and check the disks and links of the \
                            voters");
                }
                format!(
                    "node {id} has refused all writes for {seconds} s, because earlier ones don't finish: \
                     check its state machine, and the disks and links of the voters"
                )
            }
            Refusing::Percent(percent) => {
                if is_new {
                    warn!(self.settings.log, "this node refuses many writes"; "percent" => percent,
                        "remedy" => "send fewer writes at once, or give them longer timeouts");
                }
                format!(
                    "node {id} refuses {percent} % of its writes, because they can't finish in time: send \
                     fewer writes at once, or give them longer timeouts"
                )
            }
        };
        self.problems.raise(ProblemKind::Overloaded, detail);
    }

    pub(crate) fn on_peer(&mut self, event: PeerEvent) {
        let groups = &mut self.groups;
        match event {
            PeerEvent::Packet(from, packet) => self.on_packet(from, packet),
            PeerEvent::Connected(peer) => self.on_connected(&peer),
            PeerEvent::Disconnected(peer) => groups.tell(self.neighbours.on_disconnected(peer)),
            PeerEvent::Unreachable(peer) => groups.with_all(|group| group.driver.unreachable(peer)),
            // Another turn for each message to a dead node would double the work. The next tick is enough.
            PeerEvent::Dropped(id, peer) => _ = groups.all.get_mut(&id).map(|it| it.driver.unreachable(peer)),
            PeerEvent::Unsent(id, peer, relay) => {
                _ = groups.all.get_mut(&id).map(|it| it.driver.unsent(peer, &relay))
            }
            PeerEvent::SnapshotDamaged(id) => groups.with(id, |group| group.driver.snapshot_damaged()),
            PeerEvent::SnapshotSent { group, to, ok } => {
                groups.with(group, |it| it.driver.snapshot_sent(to, ok))
            }
            PeerEvent::SnapshotTooLarge(group) => {
                let detail =
                    format!("the disk of node {} is too full for the leader's snapshot", self.own.id);
                self.problems.raise_until(
                    ProblemKind::DiskFull,
                    detail,
                    self.now.saturating_add(RETRIED_WITHIN),
                );
                self.too_large = Some(group);
                self.budget.on_snapshot_too_large(0);
            }
            PeerEvent::Reached(id, process, addr) => {
                groups.with(GroupId::FIRST, |first| first.driver.knows_address(id, process, &addr))
            }
            PeerEvent::Dispute(dispute) => self.on_dispute(dispute),
            PeerEvent::Responded(peer, finding) => self.on_response(peer, finding),
        }
    }

    fn on_connected(&mut self, peer: &Identity) {
        let Identity { id, directory, process, commands, .. } = *peer;
        if self.neighbours.directory(id).is_some_and(|before| before != directory) {
            warn!(self.settings.log, "a peer has a new data directory"; "peer" => id.get(),
                "remedy" => "check that node, unless you know that it has lost its disk or repaired itself");
        }
        if self.neighbours.process(id) != Some(process) {
            self.duplicates.on_replaced(id, process);
        }
        if let Some(first) = self.groups.all.get_mut(&GroupId::FIRST) {
            first.driver.forget_earlier_address(id, process);
        }
        self.successor.on_connected(peer);
        self.check_late_witness(peer);
        self.groups.tell(self.neighbours.on_connected(id, directory, process, commands));
    }

    fn on_packet(&mut self, from: NodeId, packet: Packet) {
        self.ticks.on_message();
        match packet {
            Packet::Alive => self.groups.tell(self.neighbours.alive(from)),
            Packet::Message(id, message) => self.on_message(id, message),
            Packet::Sleep(id, sleep) => self.groups.with(id, |group| group.driver.sleep(from, sleep)),
            Packet::Relay(group, Relay::Inquiry { id }) => {
                // Numbers, strings and lists can always be encoded.
                let reply = serde_json::to_vec(&self.health()).unwrap_or_default();
                self.groups.with(group, |group| group.driver.reply(from, id, reply.into()));
            }
            Packet::Relay(GroupId::FIRST, reply @ Relay::Reply { id, .. }) => {
                self.on_reply(from, id);
                self.groups.with(GroupId::FIRST, |first| first.driver.on_relay(from, reply));
            }
            Packet::Relay(GroupId::FIRST, Relay::Report(report)) => {
                if let Some(stamp) = report.stamp {
                    self.on_stamp(from, stamp);
                }
                self.on_relay(GroupId::FIRST, from, Relay::Report(report));
            }
            Packet::Relay(id, relay) => self.on_relay(id, from, relay),
        }
    }

    fn on_relay(&mut self, id: GroupId, from: NodeId, relay: Relay) {
        let Some(group) = self.groups.touch(id) else { return };
        match relay.repeatable().map(|number| self.replies.on_request(id, from, number)) {
            None | Some(Seen::Never) => group.driver.on_relay(from, relay),
            Some(Seen::Before(Some(reply))) => {
                self.effects.push_back(Effect::Relay { group: id, to: from, relay: reply })
            }
            Some(Seen::Before(None)) => {}
        }
    }

    fn on_message(&mut self, id: GroupId, message: Message) {
        if forbids(&self.first_start, &self.successor, &self.known, id, &message.body) {
            return;
        }
        if matches!(message.body, Body::InstallSnapshot(_)) && self.too_large == Some(id) {
            self.problems.resolve(ProblemKind::DiskFull);
        }
        let Some((group, storage)) = self.groups.touch(id).zip(self.state.storage()) else { return };
        let Some(snapshot) = late_snapshot(&message, group.driver.raft().term()) else {
            return group.driver.step(message);
        };
        // Without its file, the snapshot is as good as lost, and the leader sends its own.
        if let Ok(file) = StoredSnapshot::open(&storage.directory.snapshots.group(id), snapshot) {
            group.driver.on_late_snapshot(snapshot.clone(), file.book.timeline);
        }
    }

    pub(crate) fn on_written(&mut self, mut written: LogWritten) {
        let Some(storage) = self.state.storage() else { return };
        if storage.is_full() != written.is_full {
            self.groups.with_all(|group| group.driver.disk_full(written.is_full));
        }
        self.budget.set_full(written.is_full);
        self.budget.on_written(written.log_bytes, written.may_free_more);
        for need in storage.on_written(&written, self.now) {
            if let Some(Err(failure)) = self.groups.touch(need.group).map(|group| group.driver.heal(need)) {
                return self.fail(failure);
            }
        }
        self.effects.extend(
            written.messages.into_iter().map(|(group, it)| Effect::Send { group, messages: vec![it] }),
        );
        for (id, number) in written.numbers {
            let Some(group) = self.groups.touch(id) else { continue };
            let received = written.received.take_if(|it| it.0 == id).map(|it| it.1);
            group.installing = received.as_ref().map(|it| it.metadata().index).or(group.installing);
            if let Err(error) = group.driver.written(number, received) {
                return self.fail(error.into());
            }
        }
    }

    pub(crate) fn on_done(&mut self, Done { group, outcome, .. }: Done) {
        let Some(storage) = self.state.storage() else { return };
        match outcome {
            JobOutcome::Written(written) => self.on_written(written),
            JobOutcome::Snapshot(made) => self.on_snapshot_made(group, made),
            JobOutcome::Digest(hash) => self.groups.with(group, |group| group.current().digest_made(hash)),
            JobOutcome::Verified(verifier, is_finished) => {
                storage.on_verified(verifier, is_finished, self.now)
            }
            JobOutcome::Manifest(stored, set_aside, space) => {
                self.budget.on_measured(space);
                storage.on_manifest_stored(stored, set_aside, self.now, &mut self.problems);
            }
            JobOutcome::Failed(failure) => self.fail(failure),
            // `handle` takes the results of the jobs that only `poll` creates.
            JobOutcome::Applied
            | JobOutcome::ChunkRead { .. }
            | JobOutcome::ChunkStored(_)
            | JobOutcome::Dropped => {}
        }
    }

    fn on_snapshot_made(&mut self, id: GroupId, made: Result<Snapshot, SnapshotFailure>) {
        let Some(storage) = self.state.storage() else { return };
        self.budget.on_snapshot_ended();
        if let Err(SnapshotFailure { full_after: Some(written), .. }) = made {
            self.budget.on_snapshot_too_large(written);
        }
        // The group was deleted meanwhile, and the new file must go too.
        let Some(group) = self.groups.touch(id) else { return storage.push(LogTask::Delete(vec![id])) };
        group.driver.snapshot_made(made.as_ref().map_err(|failure| failure.reason.as_str()));
        if let Ok(snapshot) = made {
            let mut kept = Vec::from_iter(group.driver.kept_after());
            // A member that lacks a discarded entry would get the whole database. The budget still applies.
            if self.profile.is_on_disk && !self.settings.wants_short_log() {
                kept.extend(group.driver.missed_after());
            }
            storage.push(LogTask::Record(id, snapshot, kept.into_iter().min()));
        }
    }
}
