//! The states of the cluster, and the steps between them.

use std::collections::BTreeSet;

use raft_core::{AppendEntriesReply, Body, Message, NodeId, RoleKind};

use super::bounds::Budget;
use super::calm::Calm;
use super::history::History;
use super::intern::Interner;
use super::node::{Node, View};
use super::premises::Operator;
use super::reaction::{self, Action, Event, Input};
use super::scenario::Setup;
use crate::violation::Check;

/// The interned values, shared by all threads.
#[derive(Debug)]
pub(super) struct World {
    pub(super) setup: Setup,
    nodes: Interner<u64, (Node, View)>,
    messages: Interner<Message, Message>,
    histories: Interner<History, History>,
    /// The messages that were sent before the search, if they may arrive again.
    past: Vec<u32>,
}

/// A state of the cluster: the numbers of the nodes' states, the number of the history, and the numbers of
/// the messages in flight in ascending order.
pub(super) type State = [u32];

/// A node's reaction to an input. All values are interned.
#[derive(Debug)]
pub(super) struct Effect {
    pub(super) after: u32,
    pub(super) sent: Vec<u32>,
    events: Vec<Event>,
}

impl World {
    pub(super) fn new(setup: Setup) -> World {
        World {
            setup,
            nodes: Interner::new(),
            messages: Interner::new(),
            histories: Interner::new(),
            past: Vec::new(),
        }
    }

    /// Returns the state in which the search begins.
    ///
    /// # Errors
    /// Returns a violation if the core doesn't start, or if the cluster doesn't form.
    pub(super) fn start(&mut self) -> Check<Vec<u32>> {
        let nodes = self.setup.ids().map(|id| Node::new(id, &self.setup)).collect::<Check<Vec<Node>>>()?;
        let mut calm = Calm::new(&self.setup, nodes, History::new(&self.setup));
        let late = if self.setup.forms_first() { calm.form()? } else { Vec::new() };
        let history = calm.history.renewed(&self.setup);
        let nodes = calm.nodes.into_iter().map(|node| self.intern_node(node));
        let mut late: Vec<u32> = late.into_iter().map(|message| self.intern_message(message)).collect();
        late.sort_unstable();
        let start = nodes.chain([self.intern_history(history)]).chain(late).collect();
        let reaches = |message: &Message| !self.setup.is_cut(message.from, message.to);
        let past = calm.delivered.into_iter().filter(reaches).map(|message| self.intern_message(message));
        self.past = past.collect::<BTreeSet<u32>>().into_iter().collect();
        Ok(start)
    }

    /// Checks that the cluster recovers if the network loses all messages in flight and no fault follows:
    /// with all nodes, and without each one that it can spare.
    ///
    /// # Errors
    /// Returns the violated invariant.
    pub(super) fn recover(&self, state: &State) -> Check {
        let (history, views) = (self.history(state), self.views(state));
        let operator = Operator { setup: &self.setup, history, all: &views };
        let spare = views.iter().filter(|view| operator.can_spare(view)).map(|view| Some(view.id));
        [None].into_iter().chain(spare).try_for_each(|down| {
            let nodes = self.nodes_of(state).iter().map(|node| self.nodes.get(*node).0.clone());
            Calm::new(&self.setup, nodes.collect(), history.clone()).without(down).settle(0).map(drop)
        })
    }

    fn intern_node(&self, node: Node) -> u32 {
        self.nodes.intern(&node.fingerprint(), || {
            let view = node.view();
            (node, view)
        })
    }

    fn intern_message(&self, message: Message) -> u32 {
        self.messages.intern(&message, || message.clone())
    }

    fn intern_history(&self, history: History) -> u32 {
        self.histories.intern(&history, || history.clone())
    }

    /// Returns the number of nodes, which is the position of the history in a state. The messages follow it.
    fn size(&self) -> usize {
        self.setup.bounds.nodes as usize
    }

    pub(super) fn view(&self, node: u32) -> &View {
        &self.nodes.get(node).1
    }

    fn views(&self, state: &State) -> Vec<&View> {
        self.nodes_of(state).iter().map(|node| self.view(*node)).collect()
    }

    fn history(&self, state: &State) -> &History {
        self.histories.get(state[self.size()])
    }

    pub(super) fn message(&self, number: u32) -> &Message {
        self.messages.get(number)
    }

    /// Returns the position of the node to which a message is addressed.
    fn receiver(&self, message: u32) -> u8 {
        u8::try_from(self.message(message).to.get() - 1).unwrap_or(u8::MAX)
    }

    /// Returns the step that delivers a message.
    fn delivery(&self, message: u32) -> Action {
        Action::At(self.receiver(message), Input::Deliver(message))
    }

    /// Returns the number of distinct states of nodes, and of distinct messages.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.nodes.len(), self.messages.len())
    }

    /// Returns the part of a state that describes the nodes.
    pub(super) fn nodes_of<'a>(&self, state: &'a State) -> &'a [u32] {
        &state[..self.size()]
    }

    /// Returns the part of a state that [`check`](World::check) depends on.
    pub(super) fn without_messages<'a>(&self, state: &'a State) -> &'a State {
        &state[..=self.size()]
    }

    /// Checks the invariants that concern a single state.
    ///
    /// # Errors
    /// Returns the violated invariant.
    pub(super) fn check(&self, state: &State) -> Check {
        self.history(state).check(&self.views(state), &self.setup)
    }

    /// Runs the core: returns a node's reaction, or `None` if the node can't receive this input.
    ///
    /// # Errors
    /// Returns the invariant that the node violates.
    pub(super) fn react(&self, node: u32, input: Input) -> Check<Option<Effect>> {
        let message = match input {
            Input::Deliver(message) => Some(self.message(message)),
            _ => None,
        };
        let Some(reaction) = reaction::react(&self.nodes.get(node).0, input, message, &self.setup)? else {
            return Ok(None);
        };
        let sent = reaction.sent.into_iter().filter(|message| !self.setup.is_cut(message.from, message.to));
        let sent = sent.map(|message| self.intern_message(message)).collect();
        Ok(Some(Effect { after: self.intern_node(reaction.after), sent, events: reaction.events }))
    }

    /// Computes the state after a step and stores it in `next`. Returns false if the step exceeds the bounds.
    ///
    /// # Errors
    /// Returns the invariant that the step violates.
    pub(super) fn follow(
        &self,
        state: &State,
        action: Action,
        effect: Option<&Effect>,
        next: &mut Vec<u32>,
    ) -> Check<bool> {
        self.place(state, action, effect, next);
        let bounds = &self.setup.bounds;
        let is_long = |effect: &Effect| self.view(effect.after).log.len() > bounds.max_log;
        if next.len() > self.size() + 1 + bounds.in_flight || effect.is_some_and(is_long) {
            return Ok(false);
        }
        let mut history = self.history(state).after(action);
        if let (Some((node, _)), Some(effect)) = (action.input(), effect) {
            for event in &effect.events {
                let all = self.views(next);
                let history = history.get_or_insert_with(|| self.history(state).clone());
                history.record(event, all[node], &all)?;
            }
        }
        if let Some(history) = history {
            next[self.size()] = self.intern_history(history);
        }
        Ok(true)
    }

    /// Stores the state after a step in `next`, with the history before it.
    fn place(&self, state: &State, action: Action, effect: Option<&Effect>, next: &mut Vec<u32>) {
        next.clear();
        next.extend_from_slice(state);
        let first = self.size() + 1;
        if let Action::At(_, Input::Deliver(message)) | Action::Drop(message) = action
            && let Some(at) = next[first..].iter().position(|other| *other == message)
        {
            next.remove(first + at);
        }
        let (Some((node, _)), Some(effect)) = (action.input(), effect) else { return };
        next[node] = effect.after;
        next.extend_from_slice(&effect.sent);
        next[first..].sort_unstable();
    }

    /// Lists the steps that are possible in a state.
    pub(super) fn actions(&self, state: &State, is_start: bool, into: &mut Vec<Action>) {
        into.clear();
        let history = self.history(state);
        let views = self.views(state);
        let operator = Operator { setup: &self.setup, history, all: &views };
        for (at, view) in views.iter().enumerate() {
            let node = u8::try_from(at).unwrap_or(u8::MAX);
            self.node_inputs(view, history, |input| into.push(Action::At(node, input)));
            if view.role == RoleKind::Leader
                && history.budget.changes > 0
                && operator.may_change(view, |id| self.may_acknowledge(state, id))
            {
                into.push(Action::At(node, Input::Change));
            }
            if history.wipes > 0 && operator.may_wipe(view) {
                let refounded = self.setup.refounded && history.wipes == self.setup.wipes;
                into.push(Action::At(node, Input::Wipe { joins: !refounded }));
            }
            if is_start && self.setup.is_symmetric() {
                return;
            }
        }
        if history.echoes > 0 {
            into.extend(self.past.iter().map(|message| Action::Echo(self.receiver(*message), *message)));
        }
        let mut last = None;
        for message in &state[self.size() + 1..] {
            if last.replace(*message) == Some(*message) {
                continue;
            }
            into.push(self.delivery(*message));
            if history.budget.duplicates > 0 {
                into.push(Action::DeliverAgain(self.receiver(*message), *message));
            }
            if history.budget.drops > 0 {
                into.push(Action::Drop(*message));
            }
        }
    }

    /// Returns whether an acknowledgement that this node sent with full standing can still arrive.
    fn may_acknowledge(&self, state: &State, id: NodeId) -> bool {
        let past = self.past.iter().filter(|_| self.history(state).echoes > 0);
        state[self.size() + 1..].iter().chain(past).map(|number| self.message(*number)).any(|message| {
            let Body::AppendEntriesReply(AppendEntriesReply::Accepted { index }) = message.body else {
                return false;
            };
            message.from == id && !index.is_zero()
        })
    }

    /// Lists the inputs that a node may receive, apart from messages.
    fn node_inputs(&self, view: &View, history: &History, mut push: impl FnMut(Input)) {
        let Budget { timeouts, ticks, heartbeats, proposals, reads, crashes, .. } = history.budget;
        let leads = view.role == RoleKind::Leader;
        let may_campaign = !leads && view.term.get() < self.setup.bounds.max_term;
        let possible = [
            (view.writes > 0, Input::Persist),
            (view.batches > 0, Input::Apply),
            (may_campaign && timeouts > 0, Input::Timeout),
            ((leads || may_campaign) && ticks > 0, Input::Tick),
            (leads && heartbeats > 0, Input::Heartbeat),
            (leads && proposals > 0, Input::Propose),
            (reads > 0, Input::Read { floor: u8::try_from(history.committed()).unwrap_or(u8::MAX) }),
        ];
        possible.into_iter().filter(|(is, _)| *is).for_each(|(_, input)| push(input));
        if crashes > 0 {
            (0..=view.writes)
                .for_each(|survive| push(Input::Crash { survive: u8::try_from(survive).unwrap_or(u8::MAX) }));
        }
    }
}
