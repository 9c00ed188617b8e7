//! Decides when a node that can't use its files may set them aside, and catch up as after a lost disk.
//!
//! Such a node starts no driver, and acknowledges nothing. It asks each leader that contacts it for a read
//! index. A leader replies only after a majority with full standing has confirmed it, so the reply proves
//! that the group works without this node, and without any other node that is being repaired.
//!
//! Two voters have no such majority. But each of them holds every committed entry, so it is enough that the
//! other one leads or campaigns, which it does only with full standing.
//!
//! Safety doesn't rest on this check: the core gives an empty node no say, and the files are never deleted.
//! The check keeps them in place for a recovery while the cluster can't replace them.
//!
//! # The steps
//!
//! 1. While the node runs, keep its [`Manifest`] current, and [store](crate::disk::internal::Marks::store) it.
//! 2. If a start finds [damage](crate::disk::DiskError::is_damage), or the directory is a restored copy,
//!    [lock](crate::disk::internal::Marks::lock) it and create a [`Repair`].
//! 3. Pass it ticks, and the messages of the peers that it [admits](Repair::admits). Ask them for their
//!    [lists of groups](Repair::on_groups).
//! 4. After its [`verdict`](Repair::verdict), [set the files aside](crate::disk::internal::Unusable::set_aside).
//!    If a [round](Repair::tick) ends before that, try the start again, because the fault may have passed.
//! 5. Start the node with new state machines, as the manifest says.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use raft_disk::internal::{Manifest, Membership};
use raft_disk::{GroupId, GroupList, Uid};
use raft_proto::{Body, Message, NodeId, ReadIndex, Term};

/// The number of repairs whose files a node keeps. It makes no further repair until an operator removes some.
pub(crate) const MAX_SET_ASIDE: usize = 3;

/// The number of ticks within which all groups must confirm their majority.
const ROUND_TICKS: u64 = 100;
/// The number of ticks for which a node listens for groups that its manifest lacks.
const LISTEN_TICKS: u64 = 5;
/// The number of ticks for which a node listens if it knows no groups, or no peers.
const DISCOVERY_TICKS: u64 = 25;

/// The reason why a node keeps its files in place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The node still learns which groups it belongs to.
    Listening,
    /// This group hasn't confirmed a healthy majority without the node.
    NoMajority(GroupId),
    /// The node knows no other member, and none has contacted it.
    Alone,
    /// The node keeps the files of [`MAX_SET_ASIDE`] repairs already.
    Limit,
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const WAY_OUT: &str = "Keep this node's files, which may be the last copy, and start the other nodes. If \
            their data is lost too, stop all nodes and recover the cluster from their data directories, or \
            restore a backup";
        match self {
            Wait::Listening => f.write_str("the node asks the others for a healthy majority"),
            Wait::NoMajority(GroupId::FIRST) | Wait::Alone => {
                write!(
                    f,
                    "the cluster has no healthy majority without this node, or doesn't contact it. {WAY_OUT}. If \
                     they have removed this node or were recovered without it, move its directory away, start it \
                     as a node that joins, and add it"
                )
            }
            Wait::NoMajority(group) => {
                write!(
                    f,
                    "group {group} has no healthy majority without this node. {WAY_OUT}. To give up only \
                     this group, delete it through another node"
                )
            }
            Wait::Limit => write!(
                f,
                "the node keeps the files of {MAX_SET_ASIDE} earlier repairs, which is the limit. Check its disk, \
                 then move the directories set-aside-* out of the data directory"
            ),
        }
    }
}

/// A node that waits for a healthy majority. See the [module](self).
#[derive(Debug)]
pub(crate) struct Repair {
    me: NodeId,
    directory: Option<Uid>,
    manifest: Manifest,
    sets_aside: usize,
    seed: u64,
    ticks: u64,
    /// The tick of the first message from a group.
    contacted: Option<u64>,
    /// The groups that have confirmed their majority in this round.
    confirmed: BTreeSet<GroupId>,
    /// The groups and leaders that were asked since the last tick. Each request brings another heartbeat.
    asked: BTreeSet<(GroupId, NodeId)>,
    /// Whether the manifest is lost, so that the node may be a member of any group in the list.
    is_manifest_lost: bool,
    /// The lists of the peers, merged.
    list: Option<GroupList>,
    /// Whether a peer that keeps a list has connected.
    expects_list: bool,
}

impl Repair {
    /// Begins to wait. `directory` is the identity of the data directory, if it is readable. `sets_aside` is
    /// the number of earlier repairs whose files the node keeps. `seed` must differ at each start.
    pub(crate) fn new(
        me: NodeId,
        directory: Option<Uid>,
        mut manifest: Manifest,
        sets_aside: usize,
        seed: u64,
    ) -> Repair {
        let is_manifest_lost = manifest.groups.is_empty();
        manifest.groups.entry(GroupId::FIRST.0).or_insert(Membership::Alone);
        let confirmed = BTreeSet::new();
        Repair {
            me,
            directory,
            manifest,
            sets_aside,
            seed,
            ticks: 0,
            is_manifest_lost,
            list: None,
            expects_list: false,
            contacted: None,
            confirmed,
            asked: BTreeSet::new(),
        }
    }

    /// Returns whether a peer belongs to this node's cluster, given the identity of the peer's cluster and
    /// the data directory that it has recorded for this node.
    pub(crate) fn admits(&self, cluster: Option<Uid>, recorded: Option<Uid>) -> bool {
        match self.manifest.cluster {
            Some(own) => cluster == Some(own),
            None => cluster.is_some() && self.directory.zip(recorded).is_none_or(|(own, other)| own == other),
        }
    }

    /// Returns whether the node has had entries.
    pub(crate) fn has_had_data(&self) -> bool {
        self.directory.is_some()
    }

    /// Counts a tick. Returns whether a new round begins. Then reconnect to the peers, which wakes their
    /// sleeping groups.
    pub(crate) fn tick(&mut self) -> bool {
        self.ticks = self.ticks.saturating_add(1);
        self.asked.clear();
        let is_new_round = self.ticks.is_multiple_of(ROUND_TICKS);
        if is_new_round {
            self.confirmed.clear();
        }
        is_new_round
    }

    /// Handles a message from an admitted peer. Returns a message to send to it.
    pub(crate) fn step(&mut self, group: GroupId, message: &Message) -> Option<Message> {
        if self.list.as_ref().is_some_and(|list| list.is_deleted(group)) {
            return None;
        }
        let leads = match &message.body {
            Body::Heartbeat(_) | Body::AppendEntries(_) => true,
            // A candidate without entries has a new group, or a new disk.
            Body::PreVote(vote) | Body::RequestVote(vote) if !vote.last.index.is_zero() => false,
            Body::ReadIndexReply(reply) if reply.id == self.request_id() => {
                self.contacted.get_or_insert(self.ticks);
                self.confirmed.insert(group);
                return None;
            }
            _ => return None,
        };
        self.contacted.get_or_insert(self.ticks);
        let membership = self.manifest.groups.entry(group.0).or_insert(Membership::Member);
        if *membership == Membership::Pair(message.from) {
            self.confirmed.insert(group);
        } else if std::mem::replace(membership, Membership::Member) != Membership::Member {
            // The manifest was outdated.
            self.confirmed.remove(&group);
        }
        let asks = leads && !self.confirmed.contains(&group) && self.asked.insert((group, message.from));
        asks.then(|| self.request(message.from))
    }

    /// Returns the requests to send to a peer when it connects, in case it leads a group that has removed
    /// this node and so doesn't contact it.
    pub(crate) fn requests(&mut self, to: NodeId) -> Vec<(GroupId, Message)> {
        self.expects_list = true;
        self.unconfirmed().map(|group| (group, self.request(to))).collect()
    }

    /// Handles a peer's reply to `Relay::ListGroups`, which you must send together with the
    /// [`requests`](Repair::requests). Returns further requests for that peer.
    pub(crate) fn on_groups(&mut self, from: NodeId, list: GroupList) -> Vec<(GroupId, Message)> {
        let known = self.list.get_or_insert_default();
        known.merge(list);
        self.manifest.groups.retain(|group, _| !known.is_deleted(GroupId(*group)));
        if self.is_manifest_lost { self.requests(from) } else { Vec::new() }
    }

    fn request(&self, to: NodeId) -> Message {
        let read = ReadIndex { id: self.request_id(), context: Bytes::new(), lease: false };
        Message { from: self.me, to, term: Term::ZERO, body: Body::ReadIndex(read) }
    }

    fn request_id(&self) -> u64 {
        self.seed.wrapping_add(self.ticks / ROUND_TICKS).max(1)
    }

    fn unconfirmed(&self) -> impl Iterator<Item = GroupId> {
        let listed = self.list.iter().filter(|_| self.is_manifest_lost).flat_map(|list| &list.begun);
        let others = listed.filter(|group| !self.manifest.groups.contains_key(group));
        self.manifest
            .groups
            .keys()
            .chain(others)
            .map(|group| GroupId(*group))
            .filter(|group| !self.confirmed.contains(group))
    }

    /// Returns the manifest of the repaired node, if the files may be set aside now.
    ///
    /// # Errors
    /// Returns the reason if the node must wait.
    pub(crate) fn verdict(&self) -> Result<Manifest, Wait> {
        let listened = match self.contacted {
            Some(since) => self.ticks - since,
            None if self.ticks < DISCOVERY_TICKS => 0,
            None if self.manifest.groups.values().all(|it| *it == Membership::Alone) => {
                return Err(Wait::Alone);
            }
            None => return Err(Wait::NoMajority(GroupId::FIRST)),
        };
        let listen_ticks = if self.is_manifest_lost { DISCOVERY_TICKS } else { LISTEN_TICKS };
        let is_early = self.ticks % ROUND_TICKS < LISTEN_TICKS;
        match self.unconfirmed().next() {
            _ if listened < listen_ticks || is_early => Err(Wait::Listening),
            Some(group) => Err(Wait::NoMajority(group)),
            None if self.is_manifest_lost && self.expects_list && self.list.is_none() => Err(Wait::Listening),
            None if self.sets_aside >= MAX_SET_ASIDE => Err(Wait::Limit),
            None => Ok(Manifest { is_repaired: true, ..self.manifest.clone() }),
        }
    }
}
