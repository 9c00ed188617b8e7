//! Runs of the cluster without faults: its past before the search begins, and its recovery.

use std::collections::{BTreeMap, VecDeque};

use raft_core::{AppendEntriesReply, Body, Message, NodeId, RoleKind};

use super::history::History;
use super::node::{ELECTION_TICKS, Node, View};
use super::reaction::{self, Input};
use super::scenario::Setup;
use crate::invariant::Invariant;
use crate::violation::{Check, broken};

/// A cluster that finishes all its work after each input: every write, every message and every reply.
pub(super) struct Calm<'a> {
    setup: &'a Setup,
    pub(super) nodes: Vec<Node>,
    pub(super) history: History,
    in_flight: VecDeque<Message>,
    /// The last acceptance of each node.
    accepted: BTreeMap<NodeId, Message>,
    /// The node that applies nothing.
    behind: Option<usize>,
    /// The node that neither ticks nor receives anything.
    down: Option<NodeId>,
    /// The messages so far, if they may arrive again.
    pub(super) delivered: Vec<Message>,
}

impl Calm<'_> {
    /// Continues from a state in which the network has lost all messages.
    pub(super) fn new(setup: &Setup, nodes: Vec<Node>, history: History) -> Calm<'_> {
        let (in_flight, accepted) = (VecDeque::new(), BTreeMap::new());
        Calm { setup, nodes, history, in_flight, accepted, behind: None, down: None, delivered: Vec::new() }
    }

    /// Stops this node for good.
    pub(super) fn without(self, down: Option<NodeId>) -> Self {
        Calm { down, ..self }
    }

    /// Makes the changes of the past. Returns the acceptances that may arrive once more.
    ///
    /// # Errors
    /// Returns the violated invariant.
    pub(super) fn form(&mut self) -> Check<Vec<Message>> {
        let leader = self.settle(self.setup.past - usize::from(self.setup.behind))?;
        if self.setup.behind {
            self.behind = Some(leader);
            self.input(leader, Input::Change)?;
        }
        let leader = self.nodes[leader].id;
        let arrives = |message: &Message| message.to == leader && !self.setup.is_cut(message.from, leader);
        let accepted = self.accepted.values().filter(|message| self.setup.late && arrives(message));
        Ok(accepted.cloned().collect())
    }

    /// Waits until the cluster has settled, and until it has made this many membership changes. Returns the
    /// position of the leader.
    ///
    /// # Errors
    /// Returns the violated invariant.
    pub(super) fn settle(&mut self, changes: usize) -> Check<usize> {
        const PATIENCE: usize = 16;
        let running: Vec<usize> =
            (0..self.nodes.len()).filter(|at| Some(self.nodes[*at].id) != self.down).collect();
        running.iter().try_for_each(|at| self.finish_work(*at))?;
        for round in 0..PATIENCE * (changes + 1) {
            let views: Vec<View> = running.iter().map(|at| self.nodes[*at].view()).collect();
            let newest = View::newest_members(&views);
            if let Some(leader) = settled(&views) {
                if View::changes(&views[leader].applied) >= changes {
                    return Ok(running[leader]);
                }
                self.input(running[leader], Input::Change)?;
            }
            // Leaders send their heartbeats before others time out, and another node is the first to time out
            // in each round. Removed nodes are switched off.
            let mut order: Vec<usize> = (0..views.len()).map(|at| (round + at) % views.len()).collect();
            order.sort_by_key(|at| views[*at].role != RoleKind::Leader);
            for at in order.into_iter().filter(|at| newest.contains(views[*at].id)) {
                self.input(running[at], Input::Tick)?;
            }
            // Real timeouts are random. Without pre-vote, a node that others don't know as a voter yet may
            // have to time out twice in a row: once to learn their term, and once to win.
            let lucky = round % views.len();
            let is_leaderless = views.iter().all(|view| view.role != RoleKind::Leader);
            if round >= PATIENCE / 2 && is_leaderless && newest.contains(views[lucky].id) {
                (0..2 * ELECTION_TICKS).try_for_each(|_| self.input(running[lucky], Input::Tick))?;
            }
        }
        let nodes: Vec<String> =
            self.nodes.iter().map(|node| format!("{}: {}", node.id, node.view())).collect();
        let case = self.down.map_or("without faults".to_owned(), |down| format!("while node {down} is down"));
        broken(Invariant::Convergence, format!("{case} the cluster doesn't settle. {}", nodes.join("; ")))
    }

    /// Gives a node an input, and delivers all messages that result from it.
    fn input(&mut self, at: usize, input: Input) -> Check {
        /// No input causes as many messages. A faulty core could send them forever.
        const MOST: usize = 2_000;
        self.step(at, input, None)?;
        for _ in 0..MOST {
            let Some(message) = self.in_flight.pop_front() else { return Ok(()) };
            let to = self.nodes.iter().position(|node| node.id == message.to);
            if let Some(to) = to.filter(|_| self.down != Some(message.to)) {
                self.step(to, Input::Deliver(0), Some(&message))?;
            }
            if self.setup.echoes > 0 {
                self.delivered.push(message.clone());
            }
            if matches!(message.body, Body::AppendEntriesReply(AppendEntriesReply::Accepted { .. })) {
                self.accepted.insert(message.from, message);
            }
        }
        broken(Invariant::MessageBound, "a few nodes exchange messages without end")
    }

    fn step(&mut self, at: usize, input: Input, message: Option<&Message>) -> Check {
        if self.react(at, input, message)? { self.finish_work(at) } else { Ok(()) }
    }

    /// Finishes a node's writes and applies its committed entries.
    fn finish_work(&mut self, at: usize) -> Check {
        while !self.nodes[at].writes.is_empty() {
            self.react(at, Input::Persist, None)?;
        }
        while self.behind != Some(at) && !self.nodes[at].batches.is_empty() {
            self.react(at, Input::Apply, None)?;
            self.finish_work(at)?;
        }
        Ok(())
    }

    fn react(&mut self, at: usize, input: Input, message: Option<&Message>) -> Check<bool> {
        let Some(reaction) = reaction::react(&self.nodes[at], input, message, self.setup)? else {
            return Ok(false);
        };
        self.nodes[at] = reaction.after;
        self.in_flight.extend(reaction.sent);
        if !reaction.events.is_empty() {
            let views: Vec<View> = self.nodes.iter().map(Node::view).collect();
            let all: Vec<&View> = views.iter().collect();
            reaction.events.iter().try_for_each(|event| self.history.record(event, all[at], &all))?;
        }
        Ok(true)
    }
}

/// Returns the leader if all members follow it and nothing is pending.
fn settled(views: &[View]) -> Option<usize> {
    let leaders = views.iter().enumerate().filter(|(_, view)| view.role == RoleKind::Leader);
    let (at, leader) = leaders.max_by_key(|(_, view)| view.term)?;
    let is_done = |view: &View| {
        let committed = view.commit == leader.log.len() && view.applied.len() == view.commit;
        view.term == leader.term && view.remembers && committed
    };
    let mut members = views.iter().filter(|view| leader.members.contains(view.id));
    (!leader.members.is_joint() && members.all(is_done)).then_some(at)
}
