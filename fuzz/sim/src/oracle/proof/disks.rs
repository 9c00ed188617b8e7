//! The clauses about a node's durable state.

use raft_core::{Index, LogPosition, NodeId};

use super::{Campaign, Proof, Stored};
use crate::violation::Check;

impl Proof {
    /// Records and checks a node's state after a write or a crash.
    pub fn on_durable(&mut self, id: NodeId, stored: Stored) -> Check {
        let Stored { hard, log, .. } = stored;
        let past = self.past_mut(id);
        let before = std::mem::replace(&mut past.stored, stored);
        if before == stored {
            return Ok(());
        }
        let is_sound = past.is_founding || !hard.catching_up && !log.index.is_zero();
        let was_sound = std::mem::replace(&mut past.is_sound, is_sound);
        past.is_torn &= !is_sound;
        let (term, has_caught_up) = (hard.term, is_sound && !was_sound);
        let is_known = self.terms.is_made(log) && log.term <= term;
        require!("log", LogMatching, is_known, "node {id} stores the log {log} in term {term}");
        require!("sound", DataLoss, is_sound || !was_sound, "node {id} loses its standing, but no data");
        require!(
            "sound",
            DataLoss,
            !has_caught_up || self.has_fence(id),
            "node {id} has full standing with the log {log}, but no committed entry from after its loss"
        );
        let is_new = (term, hard.vote) != (before.hard.term, before.hard.vote);
        if is_new {
            self.on_new_vote(id)?;
        }
        if is_sound && log.term == term && (has_caught_up || log != before.log) {
            self.acknowledge(id, log, has_caught_up)?;
        }
        let may_lack = has_caught_up || term < before.hard.term || !self.terms.contains(log, before.log);
        if is_new || may_lack {
            self.check_kept_votes(id)?;
        }
        if may_lack {
            let keeps_fence = !is_sound || self.past(id).is_founding || self.has_fence(id);
            require!(
                "keeps its fence",
                DataLoss,
                keeps_fence,
                "node {id} loses the entry by which it caught up"
            );
            self.check_kept_entries(id)?;
        }
        self.check_stored_commit(id)
    }

    /// Checks an entry that a node applies. A durable state machine makes it the stored commit index.
    pub fn on_applied(&self, id: NodeId, entry: LogPosition) -> Check {
        let term = self.past(id).stored.hard.term;
        require!(
            "stored",
            LeadersCommit,
            self.terms.is_covered(entry, term),
            "node {id} applies entry {entry}, which isn't committed by its durable term {term}"
        );
        Ok(())
    }

    /// Records a new term or vote. A node's vote for itself begins a campaign.
    fn on_new_vote(&mut self, id: NodeId) -> Check {
        let past = self.past(id);
        let Stored { hard, log, .. } = past.stored;
        let (term, last) = (hard.term, past.live.map(|campaign| campaign.term));
        require!(
            "live",
            Monotonicity,
            last <= Some(term),
            "node {id} returns to term {term} after a campaign"
        );
        let Some(candidate) = hard.vote else { return Ok(()) };
        if candidate != id {
            let asked = past.requests.get(&(term, candidate));
            let campaign = asked.map(|requests| Campaign { term, candidate, log: requests.granted });
            require!(
                "pledged",
                VoteOnce,
                campaign.is_some_and(|campaign| self.past(candidate).pledged.contains(&campaign)),
                "node {id} votes for node {candidate}, which hasn't asked in term {term}"
            );
            self.past_mut(id).pledged.extend(campaign);
            return Ok(());
        }
        let is_first = last < Some(term) && self.leaders.get(&term).is_none_or(|leader| leader.id != id);
        require!("one campaign", VoteOnce, is_first, "node {id} campaigns in term {term} again");
        require!(
            "live",
            DataLoss,
            past.is_sound,
            "node {id} campaigns in term {term} before it has caught up"
        );
        require!(
            "begun",
            CampaignRules,
            log.term < term,
            "node {id} campaigns in the term of its entry {log}"
        );
        let (campaign, past) = (Campaign { term, candidate, log }, self.past_mut(id));
        past.live = Some(campaign);
        past.pledged.push(campaign);
        self.count_vote(id, campaign)
    }

    /// Returns whether a node holds a committed entry that isn't old. Only in a pair does the node itself
    /// count towards committing it.
    fn has_fence(&self, id: NodeId) -> bool {
        let past = self.past(id);
        let Stored { hard, log, .. } = past.stored;
        self.terms.branches.iter().rev().any(|(term, branch)| {
            let old = past.old.get(term).copied().unwrap_or(branch.parent.index);
            (old.get() + 1..=self.terms.last_of(log, *term).get()).map(Index::new).any(|index| {
                index <= branch.committed
                    || *term == hard.term && self.terms.waits_in_pair(LogPosition::new(*term, index), id)
            })
        })
    }

    /// Checks the commit index that survives a crash, and the changes of the voters after it.
    fn check_stored_commit(&self, id: NodeId) -> Check {
        let past = self.past(id);
        let Stored { hard, log, applied } = past.stored;
        let commit = hard.commit.max(applied);
        require!(
            "stored",
            LeadersCommit,
            self.terms.is_committed_in(log, commit, hard.term),
            "node {id} stores commit index {commit} in term {} with the log {log}",
            hard.term
        );
        require!(
            "one change at a time",
            SingleChange,
            past.is_torn || !self.terms.has_two_changes_after(log, commit),
            "node {id} stores two changes of the voters after commit index {commit}"
        );
        let Some(growth) = self.terms.growth(log).filter(|_| past.is_sound) else { return Ok(()) };
        require!(
            "held growth",
            QuorumDurability,
            self.terms.is_held(id, growth) || self.terms.is_covered(growth, hard.term),
            "node {id} got the uncommitted change to two voters {growth} after its term"
        );
        Ok(())
    }
}
