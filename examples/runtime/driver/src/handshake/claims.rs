//! Decides whether a node has bootstrapped a second cluster, in place of the one whose data it has lost.
//!
//! A member of another cluster *claims* this node if it connects to it by its id, and has a data directory on
//! record for that id. A stray node at a reused address does the same, so the claims must outweigh this
//! node's own cluster:
//!
//! * More members of one cluster claim the node than its own cluster has voters.
//! * Or its own cluster began moments ago, and two members claim the node that were running before. One is
//!   enough against a single voter.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_disk::Uid;
use raft_proto::NodeId;

use super::identity::Identity;

/// The recent claims on a node that has bootstrapped its cluster.
#[derive(Debug)]
pub(crate) struct Claims {
    is_first_start: bool,
    /// The time of each member's last claim, and whether the member has run for longer than this node.
    recent: BTreeMap<(Uid, NodeId), (Duration, bool)>,
}

impl Claims {
    /// The time for which a claim counts, and for which a cluster is new. Members retry within a second.
    pub(crate) const WINDOW: Duration = Duration::from_secs(10);

    /// Starts without claims. A node's first start is one with an empty log.
    pub(crate) fn new(is_first_start: bool) -> Claims {
        Claims { is_first_start, recent: BTreeMap::new() }
    }

    /// Handles a node of another cluster that wants to connect to this one, given this node's uptime and the
    /// number of its voters. Returns the members that claim this node, if it must stop.
    pub(crate) fn on_refused(
        &mut self,
        other: &Identity,
        uptime: Duration,
        voters: usize,
    ) -> Option<Vec<NodeId>> {
        let cluster = other.your_directory.and(other.cluster_uid)?;
        self.recent.retain(|_, (at, _)| uptime.saturating_sub(*at) < Claims::WINDOW);
        self.recent.insert((cluster, other.id), (uptime, Duration::from_millis(other.uptime_ms) > uptime));
        let claims = self.recent.iter().filter(|((of, _), _)| *of == cluster);
        let older = claims.clone().filter(|(_, (_, is_older))| *is_older).count();
        let members: Vec<NodeId> = claims.map(|((_, id), _)| *id).collect();
        let is_new = self.is_first_start && uptime < Claims::WINDOW;
        (members.len() > voters || (is_new && older >= voters.min(2))).then_some(members)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each claim has a cluster, a member, the member's uptime and this node's, in seconds.
    fn stops(is_first_start: bool, voters: usize, all: &[[u64; 4]]) -> bool {
        let mut claims = Claims::new(is_first_start);
        all.iter().any(|[cluster, id, theirs, own]| {
            let other = Identity { cluster_uid: Some(Uid(*cluster)), ..crate::fixtures::identity(*id) };
            let (other, own) = (other.running_for(Duration::from_secs(*theirs)), Duration::from_secs(*own));
            assert_eq!(claims.on_refused(&other, own, voters), None, "this node was never its member");
            claims.on_refused(&Identity { your_directory: Some(Uid(9)), ..other }, own, voters).is_some()
        })
    }

    #[test]
    fn an_established_cluster_yields_only_to_more_members_of_one_cluster_at_a_time() {
        assert!(stops(false, 1, &[[7, 2, 0, 50], [7, 3, 0, 51]]));
        assert!(!stops(false, 2, &[[7, 2, 0, 50], [7, 3, 0, 51]]));
        for second in [[7, 2, 99, 2], [8, 3, 99, 2], [7, 3, 99, 11]] {
            assert!(!stops(false, 1, &[[7, 2, 99, 1], second]), "{second:?}");
        }
    }

    #[test]
    fn a_new_cluster_yields_to_members_that_ran_before_it() {
        assert!(stops(true, 1, &[[7, 2, 99, 1]]) && stops(true, 3, &[[7, 4, 99, 1], [7, 5, 99, 1]]));
        for (voters, claim) in [(3, [7, 4, 99, 1]), (1, [7, 2, 1, 2]), (1, [7, 2, 99, 10])] {
            assert!(!stops(true, voters, &[claim]), "{claim:?}");
        }
    }
}
