//! The loop of a user's runtime and of the simulation: inputs in, datagrams and jobs out.

pub(crate) mod network;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use raft_disk::GroupId;
use raft_proto::NodeId;

use super::Engine;
use crate::fatal::Fatal;
use crate::node::engine::polling::network::datagram::Datagram;
use crate::node::job::{Done, Job, JobKind, JobOutcome};
use crate::node::state::effect::Effect;
use crate::node::state::event::PeerEvent;

/// The part of a tick after which a busy node lets its caller look for inputs.
const YIELDS_PER_TICK: u32 = 10;

/// A task from [`Node::poll`](crate::Node::poll). A later version adds only actions that you may ignore.
#[derive(Debug)]
#[non_exhaustive]
pub enum Action {
    /// Send the datagram to this address, or drop it if that would block. See
    /// [the transport](crate::node#the-transport).
    Send(Arc<str>, Datagram),
    /// [Run](Job::run) the job, here or on another thread, and pass its result as
    /// [`Input::Done`](crate::node::Input::Done).
    Run(Job),
    /// Call [`Node::restart`](crate::Node::restart), because a [repair](crate::node#repair) needs that. No job is outstanding.
    Restart,
}

/// The jobs that a node has created.
#[derive(Default)]
pub(super) struct Jobs {
    ready: VecDeque<Job>,
    /// The number of jobs that the caller has.
    pub(super) outstanding: usize,
    is_writing: bool,
    /// The groups whose mailbox is claimed, and that have no job yet.
    to_apply: Vec<GroupId>,
    /// The time since which `poll` has had work.
    busy_since: Option<Duration>,
    /// Whether `poll` has nothing to do before the next turn.
    pub(super) is_idle: bool,
}

impl Engine {
    pub(crate) fn handle_done(&mut self, now: Duration, done: Done) {
        self.begin_input(now);
        if done.process == self.own.process {
            self.finish(done);
        }
    }

    pub(crate) fn handle_datagram(&mut self, now: Duration, datagram: Datagram) {
        if self.begin_input(now) {
            self.on_datagram(datagram);
        }
    }

    pub(crate) fn handle_disconnected(&mut self, now: Duration, peer: NodeId) {
        if self.begin_input(now) {
            self.on_peer(PeerEvent::Disconnected(peer));
            self.on_peer(PeerEvent::Unreachable(peer));
        }
    }

    pub(crate) fn handle_unreachable(&mut self, now: Duration, peer: NodeId) {
        if self.begin_input(now) {
            self.on_peer(PeerEvent::Unreachable(peer));
        }
    }

    pub(crate) fn poll(&mut self, now: Duration) -> Result<Option<Action>, Fatal> {
        self.advance(now);
        self.jobs.is_idle = false;
        let busy_since = *self.jobs.busy_since.get_or_insert(self.now);
        let mut has_worked = false;
        loop {
            self.carry_effects();
            if let Some((addr, datagram)) = self.network.sessions.next_datagram() {
                return Ok(Some(Action::Send(addr, datagram)));
            }
            if self.failure.is_some() || self.waiting().is_some_and(|waiting| waiting.is_over()) {
                return self.end();
            }
            if let Some(mut job) = self.jobs.ready.pop_front() {
                job.process = self.own.process;
                // The directory's lock guards the machine's files, too.
                if self.profile.is_on_disk {
                    job.lock = self.directory().map(|directory| directory.snapshots.clone());
                }
                self.jobs.outstanding += 1;
                return Ok(Some(Action::Run(job)));
            }
            self.jobs.is_idle = has_worked && self.next_turn() > self.now;
            if self.jobs.is_idle || self.now - busy_since > self.settings.tick / YIELDS_PER_TICK {
                self.jobs.busy_since = None;
                return Ok(None);
            }
            self.step();
            has_worked = true;
        }
    }

    pub(crate) fn next_deadline(&self) -> Duration {
        match self.failure {
            _ if !self.jobs.is_idle => self.now,
            Some(_) => self.ticks.next(),
            None => self.next_turn().max(self.now),
        }
    }

    /// Takes a turn if one is due, and creates the jobs for the log and the machines.
    fn step(&mut self) {
        self.tick_network();
        if self.next_turn() <= self.now {
            self.take_turn(None);
        }
        self.carry_effects();
        let Jobs { ready, to_apply, is_writing, .. } = &mut self.jobs;
        to_apply.retain(|id| {
            let Some(group) = self.groups.all.get_mut(id) else { return false };
            // On a single thread, the installation would wait forever for a job that comes after it.
            if group.machine.mailbox.installs_over_frozen_state() {
                return true;
            }
            group.applying_after = Some(group.applied());
            let applier = group.machine.applier.clone();
            ready.push_back(Job::new(JobKind::Apply, *id, move |_| {
                applier.run_next();
                JobOutcome::Applied
            }));
            false
        });
        if let Some(storage) = self.state.storage().filter(|it| !*is_writing && it.queue.has_work()) {
            let queue = storage.queue.clone();
            // The leader waits for the write. Only this node's own callers wait for the state machine.
            let place = if self.waiting == 0 { 0 } else { ready.len() };
            ready.insert(
                place,
                Job::new(JobKind::Log, GroupId::FIRST, move |_| {
                    queue.write_next().map_or_else(JobOutcome::Failed, JobOutcome::Written)
                }),
            );
            *is_writing = true;
        }
    }

    fn carry_effects(&mut self) {
        self.drain_transfers();
        while let Some(effect) = self.next_effect() {
            match effect {
                Effect::Send { group, messages } => {
                    for it in messages {
                        self.send_message(group, it, None);
                    }
                }
                Effect::Stream { group, message, state } => self.send_message(group, *message, Some(*state)),
                Effect::Relay { group, to, relay } => self.send_relay(group, to, relay),
                Effect::Broadcast(packet) => self.network.broadcast(packet),
                Effect::Connect { members, book } => self.network.set_members(&members, &book),
                Effect::Admit(_) => self.end_refuted_sessions(),
                Effect::Apply(id) if self.group(id).is_some_and(|it| it.machine.mailbox.claim()) => {
                    self.jobs.to_apply.push(id)
                }
                Effect::Run(job) => self.jobs.ready.push_back(job),
                // `step` looks at the log's queue, and the caller asks for the state.
                Effect::Apply(_)
                | Effect::Write
                | Effect::Publish { .. }
                | Effect::Restored(_)
                | Effect::Deleted(_)
                | Effect::RepairWaits(_) => {}
            }
            self.drain_transfers();
        }
    }

    fn finish(&mut self, done: Done) {
        self.jobs.outstanding -= 1;
        self.jobs.is_writing &= !matches!(done.outcome, JobOutcome::Written(_));
        let Some(storage) = self.state.storage().filter(|_| self.failure.is_none()) else { return };
        let store = &storage.directory.snapshots;
        match done.outcome {
            JobOutcome::ChunkRead { to, transfer, part } => {
                self.network.outgoing.on_read(to, transfer, part, self.now, store)
            }
            JobOutcome::ChunkStored(stored) => self.network.incoming.on_stored(done.group, stored, store),
            JobOutcome::Applied => {
                self.calls.on_machine_free();
                let Some(group) = self.groups.all.get_mut(&done.group) else { return };
                group.applying_after = None;
                self.jobs.to_apply.extend(group.machine.mailbox.keep_claim().then_some(done.group));
                if group.machine.mailbox.must_wake() || group.admission.awaits_machine(&self.groups.limits) {
                    self.groups.touch(done.group);
                }
            }
            _ => self.on_done(done),
        }
    }

    /// Asks for a restart once no job can touch the files any more, or else returns the failure.
    fn end(&mut self) -> Result<Option<Action>, Fatal> {
        self.calls.clear();
        let voters = self.groups.first().map_or(0, |first| first.summary.members.voters.len());
        if let Some((failure, directory)) = self.failure.as_ref().zip(self.directory())
            && !directory.restart_helps(voters)
        {
            return Err(failure.clone());
        }
        self.jobs.is_idle = self.jobs.outstanding > 0;
        Ok((!self.jobs.is_idle).then_some(Action::Restart))
    }
}
