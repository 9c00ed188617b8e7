//! Remembers the replies to the requests of other nodes, so that a copy of a request has no second effect.

use std::collections::{BTreeMap, VecDeque};

use raft_disk::GroupId;
use raft_proto::NodeId;

use crate::protocol::relay::Relay;

/// The election timeouts for which a reply is remembered at least, unless a sender has too many.
pub(crate) const REMEMBERED_TIMEOUTS: u64 = 15;
const MAX_REPLIES: usize = 1 << 14;

#[derive(Debug, PartialEq)]
pub(crate) enum Seen {
    Never,
    /// The reply, unless the request is in progress or forgotten.
    Before(Option<Relay>),
}

/// The requests of one process to one group.
#[derive(Default)]
struct Sender {
    /// The ids up to this one may have been carried out.
    forgotten: Option<u64>,
    /// The later ones in ascending order, each with its reply.
    recent: VecDeque<(u64, Option<Relay>)>,
    /// The last id at the previous expiry.
    old: Option<u64>,
}

impl Sender {
    fn find(&self, id: u64) -> Result<usize, usize> {
        self.recent.binary_search_by_key(&id, |(id, _)| *id)
    }

    fn forget_first(&mut self) {
        self.forgotten = self.recent.pop_front().map(|(id, _)| id);
    }
}

/// A process counts its requests from a random number, so the upper half of an id names the process.
#[derive(Default)]
pub(crate) struct Replies(BTreeMap<(GroupId, NodeId, u64), Sender>);

impl Replies {
    pub(crate) fn on_request(&mut self, group: GroupId, from: NodeId, id: u64) -> Seen {
        let sender = self.0.entry((group, from, id >> 32)).or_default();
        if Some(id) <= sender.forgotten {
            return Seen::Before(None);
        }
        match sender.find(id) {
            Ok(at) => return Seen::Before(sender.recent[at].1.clone()),
            Err(at) => sender.recent.insert(at, (id, None)),
        }
        if sender.recent.len() > MAX_REPLIES {
            sender.forget_first();
        }
        Seen::Never
    }

    pub(crate) fn on_sent(&mut self, group: GroupId, to: NodeId, relay: &Relay) {
        if let Some(id) = relay.answers()
            && let Some(sender) = self.0.get_mut(&(group, to, id >> 32))
            && let Ok(at) = sender.find(id)
        {
            sender.recent[at].1 = Some(relay.clone());
        }
    }

    /// Forgets the replies from before the previous call, and everything about deleted groups.
    pub(crate) fn expire(&mut self, exists: impl Fn(GroupId) -> bool) {
        self.0.retain(|(group, ..), _| exists(*group));
        for sender in self.0.values_mut() {
            while sender.recent.front().is_some_and(|(id, _)| Some(*id) <= sender.old) {
                sender.forget_first();
            }
            sender.recent.shrink_to_fit();
            sender.old = sender.recent.back().map(|(id, _)| *id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::id;

    #[test]
    fn a_request_is_new_once_however_late_its_copy_is() {
        let (mut replies, number) = (Replies::default(), 9 << 32);
        let ask = |replies: &mut Replies, number| replies.on_request(GroupId::FIRST, id(2), number);
        let seen = [1, 0, 0].map(|offset| ask(&mut replies, number + offset));
        assert_eq!(seen, [Seen::Never, Seen::Never, Seen::Before(None)]);
        let reply = Relay::Reply { id: number, reply: None };
        replies.on_sent(GroupId::FIRST, id(2), &reply);
        for remembered in [Some(reply), None, None] {
            replies.expire(|_| true);
            assert_eq!(ask(&mut replies, number), Seen::Before(remembered));
        }
        // The next process of that node.
        assert!((0..20_000).all(|number| ask(&mut replies, number) == Seen::Never));
        assert_eq!(ask(&mut replies, 0), Seen::Before(None));
        assert_eq!(replies.0.values().map(|it| it.recent.len()).sum::<usize>(), MAX_REPLIES);
    }
}
