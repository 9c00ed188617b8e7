//! The news that more is committed.
//!
//! A leader tells its followers the commit index with the next entries. If there are none yet, the core sends
//! an append without entries, which costs each follower a turn and an answer. While clients write, entries
//! follow soon, so such a notice waits for them a moment.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use raft_disk::GroupId;
use raft_proto::{Body, Index, Message, NodeId};

/// The longest time for which a notice waits.
const MOMENT: Duration = Duration::from_millis(1);

/// The notices that wait.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    waiting: BTreeMap<(GroupId, NodeId), Message>,
    /// When the first of them must be sent.
    due: Option<Duration>,
}

impl Notices {
    /// Returns which of a group's messages to send now. A notice that waits goes before the next message to
    /// the same node, unless that is an append, which says the same. A notice doesn't wait if
    /// `is_awaited` says that the clients of its receiver wait for its commit index.
    pub(crate) fn pass(
        &mut self,
        group: GroupId,
        messages: Vec<Message>,
        now: Duration,
        mut is_awaited: impl FnMut(NodeId, Index) -> bool,
    ) -> Vec<Message> {
        let mut sent = Vec::with_capacity(messages.len());
        for message in messages {
            let (waiting, is_append) = (self.waiting.entry((group, message.to)), is_append(&message));
            let is_urgent =
                matches!(&message.body, Body::AppendEntries(it) if is_awaited(message.to, it.commit));
            match (waiting, is_notice(&message) && !is_urgent) {
                (Entry::Vacant(place), true) => {
                    place.insert(message);
                    self.due.get_or_insert(now + MOMENT);
                }
                (Entry::Occupied(mut notice), true) => drop(notice.insert(message)),
                (Entry::Vacant(_), false) => sent.push(message),
                (Entry::Occupied(notice), false) => {
                    let notice = notice.remove();
                    sent.extend((!is_append).then_some(notice));
                    sent.push(message);
                }
            }
        }
        self.due.take_if(|_| self.waiting.is_empty());
        sent
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.due
    }

    /// Returns all notices if one of them has waited long enough.
    pub(crate) fn due(&mut self, now: Duration) -> BTreeMap<(GroupId, NodeId), Message> {
        if self.due.is_none_or(|due| now < due) {
            return BTreeMap::new();
        }
        self.due = None;
        std::mem::take(&mut self.waiting)
    }
}

fn is_append(message: &Message) -> bool {
    matches!(message.body, Body::AppendEntries(_))
}

fn is_notice(message: &Message) -> bool {
    matches!(&message.body, Body::AppendEntries(append) if append.entries.is_empty())
}

#[cfg(test)]
mod tests {
    use raft_proto::{AppendEntries, Entries, Heartbeat, Index, LogPosition, Payload, Term};

    use super::*;

    const GROUP: GroupId = GroupId::FIRST;

    fn message(to: u64, body: Body) -> Message {
        Message { from: NodeId::new(1).unwrap(), to: NodeId::new(to).unwrap(), term: Term::new(1), body }
    }

    fn append(to: u64, commit: u64, entries: &[raft_proto::Entry]) -> Message {
        let entries = Entries::from(entries.to_vec());
        let prev = LogPosition::default();
        message(to, Body::AppendEntries(AppendEntries { prev, entries, commit: Index::new(commit) }))
    }

    fn notice(to: u64, commit: u64) -> Message {
        append(to, commit, &[])
    }

    #[test]
    fn a_notice_does_not_wait_if_clients_of_the_follower_do() {
        let is_awaited = |to: NodeId, _| to.get() == 2;
        let sent =
            Notices::default().pass(GROUP, vec![notice(2, 1), notice(3, 1)], Duration::ZERO, is_awaited);
        assert_eq!(sent, [notice(2, 1)]);
    }

    #[test]
    fn a_notice_waits_for_the_next_entries() {
        let (mut notices, start) = (Notices::default(), Duration::ZERO);
        assert_eq!(notices.pass(GROUP, vec![notice(2, 1), notice(3, 1)], start, |_, _| false), []);
        let entry =
            raft_proto::Entry { term: Term::new(1), index: Index::new(2), payload: Payload::TermStart };
        let entries = append(2, 2, &[entry]);
        assert_eq!(notices.pass(GROUP, vec![entries.clone()], start, |_, _| false), [entries]);
        assert_eq!(notices.due(start), BTreeMap::new());
        // The other node gets no entries.
        assert_eq!(notices.deadline(), Some(MOMENT));
        let due = notices.due(start + MOMENT);
        assert_eq!(due.into_values().collect::<Vec<_>>(), [notice(3, 1)]);
        assert_eq!(notices.deadline(), None);
    }

    #[test]
    fn a_notice_that_no_longer_waits_does_not_hurry_the_next_one() {
        let (mut notices, start) = (Notices::default(), Duration::ZERO);
        notices.pass(GROUP, vec![notice(2, 1), message(2, Body::TimeoutNow)], start, |_, _| false);
        let later = start + MOMENT / 2;
        notices.pass(GROUP, vec![notice(2, 2)], later, |_, _| false);
        assert_eq!(notices.deadline(), Some(later + MOMENT));
    }

    #[test]
    fn other_messages_follow_the_latest_notice() {
        let (mut notices, start) = (Notices::default(), Duration::ZERO);
        for commit in [1, 2] {
            assert_eq!(notices.pass(GROUP, vec![notice(2, commit)], start, |_, _| false), []);
        }
        let heartbeat = |to| message(to, Body::Heartbeat(Heartbeat::default()));
        let sent = notices.pass(GROUP, vec![heartbeat(2), heartbeat(3)], start, |_, _| false);
        assert_eq!(sent, [notice(2, 2), heartbeat(2), heartbeat(3)]);
        assert_eq!(notices.deadline(), None);
    }
}
