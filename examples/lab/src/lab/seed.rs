//! Runs of the simulator, to watch the moment in which a seed fails. They can't be changed.
//!
//! ```text
//! simulate=17,chaos=60,nodes=3,changes=1,faults=crash+lie
//! ```
//!
//! The options after the seed are those of the command `simulate`, which prints such a text for each failure.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::view::{self, Event, EventKind, Frame, NodeState, events_between};
use raft_proto::NodeId;
use raft_sim::cluster::Node;
use raft_sim::simulation::{MessageId, Moment, observe};
use raft_sim::{Fault, Options};
use raft_status::Status;

use super::details::{Details, LogEntry};

/// The time between two frames in microseconds. In the last second of a run, each event has a frame.
const FRAME: u64 = 100_000;
const LAST: u64 = 1_000_000;
/// The most simulated seconds with faults.
const LONGEST: u64 = 300;
/// The number of entries in a node's details.
const ENTRIES: usize = 64;

/// A seed and its options.
#[derive(Clone, Debug)]
pub(super) struct Seed {
    seed: u64,
    options: Options,
}

impl Seed {
    /// Parses the text of a run. Returns `None` if it isn't one of the simulator.
    ///
    /// # Errors
    /// Returns what is wrong, and what is allowed.
    pub(super) fn parse(text: &str) -> Result<Option<Seed>, String> {
        let Some(rest) = text.strip_prefix("simulate=") else { return Ok(None) };
        if rest.contains(';') {
            return Err(
                "a run of the simulator can't be changed; remove everything from the first `;`".to_owned()
            );
        }
        let mut words = rest.split(',');
        let seed = number("simulate", words.next().unwrap_or_default(), 0, u64::MAX)?;
        let mut options = Options::default();
        for word in words {
            match word.split_once('=').unwrap_or((word, "")) {
                ("chaos", value) => options.seconds = number("chaos", value, 1, LONGEST)?,
                ("nodes", value) => options.nodes = Some(number("nodes", value, 1, 12)?),
                ("changes", value) => options.changes = Some(number("changes", value, 0, 1)? == 1),
                ("faults", value) => {
                    let fault = |name| {
                        let names =
                            || Fault::ALL.iter().map(|fault| fault.text()).collect::<Vec<_>>().join(", ");
                        Fault::of(name)
                            .ok_or_else(|| format!("there is no fault `{name}`; choose from {}", names()))
                    };
                    options.faults = value.split('+').map(fault).collect::<Result<_, _>>()?;
                }
                (other, _) => {
                    return Err(format!(
                        "`{other}` isn't an option of a simulation; there are chaos, nodes, changes and faults"
                    ));
                }
            }
        }
        Ok(Some(Seed { seed, options }))
    }

    /// Runs the seed and records it.
    pub(super) fn record(&self) -> Recording {
        // The first run finds the end, the second one records what leads to it.
        let (end, result) = match observe(self.seed, &self.options, |_| {}) {
            Ok(report) => (report.micros, format!("seed {} fulfils all guarantees", self.seed)),
            Err(failure) => (failure.at, format!("seed {} fails: {}", self.seed, failure.violation)),
        };
        let recorder = Rc::new(RefCell::new(Recorder { end, ..Recorder::default() }));
        let shared = Rc::clone(&recorder);
        let _ = observe(self.seed, &self.options, move |moment| shared.borrow_mut().see(moment));
        let mut frames = std::mem::take(&mut recorder.borrow_mut().frames);
        if let Some(last) = frames.last_mut() {
            last.events.push(Event { at: last.at, node: None, kind: EventKind::Fault, text: result.clone() });
        }
        Recording { frames, result }
    }

    /// Returns the durable log of a node at a time in milliseconds, or `None` if there is no such node.
    pub(super) fn details(&self, at: u64, id: NodeId) -> Option<Details> {
        let at = at.saturating_mul(1_000);
        let found = Rc::new(RefCell::new(None));
        let result = Rc::clone(&found);
        let _ = observe(self.seed, &self.options, move |moment| {
            // No call knows whether it is the last one before this time.
            let is_near = (moment.micros..moment.micros.saturating_add(LAST)).contains(&at);
            if let Some(node) = moment.nodes.iter().find(|node| node.id == id && is_near) {
                let entries = node.disk.look(|stored| {
                    let hidden = stored.all_entries().count().saturating_sub(ENTRIES);
                    stored.all_entries().skip(hidden).map(|entry| LogEntry::new(entry, true)).collect()
                });
                *found.borrow_mut() =
                    Some(Details { id: id.get(), entries, values: BTreeMap::new(), readies: Vec::new() });
            }
        });
        result.take()
    }
}

/// A run of the simulator as frames.
#[derive(Debug)]
pub(super) struct Recording {
    frames: Vec<Frame>,
    /// The failure, or a sentence that says that the run succeeds.
    result: String,
}

impl Recording {
    /// Returns the frames from one time to another, in milliseconds, and the result if the run ends in this
    /// time. The first frame shows the moment `from`, without events.
    pub(super) fn frames(&self, from: u64, to: u64) -> (Vec<Frame>, Option<String>) {
        let (from, to) = (from as f64 / 1e3, to as f64 / 1e3);
        let first = self.frames.partition_point(|frame| frame.at <= from).saturating_sub(1);
        let after = self.frames.partition_point(|frame| frame.at <= to);
        let mut frames: Vec<Frame> = self.frames.iter().take(after).skip(first).cloned().collect();
        if let Some(frame) = frames.first_mut() {
            let earlier = self.frames.iter().take(first).flat_map(|frame| &frame.messages);
            let in_flight = earlier.filter(|message| message.arrives.is_some_and(|arrives| arrives > from));
            frame.messages.extend(in_flight.cloned());
            frame.events.clear();
        }
        (frames, (after == self.frames.len()).then(|| self.result.clone()))
    }
}

/// Makes frames from the moments of a run.
#[derive(Debug, Default)]
struct Recorder {
    /// The end of the run in microseconds.
    end: u64,
    frames: Vec<Frame>,
    /// The messages since the latest frame.
    messages: Vec<view::Message>,
    sent: u64,
    /// The places of the messages in flight: the frame, and the position in it.
    places: BTreeMap<MessageId, (usize, usize)>,
}

impl Recorder {
    fn see(&mut self, moment: &Moment<'_>) {
        let at = moment.micros as f64 / 1e6;
        if let Some((frame, position)) = moment.arrived.and_then(|id| self.places.remove(&id)) {
            let messages = self.frames.get_mut(frame).map_or(&mut self.messages, |frame| &mut frame.messages);
            messages.get_mut(position).into_iter().for_each(|message| message.arrives = Some(at));
        }
        for (id, message) in moment.sent() {
            self.sent = self.sent.saturating_add(1);
            self.places.insert(id, (self.frames.len(), self.messages.len()));
            self.messages.push(view::Message::new(self.sent, message, at, None));
        }
        let due = self.frames.last().map_or(0.0, |frame| frame.at) + FRAME as f64 / 1e6;
        if self.frames.is_empty() || at >= due || moment.micros.saturating_add(LAST) >= self.end {
            let messages = std::mem::take(&mut self.messages);
            let nodes = moment.nodes.iter().map(|node| self.node(node)).collect();
            let mut frame = Frame { at, tick_ms: 100, nodes, messages, ..Frame::default() };
            let before = self.frames.last().map_or(&[][..], |frame| &frame.nodes);
            frame.events =
                before.iter().zip(&frame.nodes).flat_map(|(old, new)| events_between(old, new, at)).collect();
            self.frames.push(frame);
        }
    }

    /// Describes a node. One that is down keeps its latest status.
    fn node(&self, node: &Node) -> view::Node {
        let latest = || {
            let nodes = self.frames.last().map(|frame| &frame.nodes);
            let latest =
                nodes.and_then(|nodes| nodes.iter().find(|latest| latest.status.id == node.id.get()));
            latest.map_or_else(
                || Status { id: node.id.get(), ..Status::default() },
                |latest| latest.status.clone(),
            )
        };
        let state = match &node.raw {
            Some(_) => NodeState::Running,
            None if node.corrupt || node.is_recovering() => NodeState::Wiped,
            None => NodeState::Stopped,
        };
        view::Node { state, status: node.raw.as_ref().map_or_else(latest, Status::of) }
    }
}

fn number(name: &str, text: &str, min: u64, max: u64) -> Result<u64, String> {
    let number = text.parse().ok().filter(|number| (min..=max).contains(number));
    number.ok_or_else(|| format!("`{name}` must be a number from {min} to {max}, not `{text}`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_seed_ends_with_its_violation() {
        // The fault `lie` makes disks lose votes, so that a term can have two leaders.
        let text =
            |seed| format!("simulate={seed},chaos=20,nodes=3,changes=0,faults=lie+crash+rivals+cut-off");
        let mut failing = (1..200).filter_map(|seed| {
            let run = Seed::parse(&text(seed)).unwrap().unwrap();
            raft_sim::run(seed, &run.options).err().map(|failure| (run, failure))
        });
        // A message must arrive in the last second.
        let ends_with_message =
            |trail: &[String]| trail.iter().rfind(|line| line.contains('|')).unwrap().contains("->");
        let (run, failure) =
            failing.find(|(_, failure)| ends_with_message(&failure.trail)).expect("no seed fails");
        let (recording, end) = (run.record(), failure.at / 1_000);
        assert_eq!(recording.result, format!("seed {} fails: {}", failure.seed, failure.violation));

        let (frames, result) = recording.frames(end.saturating_sub(900), end + 1);
        assert_eq!(result.as_ref(), Some(&recording.result));
        let last = frames.last().unwrap();
        assert_eq!(
            (last.at, &last.events.last().unwrap().text),
            (failure.at as f64 / 1e6, &recording.result)
        );
        let arrived =
            frames.iter().flat_map(|frame| &frame.messages).filter(|message| message.arrives.is_some());
        assert!(arrived.count() > 0);
        assert!(frames.len() > 20, "the last second isn't shown event by event: {}", frames.len());
        assert_eq!(recording.frames(0, 100).1, None);
        assert!(run.details(end, NodeId::new(1).unwrap()).is_some());
    }

    #[test]
    fn the_text_that_the_simulator_prints_is_understood() {
        let few = Options {
            seconds: 7,
            nodes: Some(3),
            changes: Some(true),
            faults: vec![Fault::Lie, Fault::Crash],
        };
        for options in [Options::default(), few] {
            let seed = Seed::parse(&options.in_lab(17)).unwrap().unwrap();
            assert_eq!((seed.seed, seed.options), (17, options));
        }
    }

    #[test]
    fn mistakes_are_explained() {
        for (text, expected) in [
            ("simulate=x", "`simulate` must be a number"),
            ("simulate=1,chaos=301", "from 1 to 300, not `301`"),
            ("simulate=1,faults=lies", "there is no fault `lies`; choose from crash"),
            ("simulate=1;2:kill=1", "a run of the simulator can't be changed"),
            ("simulate=1,kill=1", "`kill` isn't an option"),
        ] {
            let error = Seed::parse(text).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        assert!(Seed::parse("nodes=3").unwrap().is_none());
    }
}
