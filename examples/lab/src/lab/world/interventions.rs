//! Carries out the user's interventions.

use crate::view::EventKind::{Fault, Refusal, Transfer};
use raft_core::RawNode;
use raft_proto::NodeId;

use super::World;
use crate::lab::intervention::{HIGHEST, Intervention};
use crate::lab::node::Node;
use crate::lab::operator::Task;
use crate::lab::settings::Change;

impl World {
    /// Carries out an intervention. One that makes no sense now only leaves an event that says so.
    pub(super) fn intervene(&mut self, intervention: Intervention) {
        match intervention {
            Intervention::Kill(id) => self.kill(id),
            Intervention::Restart(id) => {
                self.kill(id);
                self.start(id);
            }
            Intervention::Pause(id) => {
                if let Some(node) = self.running(id) {
                    node.paused = true;
                }
            }
            Intervention::Resume(id) => self.resume(id),
            Intervention::Wipe(id) => self.wipe(id),
            Intervention::Cut(from, Some(to)) => {
                self.hardware.cut(from, to);
                self.event(None, Fault, format!("messages from node {from} to node {to} get lost"));
            }
            Intervention::Cut(id, None) => {
                let others: Vec<NodeId> = self.nodes.keys().copied().filter(|other| *other != id).collect();
                for other in others {
                    self.hardware.cut(id, other);
                    self.hardware.cut(other, id);
                }
                self.event(Some(id), Fault, "is cut off from the others");
            }
            Intervention::Heal(from, to) => self.heal(from, to),
            Intervention::Delay(from, to, by) => {
                self.hardware.delay(from, to, by);
                self.event(
                    None,
                    Fault,
                    format!("messages from node {from} to node {to} take {by} ms longer"),
                );
            }
            Intervention::Drop(message) => {
                let dropped = self.hardware.lose(message);
                self.tell_fate(dropped, message, "gets lost");
            }
            Intervention::Hold(message, by) => {
                let held = self.hardware.hold(message, by);
                self.tell_fate(held, message, &format!("takes {by} ms longer"));
            }
            Intervention::Timeout(id) => {
                if self.running(id).is_some() {
                    let result = self.with(id, |node, effects| node.call(effects, RawNode::campaign));
                    if let Some(Some(Err(why))) = result {
                        self.event(Some(id), Refusal, format!("can't campaign: {why}"));
                    }
                }
            }
            Intervention::Timer(id, ticks) => {
                if self.running(id).is_some() {
                    self.set_timer(id, ticks);
                }
            }
            Intervention::Align => self.set_timers(false),
            Intervention::Spread => self.set_timers(true),
            Intervention::Ask(request, to) => self.ask(request, to),
            Intervention::Transfer(to) => self.transfer(to),
            Intervention::Add(id) => self.join(id, Task::Add),
            Intervention::AddLearner(id) => self.join(id, Task::AddLearner),
            Intervention::Remove(id) => self.remove(id),
            Intervention::Replace(old, new) => self.join(new, |new| Task::Replace(old, new)),
            Intervention::Set(change, id) => self.set(change, id),
        }
    }

    /// Returns a node that runs and isn't paused. If it doesn't, an event says so.
    fn running(&mut self, id: NodeId) -> Option<&mut Node> {
        if !self.nodes.get(&id).is_some_and(Node::is_active) {
            self.event(Some(id), Refusal, "isn't running");
        }
        self.nodes.get_mut(&id).filter(|node| node.is_active())
    }

    fn kill(&mut self, id: NodeId) {
        self.hardware.crash(id);
        match self.nodes.get_mut(&id) {
            Some(node) => node.kill(),
            None => self.event(Some(id), Refusal, "doesn't exist"),
        }
    }

    fn wipe(&mut self, id: NodeId) {
        self.has_lost_commits |= self.nodes.get(&id).is_some_and(|node| node.view().status.commit > 0);
        self.kill(id);
        self.nodes.get_mut(&id).into_iter().for_each(Node::wipe);
        self.prevent_second_bootstrap();
    }

    /// Keeps nodes that have all lost their data from bootstrapping again, which would hide the loss. An
    /// empty disk of the lab has the first configuration, but that of a server has no members.
    fn prevent_second_bootstrap(&mut self) {
        if !self.has_lost_commits || self.nodes.values().any(|node| node.view().status.last > 0) {
            return;
        }
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            let state = self.nodes.get(&id).map(|node| (node.raw.is_some(), node.paused));
            self.kill(id);
            self.nodes.get_mut(&id).into_iter().for_each(Node::forget_members);
            if let Some((true, paused)) = state {
                self.start(id);
                self.nodes.entry(id).and_modify(|node| node.paused = paused);
            }
        }
    }

    /// Says what happens to a message, if it was in flight.
    fn tell_fate(&mut self, found: bool, message: u64, what: &str) {
        let (kind, what) = if found { (Fault, what) } else { (Refusal, "isn't in flight") };
        self.event(None, kind, format!("message {message} {what}"));
    }

    fn resume(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.paused) else {
            return self.event(Some(id), Refusal, "isn't paused");
        };
        node.paused = false;
        let (writes, messages) = (std::mem::take(&mut node.held_writes), std::mem::take(&mut node.held));
        for _ in 0..writes {
            self.with(id, Node::written);
        }
        messages.into_iter().for_each(|cargo| self.deliver(cargo));
    }

    fn heal(&mut self, node: Option<NodeId>, to: Option<NodeId>) {
        let text = match (node, to) {
            (Some(from), Some(to)) => format!("messages from node {from} reach node {to} again"),
            (Some(node), None) => format!("all links of node {node} work again"),
            (None, _) => "all links work again".to_owned(),
        };
        self.hardware.heal(|from, receiver| match (node, to) {
            (Some(node), Some(to)) => (from, receiver) == (node, to),
            (Some(node), None) => from == node || receiver == node,
            (None, _) => true,
        });
        self.event(None, Fault, text);
    }

    fn set_timer(&mut self, id: NodeId, ticks: u32) {
        self.with(id, |node, effects| node.call(effects, |raw| raw.set_election_timeout(ticks)));
    }

    /// Sets all election timeouts, so that they expire together or one after the other.
    fn set_timers(&mut self, spread: bool) {
        let timers = self.nodes.iter().filter_map(|(id, node)| {
            let status = node.raw.as_ref()?.inspect().basic_status();
            // A leader's next heartbeat restarts the timer.
            let elapsed = if status.leader.is_some() { 0 } else { status.election_elapsed };
            Some((*id, elapsed))
        });
        let timers: Vec<(NodeId, u32)> = timers.collect();
        let base = self.settings.core.election_ticks;
        let pause = if spread { (base / u32::try_from(timers.len()).unwrap_or(1).max(1)).max(2) } else { 0 };
        for ((id, elapsed), turn) in timers.into_iter().zip(0..) {
            self.set_timer(id, pause.saturating_mul(turn).saturating_add(base).saturating_add(elapsed));
        }
        let text = if spread { "one after the other" } else { "at the same time" };
        self.event(None, Fault, format!("the election timeouts now expire {text}"));
    }

    fn transfer(&mut self, to: NodeId) {
        let Some(leader) = self.leader() else {
            return self.event(None, Refusal, "there is no leader that could transfer its leadership");
        };
        let result = self.with(leader, |node, effects| node.call(effects, |raw| raw.transfer_leader(to)));
        let (kind, text) = match result.flatten() {
            Some(Err(why)) => (Refusal, format!("can't transfer leadership to node {to}: {why}")),
            _ => (Transfer, format!("transfers leadership to node {to}")),
        };
        self.event(Some(leader), kind, text);
    }

    /// Lets the operator remove a node. The refusal comes at once, unless an earlier change may avert it.
    fn remove(&mut self, id: NodeId) {
        let leader = self.leader().and_then(|leader| self.nodes.get(&leader)?.raw.as_ref());
        match leader.and_then(|leader| Task::Remove(id).why_refused(leader)) {
            Some(why) if self.operator.is_idle() => self.event(None, Refusal, why),
            _ => self.operator.add(Task::Remove(id)),
        }
    }

    /// Starts a new node if necessary, and lets the operator make it a member.
    fn join(&mut self, id: Option<NodeId>, task: impl FnOnce(NodeId) -> Task) {
        let highest = self.nodes.last_key_value().map_or(0, |(id, _)| id.get());
        let Some(id) = id.or_else(|| NodeId::new(highest.saturating_add(1)).filter(|id| id.get() <= HIGHEST))
        else {
            return self.event(
                None,
                Refusal,
                format!("the lab has no room for another node (limit {HIGHEST})"),
            );
        };
        if !self.nodes.contains_key(&id) {
            self.create(id, false);
            self.prevent_second_bootstrap();
        }
        self.operator.add(task(id));
    }

    fn set(&mut self, change: Change, only: Option<NodeId>) {
        let name = change.setting.name;
        if only.is_none() {
            self.settings.set(change);
        }
        let ids = self.nodes.keys().copied().filter(|id| only.is_none_or(|only| only == *id));
        for id in ids.collect::<Vec<_>>() {
            if let Some(Err(why)) = self.with(id, |node, effects| node.set(change, effects)) {
                self.event(Some(id), Refusal, format!("refuses the new value of {name}: {why}"));
            }
        }
        self.event(only, Fault, format!("{name} is changed"));
    }
}
