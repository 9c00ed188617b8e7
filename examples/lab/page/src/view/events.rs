//! Derives the timeline from the nodes' states and messages.

use raft_status::Members;
use raft_status::Status;

use super::{Event, EventKind, Message, Node, NodeState};

/// Returns what happened to a node between two of its states, as of the time `at`. Several changes of the
/// same kind count as one.
pub fn events_between(before: &Node, after: &Node, at: f64) -> Vec<Event> {
    let mut events = Vec::new();
    let mut add = |kind, text| events.push(Event { at, node: Some(after.status.id), kind, text });
    let unknown = before.status.role.is_empty() && before.state == NodeState::Unreachable;
    // A node that is being started doesn't respond at first.
    let starts = after.state == NodeState::Unreachable && before.state != NodeState::Running;
    if before.state != after.state && !unknown && !starts {
        let paused = [before.state, after.state].contains(&NodeState::Paused);
        let kind = if paused { EventKind::Fault } else { EventKind::Crash };
        add(kind, state_text(after.state).to_owned());
    }
    let (old, new) = (&before.status, &after.status);
    // A node that has just been discovered has no past, and one that is down does nothing.
    if old.role.is_empty()
        || new.role.is_empty()
        || matches!(after.state, NodeState::Stopped | NodeState::Wiped)
    {
        return events;
    }
    if (&old.role, old.term) != (&new.role, new.term)
        && let Some((kind, text)) = role_text(old, new)
        // A restarted leader is a follower because it crashed, not because it stepped down.
        && (matches!(before.state, NodeState::Running | NodeState::Paused) || new.role != "follower")
    {
        add(kind, text);
    }
    // All nodes apply a change, but the timeline needs it once.
    if old.conf_state != new.conf_state && new.role == "leader" {
        add(EventKind::Membership, members_text(&new.conf_state));
    }
    if new.snapshot > old.snapshot {
        add(EventKind::Snapshot, format!("has a new snapshot, up to entry {}", new.snapshot));
    }
    events
}

/// Returns the event that a message stands for, if any. A transfer is too quick to be seen in the state.
pub fn event_of(message: &Message) -> Option<Event> {
    let Message { from, to, sent, .. } = message;
    let text = format!("transfers leadership to node {to}");
    (message.kind == "TimeoutNow").then_some(Event {
        at: *sent,
        node: Some(*from),
        kind: EventKind::Transfer,
        text,
    })
}

fn state_text(state: NodeState) -> &'static str {
    match state {
        NodeState::Running => "runs again",
        NodeState::Paused => "is paused",
        NodeState::Stopped => "stopped",
        NodeState::Wiped => "stopped, and lost its data",
        NodeState::Unreachable => "doesn't respond",
    }
}

fn role_text(old: &Status, new: &Status) -> Option<(EventKind, String)> {
    let term = new.term;
    match new.role.as_str() {
        "leader" => Some((EventKind::Leader, format!("became leader in term {term}"))),
        "candidate" => Some((EventKind::Election, format!("campaigns for term {term}"))),
        "pre-candidate" if old.role != new.role => {
            Some((EventKind::Election, format!("asks whether it could win term {}", term.saturating_add(1))))
        }
        _ if old.role == "leader" => Some((EventKind::Election, format!("stepped down in term {term}"))),
        _ => None,
    }
}

fn members_text(members: &Members) -> String {
    let list = |ids: &[u64]| ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    let mut text = format!("voters {}", list(&members.voters));
    for (name, ids) in [("old voters", &members.voters_outgoing), ("learners", &members.learners)] {
        if !ids.is_empty() {
            text.push_str(&format!("; {name} {}", list(ids)));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(role: &str, term: u64) -> Node {
        let status = Status { id: 2, role: role.to_owned(), term, last: 9, ..Status::default() };
        Node { state: NodeState::Running, status }
    }

    fn texts(before: &Node, after: &Node) -> Vec<(EventKind, String)> {
        events_between(before, after, 1.0).into_iter().map(|event| (event.kind, event.text)).collect()
    }

    #[test]
    fn changes_of_role_are_events() {
        for (before, after, expected) in [
            (("follower", 1), ("leader", 2), Some((EventKind::Leader, "became leader in term 2"))),
            (("leader", 2), ("leader", 4), Some((EventKind::Leader, "became leader in term 4"))),
            (("leader", 2), ("follower", 3), Some((EventKind::Election, "stepped down in term 3"))),
            (("follower", 2), ("candidate", 3), Some((EventKind::Election, "campaigns for term 3"))),
            (
                ("follower", 2),
                ("pre-candidate", 2),
                Some((EventKind::Election, "asks whether it could win term 3")),
            ),
            (("follower", 2), ("follower", 3), None),
            (("", 0), ("leader", 3), None),
        ] {
            let found = texts(&node(before.0, before.1), &node(after.0, after.1));
            let expected: Vec<_> = expected.map(|(kind, text)| (kind, text.to_owned())).into_iter().collect();
            assert_eq!(found, expected, "{before:?} {after:?}");
        }
    }

    #[test]
    fn the_leader_reports_the_members() {
        let members = Members { voters: vec![1, 2, 4], learners: vec![5], ..Members::default() };
        for (role, count) in [("leader", 1), ("follower", 0)] {
            let (before, mut after) = (node(role, 1), node(role, 1));
            after.status.conf_state = members.clone();
            let events = texts(&before, &after);
            assert_eq!(events.len(), count);
            assert!(events.iter().all(|(_, text)| text == "voters 1, 2, 4; learners 5"), "{events:?}");
        }
    }

    #[test]
    fn snapshots_and_stops_are_events() {
        let (before, mut after) = (node("follower", 1), node("follower", 1));
        after.status.snapshot = 8;
        let expected = "has a new snapshot, up to entry 8".to_owned();
        assert_eq!(texts(&before, &after), [(EventKind::Snapshot, expected)]);
        let stopped = Node { state: NodeState::Stopped, ..before.clone() };
        assert_eq!(texts(&before, &stopped), [(EventKind::Crash, "stopped".to_owned())]);
        assert_eq!(texts(&stopped, &before), [(EventKind::Crash, "runs again".to_owned())]);
        assert_eq!(texts(&Node::default(), &before), [], "it has only just been discovered");
    }
    #[test]
    fn a_restart_is_one_event() {
        let state = |role, state| Node { state, ..node(role, 3) };
        let (stopped, silent) =
            (state("leader", NodeState::Stopped), state("leader", NodeState::Unreachable));
        assert_eq!(texts(&stopped, &silent), []);
        let expected = [(EventKind::Crash, "runs again".to_owned())];
        assert_eq!(texts(&silent, &node("follower", 3)), expected);
        let lost = [(EventKind::Crash, "doesn't respond".to_owned())];
        assert_eq!(texts(&node("leader", 3), &silent), lost);
    }
}
