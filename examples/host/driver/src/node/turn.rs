//! Turns the inputs since the last turn into effects.
//!
//! A turn passes the admitted writes of a group to its driver in one batch, and the reads in another. It
//! looks only at groups that have had an input or a tick. It never waits for a disk, a peer or a machine.

use std::time::Duration;

use raft_proto::{Body, ConfState};

use super::admin::operation::encode_reply;
use super::admin::overloaded;
use super::admin::serving::Serving;
use super::calls::context::{Context, Current, Scope};
use super::effect::Effect;
use super::groups::{Groups, mark};
use super::job::Job;
use super::log_queue::LogTask;
use super::runtime::Runtime;
use super::{Node, State};
use crate::disk::GroupId;
use crate::driver::Formats;
use crate::fatal::Fatal;
use crate::machine::Machine;

/// The maximum number of steps of a group in one turn, because the other groups and the inputs wait
/// meanwhile.
const STEPS: usize = 4;

impl<M: Machine> Node<M> {
    /// Does the work that results from all inputs so far. Without a `runtime`, the node uses datagrams.
    pub(super) fn take_turn(&mut self, runtime: Option<&mut dyn Runtime>) {
        if self.failure.is_some() {
            return;
        }
        self.calls.serve(Context {
            groups: &mut self.groups,
            budget: &mut self.budget,
            storage: self.state.storage().map(|storage| &*storage),
            runtime: match runtime {
                Some(runtime) => runtime,
                None => &mut self.network,
            },
            own: &self.own,
            known: &self.known,
            settings: &self.settings,
            now: self.now,
            current: Current::default(),
            checks: 0,
        });
        if let Err(failure) = self.try_turn() {
            self.fail(failure);
        }
    }

    /// Returns the time of the next turn if no input arrives.
    #[doc(hidden)]
    pub fn next_turn(&self) -> Duration {
        let storage = match &self.state {
            State::Running(_) if self.budget.is_due() => Duration::ZERO,
            State::Running(storage) => storage.deadline(),
            State::Waiting(_) => Duration::MAX,
        };
        let groups = if self.groups.due.is_empty() { self.ticks.next() } else { Duration::ZERO };
        self.notices.deadline().into_iter().chain(self.calls.deadline()).fold(groups.min(storage), Ord::min)
    }

    fn try_turn(&mut self) -> Result<(), Fatal> {
        self.ticks.on_turn(self.groups.awake.len());
        (self.waiting, self.is_checking) = (0, false);
        self.review_space();
        let was_limiting = self.groups.turns.is_limiting();
        let mut due = std::mem::take(&mut self.groups.due);
        due.drain(..).try_for_each(|id| self.work(id))?;
        // Keeps the memory of the list.
        due.append(&mut self.groups.due);
        self.groups.due = due;
        self.groups.pass_turn(was_limiting);
        self.groups.check_unusable()?;
        self.follow_list().map_err(Fatal::other)?;
        for ((id, _), notice) in self.notices.due(self.now) {
            self.effects.push_back(Effect::Send { group: id, messages: vec![notice] });
        }
        if let Some(storage) = self.state.storage() {
            storage.turn(self.now, &mut self.problems, &mut self.effects);
        }
        Ok(())
    }

    /// Does the work that results from the inputs of a group.
    fn work(&mut self, id: GroupId) -> Result<(), Fatal> {
        let (Groups { all, awake, due, queued_bytes, turns, .. }, effects) =
            (&mut self.groups, &mut self.effects);
        // The group may have been deleted since it became due.
        let Some((group, storage)) = all.get_mut(&id).zip(self.state.storage()) else { return Ok(()) };
        group.is_due = false;
        *queued_bytes -= group.admission.bytes();
        group.pass_on(turns, self.now);
        *queued_bytes += group.admission.bytes();
        let applied = group.driver.applied();
        for call in group.driver.received_calls() {
            let (from, number) = (call.from, call.id);
            let scope = Scope { group: id, deadline: None, forwards: false };
            if !self.calls.add(Box::new(Serving::new(call)), scope, Duration::MAX) {
                group.driver.reply(from, number, encode_reply(Err(overloaded())));
            }
        }
        for (to, relay) in group.driver.relays() {
            self.replies.on_sent(id, to, &relay);
            effects.push_back(Effect::Relay { group: id, to, relay });
        }
        for step in 1.. {
            if self.first_start.is_greeting() {
                break;
            }
            let Some(mut work) = group.driver.work()? else { break };
            if id == GroupId::FIRST {
                let after_write = work.write.as_mut().map(|write| &mut write.messages);
                for messages in after_write.into_iter().chain([&mut work.messages]) {
                    messages.retain(|message| !self.first_start.forbids(&message.body));
                }
            }
            let mut messages = work.messages;
            for message in
                messages.extract_if(.., |it| M::IS_ON_DISK && matches!(it.body, Body::InstallSnapshot(_)))
            {
                match group.driver.take_offer(message.to) {
                    Some(offer) => effects.push_back(Effect::Stream {
                        group: id,
                        message: Box::new(message),
                        state: Box::new(offer),
                    }),
                    None => group.driver.snapshot_sent(message.to, false),
                }
            }
            if !messages.is_empty() {
                let is_urgent = |to, commit| group.driver.awaits_commit(to, commit);
                let messages = self.notices.pass(id, messages, self.now, is_urgent);
                effects.push_back(Effect::Send { group: id, messages });
            }
            if let Some(write) = work.write {
                storage.push(LogTask::Write(write));
            }
            if step == STEPS {
                mark(group, due);
                break;
            }
        }
        self.waiting += group.driver.waiting();
        self.is_checking |= group.admission.awaits_quick_check(self.now);
        let unused = group.driver.make_offers();
        if !unused.is_empty() {
            effects.push_back(Effect::Run(Job::cleanup(id, unused)));
        }
        effects.extend(group.driver.due_digest().map(|job| Effect::Run(Job::digest(id, job))));
        if let Some(job) = group.driver.due_snapshot() {
            self.budget.on_snapshot_begun();
            let store = storage.directory.snapshots.group(id);
            effects.push_back(Effect::Run(Job::snapshot(id, job, store, storage.is_pressing.clone())));
        }
        if group.driver.uses_applier() || group.admission.len() > 0 {
            if group.mailbox.await_applied(group.awaited(applied, turns)) {
                mark(group, due);
            }
            if group.driver.has_tasks() {
                effects.push_back(Effect::Apply(id));
            }
        }
        if group.driver.is_asleep() && group.admission.is_idle() {
            group.admission.shrink_to_fit();
            awake.remove(&id);
        } else {
            awake.insert(id);
        }
        self.publish(id);
        Ok(())
    }

    /// Passes on what has changed in a group. The members of the first group are the nodes of the cluster.
    pub(super) fn publish(&mut self, id: GroupId) {
        debug_assert!(self.groups.all.contains_key(&id), "group {id} has just worked or started");
        let Some((group, storage)) = self.groups.all.get_mut(&id).zip(self.state.storage()) else { return };
        if group.installing.take_if(|index| *index <= group.driver.applied()).is_some() {
            self.effects.push_back(Effect::Restored(id));
        }
        let (is_first, mut has_changed) = (id == GroupId::FIRST, group.summarise());
        let (mut knows_more, mut has_begun, mut formats) = (false, false, None);
        if let Some((members, book)) = group.driver.changed_members() {
            storage.on_members(id, members, book);
            group.summary.members = members.clone();
            has_changed = true;
            has_begun = book.cluster().is_some();
            if is_first {
                formats = Some(Formats::of(book)).filter(|new| *new != Formats::of(self.known.book()));
                knows_more = self.known.set_members(&self.own, members, book);
                // Without members, the node connects to those in its settings.
                let members =
                    if self.first_start.is_undecided() { ConfState::default() } else { members.clone() };
                self.effects
                    .push_back(Effect::Connect { members: Box::new(members), book: Box::new(book.clone()) });
            }
        }
        if let Some(founders) = group.driver.founders().filter(|_| is_first) {
            knows_more |= self.known.add_founders(founders);
        }
        if knows_more {
            self.effects.push_back(Effect::Admit(Box::new(self.known.clone())));
        }
        if has_changed {
            self.effects.push_back(Effect::Publish { group: id, summary: Box::new(group.summary.clone()) });
        }
        if let Some(formats) = formats {
            self.groups.with_all(|group| {
                if group.id != GroupId::FIRST {
                    group.driver.limit_formats(formats);
                }
            });
        }
        if has_begun && !is_first {
            self.groups.with(GroupId::FIRST, |first| first.driver.on_group_begun(id));
        }
    }
}
