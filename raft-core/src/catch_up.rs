//! One budget for all groups in which a machine is behind.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use raft_proto::{Index, NodeId};

use crate::raw_node::RawNode;
use crate::status::{PeerState, PeerStatus, WhyPaused};
use crate::storage::Storage;

/// Brings one machine up to date in many groups, a few groups at a time.
///
/// When a machine returns, each leader would send it a whole window at once, and heartbeats would wait behind
/// all of them. A `CatchUp` [pauses](RawNode::pause_entries) the machine in every group, and gives the groups
/// turns to send their backlog. Keep one for each other machine. `G` is your id of a group.
///
/// ```
/// use std::collections::HashMap;
///
/// use raft_core::{CatchUp, MemoryStorage, NodeId, RawNode};
///
/// type Groups = HashMap<u64, RawNode<MemoryStorage>>;
///
/// fn on_disconnected(peer: NodeId, groups: &mut Groups) -> CatchUp<u64> {
///     CatchUp::begin(peer, groups.iter_mut().map(|(group, node)| (*group, node))).max_sending(4)
/// }
///
/// fn after_round(catch_up: &mut CatchUp<u64>, groups: &mut Groups) {
///     # let (queued_bytes, work) = (|| 0, |_: &mut Groups, _: u64| ());
///     while let Some(group) = catch_up.resume_next(queued_bytes(), groups, |all, id| all.get_mut(&id)) {
///         // Handle the group's `Ready`s, which fills the connection's queue.
///         work(groups, group);
///     }
/// }
/// ```
///
/// Also call [`tick`](Self::tick) and [`on_elected`](Self::on_elected). A group stays paused until its turn,
/// so drop a `CatchUp` only to replace it. [The guide](crate::guide::many_groups#one-budget-for-catching-up)
/// describes the turns and their limits.
#[derive(Clone, Debug)]
#[must_use = "the groups stay paused until `resume_next` resumes them"]
pub struct CatchUp<G> {
    peer: NodeId,
    /// The three limits are at least one, because no group would ever be resumed otherwise.
    max_queued_bytes: u64,
    max_sending: usize,
    max_snapshots: usize,
    /// The groups that may need a turn, by their place in the queue.
    waiting: BTreeMap<i64, G>,
    /// The place of each of these groups.
    places: BTreeMap<G, i64>,
    /// The groups before this place were passed over since the last tick, while all snapshots' turns were
    /// taken. Otherwise each call would inspect all groups of a machine that has lost its disk.
    resume_from: i64,
    turns: Vec<(G, Turn)>,
}

impl<G: Copy + Ord> CatchUp<G> {
    /// Pauses `peer` in all groups, which get their turns in this order.
    ///
    /// Call this at your start, and whenever the connection to `peer` breaks.
    pub fn begin<'a, S: Storage + 'a>(
        peer: NodeId,
        groups: impl IntoIterator<Item = (G, &'a mut RawNode<S>)>,
    ) -> CatchUp<G> {
        let (mut waiting, mut places) = (BTreeMap::new(), BTreeMap::new());
        for ((group, node), place) in groups.into_iter().zip(0..) {
            node.pause_entries(peer, true);
            waiting.insert(place, group);
            places.insert(group, place);
        }
        CatchUp {
            peer,
            max_queued_bytes: 4 << 20,
            max_sending: 2,
            max_snapshots: 2,
            waiting,
            places,
            resume_from: i64::MIN,
            turns: Vec::new(),
        }
    }

    /// Sets the bytes in the connection's queue at which no further turn begins. The default is 4 MiB, and
    /// zero counts as one.
    pub fn max_queued_bytes(self, bytes: u64) -> CatchUp<G> {
        CatchUp { max_queued_bytes: bytes.max(1), ..self }
    }

    /// Sets the number of groups that send entries at once. Zero counts as one.
    ///
    /// With the default of 2, the link stays busy while one group reads its log. On a long link, raise the
    /// number until the groups' windows together cover a round trip.
    pub fn max_sending(self, groups: usize) -> CatchUp<G> {
        CatchUp { max_sending: groups.max(1), ..self }
    }

    /// Sets the number of further groups that take or send a snapshot at once. The default is 2, and zero
    /// counts as one.
    pub fn max_snapshots(self, groups: usize) -> CatchUp<G> {
        CatchUp { max_snapshots: groups.max(1), ..self }
    }

    /// Puts a group at the front of the queue, because a new leader may need the peer for its quorum.
    ///
    /// Call this whenever a node becomes the leader. Otherwise the peer stays paused in that group.
    pub fn on_elected(&mut self, group: G) {
        self.stop_waiting(group);
        let place = self.waiting.keys().next().map_or(0, |first| first.saturating_sub(1));
        self.waiting.insert(place, group);
        self.places.insert(group, place);
        self.resume_from = i64::MIN;
    }

    /// Advances the clock that ends turns without progress. Call this once for each tick of your nodes.
    pub fn tick(&mut self) {
        self.resume_from = i64::MIN;
        for (_, turn) in &mut self.turns {
            turn.idle_ticks = turn.idle_ticks.saturating_add(1);
        }
    }

    /// Resumes the peer in the next group, and returns that group. Returns `None` if no turn can begin now.
    ///
    /// Call this after each round of your loop, while the connection works. Handle the returned group's
    /// `Ready`s, and call this again until it returns `None`.
    ///
    /// `queued_bytes` is the length of the connection's send queue. `find` looks up a group's node in
    /// `groups`, which can be any collection. If it returns `None`, the group is forgotten.
    pub fn resume_next<C: ?Sized, S: Storage>(
        &mut self,
        queued_bytes: u64,
        groups: &mut C,
        mut find: impl FnMut(&mut C, G) -> Option<&mut RawNode<S>>,
    ) -> Option<G> {
        let peer = self.peer;
        self.turns
            .retain_mut(|(group, turn)| find(groups, *group).is_some_and(|node| turn.update(node, peer)));
        let snapshots = self.turns.iter().filter(|(_, turn)| turn.has_snapshot).count();
        let sending = self.turns.len().saturating_sub(snapshots);
        if queued_bytes >= self.max_queued_bytes || sending >= self.max_sending {
            return None;
        }
        let is_crowded = snapshots >= self.max_snapshots;
        let mut from = if is_crowded { self.resume_from } else { i64::MIN };
        while let Some((&place, &group)) = self.waiting.range(from..).next() {
            from = place.saturating_add(1);
            let Some(node) = find(groups, group) else {
                self.stop_waiting(group);
                continue;
            };
            let status = node.inspect().peer(peer);
            let must_wait =
                |status: &PeerStatus| !has_responded(status) || (is_crowded && needs_snapshot(node, status));
            if status.as_ref().is_some_and(must_wait) {
                self.resume_from = if is_crowded { from } else { self.resume_from };
                continue;
            }
            self.stop_waiting(group);
            match (node.inspect().why_paused(peer), status) {
                (Some(WhyPaused::PausedByCaller), Some(status)) => {
                    self.turns.push((group, Turn::begin(node, &status)));
                }
                // The peer needs no turn, but it may become a member later.
                (Some(WhyPaused::UnknownPeer), _) => {}
                // The group has had its turn, or doesn't lead. Then the pause stays until `on_elected`.
                _ => continue,
            }
            node.pause_entries(peer, false);
            return Some(group);
        }
        None
    }

    fn stop_waiting(&mut self, group: G) {
        if let Some(place) = self.places.remove(&group) {
            self.waiting.remove(&place);
        }
    }
}

/// The time in which one group sends its backlog.
#[derive(Clone, Debug)]
struct Turn {
    /// The index up to which the leader assumed that the peer had the log when the turn began.
    assumed: Index,
    /// The end of the leader's log at that time.
    last: Index,
    has_snapshot: bool,
    /// The peer's match index, and the ticks since it has changed.
    matched: Index,
    idle_ticks: u32,
}

impl Turn {
    fn begin<S: Storage>(node: &RawNode<S>, peer: &PeerStatus) -> Turn {
        let (last, has_snapshot) = (node.inspect().last_index(), needs_snapshot(node, peer));
        // A joining replica asks for its snapshot only when entries arrive, so wait for its reply.
        let assumed = if has_snapshot { last } else { peer.next_index.prev() };
        Turn { assumed, last, has_snapshot, matched: peer.match_index, idle_ticks: 0 }
    }

    /// Records the peer's progress, and returns whether the turn continues. It ends once the backlog is sent,
    /// or if the peer makes no progress.
    fn update<S: Storage>(&mut self, node: &RawNode<S>, peer: NodeId) -> bool {
        let Some(peer) = node.inspect().peer(peer) else { return false };
        if peer.match_index != self.matched {
            (self.matched, self.idle_ticks) = (peer.match_index, 0);
        }
        let awaits_snapshot = matches!(
            node.inspect().why_paused(peer.id),
            Some(WhyPaused::SnapshotNeeded { .. } | WhyPaused::SnapshotOnItsWay { .. })
        );
        self.has_snapshot |= awaits_snapshot;
        let config = node.inspect().config();
        let timeout = if self.has_snapshot { config.snapshot_retry_ticks } else { config.election_ticks };
        let is_confirmed = peer.state == PeerState::Replicate && peer.match_index >= self.assumed;
        let is_sent = is_confirmed && peer.next_index > self.last;
        (awaits_snapshot || !is_sent) && self.idle_ticks <= timeout
    }
}

/// Returns whether the peer runs a replica of the group, and has answered the leader's last probe.
fn has_responded(peer: &PeerStatus) -> bool {
    peer.recently_active && !(peer.state == PeerState::Probe && peer.paused)
}

/// Returns whether the peer's log is empty, or ends before the leader's begins.
fn needs_snapshot<S: Storage>(node: &RawNode<S>, peer: &PeerStatus) -> bool {
    peer.next_index.prev().is_zero()
        || node.storage().first_index().is_ok_and(|first| peer.next_index < first)
}
