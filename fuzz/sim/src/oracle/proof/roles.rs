//! The clauses about a running node: its commit index, its campaign and its leadership.

use raft_core::{Entry, Index, LogPosition, NodeId, RoleKind, Term};

use super::{Campaign, Leader, Memory, Proof};
use crate::violation::Check;

impl Proof {
    /// Records and checks a node's state after a call of its core.
    pub fn on_call(&mut self, id: NodeId, memory: Memory) -> Check {
        let Memory { hard, log, role, is_full, .. } = memory;
        let (term, commit, past) = (hard.term, hard.commit, self.past_mut(id));
        let before = past.memory.replace(memory).filter(|before| before.hard.term == term);
        let was = |role| before.is_some_and(|before| before.role == role);
        if !past.is_founding {
            let runs = matches!(role, RoleKind::Candidate | RoleKind::Leader);
            require!("running", DataLoss, is_full || !runs, "node {id} is {role} before it has caught up");
            let has_entry = !log.index.is_zero();
            require!(
                "sound",
                DataLoss,
                has_entry || !is_full,
                "node {id} has full standing with an empty log"
            );
        }
        if role == RoleKind::Candidate {
            let has_same_log = before.is_none_or(|before| before.log == log);
            require!(
                "candidate",
                CampaignRules,
                hard.vote == Some(id) && has_same_log && self.has_recent_members(&memory),
                "node {id} campaigns with {memory:?}"
            );
        }
        if role == RoleKind::Leader && !was(RoleKind::Leader) {
            self.on_elected(id, term)?;
        }
        let is_committed = self.terms.is_committed_in(log, commit, term);
        let what = || format!("node {id} commits {commit} in term {term}, but no quorum has held it by then");
        if role == RoleKind::Leader || was(RoleKind::Leader) {
            require!("LEADERS APPLY THE HISTORY", QuorumDurability, is_committed, "{}", what());
            self.leaders.entry(term).and_modify(|leader| leader.commit = commit);
        }
        require!("NODES APPLY THE HISTORY", QuorumDurability, is_committed, "{}", what());
        let is_of_term = self.terms.in_log_of(log.term, commit).is_some_and(|entry| entry.term == term);
        let leader = self.leaders.get(&term).filter(|_| is_of_term);
        require!(
            "completed",
            LeadersCommit,
            leader.is_none_or(|leader| commit <= leader.commit.max(leader.precommitted)),
            "node {id} commits {commit} in term {term}, which its leader has neither committed nor precommitted"
        );
        require!(
            "one change in memory",
            SingleChange,
            !self.terms.has_two_changes_after(log, commit)
                || self.terms.contains(self.past(id).first_log, log),
            "node {id} has accepted the log {log} with two changes of the voters after commit index {commit}"
        );
        self.check_leader(id, &memory)
    }

    /// Records and checks an entry that a node hands out to be written.
    pub fn on_entry(&mut self, id: NodeId, entry: &Entry) -> Check {
        let Some(previous) = self.terms.append(entry) else { return Ok(()) };
        let log = entry.position();
        require!(
            "changes",
            SingleChange,
            self.terms.is_covered(previous, log.term),
            "node {id} appends the change {log} before the change {previous} is committed"
        );
        self.past(id).memory.map_or(Ok(()), |memory| self.check_leader(id, &Memory { log, ..memory }))
    }

    fn check_leader(&self, id: NodeId, memory: &Memory) -> Check {
        let is_recent = memory.role != RoleKind::Leader || self.has_recent_members(memory);
        require!("leader's configuration", SingleChange, is_recent, "node {id} leads with {memory:?}");
        Ok(())
    }

    /// Returns whether a node uses one of the last two configurations of its log, and has committed it.
    fn has_recent_members(&self, memory: &Memory) -> bool {
        self.terms.configurations(memory.log).iter().any(|(at, recent)| {
            let used = memory.members.map(|members| (members.voters, members.outgoing));
            at.index <= memory.hard.commit && used == Some((recent.voters, recent.outgoing))
        })
    }

    /// Checks that a new leader had the votes that the rule demands, and isn't doomed.
    fn on_elected(&mut self, id: NodeId, term: Term) -> Check {
        let live = self.past(id).live.filter(|campaign| campaign.term == term);
        require!(
            "leader",
            LeaderCompleteness,
            live.is_some_and(|campaign| !self.is_doomed(&campaign)),
            "node {id} leads term {term} without a durable campaign, or lacks an entry that a quorum has held"
        );
        let log = live.map_or(LogPosition::ZERO, |campaign| campaign.log);
        let has_it = |all: &[Campaign]| all.iter().rev().any(|it| (it.term, it.candidate) == (term, id));
        let pledged = self.nodes_that(|past| has_it(&past.pledged));
        let voted = self.nodes_that(|past| has_it(&past.voted));
        let [(changed_at, last), _] = self.terms.configurations(log);
        let is_exception = last.is_pair() && last.is_voter(id) && self.terms.is_covered(changed_at, term);
        let voters = if is_exception { last.voters } else { voted };
        let what = || format!("node {id} leads term {term} by [{pledged}], of which [{voted}] count: {last}");
        require!("won", ElectionQuorum, self.terms.is_quorum(pledged, log, term), "{}", what());
        require!("voters", ElectionQuorum, self.terms.is_quorum(voters, log, term), "{}", what());
        let has_pair = !last.is_pair() || last.is_quorum(if is_exception { pledged } else { voted });
        require!("a pair votes", ElectionQuorum, has_pair, "{}", what());
        require!(
            "inherited growth",
            ElectionQuorum,
            self.terms.growth(log).is_none_or(|growth| self.terms.is_covered(growth, term)),
            "node {id} leads term {term} with an uncommitted change from one voter to two"
        );
        for (_, earlier) in self.leaders.range_mut(..term) {
            earlier.heir.get_or_insert((voters, earlier.round));
        }
        let heir = self.leaders.range(term..).map(|(_, later)| later).min_by_key(|later| later.rank);
        let (heir, rank) = (heir.map(|heir| (heir.voters, 0)), self.leaders.len());
        let (commit, precommitted) = (Index::ZERO, Index::ZERO);
        self.leaders.insert(term, Leader { id, voters, rank, commit, precommitted, round: 0, heir });
        self.terms.begin(term, log);
        Ok(())
    }
}
