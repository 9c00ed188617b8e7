//! The clauses about the two promises of a voter: it votes once in a term, and it defends its entries.

use raft_core::{LogPosition, NodeId, Term};

use super::{Campaign, Proof, Stored};
use crate::violation::Check;

impl Proof {
    /// Returns whether a campaign lacks a committed entry of an earlier term, so that it can't win.
    pub(super) fn is_doomed(&self, campaign: &Campaign) -> bool {
        self.terms.lacked(campaign.term, campaign.log).is_some()
    }

    pub(super) fn is_won(&self, campaign: &Campaign) -> bool {
        self.leaders.get(&campaign.term).is_some_and(|leader| leader.id == campaign.candidate)
    }

    /// Records and checks a vote that counts.
    pub(super) fn count_vote(&mut self, id: NodeId, campaign: Campaign) -> Check {
        let Campaign { term, candidate, .. } = campaign;
        let voted = &self.past(id).voted;
        if voted.contains(&campaign) {
            return Ok(());
        }
        let mut rivals = voted.iter().filter(|other| other.term == term && other.candidate != candidate);
        let is_only = rivals.all(|rival| self.is_doomed(rival) || self.is_doomed(&campaign));
        require!("votes once", VoteOnce, is_only, "two votes of node {id} count in term {term}");
        self.past_mut(id).voted.push(campaign);
        self.check_sides(id, &campaign)
    }

    /// Records and checks that a sound node holds an entry in the entry's term.
    pub(super) fn acknowledge(&mut self, id: NodeId, entry: LogPosition, has_caught_up: bool) -> Check {
        let holders = self.terms.hold(id, entry, has_caught_up);
        for (term, leader) in self.leaders.range(entry.term.next()..) {
            let (branch, past) = (&self.terms.branches[term], self.past(leader.id));
            require!(
                "voters outlast their leader",
                ElectionQuorum,
                past.is_sound || past.is_old(entry) || !leader.voters.contains(id),
                "node {id} accepts {entry} although it has elected the leader of term {term}"
            );
            let Some(lacked) = self.terms.lacked(*term, branch.parent) else { continue };
            require!(
                "ONE HISTORY",
                StateMachineSafety,
                branch.committed.is_zero(),
                "quorums have held entry {lacked}, and a log of term {term} without it"
            );
            require!(
                "LEADERS HAVE WHAT IS COMMITTED",
                LeaderCompleteness,
                false,
                "the leader of term {term} lacks entry {lacked}, which a quorum has held"
            );
        }
        holders.with(id).iter().try_for_each(|id| {
            let mut later = self.past(id).voted.iter().filter(|campaign| campaign.term > entry.term);
            later.try_for_each(|campaign| self.check_sides(id, campaign))
        })
    }

    /// Checks that a node doesn't count both for a campaign and for an entry that the campaign lacks.
    fn check_sides(&self, id: NodeId, campaign: &Campaign) -> Check {
        let Campaign { term, log, .. } = *campaign;
        if let Some((entry, holders)) = self.terms.doom(term, log) {
            require!(
                "holders refuse",
                ElectionRestriction,
                !holders.contains(id),
                "node {id} has helped to commit {entry}, and to elect the log {log} in term {term}"
            );
            return Ok(());
        }
        let latest = if self.is_won(campaign) { Term::new(term.get() - 1) } else { term };
        let lacked = self.terms.undefended(id, log, latest).filter(|entry| entry.term < term);
        require!(
            "not on both sides",
            ElectionRestriction,
            lacked.is_none(),
            "node {id} counts for entry {}, and for the log {log} in term {term}",
            lacked.unwrap_or_default()
        );
        Ok(())
    }

    /// Checks that a node can't contradict a vote for a campaign that may still win.
    pub(super) fn check_kept_votes(&self, id: NodeId) -> Check {
        let past = self.past(id);
        let Stored { hard, log, .. } = past.stored;
        for campaign @ &Campaign { term, candidate, .. } in &past.pledged {
            let is_bound = hard.term == term && (hard.vote == Some(candidate) || log.term == term);
            require!(
                "keeps its vote",
                VoteOnce,
                hard.term > term || is_bound || past.forgot(campaign.log) || self.is_doomed(campaign),
                "node {id} has forgotten its vote for node {candidate} in term {term}"
            );
        }
        Ok(())
    }

    /// Checks that a node holds the entries that counted for it, and those that a leader may rely on.
    pub(super) fn check_kept_entries(&self, id: NodeId) -> Check {
        let past = self.past(id);
        let Stored { hard, log, .. } = past.stored;
        let lost = self.terms.undefended(id, log, hard.term).filter(|_| past.is_sound);
        require!(
            "keeps its entries",
            MatchAccuracy,
            lost.is_none(),
            "node {id} has full standing, but has lost entry {}",
            lost.unwrap_or_default()
        );
        past.accepted.range(hard.term..).try_for_each(|(term, entry)| self.check_accepted(id, *term, *entry))
    }

    pub(super) fn check_accepted(&self, id: NodeId, term: Term, entry: LogPosition) -> Check {
        require!(
            "accepted is held",
            PersistBeforeSend,
            self.has_held(id, term, entry),
            "node {id} has accepted {entry} in term {term}, but its disk lacks that entry"
        );
        Ok(())
    }

    /// Returns whether the leader of `term` may believe that a node holds an entry.
    pub(super) fn has_held(&self, id: NodeId, term: Term, entry: LogPosition) -> bool {
        let past = self.past(id);
        let Stored { hard, log, .. } = past.stored;
        entry.index.is_zero()
            || hard.term > term
            || hard.term == term && self.terms.contains(log, entry)
            || past.forgot(entry) && past.is_old(self.terms.branches[&term].parent)
    }
}
