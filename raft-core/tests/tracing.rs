//! The events of the feature `tracing`. This is a separate binary because tracing caches disabled events for
//! the whole process.

#![cfg(feature = "tracing")]
#![allow(missing_docs, clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};

use raft_core::{
    AppendEntriesReply, Body, Config, Heartbeat, Index, LogPosition, MemoryStorage, Message, NodeId, RawNode,
    RoleKind, Term, VoteReply,
};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// A recorded value with its type.
#[derive(Clone, Debug, PartialEq)]
enum Value {
    Number(u64),
    Bool(bool),
    Text(String),
}

struct Recorded {
    level: Level,
    target: &'static str,
    fields: BTreeMap<&'static str, Value>,
}

impl Recorded {
    fn is(&self, text: &str, fields: &[(&str, Value)]) -> bool {
        let has = |(name, value): &(&str, Value)| self.fields.get(name) == Some(value);
        has(&("message", Value::Text(text.to_owned()))) && fields.iter().all(has)
    }
}

impl Visit for Recorded {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.fields.insert(field.name(), Value::Text(format!("{value:?}")));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.fields.insert(field.name(), Value::Number(value));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.fields.insert(field.name(), Value::Bool(value));
    }
}

/// Records all events.
#[derive(Clone, Default)]
struct Recorder(Arc<Mutex<Vec<Recorded>>>);

impl Subscriber for Recorder {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn event(&self, event: &Event<'_>) {
        let metadata = event.metadata();
        let (level, target) = (*metadata.level(), metadata.target());
        let mut recorded = Recorded { level, target, fields: BTreeMap::new() };
        event.record(&mut recorded);
        self.0.lock().unwrap().push(recorded);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// Runs `inputs` on node 2 of three, and returns the events.
fn events(inputs: impl FnOnce(&mut RawNode<MemoryStorage>)) -> Vec<Recorded> {
    let recorder = Recorder::default();
    tracing::subscriber::with_default(recorder.clone(), || {
        let ids = (1..=3).filter_map(NodeId::new);
        let config = Config { pre_vote: false, ..Config::new(id(2), 0) };
        let mut node = RawNode::builder(config).start(MemoryStorage::new_cluster(ids)).unwrap();
        node.vouch_for_storage();
        inputs(&mut node);
        while node.has_ready() {
            let ready = node.ready();
            node.storage_mut().persist(&ready).unwrap();
            node.advance(ready).unwrap();
        }
    });
    std::mem::take(&mut *recorder.0.lock().unwrap())
}

fn id(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

fn from_node_1(body: Body) -> Message {
    Message { from: id(1), to: id(2), term: Term::new(1), body }
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

#[test]
fn an_election_is_logged_with_numeric_fields() {
    let events = events(|node| {
        node.campaign().unwrap();
        let ready = node.ready();
        node.storage_mut().persist(&ready).unwrap();
        node.advance(ready).unwrap();
        node.step(from_node_1(Body::RequestVoteReply(VoteReply::Granted))).unwrap();
    });
    let (node, term) = (("node", Value::Number(2)), ("term", Value::Number(1)));
    for (level, what, fields) in [
        (Level::INFO, "role", vec![node.clone(), term.clone(), ("role", text("leader"))]),
        (Level::INFO, "vote received", vec![node.clone(), ("granted", Value::Bool(true))]),
        (Level::TRACE, "send", vec![node, term, ("kind", text("RequestVote")), ("to", Value::Number(3))]),
    ] {
        let found = events.iter().find(|event| event.is(what, &fields));
        assert_eq!(found.map(|event| event.level), Some(level), "{what} {fields:?}");
    }
    assert!(events.iter().all(|event| event.target == "raft_core"));
}

#[test]
fn lost_data_is_a_warning() {
    let match_position = LogPosition::new(Term::new(1), Index::new(7));
    let heartbeat = Heartbeat { match_position, ..Heartbeat::default() };
    let events = events(|node| node.step(from_node_1(Body::Heartbeat(heartbeat))).unwrap());
    let fields = [("node", Value::Number(2)), ("acknowledged", Value::Number(7)), ("last", Value::Number(0))];
    let found = events.iter().find(|event| event.is("data lost", &fields));
    assert_eq!(found.map(|event| event.level), Some(Level::WARN));
}

/// Node 1 asks for a snapshot with each heartbeat, and the storage has none.
#[test]
fn a_snapshot_that_is_never_made_is_a_warning() {
    let warnings = |ticks| {
        let events = events(|node| {
            // The leader commits nothing, and would give way.
            node.reconfigure(|config| config.check_quorum = false).unwrap();
            node.campaign().unwrap();
            let ready = node.ready();
            node.storage_mut().persist(&ready).unwrap();
            node.advance(ready).unwrap();
            node.step(from_node_1(Body::RequestVoteReply(VoteReply::Granted))).unwrap();
            for _ in 0..ticks {
                let wanted = raft_core::AppendEntriesReply::SnapshotWanted { at_least: Index::new(1) };
                node.step(from_node_1(Body::AppendEntriesReply(wanted))).unwrap();
                node.tick();
            }
        });
        let text = "a peer still waits for a snapshot: make one when a Ready has snapshot_needed";
        let is_warning = |event: &&Recorded| event.level == Level::WARN;
        events.iter().filter(is_warning).filter(|event| event.is(text, &[("peer", Value::Number(1))])).count()
    };
    assert_eq!([99, 101, 250].map(warnings), [0, 1, 2]);
}

/// Node 1 answers once, right after the election.
#[test]
fn a_lost_quorum_names_the_silent_voters() {
    for each_tick in [true, false] {
        let events = events(|node| {
            node.reconfigure(|config| config.check_quorum_each_tick = each_tick).unwrap();
            node.campaign().unwrap();
            let ready = node.ready();
            node.storage_mut().persist(&ready).unwrap();
            node.advance(ready).unwrap();
            node.step(from_node_1(Body::RequestVoteReply(VoteReply::Granted))).unwrap();
            let accepted = AppendEntriesReply::Accepted { index: Index::new(1) };
            node.step(from_node_1(Body::AppendEntriesReply(accepted))).unwrap();
            while node.role() == RoleKind::Leader {
                node.tick();
            }
        });
        assert!(events.iter().any(|event| event.is("quorum lost", &[("silent", text("[1, 3]"))])));
    }
}
