//! Maintains the [list of groups](GroupList) in the first group, and decides who may bootstrap one.
//!
//! Each node sends its leader the facts that its list lacks, until it has applied them. The leader proposes
//! them in batches. A node bootstraps a group only if the list names it as an initial voter that still has
//! its data directory. It decides after it has applied the entry that records its present directory, so it
//! knows everything that an earlier directory was allowed to do.
//!
//! A stored snapshot of an early format lacks the list. So the reports carry a digest, and a leader and a
//! follower that differ propose their whole lists again.

use std::collections::{BTreeMap, BTreeSet};

use futures_channel::oneshot;
use raft_core::{RawNode, Storage};
use raft_disk::internal::MAX_BYTES;
use raft_disk::{GroupId, GroupList};
use raft_proto::{Index, NodeId};
use slog::{Logger, warn};

use super::peers::Peers;
use super::raft_ext::RaftExt;
use super::roster::Roster;
use crate::parts::part::{Moment, Part};
use crate::protocol::relay::{Outbox, Relay};
use crate::request::admin::AdminError;

/// The number of groups without a first leader at which creating more slows down, because their elections
/// would delay each other beyond their timeouts. It never stops, because those groups may lack a voter.
const MAX_ELECTIONS: usize = 1_280;
/// The least and the greatest number of groups that a node asks to create at a time.
const MIN_BATCH: usize = 8;
const MAX_BATCH: usize = 256;
/// The bytes of the list that stay free for the initial voters of new groups.
const HEADROOM: usize = 1 << 10;

/// Returns the bytes that an id takes in the list.
fn bytes_of(id: u64) -> usize {
    id.max(1).ilog10() as usize + 2
}

/// The decisions of the first group about the others: see
/// [`Driver::group_changes`](crate::driver::Driver::group_changes).
#[derive(Debug, Default)]
#[non_exhaustive]
pub(crate) struct GroupChanges {
    /// The voters to pass to each group's [`bootstrap`](crate::driver::Driver::bootstrap).
    pub bootstraps: Vec<(GroupId, Vec<NodeId>)>,
    /// Whether the list has further deleted groups. Stop them, then
    /// [delete their logs](crate::disk::LogWriter::delete_groups).
    pub has_deletions: bool,
}

/// The first group, as this node sees it.
pub(crate) struct FirstGroup<'a> {
    me: NodeId,
    leader: Option<NodeId>,
    applied: Index,
    list: &'a GroupList,
    roster: &'a Roster,
    peers: &'a Peers,
}

impl<'a> FirstGroup<'a> {
    pub(crate) fn new(
        raft: &RawNode<impl Storage>,
        roster: &'a Roster,
        peers: &'a Peers,
        applied: Index,
    ) -> Self {
        FirstGroup {
            me: raft.id(),
            leader: raft.leader(),
            applied,
            list: &roster.book().groups,
            roster,
            peers,
        }
    }

    fn is_directory_recorded(&self) -> bool {
        self.roster.book().directory(self.me) == self.peers.directory(self.me)
    }
}

/// This node's part in maintaining the list. Each request returns whether it needs ticks to finish.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// The commit index at the start. Before it, the list is older than the node's other logs.
    stored_commit: Index,
    /// The groups that have begun, which the list doesn't say yet.
    unlisted: BTreeSet<u64>,
    requests: BTreeMap<GroupId, Vec<NodeId>>,
    deletions: Vec<(GroupId, oneshot::Sender<Result<(), AdminError>>)>,
    /// The leader that has got these facts, and the tick at which to repeat them.
    sent: Option<(NodeId, u64)>,
    /// The digest of the list, and the index from which it holds.
    digest: (u64, Index),
    /// The number of deleted groups in the list.
    deleted: usize,
    /// The bytes of its ids, and of those that this node has asked to add.
    bytes: usize,
    changes: Option<GroupChanges>,
    /// On the leader: the facts to propose, and the members that have sent theirs.
    received: GroupList,
    senders: BTreeSet<NodeId>,
    is_full: bool,
}

impl Listing {
    pub(crate) fn new(stored_commit: Index) -> Listing {
        Listing { stored_commit, ..Listing::default() }
    }

    pub(crate) fn is_idle(&self) -> bool {
        !self.has_unlisted()
            && self.requests.is_empty()
            && self.deletions.is_empty()
            && self.received.is_blank()
    }

    pub(crate) fn has_unlisted(&self) -> bool {
        !self.unlisted.is_empty()
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest.0
    }

    pub(crate) fn has_replayed(&self, applied: Index) -> bool {
        applied >= self.stored_commit
    }

    pub(crate) fn take_changes(&mut self) -> Option<GroupChanges> {
        self.changes.take()
    }

    /// Refuses a new id that wouldn't fit into the list.
    pub(crate) fn check_room_for(&self, group: GroupId, list: &GroupList) -> Result<(), String> {
        if self.bytes + HEADROOM <= MAX_BYTES || list.contains(group) || list.is_deleted(group) {
            return Ok(());
        }
        Err(format!(
            "the list of groups is full, so group {group} can't be added: the ids of all groups, {} of them \
             deleted, have reached {} KiB. Reuse a group that exists",
            self.deleted,
            MAX_BYTES >> 10
        ))
    }

    pub(crate) fn on_begun(&mut self, group: GroupId, list: &GroupList) {
        if group != GroupId::FIRST && !list.is_settled(group.0) && self.unlisted.insert(group.0) {
            self.sent = None;
        }
    }

    pub(crate) fn request_bootstrap(&mut self, group: GroupId, voters: Vec<NodeId>, first: &FirstGroup<'_>) {
        if let Some(voters) = self.initial_voters(group, &voters, first) {
            self.changes.get_or_insert_default().bootstraps.push((group, voters));
            return;
        }
        self.requests.insert(group, voters);
        self.bytes += bytes_of(group.0);
        self.sent = None;
    }

    pub(crate) fn delete(
        &mut self,
        group: GroupId,
        answer: oneshot::Sender<Result<(), AdminError>>,
        first: &FirstGroup<'_>,
    ) {
        let checked = match group {
            GroupId::FIRST => Err("the first group can't be deleted".to_owned()),
            _ => self.check_room_for(group, first.list),
        };
        if let Err(why) = checked {
            return drop(answer.send(Err(AdminError::Refused(why))));
        }
        self.bytes += if first.list.contains(group) { 0 } else { bytes_of(group.0) };
        self.deletions.push((group, answer));
        self.sent = None;
    }

    /// Returns the voters with which to bootstrap a group: none if the node must join it instead, and `None`
    /// if that isn't decided yet.
    fn initial_voters(
        &self,
        group: GroupId,
        wanted: &[NodeId],
        first: &FirstGroup<'_>,
    ) -> Option<Vec<NodeId>> {
        if first.list.is_settled(group.0) || self.unlisted.contains(&group.0) {
            return Some(Vec::new());
        }
        match first.list.created.get(&group.0) {
            _ if !self.has_replayed(first.applied) => None,
            None => (!wanted.contains(&first.me)).then(Vec::new),
            Some(_) if !first.is_directory_recorded() => None,
            Some(voters) if voters.contains(&(first.me, true)) => {
                Some(voters.iter().map(|(id, _)| *id).collect())
            }
            Some(_) => Some(Vec::new()),
        }
    }

    /// Handles that the address book has changed at this index.
    pub(crate) fn on_list_changed(&mut self, index: Index, list: &GroupList) {
        self.digest = (list.digest(), index);
        let asked = self.requests.keys().chain(self.deletions.iter().map(|(group, _)| group));
        let new = asked.filter(|id| !list.contains(**id) && !list.is_deleted(**id)).map(|id| &id.0);
        let listed = list.created.keys().chain(&list.begun).chain(&list.deleted);
        self.bytes = listed.chain(new).copied().map(bytes_of).sum();
        self.unlisted.retain(|group| !list.is_settled(*group));
        if std::mem::replace(&mut self.deleted, list.deleted.len()) != list.deleted.len() {
            self.changes.get_or_insert_default().has_deletions = true;
        }
    }

    /// Answers the requests that are decided, and passes the others on.
    pub(crate) fn tick(
        &mut self,
        first: &FirstGroup<'_>,
        raft: &RawNode<impl Storage>,
        now: u64,
        out: &mut Outbox,
    ) {
        self.answer_requests(first);
        if let Some(leader) = first.leader
            && self.sent.is_none_or(|(to, due)| to != leader || now >= due)
            && let Some(facts) = self.facts_for(leader, first)
        {
            self.sent = Some((leader, now.saturating_add(raft.timeouts(1))));
            if leader == first.me {
                self.on_groups(leader, facts, raft);
            } else if first.peers.has_met(leader) {
                out.push((leader, Relay::Groups(Box::new(facts))));
            }
        }
        if !raft.leads() {
            (self.received, self.senders) = Default::default();
        }
    }

    fn answer_requests(&mut self, first: &FirstGroup<'_>) {
        let mut requests = std::mem::take(&mut self.requests);
        requests.retain(|group, wanted| {
            let Some(voters) = self.initial_voters(*group, wanted, first) else { return true };
            self.changes.get_or_insert_default().bootstraps.push((*group, voters));
            self.sent = None;
            false
        });
        self.requests = requests;
        self.deletions.retain(|(_, answer)| !answer.is_canceled());
        for (_, answer) in self.deletions.extract_if(.., |(group, _)| first.list.is_deleted(*group)) {
            let _ = answer.send(Ok(()));
        }
    }

    fn facts_for(&self, leader: NodeId, first: &FirstGroup<'_>) -> Option<GroupList> {
        let mut facts =
            if self.has_other_list(leader, first) { first.list.settled() } else { GroupList::default() };
        facts.begun.extend(&self.unlisted);
        facts.deleted.extend(self.deletions.iter().map(|(group, _)| group.0));
        // Otherwise the entry that records the directory would revoke the consent.
        if first.is_directory_recorded() {
            let batch = MAX_ELECTIONS.saturating_sub(first.list.created.len()).clamp(MIN_BATCH, MAX_BATCH);
            for (group, voters) in self.requests.iter().take(batch) {
                facts.created.insert(group.0, voters.iter().map(|id| (*id, true)).collect());
            }
        }
        (!facts.is_blank()).then_some(facts)
    }

    /// Returns whether a node has reported another list for the same entries.
    fn has_other_list(&self, id: NodeId, first: &FirstGroup<'_>) -> bool {
        let (digest, since) = self.digest;
        let report = first.peers.report(id);
        report.is_some_and(|it| it.groups != digest && (since..=first.applied).contains(&it.applied))
    }

    pub(crate) fn on_groups(&mut self, from: NodeId, facts: GroupList, raft: &RawNode<impl Storage>) {
        if raft.leads() && raft.membership().contains(from) {
            self.received.merge(facts);
            self.senders.insert(from);
        }
    }

    /// Returns whether this leader knows the groups of all connected members, which may predate the list.
    fn knows_all_groups(&self, first: &FirstGroup<'_>) -> bool {
        first.roster.members().filter(|id| first.peers.is_connected(*id)).all(|id| {
            first.peers.report(id).is_some_and(|it| !it.has_unlisted_groups || self.senders.contains(&id))
                && !self.has_other_list(id, first)
        })
    }

    /// Returns the facts that this leader should propose. They stay until they are applied, so the next tick
    /// repeats a refused proposal. Only a list that `is_stable` is repeated for a member that has another.
    pub(crate) fn proposal(
        &mut self,
        is_stable: bool,
        first: &FirstGroup<'_>,
        log: &Logger,
    ) -> Option<GroupList> {
        let repeats = is_stable && first.roster.members().any(|id| self.has_other_list(id, first));
        self.received.subtract(first.list);
        if self.received.is_blank() && !repeats {
            return None;
        }
        let mut groups = self.received.clone();
        if !self.knows_all_groups(first) {
            groups.created.clear();
        }
        let is_full = groups.fit_into(first.list) && groups.is_blank();
        if !std::mem::replace(&mut self.is_full, is_full) && is_full {
            warn!(log, "the list of groups is full"; "limit" => MAX_BYTES,
                "remedy" => "create further groups in another cluster");
        }
        if repeats {
            groups.merge(first.list.settled());
        }
        (!groups.is_blank()).then_some(groups)
    }
}

impl Part for Listing {
    fn needs_ticks(&self, _: &Moment) -> bool {
        !self.is_idle()
    }
}
