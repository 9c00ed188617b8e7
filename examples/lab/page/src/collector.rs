//! Combines the nodes' reports to frames.
//!
//! The nodes' clocks differ. A report is never older than its way here, so the smallest difference between
//! the time of its arrival and its own time tells how to convert a node's times.

use std::collections::{BTreeMap, HashMap};

use raft_status::Status;

use crate::report::{Report, Sent};
use crate::view::{Event, EventKind, Frame, Message, Node, NodeState, Writes, event_of, events_between};

/// A node that hasn't reported for so long counts as unreachable. All times are in seconds.
pub const SILENT: f64 = 1.0;
/// The time to wait for the report of a message's arrival before the message is shown without it.
const ARRIVAL: f64 = 0.3;
/// The time after which a message that hasn't arrived is forgotten.
const LOST: f64 = 30.0;
/// The maximum number of messages whose arrival isn't known yet.
const OPEN: usize = 8192;
/// By how much a clock may seem to gain per second. Corrects clocks that run at different speeds.
const DRIFT: f64 = 0.0001;
/// The error to expect after the conversion of times.
const ERROR: f64 = 0.01;

/// A node that should be in the frames.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Watched {
    /// Its id.
    pub id: u64,
    /// The address from which to get its reports.
    pub addr: Option<String>,
    /// Its state, if that is known for certain.
    pub state: Option<NodeState>,
    /// Its last known status, if the source keeps that. A node that is down can't report it.
    pub status: Option<Status>,
}

/// The latest report of a node.
#[derive(Debug, Default)]
struct Known {
    node: Node,
    reported: f64,
    /// The node's own time of that report.
    own_time: f64,
    /// The difference between the collector's time and the node's.
    offset: f64,
    tick_ms: u64,
    writes: Writes,
    /// The state that the source told, and the time since which it has.
    told: (Option<NodeState>, f64),
    /// The node's state in the previous frame.
    shown: Option<Node>,
}

/// A message whose arrival isn't known yet.
#[derive(Debug)]
struct Open {
    message: Message,
    /// The time before which it can't arrive.
    due: f64,
    shown: bool,
}

/// Messages with the same mark, in their order. Heartbeats, for example, are often equal.
#[derive(Debug, Default)]
struct Equal {
    open: Vec<Open>,
    /// Arrivals that were reported before their messages.
    early: Vec<f64>,
}

impl Equal {
    /// Returns the arrival of a message that is reported only now.
    fn arrival(&mut self, due: f64) -> Option<f64> {
        let place = self.early.iter().position(|arrived| due <= arrived + ERROR)?;
        Some(self.early.remove(place))
    }

    /// Returns the message that arrived at this time, after those that were lost before it.
    fn arrived(&mut self, at: f64) -> Vec<Open> {
        let due = self.open.iter().rposition(|open| open.due <= at + ERROR);
        due.map_or_else(Vec::new, |place| self.open.drain(..=place).collect())
    }
}

/// Combines reports to frames.
#[derive(Debug, Default)]
pub struct Collector {
    nodes: BTreeMap<u64, Known>,
    /// The messages and arrivals that aren't matched yet, by mark.
    unmatched: HashMap<u64, Equal>,
    next_id: u64,
    messages: Vec<Message>,
    events: Vec<Event>,
}

impl Collector {
    /// Adds a node's report, which arrived at `now`.
    pub fn report(&mut self, report: &Report, now: f64) {
        let known = self.nodes.entry(report.status.id).or_default();
        let offset = now - report.now;
        // A restarted node has a new clock.
        let same_clock = known.own_time > 0.0 && report.now >= known.own_time;
        let drifted = known.offset + (now - known.reported) * DRIFT;
        known.offset = if same_clock { offset.min(drifted) } else { offset };
        (known.reported, known.own_time) = (now, report.now);
        (known.tick_ms, known.writes) = (report.tick_ms, report.writes);
        known.node.status = report.status.clone();
        let offset = known.offset;
        for Sent { mark, delay, message } in &report.sent {
            self.next_id += 1;
            let sent = message.sent + offset;
            let (message, due) = (Message { id: self.next_id, sent, ..message.clone() }, sent + delay);
            self.events.extend(event_of(&message));
            let equal = self.unmatched.entry(*mark).or_default();
            match equal.arrival(due) {
                Some(arrived) => self.messages.push(Message { arrives: Some(arrived.max(due)), ..message }),
                None => equal.open.push(Open { message, due, shown: false }),
            }
        }
        for (mark, at) in &report.received {
            let (arrived, equal) = (at + offset, self.unmatched.entry(*mark).or_default());
            let mut before = equal.arrived(arrived);
            match before.pop() {
                Some(Open { message, due, .. }) => {
                    self.messages.push(Message { arrives: Some(arrived.max(due)), ..message });
                }
                None => equal.early.push(arrived),
            }
            self.messages.extend(before.into_iter().filter(|open| !open.shown).map(|open| open.message));
        }
    }

    /// Adds an event that no node reports.
    pub fn event(&mut self, event: Event, now: f64) {
        self.events.push(Event { at: now, ..event });
    }

    /// Returns whether each node has reported, or is known not to run. Before that, a frame would call nodes
    /// unreachable that weren't asked yet.
    pub fn is_complete(&self, watched: &[Watched]) -> bool {
        watched.iter().all(|Watched { id, state, .. }| {
            let has_reported = self.nodes.get(id).is_some_and(|known| known.own_time > 0.0);
            has_reported || state.is_some_and(|state| state != NodeState::Running)
        })
    }

    /// Returns the next frame, with these nodes.
    pub fn frame(&mut self, watched: &[Watched], now: f64) -> Frame {
        self.nodes.retain(|id, _| watched.iter().any(|watched| watched.id == *id));
        let mut frame = Frame { at: round(now), ..Frame::default() };
        for Watched { id, state, status, .. } in watched {
            let known = self.nodes.entry(*id).or_default();
            let responds = known.own_time > 0.0 && now - known.reported < SILENT;
            known.node.status.id = *id;
            if known.told.0 != *state {
                known.told = (*state, now);
            }
            // If a stopped node still reports after a while, it was started by hand.
            let told = state.filter(|_| !responds || known.reported < known.told.1 + SILENT);
            known.node.state = match told {
                Some(state) if state != NodeState::Running => state,
                _ if responds => NodeState::Running,
                _ => NodeState::Unreachable,
            };
            // The reports of an erased node describe data that is gone.
            if let Some(status) = status
                && (known.own_time == 0.0 || known.node.state == NodeState::Wiped)
            {
                known.node.status = status.clone();
            }
            if let Some(shown) = &known.shown {
                self.events.extend(events_between(shown, &known.node, now));
            }
            known.shown = Some(known.node.clone());
            frame.nodes.push(known.node.clone());
            if known.node.state == NodeState::Running {
                frame.tick_ms = known.tick_ms;
                frame.writes = Some(add(frame.writes, known.writes));
            }
        }
        frame.nodes.sort_by_key(|node| node.status.id);
        self.settle(now);
        frame.messages = std::mem::take(&mut self.messages);
        for message in &mut frame.messages {
            (message.sent, message.arrives) = (round(message.sent), message.arrives.map(round));
        }
        frame.messages.sort_by(|one, other| one.sent.total_cmp(&other.sent));
        frame.events = std::mem::take(&mut self.events);
        frame.events.iter_mut().for_each(|event| event.at = round(event.at));
        // A crash and the election that it causes can fall into the same frame.
        let is_effect = |event: &Event| !matches!(event.kind, EventKind::Crash | EventKind::Fault);
        frame
            .events
            .sort_by(|one, other| one.at.total_cmp(&other.at).then(is_effect(one).cmp(&is_effect(other))));
        frame
    }

    /// Shows the messages whose arrival is still unknown, and forgets the old ones.
    fn settle(&mut self, now: f64) {
        let waiting: usize = self.unmatched.values().map(|equal| equal.open.len()).sum();
        let patience = if waiting > OPEN { ARRIVAL } else { LOST };
        self.unmatched.retain(|_, equal| {
            for open in equal.open.iter_mut().filter(|open| !open.shown && now - open.due > ARRIVAL) {
                open.shown = true;
                self.messages.push(open.message.clone());
            }
            equal.open.retain(|open| now - open.due < patience);
            equal.early.retain(|arrived| now - *arrived < SILENT);
            !(equal.open.is_empty() && equal.early.is_empty())
        });
    }
}

/// Rounds a time to a hundredth of a millisecond, which is more than the clocks agree on.
fn round(seconds: f64) -> f64 {
    (seconds * 1e5).round() / 1e5
}

/// Adds the writes of a node. Normally only the leader has any, so its latencies are those of the cluster.
fn add(sum: Option<Writes>, more: Writes) -> Writes {
    let sum = sum.unwrap_or_default();
    let busier = if more.per_second > sum.per_second { more } else { sum };
    Writes { per_second: sum.per_second + more.per_second, ..busier }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(id: u64, now: f64) -> Report {
        let status = Status { id, role: "follower".to_owned(), term: 1, ..Status::default() };
        Report { now, tick_ms: 100, status, ..Report::default() }
    }

    fn sent(mark: u64, at: f64) -> Sent {
        let message =
            Message { from: 1, to: 2, kind: "Heartbeat".to_owned(), sent: at, ..Message::default() };
        Sent { mark, message, delay: 0.0 }
    }

    fn watched(ids: &[u64]) -> Vec<Watched> {
        ids.iter().map(|id| Watched { id: *id, ..Watched::default() }).collect()
    }

    fn close(one: f64, other: f64) -> bool {
        (one - other).abs() < 0.001
    }

    #[test]
    fn a_message_has_the_times_of_both_ends() {
        // Node 1 started 100 s before the collector, and node 2 started 50 s before it.
        for sender_first in [true, false] {
            let mut collector = Collector::default();
            let sender = Report { sent: vec![sent(7, 109.9)], ..report(1, 110.0) };
            let receiver = Report { received: vec![(7, 59.95)], ..report(2, 60.0) };
            let reports = if sender_first { [&sender, &receiver] } else { [&receiver, &sender] };
            reports.iter().for_each(|report| collector.report(report, 10.0));
            let frame = collector.frame(&watched(&[1, 2]), 10.05);
            let [message] = &frame.messages[..] else { panic!("{frame:?}") };
            assert!(close(message.sent, 9.9) && close(message.arrives.unwrap(), 9.95), "{message:?}");
            assert!(collector.frame(&watched(&[1, 2]), 10.1).messages.is_empty());
        }
    }

    #[test]
    fn ids_follow_the_order_of_the_reports_not_that_of_sending() {
        let mut collector = Collector::default();
        collector.report(&Report { sent: vec![sent(8, 0.9)], ..report(2, 1.0) }, 1.0);
        collector.report(&Report { sent: vec![sent(6, 0.7), sent(7, 0.8)], ..report(1, 1.0) }, 1.0);
        let frame = collector.frame(&watched(&[1, 2]), 2.0);
        assert_eq!(frame.messages.iter().map(|message| message.id).collect::<Vec<_>>(), [2, 3, 1]);
    }

    #[test]
    fn a_late_message_is_repeated_when_it_arrives() {
        let mut collector = Collector::default();
        collector.report(&Report { sent: vec![sent(7, 1.0), sent(8, 1.0)], ..report(1, 1.0) }, 1.0);
        let nodes = watched(&[1, 2]);
        assert!(collector.frame(&nodes, 1.1).messages.is_empty(), "its arrival may still be reported");
        let first = collector.frame(&nodes, 1.4).messages;
        assert_eq!(first.iter().map(|message| message.arrives).collect::<Vec<_>>(), [None, None]);
        assert!(collector.frame(&nodes, 1.5).messages.is_empty());
        collector.report(&Report { received: vec![(7, 2.0)], ..report(2, 2.0) }, 2.0);
        let second = collector.frame(&nodes, 2.1).messages;
        let [again] = &second[..] else { panic!("{second:?}") };
        assert!(close(again.arrives.unwrap(), 2.0));
        assert!(first.iter().any(|message| message.id == again.id));
    }

    #[test]
    fn equal_messages_are_told_apart() {
        // Three are in flight at the same time.
        let delayed = |at| Sent { delay: 0.1, ..sent(7, at) };
        let mut collector = Collector::default();
        for tick in 0..20 {
            let now = 1.0 + 0.04 * f64::from(tick);
            collector.report(&Report { sent: vec![delayed(now)], ..report(1, now) }, now);
            let received = if tick < 3 { vec![] } else { vec![(7, now - 0.02)] };
            collector.report(&Report { received, ..report(2, now) }, now);
        }
        let frame = collector.frame(&watched(&[1, 2]), 1.8);
        assert_eq!(frame.messages.len(), 17);
        for message in frame.messages {
            assert!(close(message.arrives.unwrap() - message.sent, 0.1), "{message:?}");
        }

        // The first two are lost. The sender reports after the receiver.
        let mut collector = Collector::default();
        collector.report(&Report { sent: vec![sent(7, 1.0), sent(7, 1.1)], ..report(1, 1.1) }, 1.1);
        collector.report(&Report { sent: vec![sent(7, 1.2)], ..report(1, 1.2) }, 1.2);
        collector.report(&Report { received: vec![(7, 1.2), (7, 1.3)], ..report(2, 1.3) }, 1.3);
        collector.report(&Report { sent: vec![sent(7, 1.3)], ..report(1, 1.3) }, 1.3);
        let messages = collector.frame(&watched(&[1, 2]), 1.3).messages;
        let arrivals: Vec<_> = messages.iter().map(|message| message.arrives).collect();
        assert_eq!(arrivals, [None, None, Some(1.2), Some(1.3)]);
    }

    #[test]
    fn a_node_that_does_not_report_is_marked() {
        let mut collector = Collector::default();
        let states = |frame: &Frame| frame.nodes.iter().map(|node| node.state).collect::<Vec<_>>();
        collector.report(&report(1, 5.0), 1.0);
        let frame = collector.frame(&watched(&[1, 2]), 1.1);
        assert_eq!(states(&frame), [NodeState::Running, NodeState::Unreachable]);
        assert_eq!((frame.tick_ms, frame.nodes[1].status.id), (100, 2));
        let mut nodes = watched(&[1, 2]);
        nodes[0].state = Some(NodeState::Paused);
        let frame = collector.frame(&nodes, 1.2);
        assert_eq!(states(&frame), [NodeState::Paused, NodeState::Unreachable]);
        assert_eq!((frame.events[0].node, frame.events[0].kind), (Some(1), EventKind::Fault));
        collector.report(&report(1, 7.0), 3.0);
        assert_eq!(states(&collector.frame(&nodes, 3.1)), [NodeState::Running, NodeState::Unreachable]);
        let frame = collector.frame(&watched(&[1]), 5.0);
        assert_eq!(states(&frame), [NodeState::Unreachable]);
        assert_eq!(frame.nodes[0].status.term, 1, "the last known status remains");
    }

    #[test]
    fn the_source_knows_the_status_of_a_node_that_has_not_reported_or_is_erased() {
        let (mut collector, mut nodes) = (Collector::default(), watched(&[1, 2]));
        for node in &mut nodes {
            node.state = Some(NodeState::Stopped);
            node.status = Some(Status { term: 7, ..report(node.id, 0.0).status });
        }
        collector.report(&report(1, 1.0), 1.0);
        let terms = |frame: Frame| frame.nodes.iter().map(|node| node.status.term).collect::<Vec<_>>();
        assert_eq!(terms(collector.frame(&nodes, 1.0)), [1, 7]);
        nodes[0].state = Some(NodeState::Wiped);
        assert_eq!(terms(collector.frame(&nodes, 1.1)), [7, 7]);
    }

    #[test]
    fn a_crash_comes_before_the_election_in_the_same_frame() {
        let (mut collector, mut nodes) = (Collector::default(), watched(&[1, 2]));
        (1..=2).for_each(|id| collector.report(&report(id, 1.0), 1.0));
        collector.frame(&nodes, 1.0);
        nodes[1].state = Some(NodeState::Stopped);
        let mut elected = report(1, 1.1);
        elected.status.role = "leader".to_owned();
        collector.report(&elected, 1.1);
        let kinds: Vec<_> = collector.frame(&nodes, 1.1).events.iter().map(|event| event.kind).collect();
        assert_eq!(kinds, [EventKind::Crash, EventKind::Leader]);
    }

    #[test]
    fn the_first_reports_are_complete_once_each_node_is_known() {
        let (mut collector, mut nodes) = (Collector::default(), watched(&[1, 2]));
        collector.report(&report(1, 5.0), 1.0);
        assert!(!collector.is_complete(&nodes));
        nodes[1].state = Some(NodeState::Stopped);
        assert!(collector.is_complete(&nodes));
        nodes[1].state = Some(NodeState::Running);
        assert!(!collector.is_complete(&nodes));
        collector.report(&report(2, 5.0), 1.0);
        assert!(collector.is_complete(&nodes));
    }

    #[test]
    fn the_clock_of_a_restarted_node_starts_again() {
        let mut collector = Collector::default();
        collector.report(&report(1, 500.0), 10.0);
        collector.report(&Report { sent: vec![sent(7, 0.9)], ..report(1, 1.0) }, 20.0);
        let messages = collector.frame(&watched(&[1]), 21.0).messages;
        assert!(close(messages[0].sent, 19.9), "{messages:?}");
    }

    #[test]
    fn writes_of_all_nodes_are_added() {
        let writes = |per_second, p50_ms| Writes { per_second, p50_ms, p99_ms: 9.0 };
        let mut collector = Collector::default();
        collector.report(&Report { writes: writes(100.0, 2.0), ..report(1, 1.0) }, 1.0);
        collector.report(&Report { writes: writes(10.0, 7.0), ..report(2, 1.0) }, 1.0);
        assert_eq!(collector.frame(&watched(&[1, 2]), 1.1).writes, Some(writes(110.0, 2.0)));
        assert_eq!(collector.frame(&watched(&[1, 2]), 5.0).writes, None);
    }
}
