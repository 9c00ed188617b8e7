//! The report of a failed run.

use std::error::Error;
use std::fmt;

use raft_core::{NodeId, RawNode, Storage};

use crate::duty::{Duty, Neglect};
use crate::event_loop::Input;
use crate::members::Members;
use crate::plan::Plan;
use crate::recorder::Effect;

/// The number of events that a report shows.
const EVENTS: usize = 30;

/// The number of characters that a report shows from each end of long evidence.
const EXCERPT: usize = 1000;

/// The events of a run that matter to a reader: requests, faults, elections and snapshots.
#[derive(Clone, Default)]
pub(crate) struct Journal {
    pub(crate) tick: u64,
    events: Vec<(u64, String)>,
    turn: Vec<String>,
    /// Whether everything is printed as it happens.
    is_traced: bool,
}

impl Journal {
    pub(crate) fn new(is_traced: bool) -> Journal {
        Journal { is_traced, ..Journal::default() }
    }

    pub(crate) fn note(&mut self, event: String) {
        self.trace(format_args!("{event}"));
        self.events.push((self.tick, event));
    }

    pub(crate) fn trace(&self, event: fmt::Arguments<'_>) {
        if self.is_traced {
            eprintln!("{:4}  {event}", self.tick);
        }
    }

    #[inline]
    pub(crate) fn trace_inputs(&self, id: NodeId, inputs: &[Input]) {
        if self.is_traced {
            inputs.iter().for_each(|input| self.trace(format_args!("node {id} handles {}", describe(input))));
        }
    }

    #[inline]
    pub(crate) fn trace_effects(&self, effects: &[Effect]) {
        if self.is_traced {
            effects.iter().zip(1..).for_each(|(effect, number)| eprintln!("{number:10}. {effect}"));
        }
    }

    pub(crate) fn set_turn(&mut self, id: NodeId, inputs: &[Input], effects: &[Effect]) {
        self.turn = vec![format!("\nThe last turn of node {id}:")];
        self.turn.extend(inputs.iter().map(|input| format!("      gets {}", describe(input))));
        self.turn.extend(effects.iter().zip(1..).map(|(effect, number)| format!("{number:4}. {effect}")));
    }
}

pub(crate) fn describe(input: &Input) -> String {
    match input {
        Input::Tick => "a tick".to_owned(),
        Input::Message(message) => message.to_string(),
        Input::File(message, contents) => format!("{message}, with a file of {} bytes", contents.len()),
        Input::Write(number, command) if command.len() > 100 => {
            format!("request {number}, a write of {} bytes", command.len())
        }
        Input::Write(number, command) => format!("request {number}, the write {command:?}"),
        Input::Read(number) => format!("request {number}, a read"),
        Input::Change(change) => {
            let parts = change.changes.iter().filter_map(|it| Some(format!("{:?} {}", it.kind, it.node?)));
            format!("the membership change {}", parts.collect::<Vec<_>>().join(", "))
        }
    }
}

/// Returns a node's status as one line.
pub(crate) fn status<S: Storage>(node: &RawNode<S>) -> String {
    let (it, members) = (node.inspect().basic_status(), Members::of(node.membership()));
    let members = if members.all().is_empty() { "no members".to_owned() } else { members.to_string() };
    format!(
        "{:?} in term {}, last index {}, commit {}, applied {}, standing {:?}, {members}",
        it.role, it.term, it.last, it.commit, it.applied, it.standing
    )
}

/// A run in which a loop failed. It displays the duty, the evidence, the last events, each node's status and
/// a test that repeats the run.
#[derive(Clone)]
pub struct Finding {
    pub(crate) neglect: Neglect,
    pub(crate) plan: Plan,
    pub(crate) journal: Journal,
    pub(crate) statuses: Vec<String>,
    pub(crate) type_name: &'static str,
}

impl Finding {
    /// Returns the neglected duty. `None` if the loop fails for another reason, such as a panic of its own.
    pub fn duty(&self) -> Option<Duty> {
        self.neglect.duty
    }

    /// Returns the plan, up to the step that failed. It may lack faults that the failure doesn't need.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    pub(crate) fn headline(&self) -> String {
        match self.duty() {
            Some(duty) => format!("neglected duty `{duty}`: {}", duty.rule()),
            None => "the loop fails, for a reason that isn't on the checklist of duties".to_owned(),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.headline())?;
        let mut evidence: Vec<char> = self.neglect.what.chars().collect();
        if evidence.len() > 2 * EXCERPT {
            evidence.splice(EXCERPT..evidence.len() - EXCERPT, " … ".chars());
        }
        writeln!(f, "\n{}.{}", String::from_iter(evidence), self.neglect.details)?;
        let Journal { events, turn, tick, .. } = &self.journal;
        if !events.is_empty() {
            writeln!(f, "\nThe last events, by tick:")?;
        }
        for (tick, event) in &events[events.len().saturating_sub(EVENTS)..] {
            writeln!(f, "{tick:4}  {event}")?;
        }
        turn.iter().try_for_each(|line| writeln!(f, "{line}"))?;
        if !self.statuses.is_empty() {
            writeln!(f, "\nThe nodes at tick {tick}:")?;
        }
        self.statuses.iter().zip(1..).try_for_each(|(status, id)| writeln!(f, "{id:4}  {status}"))?;
        let path = self.type_name.split('<').next().and_then(|path| path.rfind(':'));
        let name = &self.type_name[path.map_or(0, |end| end + 1)..];
        writeln!(f, "\nRepeat it in a test. With `trace` in place of `replay`, that prints the whole run:")?;
        writeln!(f, "    replay::<{name}>(\"{}\");", self.plan)
    }
}

/// Shows the report, so that `unwrap` and `?` in a test do.
impl fmt::Debug for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error for Finding {}
