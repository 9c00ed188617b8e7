//! Checks each text of the tours in the simulated cluster.

use crate::view::{Frame, Message};
use serde_json::Value;

use super::{Step, all, check};
use crate::lab::replay::Replay;

/// Returns the value of a field such as `1.conf_state.voters`, or the text itself if it names none.
fn value(frame: &Value, text: &str) -> Value {
    let (node, path) = text.split_once('.').unwrap_or_default();
    let nodes = frame["nodes"].as_array().unwrap().iter();
    match node.parse::<u64>() {
        Ok(id) => {
            let node = nodes.clone().find(|node| node["id"] == id).unwrap_or(&Value::Null);
            let field = node.pointer(&format!("/{}", path.replace('.', "/")));
            field.unwrap_or_else(|| panic!("`{text}` isn't in the frame: {node}")).clone()
        }
        Err(_) => serde_json::from_str(text).unwrap_or_else(|_| Value::from(text)),
    }
}

/// Returns whether a condition holds at the end of these frames.
fn holds(condition: &str, frames: &[Frame]) -> bool {
    if let Some(text) = condition.strip_prefix("event ") {
        return frames.iter().flat_map(|frame| &frame.events).any(|event| event.text.contains(text));
    }
    let last = serde_json::to_value(frames.last().unwrap()).unwrap();
    match condition.split(' ').collect::<Vec<_>>()[..] {
        ["sent", kind, from, to] => frames.iter().flat_map(|frame| &frame.messages).any(|message| {
            (message.kind.as_str(), message.from, message.to)
                == (kind, from.parse().unwrap(), to.parse().unwrap())
        }),
        [left, operator, right] => {
            let (left, right) = (value(&last, left), value(&last, right));
            match operator {
                "=" => left == right,
                "<" => left.as_u64().unwrap() < right.as_u64().unwrap(),
                ">" => left.as_u64().unwrap() > right.as_u64().unwrap(),
                _ => panic!("`{condition}` has no such operator"),
            }
        }
        _ => panic!("`{condition}` isn't a condition"),
    }
}

#[test]
fn every_text_is_true() {
    let mut wrong = Vec::new();
    for tour in all() {
        let mut replay = Replay::default();
        let mut from = 0;
        for Step { at, text, look, holds: conditions } in tour.steps {
            let to = (at * 1_000.0) as u64;
            let (frames, error) = replay.frames(tour.run, from, to).unwrap();
            assert_eq!(error, None, "{}", tour.id);
            assert!(!conditions.is_empty(), "{}: nothing proves `{}`", tour.id, text.en);
            // A message that is lost fades away within 0.1 s.
            let in_flight = |message: &&Message| {
                message.sent < *at && *at < message.arrives.unwrap_or(message.sent + 0.1)
            };
            let seen = || frames.iter().flat_map(|frame| &frame.messages).filter(in_flight);
            for kind in look.iter().filter_map(|look| look.strip_prefix("message:")) {
                if !seen().any(|message| message.kind == kind) {
                    let all = frames.iter().flat_map(|frame| &frame.messages);
                    let last = all.filter(|it| it.kind == kind).map(|it| it.sent).next_back();
                    wrong.push(format!("{} at {at}: no {kind} is in flight since {last:?}\n", tour.id));
                }
            }
            for condition in conditions.iter().filter(|condition| !holds(condition, &frames)) {
                let nodes = frames.last().map(|frame| &frame.nodes);
                wrong.push(format!("{} at {at}: `{condition}` is wrong: {nodes:?}\n", tour.id));
            }
            from = to;
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Every intervention that the tours don't show, with what it must lead to.
#[test]
fn interventions_do_what_they_say() {
    for (run, at, conditions) in [
        ("0:spread;2:transfer=2", 3_000, &["2.role = leader", "event transfers leadership to node 2"][..]),
        ("pre_vote=0,check_quorum=0;0:spread;2:timeout=3", 3_000, &["3.role = leader"]),
        ("0:align", 1_200, &["1.vote = 2.vote", "2.vote = 3.vote", "1.term = 1"]),
        ("pre_vote=0;0:align", 1_200, &["1.vote = 1", "2.vote = 2", "3.vote = 3"]),
        ("0:spread;2:add", 5_000, &["1.conf_state.voters = [1,2,3,4]", "4.applied = 1.applied"]),
        ("0:spread;2:add_learner=9", 5_000, &["1.conf_state.learners = [9]", "9.applied = 1.applied"]),
        ("0:spread;2:remove=3", 5_000, &["1.conf_state.voters = [1,2]", "event has left the cluster"]),
        (
            "0:spread;2:cut=1,2;2:cut=1,3",
            2_500,
            &["2.election.elapsed > 3", "event messages from node 1 to node 2 get lost"],
        ),
        ("0:spread;2:cut=1,2;2.5:heal=1,2", 3_000, &["2.election.elapsed < 3"]),
        ("0:spread;2:delay=1,2,500", 2_500, &["2.election.elapsed > 3", "3.election.elapsed < 3"]),
        (
            "nodes=1;2:write=a,b;3:drop=1",
            3_500,
            &["event write a=b: done", "event message 1 isn't in flight"],
        ),
        (
            "nodes=1;2:write=a,b;2.01:drop=1",
            5_500,
            &["event write a=b: no answer", "event message 1 gets lost"],
        ),
        (
            "nodes=1;2:write=a,b;2.01:hold=1,1000",
            3_000,
            &["event message 1 takes 1000 ms longer", "1.last = 1"],
        ),
        ("nodes=1,lease_reads=1;3:write=a,b;4:lease_read=a", 5_000, &["event lease read of a: done (a=b)"]),
        ("nodes=1;3:write=a,b;4:read=a", 5_000, &["event read a: done (a=b)"]),
        (
            "0:spread;2:set=pre_vote,0;2:kill=1",
            5_000,
            &["event pre_vote is changed", "event campaigns for term 2"],
        ),
        ("nodes=1,snapshot_every=5,load=100", 5_000, &["1.snapshot > 10", "event has a new snapshot"]),
        ("nodes=1,async_writes=0,load=100", 5_000, &["1.applied > 10"]),
        ("nodes=7", 5_000, &["7.term = 1.term", "event became leader"]),
    ] {
        let (frames, error) = Replay::default().frames(run, 0, at).unwrap();
        let wrong = conditions.iter().find(|condition| !holds(condition, &frames));
        assert_eq!((wrong, error), (None, None), "{run}: {:?}", frames.last().map(|frame| &frame.nodes));
    }
}

#[test]
fn each_step_has_both_languages_and_points_at_something() {
    for tour in all() {
        for step in tour.steps {
            let is_chinese = |letter: char| ('\u{4e00}'..='\u{9fff}').contains(&letter);
            assert!(step.text.zh.chars().any(is_chinese) && !step.text.en.chars().any(is_chinese));
            for look in step.look {
                let (part, what) = look.split_once(':').unwrap();
                let is_node = ["node", "log"].contains(&part) && what.parse::<u64>().is_ok();
                assert!(is_node || part == "message", "{look}");
            }
        }
    }
}

#[test]
fn links_to_tours_are_checked() {
    assert_eq!(check("tour=write,step=3,language=zh"), Ok(true));
    assert_eq!(check("nodes=3"), Ok(false));
    assert!(
        check("tour=writes").unwrap_err().starts_with("there is no tour `writes`; choose one of write, ")
    );
}
