//! Turns the inputs since the last turn into effects.
//!
//! A turn passes the admitted writes of a group to its driver in one batch, and the reads in another. It
//! looks only at groups that have had an input or a tick. It never waits for a disk, a peer or a machine.

use std::time::Duration;

use raft_disk::{GroupId, internal};
use raft_proto::{Body, ConfState};

use super::group_turn::{GroupTurn, forbids};
use super::{Engine, State};
use crate::fatal::Fatal;
use crate::node::admin::runtime::Runtime;
use crate::node::calls::context::{Context, Current};
use crate::node::state::effect::Effect;
use crate::node::state::groups::{Groups, mark};
use crate::parts::upgrades::Formats;

impl Engine {
    pub fn next_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Does the work that results from all inputs so far. Without a `runtime`, the node uses datagrams.
    pub(super) fn take_turn(&mut self, runtime: Option<&mut dyn Runtime>) {
        if self.failure.is_some() {
            return;
        }
        // Calls come first, so that the groups pass on their writes and reads in this turn.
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
        self.waiting = 0;
        self.is_checking = false;
        self.review_space();
        let was_limiting = self.groups.limits.is_limiting();
        // A group that becomes due again waits for the next turn, so a busy one can't hold up the inputs.
        let mut due = std::mem::take(&mut self.groups.due);
        for id in due.drain(..) {
            self.work(id)?;
        }
        // Keeps the memory of the list.
        due.append(&mut self.groups.due);
        self.groups.due = due;
        self.groups.offer_room(was_limiting);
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
    ///
    /// The order of the steps matters:
    ///
    /// 1. Admission comes first, so that the new entries and forwarded writes leave in this turn.
    /// 2. Relays leave before messages. A follower then learns the index of its write before the entry.
    /// 3. The driver's steps hand entries to the applier, which makes snapshots and digests due.
    /// 4. Those jobs give the applier further tasks, so it is woken after them.
    /// 5. Only then is it known whether the group may sleep.
    fn work(&mut self, id: GroupId) -> Result<(), Fatal> {
        let Groups { all, awake, due, queued_bytes, limits, .. } = &mut self.groups;
        // The group may have been deleted since it became due.
        let Some(group) = all.get_mut(&id) else { return Ok(()) };
        debug_assert!(matches!(self.state, State::Running(_)), "group {id} exists before the repair");
        let Some(storage) = self.state.storage() else { return Ok(()) };
        let mut turn = GroupTurn { group, storage, effects: &mut self.effects, now: self.now };

        turn.group.is_due = false;
        *queued_bytes -= turn.group.admission.bytes();
        turn.group.pass_on(limits, self.now);
        *queued_bytes += turn.group.admission.bytes();
        // Admission has seen this index. The driver's steps below can raise it, which is news for admission.
        let applied = turn.group.driver.applied();

        turn.accept_calls(&mut self.calls);
        turn.send_relays(&mut self.replies);
        let forbids = |body: &Body| forbids(&self.first_start, &self.successor, &self.known, id, body);
        let has_more = !self.first_start.is_greeting() && turn.step_driver(forbids, &mut self.notices)?;
        self.waiting += turn.group.driver.waiting();
        self.is_checking |= turn.group.admission.awaits_quick_check(self.now);
        turn.begin_jobs(&mut self.budget);
        let has_news = turn.wake_applier(applied, limits);

        if has_more || has_news || group.admission.has_flight() {
            mark(group, due);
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
            group.summary.is_removed =
                !members.voters.is_empty() && internal::members(members).all(|member| member != self.own.id);
            has_changed = true;
            has_begun = book.cluster().is_some();
            if is_first {
                formats = Some(Formats::of(book)).filter(|new| *new != Formats::of(self.known.book()));
                knows_more = self.known.set_members(&self.own, members, book);
                storage.set_witness(&self.known.witness, true);
                // Without members, the node connects to those in its settings.
                let members =
                    if self.first_start.is_undecided() { ConfState::default() } else { members.clone() };
                self.effects
                    .push_back(Effect::Connect { members: Box::new(members), book: storage.dialable(book) });
            }
        }
        if is_first {
            storage.on_applied(group.driver.applied());
            if !self.known.has_had_leader && group.summary.view.leader.is_some() {
                (self.known.has_had_leader, knows_more) = (true, true);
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
