//! The messages by which nodes compare their logs and their states.

use raft_disk::internal::Timeline;
use serde::{Deserialize, Serialize};

/// A step in the comparison of two nodes' data: see
/// [`Driver::detect_divergence`](crate::driver::Driver::detect_divergence).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison(pub(crate) Step);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Asks a leader for its timeline.
    TimelineWanted,
    /// The term of a leader, its commit index and its timeline.
    Timeline(u64, u64, Timeline),
    /// Asks a member to send its digest at this index to all others.
    DigestWanted(u64),
    /// The sender's digest at this index, or `None` if it won't have one.
    Digest(u64, Option<Digest>),
}

/// The state machine's `DIGEST_VERSION`, and the hash of its state.
pub(crate) type Digest = (u32, u64);

impl Comparison {
    pub(crate) fn encode(&self) -> Vec<u8> {
        // Numbers can always be encoded.
        serde_json::to_vec(&self.0).unwrap_or_default()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Comparison> {
        serde_json::from_slice(bytes).ok().map(Comparison)
    }
}

#[cfg(test)]
mod tests {
    use raft_proto::{Index, LogPosition};

    use super::*;

    #[test]
    fn a_damaged_timeline_is_refused_or_can_be_compared() {
        let (mut rng, mut own) = (fastrand::Rng::with_seed(1), Timeline::default());
        (1..5).for_each(|term| own.begin_term(LogPosition::new(term.into(), (term * 20).into())));
        let sent = Comparison(Step::Timeline(4, 90, own.clone()));
        assert_eq!(Comparison::decode(&sent.encode()).as_ref(), Some(&sent));
        for _ in 0..2_000 {
            let (mut bytes, last) = (sent.encode(), Index::new(rng.u64(..100)));
            let at = rng.usize(..bytes.len());
            bytes[at] = rng.u8(b','..=b':');
            if let Some(Comparison(Step::Timeline(_, _, other))) = Comparison::decode(&bytes) {
                assert!(own.conflict(&other, last, last).is_none_or(|index| index <= last));
            }
        }
    }
}
