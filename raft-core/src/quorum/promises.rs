//! Decides whether voters agree, although some of them may have lost their disks, with the proof.
//!
//! Raft relies on two promises. A voter votes once in each term (§5.2), and it refuses a candidate that lacks
//! an entry which the voter has accepted (§5.4.1). A voter with *full standing* keeps both. A voter that lost
//! its disk doesn't, until it has caught up, and a new voter can't be told apart from such a one. The
//! [guide](crate::guide::membership#a-lost-disk) says what follows for an operator, and `fuzz/model/Raft.tla`
//! is the same protocol for a model checker.
//!
//! # Premises
//!
//! 1. As in plain Raft: a `Ready` is durable before it is acknowledged, no two processes run with one id,
//!    messages aren't forged, and a disk keeps everything or nothing.
//! 2. Each start of a node, an *incarnation*, has a new random seed.
//! 3. A node that lost its disk starts with a storage that names no members.
//! 4. At each moment, and in each configuration that may be in force, fewer than half of the voters are
//!    *lost*: they have lost a disk, and haven't had full standing since.
//! 5. All nodes follow these rules. The [guide](crate::guide::network#beside-older-nodes) has the premises
//!    for a cluster with other nodes.
//!
//! Clocks may stop, and messages may be lost, repeated and late without limit, also across a lost disk.
//!
//! # The rules
//!
//! *A* are the voters that agree, and *F* are those of them with full standing. *F* *meets* a quorum if they
//! have a voter in common. *A* *decides* ([`InForce::decides`]) if
//!
//! * *F* contains a quorum, as in plain Raft, or
//! * *A* contains a quorum, and *F* meets every quorum of every configuration that may be in force.
//!
//! Outside joint configurations, both are the same for an odd number of voters. For an even number, half of
//! the voters meet every quorum. So a cluster that grows from one node to two goes on while the second one
//! catches up.
//!
//! * **Commits and reads** need a quorum with full standing.
//! * **Catching up** (`raft/leader/catch_up`). When a leader hears of an incarnation, it appends a *fence*.
//!   The fence is *secured* when the voters that hold it decide. A voter without full standing counts there
//!   only if the incarnation that reports the fence was known before the fence existed. The node has full
//!   standing once it holds its secured fence.
//! * **Elections** (`raft/roll_call`). A candidate leads when its voters decide. If it may have lost a disk,
//!   they confirm their votes first. If *F* is no quorum, they confirm them twice, in the same incarnations.
//! * **A new cluster.** A *founder* knows the members, but no committed entry. If all voters agree, and each
//!   is a founder or has full standing, the founders get full standing: in a roll call, or with a fence.
//!
//! # The proof
//!
//! By premise 3, a founder has never lost a disk, so its full standing is that of plain Raft. A candidate
//! skips the roll call only if it knows that it never lost one. So every vote that counts was given, or
//! confirmed, after this very campaign began.
//!
//! Call an entry of term *t* *settled* if it is committed in that term, or is a secured fence.
//!
//! **Theorem: a campaign that wins a term *u* > *t* has every settled entry of term *t*.** (For a fence, we
//! need and claim this only of campaigns that began before it was secured.) Assume otherwise. Take the least
//! such *u*, and of the entries that its winner lacks the one, *e*, that was settled first. Two facts follow
//! for a voter that lost a disk and caught up, with a fence of term *T*:
//!
//! * (a) *If it had voted for that winner, then T ≥ u, or the fence was settled after e.* The campaign began
//!   before the fence existed, so it lacks the fence. In the same way *T* is at least each term below *u*
//!   that was won before the loss.
//! * (b) *If it had accepted e, and T < u, it holds e again.* By (a), *T* ≥ *t*. A leader of a term between
//!   *t* and *u* has *e*, because *u* is least. The leader of *t* itself appended the fence after the voter
//!   had accepted *e*. Either way *e* comes before the fence, and no leader below *u* removes it.
//!
//! The winner's voters and the holders of *e* both decide, so the *F* of either side meets the *A* of the
//! other. No voter *v* can have had full standing on both sides:
//!
//! * If *v* accepted *e* first, it still held *e* when it voted, by (b) if it lost a disk in between. So it
//!   refused. (With *T* = *u* it holds an entry of term *u*, and refuses too.)
//! * If *v* voted first, it was in term *u* or later when it accepted *e*, by (a) if it lost a disk in
//!   between. So it rejected *e*.
//!
//! If either *F* is a quorum, there is such a voter. Otherwise *e* is a fence, and a voter *z* accepted it
//! with full standing and voted provisionally. By the second case it accepted first. So the second round of
//! the roll call began after *e* existed. A voter *w* of the winner's *F* reported *e* without full standing,
//! in an incarnation that was running before *e* existed, and lacked full standing from then until its
//! report. So *w* confirmed its vote after that report. It held *e* then, or had caught up again and held it
//! by (b). So it didn't confirm. ∎
//!
//! **Lemma: a voter with full standing holds whatever a leader counts for it**, however late the
//! acknowledgement arrives, unless a later leader has replaced an entry that was never committed. The
//! acknowledgement was sent with full standing, in some term *t*. If the voter has caught up since, then
//! *T* ≥ *t* by the theorem, because the winner of *t* lacked the fence. If *T* = *t*, the fence comes after
//! the acknowledged entries. If *T* > *t*, the leader of *T* has those of them that are ever committed. While
//! the voter lacks full standing, it is like one that has failed after its acknowledgement. ∎
//!
//! **A term has one leader.** A voter that voted for a winner of term *u*, lost its disk and caught up has
//! *T* ≥ *u* by the theorem. It holds an entry of term *T*, so it refuses every candidate of term *u*, and
//! doesn't campaign in it. So if two candidates win, the *F* of each meets the *A* of the other in a voter
//! that voted for the first with full standing, lost its disk, and then voted provisionally for the other.
//! Then the second round of each roll call began before that of the other, which can't be. ∎
//!
//! **A confirmed leader still leads.** A later leader has committed nothing without a quorum with full
//! standing. That meets the quorum which confirms the read, in a voter that is in the later term, if need be
//! again. For a lease, a node that has caught up keeps the promise that it may have given before it started.
//!
//! # Configurations that may be in force
//!
//! Only one membership change is in progress at a time, but nodes apply it at different times. Besides the
//! configuration that a node uses, others may use
//!
//! * the *later* ones of its log, which it hasn't applied yet, and
//! * the *former* one, because a node that doesn't know that the last change is committed, or is slow to
//!   apply it, still counts the voters before it.
//!
//! Quorums of neighbouring configurations meet, so for a quorum with full standing the present one is enough.
//! A candidate that is two changes behind lacks a change that its own neighbour has committed (thesis §4.1).
//!
//! *F* needn't meet the former quorums if *all* present voters agree, because the node that left may be gone
//! for good, and the former voters aren't always known. Only here does the proof need premise 4. A former
//! quorum includes half of the present voters. If none of them has full standing, they have all lost their
//! disks, and their incarnations were running at one moment: when the second round began, or when the fence
//! was appended. Without this exception, two voters couldn't go on after one of them lost its disk. They do,
//! but after a membership change, an entry is lost if the lost disk was the only one of theirs that held it.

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
