//! The drivers of all groups, which the [`raft` threads](super::raft_threads) run in turns.
//!
//! Each turn waits for inputs or the next tick, then counts the ticks that are due. It passes *all* waiting
//! inputs to the drivers, with the writes of a group in one batch and the reads in another, and does the work
//! that results. While many requests wait, there is a short [pause](pace) between turns, so that each serves
//! more of them. A turn looks only at groups that have an input or aren't
//! [asleep](crate::driver::Driver::is_asleep). It never waits for a disk, a peer or a state machine: writes
//! go to the [`disk`](super::disk_thread) thread, commands go to the [pool](super::pool), and messages that
//! don't fit into a socket stay in the peer's queue. Messages from other nodes have a queue of their own, so
//! clients can't delay them.

mod digest_thread;
mod groups;
mod snapshot_thread;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use raft_driver::disk::{LogReader, Need, SnapshotStore};
use raft_driver::driver::{Fatal, Formats, ReceivedCall, Relay, SnapshotJob};
use raft_driver::health::{NodeHealth, Problem, ProblemKind};
use raft_driver::internal::neighbours::{self, Neighbours, Versions};
use raft_driver::{GroupId, Machine};
use raft_proto::{Body, NodeId, Snapshot};
use slog::{Logger, debug};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::disk_thread::Job;
use super::group::Group;
use super::input::{Input, Persisted};
use super::metrics::Measured;
use super::notices::Notices;
use super::pool::Pool;
use super::remote;
use super::shared_group::SharedGroup;
use super::ticks::Ticks;
use crate::transport::{Packet, PeerEvent, Transport};

/// The maximum number of steps of a group in one turn, because the other groups and the inputs wait
/// meanwhile.
const STEPS: usize = 4;

pub(super) struct EventLoop<M: Machine> {
    /// Boxed, because up to half of a table's slots are empty.
    pub(super) groups: HashMap<GroupId, Box<Group<M>>>,
    /// The groups with a running clock.
    pub(super) awake: BTreeSet<GroupId>,
    /// The groups to look at in this turn.
    pub(super) due: Vec<GroupId>,
    pub(super) neighbours: Neighbours,
    pub(super) reader: LogReader,
    pub(super) snapshots: SnapshotStore,
    /// Receives the result of snapshots.
    pub(super) inbox: mpsc::Sender<Input<M>>,
    pub(super) transport: Arc<Transport>,
    pub(super) jobs: Sender<Vec<Job>>,
    /// Jobs for the disk thread, in order.
    pub(super) writes: Vec<Job>,
    /// Whether a message or a promise waits for them. The commit index alone can wait for the next tick,
    /// because a node learns it again.
    pub(super) is_write_urgent: bool,
    pub(super) pool: Arc<Pool<M>>,
    pub(super) digests: digest_thread::DigestThread,
    /// The groups with new tasks for the pool.
    pub(super) to_apply: Vec<Arc<SharedGroup<M>>>,
    /// Receives the calls of followers.
    pub(super) calls: mpsc::Sender<(Arc<SharedGroup<M>>, ReceivedCall)>,
    pub(super) notices: Notices,
    pub(super) measured: Measured,
    pub(super) ticks: Ticks,
    pub(super) patience: u64,
    pub(super) disk_full: bool,
    /// The number of requests that wait for an answer, in the groups of this turn.
    pub(super) waiting: usize,
    pub(super) log: Logger,
}

/// Returns why the node stops. If its data has diverged, keeps it from starting again, because the next
/// leader might not notice. If it is damaged, requests a repair.
fn explain(error: &Fatal, disk: &SnapshotStore) -> String {
    let reason = error.to_string();
    if error.is_divergence()
        && let Err(unmarked) = disk.quarantine().impose(&reason)
    {
        return format!("{reason} (and {unmarked})");
    }
    if let Fatal::Damaged { reason: damage } = error
        && let Err(unmarked) = disk.marks().damaged(damage)
    {
        return format!("{reason} (and {unmarked})");
    }
    reason
}

impl<M: Machine> EventLoop<M> {
    /// Counts the ticks that have passed at this [uptime](super::ticks::uptime). Returns whether there were any.
    pub(super) fn count_ticks(&mut self, now: Duration) -> bool {
        let passed = self.ticks.passed(now);
        let for_others = self.ticks.for_further_groups(passed, self.patience);
        if passed == 0 && for_others == 0 {
            return false;
        }
        if passed > 1 {
            debug!(self.log, "missed some ticks"; "ticks" => passed - 1);
        }
        let sync_time = self.measured.sync_times().summary();
        for id in &self.awake {
            let passed = if *id == GroupId::FIRST { passed } else { for_others };
            let group = (passed > 0).then(|| self.groups.get_mut(id)).flatten();
            let Some(group) = group.filter(|it| !it.driver.awaits_bootstrap()) else { continue };
            group.driver.set_sync_time(sync_time);
            group.driver.set_uptime(now);
            if let Some(sleep) = group.driver.fall_asleep() {
                self.transport.tell_all(&Packet::Sleep(*id, sleep));
            } else {
                (0..passed.min(group.driver.max_missed_ticks())).for_each(|_| group.driver.tick());
            }
            mark(group, &mut self.due);
        }
        if passed > 0 {
            self.transport.tell_all(&Packet::Alive);
            // After a pause, the keepalives still wait in the queue. So this counts only one tick.
            let silent = self.neighbours.tick(self.patience);
            self.tell_groups(silent);
        }
        true
    }

    /// Queues the writes if one of them is urgent, or on request. Returns whether it has queued any.
    pub(super) fn write(&mut self, all: bool) -> Result<bool, String> {
        let is_due = (std::mem::take(&mut self.is_write_urgent) || all) && !self.writes.is_empty();
        if is_due {
            self.jobs.send(std::mem::take(&mut self.writes)).map_err(|_| "the disk thread has ended")?;
        }
        Ok(is_due)
    }

    /// Handles all inputs and their consequences. Returns whether the node must stop.
    pub(super) fn turn(
        &mut self,
        events: &mut Vec<PeerEvent>,
        inputs: &mut Vec<Input<M>>,
    ) -> Result<bool, String> {
        let formats = self.formats();
        self.ticks.on_turn(self.awake.len(), events.len());
        events.drain(..).for_each(|event| self.handle(event));
        let mut stop = false;
        for input in inputs.drain(..) {
            match input {
                Input::Request(id, request) => self.with(id, |group| group.take(request)),
                Input::Start(group, answer) => drop(answer.send(self.add(group))),
                Input::Groups(answer) => {
                    drop(answer.send(self.groups.values().map(|it| it.shared.clone()).collect()))
                }
                Input::Persisted(writes) => self.persisted(writes)?,
                Input::DiskFull(full) => {
                    self.disk_full = full;
                    self.with_all(|group| group.driver.disk_full(full));
                }
                Input::Heal(need) => self.heal(need)?,
                Input::Applied(id) => self.with(id, |_| ()),
                Input::Failed(reason) => return Err(reason),
                Input::SnapshotMade(id, made) => self.snapshot_made(id, made),
                Input::Health(answer) => {
                    if let Some(health) = self.health() {
                        let _ = answer.send(health);
                    }
                }
                Input::Stop => stop = true,
            }
        }
        self.waiting = 0;
        let mut due = std::mem::take(&mut self.due);
        due.drain(..).try_for_each(|id| self.work(id))?;
        // Keeps the memory of the list.
        due.append(&mut self.due);
        self.due = due;
        if let Some(new) = self.formats().filter(|new| Some(*new) != formats) {
            self.with_all(|group| {
                if group.id != GroupId::FIRST {
                    group.driver.limit_formats(new);
                }
            });
        }
        self.follow_list().map_err(|error| error.to_string())?;
        for ((id, _), notice) in self.notices.due(Instant::now()) {
            // The core sends what is missing again, so a lost notice needs no answer.
            self.transport.send(id, [notice]);
        }
        self.measured.groups(self.groups.len(), self.awake.len());
        Ok(stop)
    }

    /// Returns the formats that the first group has enabled, which limit those of the others.
    fn formats(&self) -> Option<Formats> {
        self.groups.get(&GroupId::FIRST).map(|first| first.driver.formats())
    }

    fn handle(&mut self, event: PeerEvent) {
        match event {
            PeerEvent::Packet(from, packet) => self.receive(from, packet),
            PeerEvent::Connected { id, directory, process, commands, protocol } => {
                let changes =
                    self.neighbours.on_connected(id, directory, process, Versions { commands, protocol });
                self.tell_groups(changes);
            }
            PeerEvent::Disconnected(peer) => {
                let change = self.neighbours.on_disconnected(peer);
                self.tell_groups(change);
            }
            PeerEvent::Unreachable(peer) => self.with_all(|group| group.driver.unreachable(peer)),
            PeerEvent::Dropped(id, peer) => self.with(id, |group| group.driver.unreachable(peer)),
            PeerEvent::SnapshotDamaged(id) => self.with(id, |group| group.driver.snapshot_damaged()),
            PeerEvent::SnapshotSent { group: id, to, ok } => {
                self.with(id, |group| group.driver.snapshot_sent(to, ok));
            }
        }
    }

    fn receive(&mut self, from: NodeId, packet: Packet) {
        match packet {
            Packet::Alive => {
                let change = self.neighbours.alive(from);
                self.tell_groups(change);
            }
            Packet::Message(id, message) => self.with(id, |group| group.driver.step(message)),
            Packet::Sleep(id, sleep) => self.with(id, |group| group.driver.sleep(from, sleep)),
            Packet::Relay(group, Relay::Inquiry { id }) => {
                let reply = remote::to_json(&self.health());
                self.with(group, |group| group.driver.reply(from, id, reply));
            }
            Packet::Relay(id, relay) => self.with(id, |group| group.driver.on_relay(from, relay)),
        }
    }

    /// Returns the health of the node, without waking a group.
    fn health(&self) -> Option<NodeHealth> {
        let mut groups = self.groups.values().map(|group| group.driver.health());
        let mut health = groups.next()?;
        groups.for_each(|other| health.merge(other));
        self.measured.raised().iter().for_each(|problem| health.add(problem.clone()));
        if self.transport.lacks_room() {
            let detail = format!("the disk of node {} is too full for the leader's snapshot", health.id);
            health.add(Problem::new(ProblemKind::DiskFull, detail));
        }
        Some(health)
    }

    fn tell_groups(&mut self, changes: impl IntoIterator<Item = neighbours::Change>) {
        for change in changes {
            self.with_all(|group| match change {
                neighbours::Change::Connected(peer, directory, versions) => {
                    group.connect(peer, directory, versions);
                }
                neighbours::Change::Disconnected(peer) => group.driver.on_disconnected(peer),
                neighbours::Change::Restarted(peer) => group.driver.on_restarted(peer),
            });
        }
    }

    /// Changes a group, and looks at it in this turn. Ignores a group that doesn't run here (yet).
    fn with(&mut self, id: GroupId, change: impl FnOnce(&mut Group<M>)) {
        if let Some(group) = self.groups.get_mut(&id) {
            change(group);
            mark(group, &mut self.due);
        }
    }

    fn with_all(&mut self, change: impl Fn(&mut Group<M>)) {
        for group in self.groups.values_mut() {
            change(group);
            mark(group, &mut self.due);
        }
    }

    fn heal(&mut self, need: Need) -> Result<(), String> {
        let Some(group) = self.groups.get_mut(&need.group()) else { return Ok(()) };
        mark(group, &mut self.due);
        group.driver.heal(need).map_err(|error| explain(&error, &self.snapshots))
    }

    fn persisted(&mut self, writes: Vec<Persisted>) -> Result<(), String> {
        for (id, number, received) in writes {
            if let Some(group) = self.groups.get_mut(&id) {
                group.installing =
                    received.as_ref().map(|snapshot| snapshot.metadata().index).or(group.installing);
                group.driver.written(number, received).map_err(|error| error.to_string())?;
                mark(group, &mut self.due);
            }
        }
        Ok(())
    }

    /// Does the work that results from the inputs of a group.
    fn work(&mut self, id: GroupId) -> Result<(), String> {
        let Some(group) = self.groups.get_mut(&id) else { return Ok(()) };
        group.is_due = false;
        group.pass_on();
        for call in group.driver.received_calls() {
            if let Err(full) = self.calls.try_send((group.shared.clone(), call)) {
                let (_, call) = full.into_inner();
                group.driver.reply(call.from, call.id, remote::overloaded());
            }
        }
        for (to, relay) in group.driver.relays() {
            if !self.transport.relay(id, to, &relay) {
                group.driver.unsent(to, &relay);
            }
        }
        for step in 1.. {
            let Some(work) = group.driver.work().map_err(|error| explain(&error, &self.snapshots))? else {
                break;
            };
            let mut messages = work.messages;
            if M::IS_ON_DISK {
                for message in
                    messages.extract_if(.., |message| matches!(message.body, Body::InstallSnapshot(_)))
                {
                    match group.driver.take_offer(message.to) {
                        Some(offer) => self.transport.stream(id, message, offer),
                        None => group.driver.snapshot_sent(message.to, false),
                    }
                }
            }
            let is_urgent = |to, commit| group.driver.awaits_commit(to, commit);
            let messages = self.notices.pass(id, messages, Instant::now(), is_urgent);
            for peer in self.transport.send(id, messages) {
                group.driver.unreachable(peer);
            }
            if let Some(write) = work.write {
                self.is_write_urgent |= write.sync || !write.messages.is_empty();
                self.writes.push(Job::Write(write));
            }
            if step == STEPS {
                mark(group, &mut self.due);
                break;
            }
        }
        self.waiting += group.driver.waiting();
        let has_begun = group.publish(&self.transport);
        let now = group.driver.view();
        let led_by = now.leader.map(|leader| (leader, now.term));
        // A node whose campaign fails knows no leader meanwhile.
        if led_by.is_some() && std::mem::replace(&mut group.led_by, led_by) != led_by {
            self.measured.leader_changed();
        }
        if group.driver.is_asleep() {
            self.awake.remove(&id);
        } else {
            self.awake.insert(id);
        }
        let unused = group.driver.make_offers();
        if !unused.is_empty() {
            // If no thread can be started, they are dropped here.
            let _ = self.pool.run_aside("cleanup", || drop(unused));
        }
        if let Some(job) = group.driver.due_digest()
            && let Err(error) = self.digests.push(id, job, &self.pool, &self.inbox)
        {
            group.driver.digest_made(Err(error));
        }
        let snapshot = group.driver.due_snapshot();
        if group.driver.uses_applier() {
            if group.shared.mailbox.await_applied(group.driver.awaited()) {
                mark(group, &mut self.due);
            }
            if group.driver.has_tasks() {
                self.to_apply.push(group.shared.clone());
            }
        }
        if let Some(job) = snapshot {
            self.make_snapshot(id, job);
        }
        if has_begun && let Some(first) = self.groups.get_mut(&GroupId::FIRST) {
            first.driver.on_group_begun(id);
        }
        Ok(())
    }

    fn make_snapshot(&mut self, id: GroupId, job: SnapshotJob) {
        let (snapshots, measured) = (self.snapshots.group(id), self.measured.clone());
        let inbox = self.inbox.clone();
        let spawned = self.pool.run_aside("snapshot", move || {
            let made = snapshot_thread::write(job, &snapshots, &measured, || inbox.is_closed());
            // Sending fails only if the event loop has stopped, and then the process is about to end.
            let _ = inbox.blocking_send(Input::SnapshotMade(id, made));
        });
        if let Err(error) = spawned {
            self.snapshot_made(id, Err(error.to_string()));
        }
    }

    fn snapshot_made(&mut self, id: GroupId, made: Result<Snapshot, String>) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        group.driver.snapshot_made(made.as_ref().map_err(String::as_str));
        let kept_after = group.driver.kept_after();
        mark(group, &mut self.due);
        if let Ok(snapshot) = made {
            self.writes.push(Job::Record(id, snapshot, kept_after));
            self.is_write_urgent = true;
        }
    }
}

/// Notes that the event loop must look at a group.
fn mark<M: Machine>(group: &mut Group<M>, due: &mut Vec<GroupId>) {
    if !std::mem::replace(&mut group.is_due, true) {
        due.push(group.id);
    }
}

/// Returns the shortest time from one turn to the next while this many requests wait: 250 µs for every eight,
/// at most 1 ms. With more requests in each turn, the nodes need fewer messages and flushes.
pub(super) fn pace(waiting: usize) -> Duration {
    Duration::from_micros(250) * u32::try_from(waiting / 8).map_or(4, |steps| steps.min(4))
}
