//! Checks the safety properties of Raft in every test. It sees the messages, the disks, the applied entries
//! and the status of each node, but nothing of the core's internal state.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::proto::{AppendEntriesReply, VoteReply};

use crate::helpers::is_roll_call;
use raft_core::{
    Body, ConfState, Entry, Index, MemoryStorage, Message, NodeId, RoleKind, Status, Storage, Term,
};

/// The history that the properties refer to.
#[derive(Debug, Default)]
pub struct Oracle {
    /// The leader of each term.
    leaders: BTreeMap<Term, NodeId>,
    /// The vote of each node in each term.
    votes: BTreeMap<(NodeId, Term), NodeId>,
    /// The entries applied by any node, starting at index 1.
    committed: Vec<Entry>,
    /// The configuration after the membership change at each index, or `None` if the change was invalid.
    configured: BTreeMap<Index, Option<ConfState>>,
    /// The last status of each node since its last start.
    last: BTreeMap<NodeId, Status>,
    /// Nodes whose disk was replaced. A leader may still count on entries that they lost.
    replaced: BTreeSet<NodeId>,
}

impl Oracle {
    /// Forgets the votes of a node whose disk was replaced.
    pub fn on_replaced(&mut self, id: NodeId) {
        self.replaced.insert(id);
        self.votes.retain(|(voter, _), _| *voter != id);
    }

    /// Returns the state machine at this index. Adds empty entries if a test made up a snapshot of entries
    /// that no node applied.
    pub fn state_at(&mut self, index: Index) -> Vec<Entry> {
        let count = usize::try_from(index.get()).unwrap();
        while self.committed.len() < count {
            let index = Index::new(self.committed.len() as u64 + 1);
            self.committed.push(Entry { index, ..Entry::default() });
        }
        self.committed[..count].to_vec()
    }

    /// Checks that all nodes get the same configuration from a membership change.
    pub fn on_configured(&mut self, id: NodeId, index: Index, state: Option<ConfState>) {
        let known = self.configured.entry(index).or_insert_with(|| state.clone());
        assert_eq!(*known, state, "node {id} got a different configuration from the change at {index}");
    }

    pub fn membership_changed(&self) -> bool {
        !self.configured.is_empty()
    }

    /// Returns the configuration at this index, if a change up to there was applied.
    pub fn configuration_at(&self, index: Index) -> Option<ConfState> {
        self.configured.range(..=index).rev().find_map(|(_, state)| state.clone())
    }

    /// Forgets the status of a node that restarts.
    pub fn on_start(&mut self, id: NodeId) {
        self.last.remove(&id);
    }

    /// Checks that a sent message makes no promise that isn't durable. `disk` is the sender's storage as a
    /// crash would leave it.
    pub fn on_sent(&mut self, message: &Message, disk: &MemoryStorage) {
        let hard_state = disk.hard_state();
        let (from, term) = (message.from, message.term);
        let voted = match &message.body {
            Body::RequestVote(_) => Some(from),
            Body::RequestVoteReply(VoteReply::Granted | VoteReply::Provisional) => Some(message.to),
            _ => None,
        };
        if let Some(candidate) = voted {
            let before = *self.votes.entry((from, term)).or_insert(candidate);
            assert_eq!(before, candidate, "node {from} voted twice in term {term}");
            let durable =
                hard_state.term > term || (hard_state.term, hard_state.vote) == (term, Some(candidate));
            assert!(durable, "node {from} sent a vote before it was durable: {message:?}, {hard_state:?}");
        }
        match &message.body {
            Body::AppendEntriesReply(AppendEntriesReply::Accepted { index }) => {
                assert!(hard_state.term >= term, "a reply in a term that isn't durable: {message:?}");
                if hard_state.term == term {
                    let last = disk.last_index().unwrap();
                    assert!(last >= *index, "node {from} acknowledged {index}, but its disk ends at {last}");
                }
            }
            Body::Heartbeat(_) if is_roll_call(message) => {
                assert_eq!(
                    self.votes.get(&(from, term)),
                    Some(&from),
                    "the sender is no candidate: {message:?}"
                );
            }
            Body::AppendEntries(_) | Body::Heartbeat(_) | Body::InstallSnapshot(_) => {
                assert!(
                    hard_state.term >= term,
                    "node {from} leads in a term that isn't durable: {message:?}"
                );
                assert_eq!(self.leaders.get(&term), Some(&from), "the sender isn't the leader: {message:?}");
            }
            _ => {}
        }
    }

    /// Checks that all nodes apply the same entries in the same order.
    pub fn on_applied(&mut self, id: NodeId, entry: &Entry) {
        let at = usize::try_from(entry.index.get()).unwrap() - 1;
        if let Some(known) = self.committed.get(at) {
            assert_eq!(known, entry, "node {id} applied a different entry");
        } else {
            assert_eq!(self.committed.len(), at, "node {id} applied {} out of order", entry.index);
            self.committed.push(entry.clone());
        }
    }

    /// Checks a node after an event. `disks` has the storage of every node.
    pub fn on_event(&mut self, status: &Status, disks: &BTreeMap<NodeId, &MemoryStorage>) {
        let id = status.id;
        if status.role == RoleKind::Leader {
            let leader = *self.leaders.entry(status.term).or_insert(id);
            assert_eq!(leader, id, "two leaders in term {}", status.term);
            self.check_leader(status, disks);
        }
        if let Some(before) = self.last.insert(id, status.clone()) {
            assert!(status.term >= before.term, "the term of node {id} decreased");
            assert!(status.commit >= before.commit, "the commit index of node {id} decreased");
            assert!(status.applied >= before.applied, "the applied index of node {id} decreased");
            if status.term == before.term && before.vote.is_some() {
                assert_eq!(status.vote, before.vote, "node {id} changed its vote");
            }
            let leads_on = before.role == RoleKind::Leader && status.role == RoleKind::Leader;
            if leads_on && before.term == status.term {
                assert!(status.last >= before.last, "leader {id} shortened its log");
                if status.commit > before.commit {
                    check_quorum_has(status, disks);
                }
            }
        }
    }

    /// Checks that each peer has the entries that the leader counts on, unless a later leader has replaced
    /// them.
    fn check_leader(&self, status: &Status, disks: &BTreeMap<NodeId, &MemoryStorage>) {
        let newest = disks.values().all(|disk| disk.hard_state().term <= status.term);
        for peer in status.progress.iter().filter(|peer| newest && peer.id != status.id) {
            if self.replaced.contains(&peer.id) {
                continue;
            }
            let Some(disk) = disks.get(&peer.id) else { continue };
            let last = disk.last_index().unwrap();
            assert!(
                last >= peer.match_index,
                "the match index of node {} is {}, but its disk ends at {last}",
                peer.id,
                peer.match_index
            );
            if let (Ok(theirs), Ok(ours)) =
                (disk.term(peer.match_index), disks[&status.id].term(peer.match_index))
                && status.durable >= peer.match_index
            {
                assert_eq!(
                    theirs, ours,
                    "the entry of node {} at its match index {} has a different term",
                    peer.id, peer.match_index
                );
            }
        }
    }
}

/// Checks that a leader commits an entry of its own term that more than half of the voters have stored
/// (§5.4.2).
fn check_quorum_has(status: &Status, disks: &BTreeMap<NodeId, &MemoryStorage>) {
    let has = |id: &&NodeId| disks[*id].term(status.commit).is_ok_and(|term| term == status.term);
    for half in [&status.conf_state.voters, &status.conf_state.voters_outgoing] {
        if half.is_empty() || half.iter().any(|id| !disks.contains_key(id)) {
            continue; // not joint, or a test that sends the other nodes' messages itself
        }
        let count = half.iter().filter(has).count();
        assert!(
            2 * count > half.len(),
            "leader {} committed {} with {count} copies of {half:?}",
            status.id,
            status.commit
        );
    }
}

/// Checks that two logs with an entry at the same index and term are equal up to that entry (§5.3).
pub fn check_log_matching<'a>(disks: impl Iterator<Item = (NodeId, &'a MemoryStorage)> + Clone) {
    for (a, left) in disks.clone() {
        let (left, mut below) = (left.all_entries().collect::<Vec<_>>(), Index::ZERO);
        assert!(
            left.windows(2).all(|pair| pair[0].term <= pair[1].term),
            "the terms in the log of node {a} decrease"
        );
        for (b, right) in disks.clone().filter(|(b, _)| *b > a) {
            let right: Vec<_> = right.all_entries().collect();
            let twin = |entry: &&&Entry| right.iter().any(|other| other.position() == entry.position());
            if let Some(same) = left.iter().rev().find(twin) {
                below = same.index;
            }
            let below_it = |log: &[&'a Entry]| {
                log.iter().filter(|entry| entry.index <= below).copied().collect::<Vec<_>>()
            };
            for (x, y) in below_it(&left).iter().rev().zip(below_it(&right).iter().rev()) {
                assert_eq!(x, y, "the logs of nodes {a} and {b} differ before index {below}");
            }
            below = Index::ZERO;
        }
    }
}
