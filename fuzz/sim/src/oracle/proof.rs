//! Checks the invariant of the proof in `fuzz/proof` on the nodes' durable state. A wrong step breaks it at
//! once, even if it would take many more faults to lose a write. Each violation names its clause or step.
//!
//! A node is *sound* if it has full standing or never lost a disk. An entry is *old* for a node if it existed
//! when the node last lost its disk. `elections` checks that a term has one leader.

use std::collections::BTreeMap;

use raft_core::{EntryBatches, HardState, Index, LogPosition, NodeId, Term};

use super::terms::{Change, Terms};
use super::{Check, Context, broken};
use crate::invariant::Invariant;
use crate::members::Set;
use crate::parts::Parts;

/// A durable vote, full or provisional.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Vote {
    term: Term,
    candidate: NodeId,
    /// The log with which the candidate campaigned.
    log: LogPosition,
    /// Whether the voter was sound.
    is_sound: bool,
}

/// The durable state of a node.
#[derive(Clone, Copy, Debug, Default)]
struct Stored {
    hard: HardState,
    log: LogPosition,
    is_sound: bool,
}

/// The past of a node, on all its disks.
#[derive(Clone, Debug, Default)]
struct Past {
    stored: Stored,
    /// The log in the request that the node may have granted, by term and candidate.
    requests: BTreeMap<(Term, NodeId), LogPosition>,
    votes: Vec<Vote>,
    /// The last old entry of each term.
    old: BTreeMap<Term, Index>,
}

/// The history that the invariant refers to.
#[derive(Debug)]
pub(super) struct Proof {
    terms: Terms,
    nodes: Vec<Past>,
    /// Whether a node has started as an initial voter after it lost its disk, which the proof rules out.
    is_void: bool,
}

impl Proof {
    pub(super) fn new(nodes: usize, root: Change) -> Proof {
        Proof { terms: Terms::new(root), nodes: vec![Past::default(); nodes], is_void: false }
    }

    fn fail(&self, invariant: Invariant, clause: &str, what: &str) -> Check {
        if self.is_void { Ok(()) } else { broken(invariant, format!("{what} (`{clause}` in the proof)")) }
    }

    pub(super) fn on_start<P: Parts>(&mut self, cx: &Context<P>) {
        let node = cx.node();
        self.is_void |=
            node.disks > 0 && node.disk.last().is_zero() && !node.machine.conf_state.voters.is_empty();
    }

    pub(super) fn on_replaced(&mut self, at: usize) {
        let past = &mut self.nodes[at];
        past.stored = Stored::default();
        past.old = self.terms.branches.iter().map(|(term, branch)| (*term, branch.last)).collect();
    }

    pub(super) fn on_entries(&mut self, entries: &EntryBatches) {
        entries.iter().for_each(|entry| self.terms.append(entry));
    }

    /// Records a request for a vote that the node hasn't given yet.
    pub(super) fn on_request(&mut self, at: usize, term: Term, candidate: NodeId, log: LogPosition) {
        self.nodes[at].requests.insert((term, candidate), log);
    }

    /// Checks that a new leader had the votes that the rule demands, and isn't doomed.
    pub(super) fn on_elected<P: Parts>(&mut self, cx: &Context<P>, term: Term, log: LogPosition) -> Check {
        let id = cx.node().id;
        let [sound, provisional] = [true, false].map(|is_sound| -> Set {
            let counts = |vote: &Vote| (vote.term, vote.candidate, vote.is_sound) == (term, id, is_sound);
            let voters = cx.nodes.iter().zip(&self.nodes).filter(|(_, past)| past.votes.iter().any(counts));
            voters.map(|(node, _)| &node.id).collect()
        });
        let [(changed_at, last), _] = self.terms.configurations(log);
        let has_votes = if last.is_pair() && self.terms.is_covered(changed_at, term) {
            last.is_quorum(sound.or(provisional))
        } else {
            self.terms.is_quorum(sound, log, term) && (!last.is_pair() || last.is_quorum(sound))
        };
        if !has_votes || !sound.contains(id) {
            let what = format!("node {id} leads term {term} with the sound votes of [{sound}]: {last}");
            self.fail(Invariant::ElectionQuorum, "won", &what)?;
        }
        self.terms.begin(term, log);
        self.check_leaders(term)
    }

    /// Checks that no leader from this term on is doomed.
    fn check_leaders(&self, first: Term) -> Check {
        self.terms.branches.range(first..).try_for_each(|(term, branch)| {
            let Some(entry) = self.terms.lacked(*term, branch.parent) else { return Ok(()) };
            let what = format!("the leader of term {term} lacks entry {entry}, which a quorum has held");
            self.fail(Invariant::LeaderCompleteness, "leader", &what)
        })
    }

    /// Checks that a node's commit index is covered by a committed entry of at most the node's term.
    pub(super) fn on_commit(&self, id: NodeId, term: Term, entry: LogPosition) -> Check {
        if self.terms.is_covered(entry, term) {
            return Ok(());
        }
        let what =
            format!("node {id} commits {entry} in term {term}, but no quorum has held it by that term");
        self.fail(Invariant::QuorumDurability, "NODES APPLY THE HISTORY", &what)
    }

    /// Records and checks a node's state after a write.
    pub(super) fn on_durable<P: Parts>(&mut self, cx: &Context<P>) -> Check {
        let node = cx.node();
        let (id, hard, log) = (node.id, node.disk.synced(), node.disk.last_position());
        let is_sound = !node.is_forgetful();
        let past = &mut self.nodes[cx.at];
        let before = std::mem::replace(&mut past.stored, Stored { hard, log, is_sound });
        let has_caught_up = node.disks > 0 && is_sound && !before.is_sound;
        let is_new = has_caught_up || (hard.term, hard.vote) != (before.hard.term, before.hard.vote);
        if let Some(candidate) = hard.vote.filter(|_| is_new) {
            let log = past.requests.get(&(hard.term, candidate)).copied().unwrap_or(log);
            past.votes.push(Vote { term: hard.term, candidate, log, is_sound });
        }
        if has_caught_up {
            self.check_fence(id, &self.nodes[cx.at])?;
        }
        if is_sound && log.term == hard.term && (has_caught_up || log != before.log) {
            self.terms.hold(id, log);
            self.check_leaders(log.term.next())?;
        }
        if is_sound && is_new {
            self.check_votes(id, &self.nodes[cx.at])?;
        }
        if is_sound && (has_caught_up || !self.terms.contains(log, before.log)) {
            self.check_entries(id, self.nodes[cx.at].stored)?;
        }
        if let [.., (change, _), _] = self.terms.changes(log)
            && change.index > hard.commit.max(node.applied_after_restart())
        {
            let what =
                format!("node {id} stores two changes of the voters after commit index {}", hard.commit);
            self.fail(Invariant::SingleChange, "one change at a time", &what)?;
        }
        Ok(())
    }

    /// Checks that a node that becomes sound holds a committed entry that isn't old. Only in a pair does the
    /// node itself count towards committing it.
    fn check_fence(&self, id: NodeId, past: &Past) -> Check {
        let Stored { hard, log, .. } = past.stored;
        let has_fence = self.terms.branches.iter().rev().any(|(term, branch)| {
            let old = past.old.get(term).copied().unwrap_or(branch.parent.index);
            (old.get() + 1..=self.terms.last_of(log, *term).get()).map(Index::new).any(|index| {
                let holds = |voter| voter == id || branch.held.get(&voter) >= Some(&index);
                let pair = self.terms.pair_before(LogPosition::new(*term, index));
                index <= branch.committed
                    || *term == hard.term && pair.is_some_and(|pair| pair.voters.iter().all(holds))
            })
        });
        if has_fence {
            return Ok(());
        }
        let what = format!(
            "node {id} has full standing with the log {log}, but no committed entry from after its disk was lost"
        );
        self.fail(Invariant::DataLoss, "catch_up", &what)
    }

    /// Checks that a sound node can't contradict a vote for a campaign that may still win.
    fn check_votes(&self, id: NodeId, past: &Past) -> Check {
        let Stored { hard, log, .. } = past.stored;
        past.votes.iter().try_for_each(|&Vote { term, candidate, log: campaign, .. }| {
            let is_bound = hard.term == term && (hard.vote == Some(candidate) || log.term == term);
            if hard.term > term || is_bound || self.terms.lacked(term, campaign).is_some() {
                return Ok(());
            }
            let what = format!("node {id} has forgotten its vote for node {candidate} in term {term}");
            self.fail(Invariant::VoteOnce, "keeps its vote", &what)
        })
    }

    /// Checks that a sound node holds all entries that counted for it, except those that a leader lacked.
    fn check_entries(&self, id: NodeId, Stored { hard, log, .. }: Stored) -> Check {
        self.terms.branches.iter().try_for_each(|(term, branch)| {
            let Some(held) = branch.held.get(&id) else { return Ok(()) };
            let kept = self.terms.last_of(log, *term);
            let mut later = self.terms.branches.range(term.next()..).take_while(|(it, _)| **it <= hard.term);
            if kept >= *held || later.any(|(_, later)| self.terms.last_of(later.parent, *term) <= kept) {
                return Ok(());
            }
            let what = format!("node {id} has full standing, but has lost entry {held} of term {term}");
            self.fail(Invariant::MatchAccuracy, "keeps its entries", &what)
        })
    }
}
