//! Decides whether voters agree, although some of them may have lost their disks.
//!
//! Raft relies on two promises. A voter votes once in each term (§5.2), and it refuses a candidate that lacks
//! an entry which the voter has accepted (§5.4.1). A voter with *full standing* remembers all its promises. A
//! voter that lost its disk doesn't, until it has caught up. A new voter can't be told apart from such a one.
//!
//! # The rule
//!
//! *A* are the voters that agree, and *F* are those of them with full standing. *F* *meets* a quorum if they
//! have a voter in common. *A* decides if
//!
//! * *F* contains a quorum, as in plain Raft, or
//! * *A* contains a quorum, and *F* meets every quorum of every configuration that may be in force.
//!
//! *A* elects leaders and confirms that a leader still leads. It doesn't commit entries: only voters with
//! full standing do.
//!
//! Outside joint configurations, both conditions are the same for an odd number of voters. For an even
//! number, half of the voters meet every quorum. So a cluster that grows from one node to two goes on while
//! the second one catches up.
//!
//! # The proof
//!
//! 1. *No committed entry is lost.* It was accepted by a quorum of a configuration that may be in force. *F*
//!    meets this quorum. The common voter has the entry, and refuses a candidate without it.
//! 2. *A confirmed leader still leads.* The voters of a later leader contain a quorum, and *F* meets it. The
//!    common voter is in the later term, and ignores this leader.
//! 3. *A term has one leader.* Assume that a rival wins, too. *F* meets its voters, so a voter *v* voted for
//!    both. When *v* voted for us, it had full standing and would have remembered the rival. So it voted for
//!    us first, then lost its disk, and then voted for the rival. In the same way, a voter *w* voted for the
//!    rival first.
//!
//!    ```text
//!      v   votes for us         ── loses its disk, waits for two election timeouts ──▶   votes for the rival
//!      w   votes for the rival  ── loses its disk, waits for two election timeouts ──▶   votes for us
//!    ```
//!
//!    A campaign counts votes for less than two election timeouts. So *w* voted for the rival after *v* voted
//!    for us, or the second vote of *v* would have come too late. In the same way, *v* voted for us after *w*
//!    voted for the rival. Both can't be true.
//!
//! # Configurations that may be in force
//!
//! Only one membership change is in progress at a time, but nodes apply it at different times. Besides the
//! configuration that a node uses, others may use
//!
//! * the *later* ones of its log, which it hasn't applied yet, and
//! * the *former* one, because a leader that was slow to apply the last change may have committed entries
//!   with the voters before it.
//!
//! # Where all voters must agree
//!
//! * *In a new cluster*, nothing is committed and no voter has full standing. If all voters agree, two
//!   leaders of one term would have voted for each other.
//! * *If the former quorums aren't met*, or the node doesn't know them. The node that left may be gone for
//!   good, and without this exception two voters couldn't go on after one of them lost its disk. The price is
//!   a limit: an entry is lost if, besides the node that left, only voters that lost their disks had accepted
//!   it. They are half of an even number of voters then, or a majority of the old voters of a joint
//!   configuration. A read can miss such an entry, too.

use alloc::vec::Vec;

use raft_proto::NodeId;

use super::JointQuorum;

/// The voters of all configurations that may be in force, as far as a node can know.
#[derive(Debug)]
pub(crate) struct InForce<'a> {
    /// The voters of the configuration that the node uses.
    pub(crate) present: &'a JointQuorum,
    /// The voters before the last change, if they are known.
    pub(crate) former: Option<&'a JointQuorum>,
    /// The voters after each change that the node hasn't applied yet.
    pub(crate) later: Vec<&'a JointQuorum>,
}

impl InForce<'_> {
    /// Returns whether the voters that agree decide for all. `is_full` returns whether a voter has full
    /// standing.
    pub(crate) fn decides(&self, agrees: impl Fn(NodeId) -> bool, is_full: impl Fn(NodeId) -> bool) -> bool {
        let fully = |id| agrees(id) && is_full(id);
        let meets = |voters: &JointQuorum| voters.is_blocking(fully);
        let all_agree = self.present.voters().all(&agrees);
        if self.present.is_quorum(fully) {
            true
        } else {
            self.present.is_quorum(&agrees)
                && meets(self.present)
                && self.later.iter().copied().all(meets)
                && (all_agree || self.former.is_some_and(meets))
        }
    }
}
