//! The steps of one group within a [turn](super::turn), which has their order.

use std::collections::VecDeque;
use std::time::Duration;

use raft_disk::GroupId;
use raft_proto::{Body, Index, Message};

use crate::fatal::Fatal;
use crate::handshake::{FirstStart, Known, Successor};
use crate::node::admin::operation::encode_reply;
use crate::node::admin::overloaded;
use crate::node::admin::serving::Serving;
use crate::node::admission::NodeLimits;
use crate::node::calls::Calls;
use crate::node::calls::context::Scope;
use crate::node::files::budget::Budget;
use crate::node::files::log_queue::LogTask;
use crate::node::files::storage::Storage;
use crate::node::job::Job;
use crate::node::state::effect::Effect;
use crate::node::state::group::Group;
use crate::node::state::notices::Notices;
use crate::node::state::replies::Replies;

/// The maximum number of steps of a driver in one turn, because the other groups and the inputs wait
/// meanwhile.
const STEPS: usize = 4;

/// Returns whether to drop a message in either direction, because it could elect the leader of a second
/// cluster.
pub(super) fn forbids(
    first_start: &FirstStart,
    successor: &Successor,
    known: &Known,
    group: GroupId,
    body: &Body,
) -> bool {
    (group == GroupId::FIRST && first_start.forbids(body)) || successor.forbids(body, known)
}

pub(super) struct GroupTurn<'a> {
    pub(super) group: &'a mut Group,
    pub(super) storage: &'a mut Storage,
    pub(super) effects: &'a mut VecDeque<Effect>,
    pub(super) now: Duration,
}

impl GroupTurn<'_> {
    /// Begins to serve the calls of other nodes, or refuses them if too many are open.
    pub(super) fn accept_calls(&mut self, calls: &mut Calls) {
        let scope = Scope { group: self.group.id, deadline: None, forwards: false };
        for call in self.group.driver.received_calls() {
            let from = call.from;
            let number = call.id;
            if !calls.add(Box::new(Serving::new(call)), scope, Duration::MAX) {
                self.group.driver.reply(from, number, encode_reply(Err(overloaded())));
            }
        }
    }

    pub(super) fn send_relays(&mut self, replies: &mut Replies) {
        let group = self.group.id;
        for (to, relay) in self.group.driver.relays() {
            replies.on_sent(group, to, &relay);
            self.effects.push_back(Effect::Relay { group, to, relay });
        }
    }

    /// Sends the driver's messages, and queues its writes. Returns whether it may have more.
    pub(super) fn step_driver(
        &mut self,
        forbids: impl Fn(&Body) -> bool,
        notices: &mut Notices,
    ) -> Result<bool, Fatal> {
        for _ in 0..STEPS {
            let Some(mut work) = self.group.driver.work()? else { return Ok(false) };
            work.messages.retain(|message| !forbids(&message.body));
            self.send(work.messages, notices);
            if let Some(mut write) = work.write {
                write.messages.retain(|message| !forbids(&message.body));
                self.storage.push(LogTask::Write(write));
            }
        }
        Ok(true)
    }

    fn send(&mut self, mut messages: Vec<Message>, notices: &mut Notices) {
        let group = self.group.id;
        let driver = &mut self.group.driver;
        // A machine on disk has no snapshot file, so its state is streamed.
        if self.group.machine.facts.profile().is_on_disk {
            for message in messages.extract_if(.., |it| matches!(it.body, Body::InstallSnapshot(_))) {
                if let Some(offer) = driver.take_offer(message.to) {
                    let message = Box::new(message);
                    self.effects.push_back(Effect::Stream { group, message, state: Box::new(offer) });
                } else {
                    driver.snapshot_sent(message.to, false);
                }
            }
        }
        if !messages.is_empty() {
            let is_urgent = |to, commit| driver.awaits_commit(to, commit);
            let messages = notices.pass(group, messages, self.now, is_urgent);
            self.effects.push_back(Effect::Send { group, messages });
        }
    }

    /// Begins the digest and the snapshot that are due, and drops the offers that no peer has taken.
    pub(super) fn begin_jobs(&mut self, budget: &mut Budget) {
        let id = self.group.id;
        let unused = self.group.driver.make_offers();
        if !unused.is_empty() {
            self.effects.push_back(Effect::Run(Job::cleanup(id, unused)));
        }
        if let Some(job) = self.group.driver.due_digest() {
            self.effects.push_back(Effect::Run(Job::digest(id, job)));
        }
        if let Some(job) = self.group.driver.due_snapshot() {
            budget.on_snapshot_begun();
            let store = self.storage.directory.snapshots.group(id);
            let job = Job::snapshot(id, job, store, self.storage.is_pressing.clone());
            self.effects.push_back(Effect::Run(job));
        }
    }

    /// Has the applier's tasks run, and tells it when to report. Admission has seen the index `applied`.
    /// Returns whether the applier has got that far already, on its own thread.
    pub(super) fn wake_applier(&mut self, applied: Index, limits: &NodeLimits) -> bool {
        let group = &*self.group;
        if !group.driver.uses_applier() && group.admission.len() == 0 {
            return false;
        }
        let has_news = group.machine.mailbox.await_applied(group.awaited(applied, limits));
        if group.driver.has_tasks() {
            self.effects.push_back(Effect::Apply(group.id));
        }
        has_news
    }
}
