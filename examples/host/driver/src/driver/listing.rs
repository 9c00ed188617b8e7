//! Maintains the [list of groups](GroupList) in the first group, and decides who may bootstrap one.
//!
//! Each node sends its leader the facts that its list lacks, until it has applied them. The leader proposes
//! them in batches. A node bootstraps a group only if the list names it as an initial voter that still has
//! its data directory. It decides after it has applied the entry that records its present directory, so it
//! knows everything that an earlier directory was allowed to do.
//!
//! An earlier release drops the list from its snapshots. So the reports carry a digest, and a leader and a
//! follower that differ propose their whole lists again.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{RoleKind, Storage};
use raft_proto::{Index, NodeId};
use slog::warn;

use super::{AdminError, Driver};
use crate::address_book::group_list::{GroupList, MAX_BYTES};
use crate::address_book::{AddressBook, members};
use crate::group::GroupId;
use crate::machine::Machine;
use crate::oneshot;
use crate::protocol::relay::Relay;

/// The number of groups without a first leader at which creating more slows down, because their elections
/// would delay each other beyond their timeouts. It never stops, because those groups may lack a voter.
const MAX_ELECTIONS: usize = 1_280;
/// The least and the greatest number of groups that a node asks to create at a time.
const MIN_BATCH: usize = 8;
const MAX_BATCH: usize = 256;

/// Says when a node needs the first group's consent to bootstrap a group that isn't in its list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Consent {
    /// Always, which is safe after any loss of a disk.
    Required,
    /// Unless the leader has [protocol](super::PROTOCOL) 0, and so keeps no list.
    IfSupported,
    /// Never. This is safe only if the node has never lost its disk.
    Assumed,
}

/// The decisions of the first group about the others: see [`Driver::group_changes`].
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct GroupChanges {
    /// The voters to pass to each group's [`bootstrap`](Driver::bootstrap).
    pub bootstraps: Vec<(GroupId, Vec<NodeId>)>,
    /// Whether the list has further deleted groups. Stop them, then
    /// [delete their logs](crate::disk::LogWriter::delete_groups).
    pub has_deletions: bool,
}

/// This node's part in maintaining the list.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// The commit index at the start. Before it, the list is older than the node's other logs.
    stored_commit: Index,
    /// The groups that have begun, which the list doesn't say yet.
    unlisted: BTreeSet<u64>,
    requests: BTreeMap<GroupId, (Vec<NodeId>, Consent)>,
    deletions: Vec<(GroupId, oneshot::Sender<Result<(), AdminError>>)>,
    /// The leader that has got these facts, and the tick at which to repeat them.
    sent: Option<(NodeId, u64)>,
    /// The digest of the list, and the index from which it holds.
    digest: (u64, Index),
    /// The number of deleted groups in the list.
    deleted: usize,
    changes: Option<GroupChanges>,
    /// On the leader: the facts to propose, and the members that have sent theirs.
    received: GroupList,
    senders: BTreeSet<NodeId>,
    is_full: bool,
}

impl Listing {
    pub(super) fn new(stored_commit: Index) -> Listing {
        Listing { stored_commit, ..Listing::default() }
    }

    pub(super) fn is_idle(&self) -> bool {
        !self.has_unlisted()
            && self.requests.is_empty()
            && self.deletions.is_empty()
            && self.received.is_blank()
    }

    pub(super) fn has_unlisted(&self) -> bool {
        !self.unlisted.is_empty()
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest.0
    }
}

/// # The list of groups
///
/// Call these methods on the driver of the first group.
impl<M: Machine, S: Storage> Driver<M, S> {
    /// Returns the list as far as this node has applied it.
    pub fn groups(&self) -> &GroupList {
        &self.roster.book.groups
    }

    /// Returns whether the node has applied all entries that it knew as committed when it started.
    pub fn has_replayed(&self) -> bool {
        self.delivery.applied >= self.listing.stored_commit
    }

    /// Notes that a group has had a leader. Call this for [each stored group](crate::disk::LogReader::groups)
    /// before the first tick, and when a group's address book gets its [identity](AddressBook::cluster).
    pub fn on_group_begun(&mut self, group: GroupId) {
        let is_new = group != GroupId::FIRST && !self.groups().is_settled(group.0);
        if is_new && self.listing.unlisted.insert(group.0) {
            self.send_facts_soon();
        }
    }

    /// Asks whether this node may bootstrap a group that [awaits that](Driver::await_bootstrap).
    /// [`group_changes`](Driver::group_changes) returns the decision.
    pub fn request_bootstrap(&mut self, group: GroupId, voters: Vec<NodeId>, consent: Consent) {
        if let Some(voters) = self.initial_voters(group, &voters, consent) {
            self.listing.changes.get_or_insert_default().bootstraps.push((group, voters));
        } else {
            self.listing.requests.insert(group, (voters, consent));
            self.send_facts_soon();
        }
    }

    /// Deletes a group on all nodes. `answer` gets `Ok` once this node has applied that. Works on any member.
    pub fn delete_group(&mut self, group: GroupId, answer: oneshot::Sender<Result<(), AdminError>>) {
        let outdated = members(&self.roster.conf_state).find(|id| self.keeps_no_list(*id));
        let refusal = match outdated {
            _ if group == GroupId::FIRST => "the first group can't be deleted".to_owned(),
            Some(id) => format!("node {id} runs a release that can't delete groups: upgrade it first"),
            None => {
                self.listing.deletions.push((group, answer));
                return self.send_facts_soon();
            }
        };
        let _ = answer.send(Err(AdminError::Refused(refusal)));
    }

    /// Returns the decisions since the last call. Call this after [`work`](Driver::work).
    pub fn group_changes(&mut self) -> Option<GroupChanges> {
        self.listing.changes.take()
    }

    fn send_facts_soon(&mut self) {
        self.listing.sent = None;
        self.wake();
    }

    fn keeps_no_list(&self, id: NodeId) -> bool {
        self.peers.connected.contains(&id) && self.protocol_of(id) == 0
    }

    fn is_directory_recorded(&self) -> bool {
        let me = self.raft.id();
        self.roster.book.directory(me) == self.peers.directories.get(&me).copied()
    }

    /// Returns the voters with which to bootstrap a group: none if the node must join it instead, and `None`
    /// if that isn't decided yet.
    fn initial_voters(&self, group: GroupId, wanted: &[NodeId], consent: Consent) -> Option<Vec<NodeId>> {
        let me = self.raft.id();
        if self.groups().is_settled(group.0) || self.listing.unlisted.contains(&group.0) {
            return Some(Vec::new());
        }
        let needs_consent = match consent {
            Consent::Required => true,
            Consent::IfSupported => !self.raft.leader().is_some_and(|id| self.keeps_no_list(id)),
            Consent::Assumed => false,
        };
        match self.groups().created.get(&group.0) {
            _ if !self.has_replayed() => None,
            None if !needs_consent => Some(wanted.to_vec()),
            None => (!wanted.contains(&me)).then(Vec::new),
            Some(_) if !self.is_directory_recorded() => None,
            Some(voters) if voters.contains(&(me, true)) => Some(voters.iter().map(|(id, _)| *id).collect()),
            Some(_) => Some(Vec::new()),
        }
    }

    /// Handles that the address book has changed at this index.
    pub(super) fn on_list_changed(&mut self, index: Index) {
        let (list, listing) = (&self.roster.book.groups, &mut self.listing);
        listing.digest = (list.digest(), index);
        listing.unlisted.retain(|group| !list.is_settled(*group));
        if std::mem::replace(&mut listing.deleted, list.deleted.len()) != list.deleted.len() {
            listing.changes.get_or_insert_default().has_deletions = true;
        }
    }

    /// Answers the requests that are decided, and passes the others on. Runs at each tick.
    pub(super) fn maintain_list(&mut self) {
        if self.group != GroupId::FIRST || !self.has_replayed() {
            return;
        }
        self.answer_list_requests();
        if let Some(leader) = self.raft.leader()
            && self.listing.sent.is_none_or(|(to, due)| to != leader || self.ticks >= due)
        {
            self.send_facts(leader);
        }
        if self.raft.role() == RoleKind::Leader {
            self.propose_list();
        } else {
            (self.listing.received, self.listing.senders) = Default::default();
        }
    }

    fn answer_list_requests(&mut self) {
        let mut requests = std::mem::take(&mut self.listing.requests);
        requests.retain(|group, (wanted, consent)| {
            let Some(voters) = self.initial_voters(*group, wanted, *consent) else { return true };
            self.listing.changes.get_or_insert_default().bootstraps.push((*group, voters));
            self.listing.sent = None;
            false
        });
        self.listing.requests = requests;
        let (list, deletions) = (&self.roster.book.groups, &mut self.listing.deletions);
        deletions.retain(|(_, answer)| !answer.is_closed());
        for (_, answer) in deletions.extract_if(.., |(group, _)| list.is_deleted(*group)) {
            let _ = answer.send(Ok(()));
        }
    }

    fn send_facts(&mut self, leader: NodeId) {
        let mut facts =
            if self.has_other_list(leader) { self.groups().settled() } else { GroupList::default() };
        facts.begun.extend(&self.listing.unlisted);
        facts.deleted.extend(self.listing.deletions.iter().map(|(group, _)| group.0));
        // Otherwise the entry that records the directory would revoke the consent.
        if self.is_directory_recorded() {
            let batch = MAX_ELECTIONS.saturating_sub(self.groups().created.len()).clamp(MIN_BATCH, MAX_BATCH);
            for (group, (voters, _)) in self.listing.requests.iter().take(batch) {
                facts.created.insert(group.0, voters.iter().map(|id| (*id, true)).collect());
            }
        }
        if facts.is_blank() {
            return;
        }
        self.listing.sent = Some((leader, self.ticks.saturating_add(self.election_ticks().into())));
        if leader == self.raft.id() {
            self.on_groups(leader, facts);
        } else if self.protocol_of(leader) > 0 {
            self.forwarding.post(leader, Relay::Groups(Box::new(facts)));
        }
    }

    /// Returns whether a node has reported another list for the same entries.
    fn has_other_list(&self, id: NodeId) -> bool {
        let (digest, since) = self.listing.digest;
        self.report_of(id)
            .is_some_and(|it| it.groups != digest && (since..=self.delivery.applied).contains(&it.applied))
    }

    pub(super) fn on_groups(&mut self, from: NodeId, facts: GroupList) {
        if self.raft.role() == RoleKind::Leader && self.raft.membership().contains(from) {
            self.listing.received.merge(facts);
            self.listing.senders.insert(from);
        }
    }

    /// Returns whether this leader knows the groups of all connected members, which may predate the list.
    fn knows_all_groups(&self) -> bool {
        let can_tell = |id: &NodeId| self.peers.connected.contains(id) && self.protocol_of(*id) > 0;
        members(&self.roster.conf_state).filter(can_tell).all(|id| {
            self.report_of(id).is_some_and(|it| !it.has_unlisted_groups || self.listing.senders.contains(&id))
                && !self.has_other_list(id)
        })
    }

    fn propose_list(&mut self) {
        if !self.raft.has_applied_in_term() || self.is_change_pending() || !self.admin.delayed.is_empty() {
            return;
        }
        // The pause lets a follower compare the lists too, and send its own.
        let is_stable = self.ticks - self.roster.changed_tick > 2 * u64::from(self.election_ticks());
        let repeats = is_stable && members(&self.roster.conf_state).any(|id| self.has_other_list(id));
        self.listing.received.subtract(&self.roster.book.groups);
        if self.listing.received.is_blank() && !repeats {
            return;
        }
        let mut groups = self.listing.received.clone();
        if !self.knows_all_groups() {
            groups.created.clear();
        }
        let is_full = groups.fit_into(self.groups()) && groups.is_blank();
        if !std::mem::replace(&mut self.listing.is_full, is_full) && is_full {
            warn!(self.log, "the list of groups is full"; "limit" => MAX_BYTES);
        }
        if repeats {
            groups.merge(self.groups().settled());
        }
        if !groups.is_blank() {
            // The facts stay until they are applied, so the next tick repeats a refused proposal.
            let _ = self.propose_facts(&AddressBook { groups, ..AddressBook::default() });
        }
    }
}
