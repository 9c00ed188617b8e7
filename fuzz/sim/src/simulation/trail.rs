//! Records what happened in a run, as a schedule and as readable text.

use std::collections::VecDeque;

use raft_core::Message;

use super::action::Action;
use crate::cluster::Node;
use crate::members::Members;
use crate::parts::Parts;

/// The number of recent events that are kept as text.
const LINES: usize = 100;

/// The actions of a run, and the last events as text.
#[derive(Clone, Debug, Default)]
pub(super) struct Trail {
    actions: Vec<(u64, Action)>,
    lines: VecDeque<(Option<usize>, String)>,
    /// The current action.
    head: String,
}

impl Trail {
    pub(super) fn begin(&mut self, now: u64, action: Action, message: Option<&Message>) {
        self.actions.push((now, action));
        let what = message.map_or_else(|| action.to_string(), Message::to_string);
        self.head = format!("{:>12.6} {what}", now as f64 / 1e6);
    }

    pub(super) fn end<P: Parts>(&mut self, action: Action, nodes: &[Node<P>], left: &[String]) {
        let at = action.node();
        let state = at.map_or(String::new(), |at| state_of(&nodes[at]));
        self.lines.push_back((at, format!("{:<90} | {state}", self.head)));
        for line in left {
            self.lines.push_back((at, format!("{:>14} {line}", ">")));
        }
        let over = self.lines.len().saturating_sub(LINES);
        self.lines.drain(..over);
    }

    /// Returns the actions up to the end of the faults.
    pub(super) fn actions(mut self) -> Vec<(u64, Action)> {
        let healed = self.actions.iter().position(|(_, action)| *action == Action::Heal);
        self.actions.truncate(healed.map_or(usize::MAX, |at| at + 1));
        self.actions
    }

    /// Returns the last events.
    pub(super) fn lines(&self) -> Vec<String> {
        self.lines.iter().map(|(_, line)| line.clone()).collect()
    }
}

/// Describes the state of a node in one line.
pub(super) fn state_of<P: Parts>(node: &Node<P>) -> String {
    let Some(raw) = &node.raw else { return format!("{} is down", node.id) };
    let hard = raw.inspect().hard_state();
    let vote = hard.vote.map_or("none".to_owned(), |vote| vote.to_string());
    format!(
        "{} {:<13} term {:<3} vote {vote:<6} log {:<8} durable {:<4} commit {:<4} applied {:<4} {}",
        node.id,
        raw.role().to_string(),
        hard.term.get(),
        raw.inspect().last_position().to_string(),
        node.disk.last().get(),
        hard.commit.get(),
        raw.applied_index(),
        raw.inspect().basic_status().standing
    )
}

/// Describes each node in a line, and the peers that its leader still sends to.
pub(super) fn describe_cluster<P: Parts>(nodes: &[Node<P>]) -> String {
    let mut text = String::new();
    for node in nodes {
        text.push_str(&format!("\n    {}, {} disks lost", state_of(node), node.disks));
        let Some(raw) = &node.raw else { continue };
        text.push_str(&format!(", {}", Members::of(raw.membership())));
        for peer in
            raw.inspect().progress().iter().filter(|peer| peer.match_index < raw.inspect().last_index())
        {
            text.push_str(&format!("\n        {peer:?}"));
        }
    }
    text
}
