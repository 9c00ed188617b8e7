//! The loop of a user's runtime and of the simulation: inputs in, datagrams and jobs out.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use raft_proto::NodeId;

use super::effect::Effect;
use super::event::PeerEvent;
use super::job::Outcome;
use super::{Datagram, Done, Job, JobKind, Node, Request};
use crate::disk::GroupId;
use crate::fatal::Fatal;
use crate::machine::Machine;

/// The part of a tick after which a busy node lets its caller look for inputs.
const YIELDS_PER_TICK: u32 = 10;

/// An event for [`Node::handle`]. Any thread can create one, and send it to the node's loop.
#[non_exhaustive]
pub enum Input<M: Machine> {
    /// A datagram has arrived.
    Datagram(Datagram),
    /// A client or an operator wants something.
    Request(Request<M>),
    /// A job has ended.
    Done(Done),
    /// The connection on which a peer's [control lane](super::Lane) arrives has closed. This is optional.
    /// With it, a killed leader is replaced within a few ticks, instead of after an election timeout.
    Disconnected(NodeId),
}

/// A task from [`Node::poll`]. A later version adds only actions that you may ignore.
#[derive(Debug)]
#[non_exhaustive]
pub enum Action {
    /// Send the datagram to this address, or drop it if that would block. See
    /// [the transport](super#the-transport).
    Send(Arc<str>, Datagram),
    /// [Run](Job::run) the job, here or on another thread, and pass its result as [`Input::Done`].
    Run(Job),
    /// Call [`Node::restart`], because a [repair](super#repair) needs that. No job is outstanding.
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
    is_idle: bool,
}

/// # The loop
///
/// `now` is the time since any fixed moment, such as [`uptime`](super::uptime). Read it anew for each call.
impl<M: Machine> Node<M> {
    /// Takes an input. Pass all that have arrived before you [`poll`](Node::poll), so that they share their
    /// messages and their sync.
    pub fn handle(&mut self, now: Duration, input: Input<M>) {
        self.advance(now);
        self.jobs.is_idle = false;
        match input {
            Input::Done(done) if done.process == self.own.process => self.finish(done),
            Input::Done(_) => {}
            _ if self.failure.is_some() => {}
            Input::Datagram(datagram) => self.on_datagram(datagram),
            Input::Request(Request { call, scope }) => {
                self.calls.add(call, scope, self.now.saturating_add(self.settings.timeout));
            }
            Input::Disconnected(peer) => {
                self.on_peer(PeerEvent::Disconnected(peer));
                self.on_peer(PeerEvent::Unreachable(peer));
            }
        }
    }

    /// Returns the next action. After `None`, wait for an input or until the
    /// [next deadline](Node::next_deadline). The callbacks of finished requests run within this call.
    ///
    /// # Errors
    /// Returns the reason if the node can't continue, and a restart wouldn't help. Report it, and exit.
    pub fn poll(&mut self, now: Duration) -> Result<Option<Action>, Fatal> {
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
                if M::IS_ON_DISK {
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

    /// Returns the time at which to call [`poll`](Node::poll) again if no input arrives. It may have passed,
    /// and is at most a tick away.
    pub fn next_deadline(&self) -> Duration {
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
            if group.mailbox.installs_over_frozen_state() {
                return true;
            }
            group.applying_after = Some(group.applied());
            let applier = group.applier.clone();
            ready.push_back(Job::new(JobKind::Apply, *id, move |_| {
                applier.lock().unwrap_or_else(PoisonError::into_inner).run_next();
                Outcome::Applied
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
                    queue.write_next().map_or_else(Outcome::Failed, Outcome::Written)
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
                    messages.into_iter().for_each(|it| self.send_message(group, it, None))
                }
                Effect::Stream { group, message, state } => self.send_message(group, *message, Some(*state)),
                Effect::Relay { group, to, relay } => self.send_relay(group, to, relay),
                Effect::Broadcast(packet) => self.network.broadcast(packet),
                Effect::Connect { members, book } => self.network.set_members(&members, &book),
                Effect::Admit(_) => self.end_refuted_sessions(),
                Effect::Apply(id) if self.group(id).is_some_and(|it| it.mailbox.claim()) => {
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
        self.jobs.is_writing &= !matches!(done.outcome, Outcome::Written(_));
        let Some(storage) = self.state.storage().filter(|_| self.failure.is_none()) else { return };
        let store = &storage.directory.snapshots;
        match done.outcome {
            Outcome::ChunkRead { to, transfer, part } => {
                self.network.outgoing.on_read(to, transfer, part, self.now, store)
            }
            Outcome::ChunkStored(stored) => self.network.incoming.on_stored(done.group, stored, store),
            Outcome::Applied => {
                self.calls.on_machine_free();
                let Some(group) = self.groups.all.get_mut(&done.group) else { return };
                group.applying_after = None;
                self.jobs.to_apply.extend(group.mailbox.keep_claim().then_some(done.group));
                if group.mailbox.must_wake() || group.admission.awaits_machine(&self.groups.turns) {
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

impl<M: Machine> fmt::Debug for Input<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Input::Datagram(datagram) => datagram.fmt(f),
            Input::Request(request) => request.fmt(f),
            Input::Done(done) => done.fmt(f),
            Input::Disconnected(peer) => f.debug_tuple("Disconnected").field(peer).finish(),
        }
    }
}
