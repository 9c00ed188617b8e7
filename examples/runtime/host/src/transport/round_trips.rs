//! Measures the round trips to each peer, from a heartbeat to the reply that repeats its context. Only
//! leaders send heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use raft_driver::GroupId;
use raft_proto::{Body, Message, NodeId, Term};

/// The time between two measurements. Reads cause heartbeats too, and must not outweigh quiet times.
const INTERVAL: Duration = Duration::from_millis(500);
/// The time after which a heartbeat counts as lost.
const LOST: Duration = Duration::from_secs(5);

/// The times of the round trips in seconds, with the peer's id in etcd's label `To`.
pub(crate) type Times = Family<[(&'static str, String); 1], Histogram, fn() -> Histogram>;

/// The latest heartbeat that was chosen for a peer.
struct Sample {
    sent: Instant,
    /// The group, term and context of the heartbeat, until the reply arrives.
    awaited: Option<(GroupId, Term, Bytes)>,
}

/// See the [module](self).
pub(crate) struct RoundTrips {
    samples: Mutex<BTreeMap<NodeId, Sample>>,
    pub(crate) times: Times,
}

impl Default for RoundTrips {
    fn default() -> RoundTrips {
        // From a tenth of a millisecond to three seconds.
        let times = Times::new_with_constructor(|| Histogram::new(exponential_buckets(0.000_1, 2.0, 16)));
        RoundTrips { samples: Mutex::default(), times }
    }
}

impl RoundTrips {
    fn samples(&self) -> MutexGuard<'_, BTreeMap<NodeId, Sample>> {
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn sent(&self, group: GroupId, message: &Message) {
        let Body::Heartbeat(heartbeat) = &message.body else { return };
        // A precommit has this form, and gets no reply.
        if heartbeat.commit.is_zero() && !heartbeat.context.is_empty() {
            return;
        }
        let (now, mut samples) = (Instant::now(), self.samples());
        let is_due = |last: &Sample| now >= last.sent + if last.awaited.is_some() { LOST } else { INTERVAL };
        if samples.get(&message.to).is_none_or(is_due) {
            let awaited = Some((group, message.term, heartbeat.context.clone()));
            samples.insert(message.to, Sample { sent: now, awaited });
        }
    }

    pub(super) fn received(&self, group: GroupId, message: &Message) {
        let Body::HeartbeatReply(reply) = &message.body else { return };
        let is_reply = |(of, term, context): &mut (GroupId, Term, Bytes)| {
            (*of, *term) == (group, message.term) && reply.context.starts_with(context)
        };
        if let Some(sample) = self.samples().get_mut(&message.from)
            && sample.awaited.take_if(is_reply).is_some()
        {
            self.times.get_or_create(&label(message.from)).observe(sample.sent.elapsed().as_secs_f64());
        }
    }

    /// Forgets the nodes that aren't members.
    pub(super) fn retain(&self, members: &BTreeSet<NodeId>) {
        self.samples().retain(|id, _| {
            if !members.contains(id) {
                self.times.remove(&label(*id));
            }
            members.contains(id)
        });
    }
}

fn label(peer: NodeId) -> [(&'static str, String); 1] {
    [("To", format!("{:x}", peer.get()))]
}

#[cfg(test)]
mod tests {
    use raft_proto::{Heartbeat, HeartbeatReply, Index};

    use super::*;

    #[test]
    fn a_precommit_does_not_hold_up_the_measurements() {
        let (trips, [leader, peer]) = (RoundTrips::default(), [1, 2].map(|id| NodeId::new(id).unwrap()));
        let message = |from, to, body| Message { from, to, term: Term::new(1), body };
        let precommit = Heartbeat { context: "a precommit".into(), ..Heartbeat::default() };
        for heartbeat in [precommit, Heartbeat { commit: Index::new(1), ..Heartbeat::default() }] {
            trips.sent(GroupId::FIRST, &message(leader, peer, Body::Heartbeat(heartbeat)));
        }
        trips.received(
            GroupId::FIRST,
            &message(peer, leader, Body::HeartbeatReply(HeartbeatReply::default())),
        );
        assert!(trips.times.get(&label(peer)).is_some());
    }
}
