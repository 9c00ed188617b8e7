//! Describes a run in the steps of the model in `fuzz/model`, so that the model can check the run.
//!
//! The steps follow from what other nodes or a restart can see: the messages that a node sends, and its
//! durable log. Only a leader's commit index and the requests that reach it are taken from its memory.

mod notes;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};
use std::rc::Rc;

use raft_core::{
    AppendEntriesReply, BasicStatus, Body, ConfChangeV2, Entry, Index, LogPosition, Message, NodeId,
    RoleKind, Standing, Storage, Term, VoteReply,
};

use crate::cluster::Node;
use crate::members::{Members, Set};
use crate::simulation::{Failure, MessageId, Moment, Options, observe};
use notes::Note;

/// A step. `fuzz/model/Trace.tla` says what each action means, and what the numbers are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Step {
    action: &'static str,
    node: NodeId,
    term: Term,
    number: u64,
}

/// Writes the step as a TLA+ tuple.
impl Display for Step {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Step { action, node, term, number } = self;
        write!(f, "<<\"{action}\", {node}, {term}, {number}>>")
    }
}

/// Runs a seed, and returns its first `count` steps as a TLA+ module with the name `Run`.
///
/// # Errors
/// As [`run`](crate::run).
pub fn record(seed: u64, options: &Options, count: usize) -> Result<String, Box<Failure>> {
    let recorder = Rc::new(RefCell::new(Recorder::default()));
    let shared = Rc::clone(&recorder);
    observe(seed, options, move |moment| shared.borrow_mut().see(moment))?;
    Ok(recorder.take().module(count))
}

/// The state of a node that follows from the steps so far.
#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    disks: u32,
    term: Term,
    last: LogPosition,
    commit: Index,
    applied: Index,
    durable: Index,
    /// The end of the log in its memory.
    appended: Index,
    /// The term that it leads, in its memory.
    leads: Option<Term>,
    /// Whether it knows any members, in its memory.
    knows_members: bool,
    is_full: bool,
    /// The number of its configuration.
    conf: usize,
}

/// The leader of a term, with the last index of its log and the configuration after it.
#[derive(Clone, Copy, Debug)]
struct Leader {
    id: NodeId,
    /// The number of the disk with which it was elected.
    disk: u32,
    first: Index,
    last: Index,
    members: Members,
    /// The last membership change is at this index or before it.
    changed: Index,
}

/// The last roll call of a candidate in a term.
#[derive(Clone, Copy, Debug)]
struct RollCall {
    incarnation: u64,
    is_second: bool,
    founds: bool,
}

#[derive(Debug, Default)]
struct Recorder {
    steps: Vec<Step>,
    /// The voters of each configuration: those of both halves if it is joint.
    plan: Vec<(Set, Set)>,
    /// The end of the log with which the founders begin.
    first: LogPosition,
    /// The configuration of the founders.
    founding: Members,
    /// The membership changes in the logs, by term and index.
    changes: BTreeMap<(Term, Index), ConfChangeV2>,
    /// The configuration after each entry that a leader wrote.
    written: BTreeMap<(Term, Index), Members>,
    /// Whether the run has left the bounds of the model.
    is_over: bool,
    nodes: BTreeMap<NodeId, Seen>,
    leaders: BTreeMap<Term, Leader>,
    committed: Index,
    roll_calls: BTreeMap<(NodeId, Term), RollCall>,
    /// The requests to catch up, with the node and the number of the disk that made each.
    requests: BTreeMap<MessageId, (NodeId, u32)>,
    /// The disk that made the request with each number. Followers forward requests.
    askers: BTreeMap<u64, (NodeId, u32)>,
    /// The nodes whose requests the leader of each term has heard since they last lost their disks.
    heard: BTreeSet<(NodeId, Term)>,
}

impl Recorder {
    fn module(&self, count: usize) -> String {
        let set = |set: &Set| set.iter().map(|id| id.to_string()).collect::<Vec<_>>().join(", ");
        let pair =
            |(voters, outgoing): &(Set, Set)| format!("<<{{{}}}, {{{}}}>>", set(voters), set(outgoing));
        let plan = self.plan.iter().map(pair).collect::<Vec<_>>().join(", ");
        let steps = self.steps.iter().take(count).map(Step::to_string).collect::<Vec<_>>().join(",\n    ");
        let nodes = self.nodes.len();
        let LogPosition { term, index: first } = self.first;
        format!(
            "---- MODULE Run ----\n\
            EXTENDS Trace\n\
            RunNodes == 1..{nodes}\n\
            RunPlan == <<{plan}>>\n\
            RunLog == [i \\in 1..{first} |-> <<{term}, 1>>]\n\
            RunSteps == <<\n    {steps}\n>>\n\
            ====\n"
        )
    }

    fn see(&mut self, moment: &Moment<'_>) {
        if self.is_over {
            return;
        }
        if self.nodes.is_empty() {
            self.begin(moment.nodes);
        }
        for (_, message) in moment.sent() {
            if let Body::AppendEntries(append) = &message.body {
                self.note_changes(&append.entries);
            }
        }
        if let Some(arrived) = moment.arrived {
            self.see_request(arrived, moment.nodes[arrived.to].id);
        }
        for node in moment.nodes.iter().filter(|node| node.raw.is_none()) {
            self.seen(node.id).leads = None;
        }
        let running =
            || moment.nodes.iter().filter_map(|node| Some((node, node.raw.as_ref()?.basic_status())));
        for (node, now) in running() {
            if node.disks > self.seen(node.id).disks {
                let conf = self.conf_of(node);
                *self.seen(node.id) = Seen { disks: node.disks, conf, ..Seen::default() };
                self.heard.retain(|(id, _)| *id != node.id);
                self.step("wipe", node.id, Term::ZERO, conf as u64);
            }
            if node.vouched && !std::mem::replace(&mut self.seen(node.id).is_full, true) {
                self.step("vouch", node.id, Term::ZERO, 0);
            }
            if now.standing != Standing::Full && std::mem::take(&mut self.seen(node.id).is_full) {
                self.step("demote", node.id, Term::ZERO, 0);
            }
            let seen = self.seen(node.id);
            (seen.applied, seen.durable, seen.appended) = (now.applied, now.durable, now.last);
            seen.knows_members = node.raw.as_ref().is_some_and(|raw| !raw.membership().is_empty());
            seen.leads = (now.role == RoleKind::Leader).then_some(now.term);
            let acknowledges = |message: &Message| {
                message.from == node.id && accepted(message).is_some_and(|index| index == node.disk.last())
            };
            if !moment.sent().any(|(_, message)| acknowledges(message)) {
                self.see_log(node, &now);
            }
        }
        for (id, message) in moment.sent() {
            match Note::of(&message.body) {
                Some(note) => self.see_note(id, message, note),
                None => self.see_message(message),
            }
        }
        for (node, now) in running() {
            self.see_state(node, &now);
        }
        // After the commits, by which most fences are secured.
        for (_, message) in moment.sent() {
            if let Some(Note::Secured(fence)) = Note::of(&message.body) {
                self.step("secure", message.from, message.term, fence.get());
            }
        }
    }

    fn begin(&mut self, nodes: &[Node]) {
        let stored = |node: &Node| node.disk.look(|storage| storage.initial_state().unwrap_or_default());
        let members = |node: &Node| Members::of_state(&stored(node).conf_state);
        self.founding =
            nodes.iter().map(members).find(|members| *members != Members::default()).unwrap_or_default();
        self.plan.push((self.founding.voters, self.founding.outgoing));
        // Some clusters begin with a snapshot.
        self.first = nodes.iter().map(last).max().unwrap_or_default();
        self.committed = self.first.index;
        for node in nodes {
            let (last, knows) = (last(node), members(node) != Members::default());
            let is_full = !last.index.is_zero();
            let seen =
                Seen { last, commit: last.index, is_full, conf: usize::from(knows), ..Seen::default() };
            self.nodes.insert(node.id, seen);
            if knows && !self.founding.is_voter(node.id) {
                self.step("begin", node.id, Term::ZERO, 0);
            }
        }
    }

    /// Returns the number of a configuration: its place in the plan, from 1, or 0 if it has no voters.
    fn number_of(&mut self, members: &Members) -> usize {
        let voters = (members.voters, members.outgoing);
        if members.voters.is_empty() {
            return 0;
        }
        let place = self.plan.iter().position(|known| *known == voters);
        place.map_or_else(
            || {
                self.plan.push(voters);
                self.plan.len()
            },
            |place| place + 1,
        )
    }

    /// Returns the number of the configuration that a node uses.
    fn conf_of(&mut self, node: &Node) -> usize {
        self.number_of(&Members::of_state(&node.machine.conf_state))
    }

    fn note_changes<'a>(&mut self, entries: impl IntoIterator<Item = &'a Entry>) {
        for entry in entries {
            if let Some(change) = entry.payload.as_conf_change() {
                self.changes.insert((entry.term, entry.index), change);
            }
        }
    }

    /// Returns the configuration after the entry at the end of a log.
    fn members_at(&self, last: LogPosition) -> Members {
        self.written.get(&(last.term, last.index)).copied().unwrap_or(self.founding)
    }

    fn seen(&mut self, id: NodeId) -> &mut Seen {
        self.nodes.entry(id).or_default()
    }

    fn step(&mut self, action: &'static str, node: NodeId, term: Term, number: u64) {
        if !self.is_over {
            self.steps.push(Step { action, node, term, number });
        }
    }

    /// Notes a change of the durable log for which the node sends no acknowledgement: a leader's own entries,
    /// and those that a node finds after a crash.
    fn see_log(&mut self, node: &Node, now: &BasicStatus) {
        let (id, last) = (node.id, last(node));
        if self.seen(id).last == last {
            return;
        }
        node.disk.look(|storage| self.note_changes(storage.all_entries()));
        let led = self.leaders.get(&last.term).is_some_and(|leader| leader.id == id);
        if led || (last.term == now.term && now.vote == Some(id)) {
            self.lead(id, last.term, last.index);
        }
        self.step("stores", id, last.term, last.index.get());
    }

    /// Notes that a leader hears a request to catch up. Only an entry that it appends from now on is a fence.
    fn see_request(&mut self, arrived: MessageId, to: NodeId) {
        let Some((from, disk)) = self.requests.get(&arrived).copied() else { return };
        let (leader, asker) = (*self.seen(to), *self.seen(from));
        let Some(term) = leader.leads.filter(|_| asker.disks == disk && !asker.is_full) else { return };
        if self.heard.insert((from, term)) {
            self.lead(to, term, Index::ZERO);
            self.step("hear", from, term, leader.appended.next().get());
        }
    }

    fn see_note(&mut self, id: MessageId, message: &Message, note: Note) {
        let Message { from, to, term, .. } = *message;
        match note {
            Note::Call { candidate, is_second, founds } => {
                let call = RollCall { incarnation: candidate, is_second, founds };
                let known = self.roll_calls.get(&(from, term));
                if known.is_some_and(|known| known.incarnation == candidate && known.is_second) {
                    return;
                }
                self.roll_calls.insert((from, term), call);
                if is_second {
                    self.seen(from).is_full |= founds;
                    self.step("call", from, term, founds.into());
                }
            }
            Note::Confirmation { candidate, is_second, is_founder } => {
                // No candidate counts a reply to the roll call of its earlier incarnation.
                let call = self.roll_calls.get(&(to, term)).filter(|call| call.incarnation == candidate);
                let Some(founds) = call.map(|call| call.founds) else { return };
                self.seen(from).is_full |= is_second && founds && is_founder;
                self.step(if is_second { "repeat" } else { "confirm" }, from, term, to.get());
            }
            Note::Request { id: number } => {
                let asker = (from, self.seen(from).disks);
                self.requests.insert(id, *self.askers.entry(number).or_insert(asker));
            }
            Note::Secured(_) => {}
        }
    }

    fn see_message(&mut self, message: &Message) {
        let Message { from, to, term, ref body } = *message;
        match body {
            Body::RequestVote(_) => self.campaign(from, term),
            Body::RequestVoteReply(VoteReply::Granted | VoteReply::Provisional) => {
                self.seen(from).term = term;
                self.step("vote", from, term, to.get());
            }
            Body::AppendEntries(append) => {
                self.lead(from, term, append.entries.last().map_or(append.prev.index, |entry| entry.index));
            }
            Body::Heartbeat(_) | Body::InstallSnapshot(_) => self.lead(from, term, Index::ZERO),
            _ => {
                let Some(index) = accepted(message) else { return };
                self.seen(from).term = term;
                self.step("accept", from, term, index.get());
                let counts = matches!(body, Body::AppendEntriesReply(AppendEntriesReply::Accepted { .. }));
                if counts && !std::mem::replace(&mut self.seen(from).is_full, true) {
                    // From now on, its acceptances count.
                    self.catch_up(from, term);
                    self.step("accept", from, term, index.get());
                }
            }
        }
    }

    fn catch_up(&mut self, id: NodeId, term: Term) {
        let seen = *self.seen(id);
        // The core uses the members of a snapshot before the state machine has restored it.
        if seen.knows_members && seen.conf == 0 {
            self.see_commit(id, term, seen.commit.max(Index::new(1)));
            self.see_conf(id, term, 1);
        }
        self.step("catch up", id, term, 0);
    }

    fn campaign(&mut self, id: NodeId, term: Term) {
        if self.seen(id).term < term {
            self.seen(id).term = term;
            self.step("campaign", id, term, 0);
        }
    }

    /// Notes that a node leads, with a log that ends at `last` or later.
    fn lead(&mut self, id: NodeId, term: Term, last: Index) {
        if !self.leaders.contains_key(&term) {
            self.campaign(id, term);
            let before = self.seen(id).last;
            let members = self.members_at(before);
            // The only voter holds its roll call without a message.
            if members.voters.or(members.outgoing).len() == 1
                && !std::mem::replace(&mut self.seen(id).is_full, true)
            {
                self.step("call", id, term, 1);
            }
            let first = before.index.next();
            self.written.insert((term, first), members);
            let disk = self.seen(id).disks;
            self.leaders
                .insert(term, Leader { id, disk, first, last: first, members, changed: before.index });
            self.step("win", id, term, 0);
        }
        while let Some(mut leader) = self.leaders.get(&term).copied().filter(|leader| leader.last < last) {
            leader.last = leader.last.next();
            let at = (term, leader.last);
            // An impossible change has no effect.
            if let Some(next) = self.changes.get(&at).and_then(|change| leader.members.after(change)) {
                self.finish_change(&leader, term);
                (leader.members, leader.changed) = (next, leader.last);
            }
            self.written.insert(at, leader.members);
            self.leaders.insert(term, leader);
            let conf = self.number_of(&leader.members);
            self.step("write", id, term, conf as u64);
        }
    }

    /// Notes that a leader has applied its last membership change, if it has. In the same event, it may
    /// commit later entries with the new voters, or propose the next change.
    fn finish_change(&mut self, leader: &Leader, term: Term) {
        let (id, index, conf) = (leader.id, leader.changed, self.number_of(&leader.members));
        let seen = *self.seen(id);
        if conf == seen.conf || seen.applied < index {
            return;
        }
        // In the model, a leader stores an entry before it applies it.
        self.is_over |= seen.durable < index;
        if seen.last.index < index {
            self.seen(id).last = LogPosition::new(term, index);
            self.step("stores", id, term, index.get());
        }
        if index > self.committed {
            // It commits inherited entries with its own first one.
            self.decide("commit", term, index.max(leader.first));
        }
        let commit = self.seen(id).commit.max(index);
        self.see_commit(id, term, commit);
        self.see_conf(id, term, conf);
    }

    /// Notes the end of a node's log, its standing, its commit index and its configuration.
    fn see_state(&mut self, node: &Node, now: &BasicStatus) {
        let (id, before) = (node.id, *self.seen(node.id));
        let last = last(node);
        let is_full = before.is_full || (now.standing == Standing::Full && node.has_full_standing());
        *self.seen(id) = Seen { last, is_full, ..before };
        if last != before.last {
            self.step("holds", id, last.term, last.index.get());
        }
        if is_full && !before.is_full {
            self.catch_up(id, now.term);
        }
        let leader =
            self.leaders.get(&now.term).filter(|leader| (leader.id, leader.disk) == (id, node.disks));
        if let Some(leader) = leader.copied() {
            self.finish_change(&leader, now.term);
            // The leader's own entries may not be durable yet.
            let action = if self.seen(id).conf == before.conf { "commit" } else { "commit or change" };
            self.decide(action, now.term, now.commit);
        }
        let commit = now.commit.min(now.durable);
        self.see_commit(id, now.term, commit);
        if node.machine.applied.index <= commit {
            let conf = self.conf_of(node);
            self.see_conf(id, now.term, conf);
        }
    }

    /// Notes that the leader of this term has committed the entries up to `commit`, unless that is known.
    fn decide(&mut self, action: &'static str, term: Term, commit: Index) {
        let Some(id) = self.leaders.get(&term).map(|leader| leader.id) else { return };
        if commit > self.committed {
            self.committed = commit;
            let seen = self.seen(id);
            seen.commit = commit.min(seen.last.index);
            self.step(action, id, term, commit.get());
        }
    }

    fn see_commit(&mut self, id: NodeId, term: Term, commit: Index) {
        self.decide("commit", term, commit);
        let before = std::mem::replace(&mut self.seen(id).commit, commit);
        if commit != before {
            self.step(if commit > before { "learn" } else { "restart" }, id, term, commit.get());
        }
    }

    fn see_conf(&mut self, id: NodeId, term: Term, conf: usize) {
        if std::mem::replace(&mut self.seen(id).conf, conf) != conf {
            self.step("apply", id, term, conf as u64);
        }
    }
}

/// Returns the end of the durable log.
fn last(node: &Node) -> LogPosition {
    let index = node.disk.last();
    LogPosition::new(node.disk.term_at(index).unwrap_or_default(), index)
}

/// Returns the index up to which the sender of this message accepts entries.
fn accepted(message: &Message) -> Option<Index> {
    match message.body {
        Body::AppendEntriesReply(
            AppendEntriesReply::Accepted { index } | AppendEntriesReply::AcceptedProvisionally { index },
        ) => Some(index).filter(|index| !index.is_zero()),
        _ => None,
    }
}
