//! Checks who campaigns and who leads (`ElectionSafety`, `LeaderCompleteness`, `ElectionQuorum`,
//! `AppliedBeforeCampaign`, `VotersCampaign`, `PreVotePurity`, `CheckQuorum`).

use raft_core::{
    Body, Config, HardState, Index, LogPosition, Message, NodeId, RequestVote, RoleKind, Standing, Status,
    Term,
};

use super::history::History;
use super::votes::Votes;
use super::{Cause, Check, Context, Seen, broken};
use crate::cluster::{LogModel, Raw};
use crate::coverage::Mark;
use crate::invariant::Invariant;
use crate::members::{Members, Set};
use crate::network::{Kind, Summary};
use crate::parts::Parts;

/// A vote restarts the election timer, unless the voter has been without a leader or a campaign of its own
/// for this many election timeouts.
const MAX_DEFERRAL: u64 = 5;

/// A leader's log at its election.
#[derive(Clone, Debug)]
struct Leadership {
    at: usize,
    /// The index of the first entry that it appended itself.
    start: Index,
    /// The time of the election, in its own ticks.
    since: u64,
    /// The first entry of each term in the part of the log that wasn't committed yet, in ascending order.
    inherited: Vec<LogPosition>,
}

/// A node's election timer and votes. Times are in the node's own ticks since its start.
#[derive(Clone, Debug, Default)]
struct Campaigner {
    ticks: u64,
    /// When it last heard from its leader, voted or campaigned.
    quiet_since: u64,
    /// When it last heard from its leader or campaigned.
    deferred_since: u64,
    /// The shortest election timeout that the simulator has set since the node's last campaign.
    set_timeout: Option<u32>,
    /// When it last heard from its leader.
    led_at: Option<u64>,
    /// When each node last answered it.
    answered: Vec<u64>,
    /// When it last took each node's reply to a heartbeat, as the leader of its present members.
    heard: Vec<(NodeId, u64)>,
    /// The nodes that voted for it.
    grants: Set,
    pre_grants: Set,
}

/// The state of a voter before a request for a vote or a pre-vote.
#[derive(Debug)]
pub(super) struct BeforeStep {
    hard: HardState,
    last: LogPosition,
    request: RequestVote,
    /// Whether it must ignore the request because it has an active leader or leads itself.
    guarded: bool,
    /// Whether only the candidate's log can be a reason to refuse.
    free: bool,
    /// The complete state, if the request must not change it.
    whole: Option<Status>,
}

/// The leaders and campaigns of the whole cluster.
#[derive(Debug)]
pub(super) struct Elections {
    /// The leader of each term.
    leaderships: Vec<Option<Leadership>>,
    campaigners: Vec<Campaigner>,
    led: usize,
}

impl Elections {
    pub(super) fn new(nodes: usize) -> Elections {
        let campaigner = Campaigner { answered: vec![0; nodes], ..Campaigner::default() };
        Elections { leaderships: Vec::new(), campaigners: vec![campaigner; nodes], led: 0 }
    }

    pub(super) fn terms_led(&self) -> usize {
        self.led
    }

    fn leadership(&self, term: Term) -> Option<&Leadership> {
        self.leaderships.get(usize::try_from(term.get()).unwrap_or(usize::MAX))?.as_ref()
    }

    /// Returns the leader of a term.
    pub(super) fn leader_of(&self, term: Term) -> Option<usize> {
        self.leadership(term).map(|leadership| leadership.at)
    }

    /// Returns whether a node was ever elected with an empty log.
    pub(super) fn was_first_leader(&self, at: usize) -> bool {
        self.leaderships
            .iter()
            .flatten()
            .any(|leadership| leadership.at == at && leadership.start == Index::new(1))
    }

    /// Returns the newest term that had a leader.
    pub(super) fn newest_term(&self) -> Term {
        Term::new(self.leaderships.len().saturating_sub(1) as u64)
    }

    /// Returns the leader of the newest term that had one.
    pub(super) fn last_leader(&self) -> Option<usize> {
        self.leaderships.last()?.as_ref().map(|leadership| leadership.at)
    }

    /// Returns the term of the entry at `index` in the log of the leader of `term`, if it is known.
    pub(super) fn term_in_log_of(&self, term: Term, index: Index, history: &History) -> Option<Term> {
        let leadership = self.leadership(term)?;
        if index >= leadership.start {
            return Some(term);
        }
        let inherited = leadership.inherited.iter().rev().find(|first| first.index <= index);
        inherited.map(|first| first.term).or_else(|| Some(history.committed(index)?.record.term))
    }

    pub(super) fn on_start(&mut self, at: usize) {
        let campaigner = &mut self.campaigners[at];
        let answered = std::mem::take(&mut campaigner.answered);
        *campaigner = Campaigner { answered, ..Campaigner::default() };
        campaigner.answered.fill(0);
    }

    pub(super) fn on_tick(&mut self, at: usize) {
        self.campaigners[at].ticks += 1;
    }

    pub(super) fn on_timeout_set(&mut self, at: usize, ticks: u32) {
        let set_timeout = &mut self.campaigners[at].set_timeout;
        *set_timeout = Some(set_timeout.unwrap_or(ticks).min(ticks));
    }

    /// Restarts the periods of check-quorum after a membership change, because new members couldn't answer
    /// yet.
    pub(super) fn on_configured(&mut self, at: usize) {
        let campaigner = &mut self.campaigners[at];
        campaigner.answered.fill(campaigner.ticks);
        campaigner.heard.clear();
    }

    /// Restarts the current period of check-quorum, as a leader does when a transfer begins.
    pub(super) fn on_transfer_asked(&mut self, at: usize) {
        self.on_configured(at);
    }

    pub(super) fn on_pre_vote_sent(&mut self, at: usize, to: NodeId) {
        let pre_grants = &mut self.campaigners[at].pre_grants;
        *pre_grants = pre_grants.without(to);
    }

    /// Records an incoming message.
    pub(super) fn on_arrival<P: Parts>(&mut self, cx: &Context<P>, raw: &Raw<P>, summary: &Summary) {
        let campaigner = &mut self.campaigners[cx.at];
        let term = raw.term();
        match summary.kind {
            Kind::VoteReply if summary.granted => {
                cx.coverage.hit_if(summary.term < term, Mark::LateGrant);
                cx.coverage.hit_if(raw.role() == RoleKind::Leader, Mark::GrantToLeader);
                if summary.term == term {
                    campaigner.grants = campaigner.grants.with(summary.from);
                }
            }
            Kind::VoteReply => cx.hit(Mark::VoteRefused),
            Kind::PreVoteReply if summary.granted && summary.term == term.next() => {
                campaigner.pre_grants = campaigner.pre_grants.with(summary.from);
            }
            Kind::AppendReply | Kind::HeartbeatReply if summary.term == term => {
                if let Some(answered) = campaigner.answered.get_mut(position(summary.from)) {
                    *answered = campaigner.ticks;
                }
            }
            Kind::AppendReply if summary.term < term => cx.hit(Mark::LateReply),
            Kind::Append if summary.term < term => cx.hit(Mark::OldAppend),
            _ => {}
        }
    }

    /// Records a voter's state before a request for a vote or a pre-vote.
    pub(super) fn before_step<P: Parts>(
        &self,
        cx: &Context<P>,
        raw: &Raw<P>,
        message: &Message,
        last: LogPosition,
    ) -> Option<BeforeStep> {
        let (request, pure) = match &message.body {
            Body::RequestVote(request) => (*request, false),
            Body::PreVote(request) => (*request, true),
            _ => return None,
        };
        let (config, campaigner, hard) =
            (raw.inspect().config(), &self.campaigners[cx.at], raw.inspect().hard_state());
        // Only after its election can the leader ask with an entry of its own term.
        let has_resigned =
            orders_successors(config) && raw.leader() == Some(message.from) && request.last.term == hard.term;
        let led_at = campaigner.led_at.filter(|_| raw.leader().is_some() && !has_resigned);
        let hears = led_at.is_some_and(|at| campaigner.ticks - at < u64::from(config.election_ticks));
        let leads = raw.role() == RoleKind::Leader;
        let guarded =
            config.check_quorum && message.term > hard.term && !request.by_transfer && (hears || leads);
        let free = message.term > hard.term
            && !(config.check_quorum && (raw.leader().is_some() || config.lease_reads))
            && config.priority <= request.priority;
        let whole = pure.then(|| raw.status());
        Some(BeforeStep { hard, last, request, guarded, free, whole })
    }

    /// Checks the voter's reaction to the request (`ElectionRestriction`, `PreVotePurity`,
    /// `LeaderStability`).
    pub(super) fn after_step<P: Parts>(
        &mut self,
        cx: &Context<P>,
        raw: &Raw<P>,
        summary: &Summary,
        before: BeforeStep,
    ) -> Check {
        let (id, hard) = (cx.node().id, raw.inspect().hard_state());
        if let Some(mut whole) = before.whole {
            let now = raw.status();
            whole.basic.counters = now.basic.counters;
            if (whole.basic.role, now.basic.role) == (RoleKind::PreCandidate, RoleKind::Follower) {
                // It stands back for its rival, and may campaign again soon.
                (whole.basic.role, whole.basic.election_elapsed) =
                    (now.basic.role, now.basic.election_elapsed);
                let campaigner = &mut self.campaigners[cx.at];
                let least = u64::from(raw.inspect().config().election_ticks);
                campaigner.quiet_since = campaigner.ticks.wrapping_sub(least);
            }
            if now != whole {
                return broken(Invariant::PreVotePurity, format!("a pre-vote changed node {id}"));
            }
            return Ok(());
        }
        if before.guarded {
            cx.hit(Mark::CampaignIgnored);
            if hard != before.hard {
                return broken(
                    Invariant::LeaderStability,
                    format!("node {id} has an active leader but reacts to the candidate {}", summary.from),
                );
            }
            return Ok(());
        }
        let voted = hard.vote == Some(summary.from) && hard.term == summary.term;
        let granted = voted && (hard.term, hard.vote) != (before.hard.term, before.hard.vote);
        // Without full standing a node doesn't compare logs. But it refuses an empty one if it knows a
        // committed entry.
        let may = match raw.inspect().basic_status().standing {
            Standing::Full => before.request.last >= before.last,
            Standing::Blank | Standing::CatchingUp => {
                raw.commit_index().is_zero() || !before.request.last.index.is_zero()
            }
        };
        let Campaigner { ticks, quiet_since, deferred_since, .. } = &mut self.campaigners[cx.at];
        if granted
            && *ticks - *deferred_since < MAX_DEFERRAL * u64::from(raw.inspect().config().election_ticks)
        {
            *quiet_since = *ticks;
        }
        if granted && !may {
            return broken(
                Invariant::ElectionRestriction,
                format!(
                    "node {id}, whose log ends at {}, votes for a candidate whose log ends at {}",
                    before.last, before.request.last
                ),
            );
        }
        if before.free && may && !voted {
            return broken(
                Invariant::ElectionRestriction,
                format!("node {id} refuses to vote for node {} without a reason", summary.from),
            );
        }
        Ok(())
    }

    /// Restarts the election timer after a message from the leader, and notes a leader's followers.
    pub(super) fn on_stepped<P: Parts>(
        &mut self,
        cx: &Context<P>,
        raw: &Raw<P>,
        summary: &Summary,
        taken: bool,
    ) {
        let from_leader = matches!(summary.kind, Kind::Append | Kind::Heartbeat | Kind::Snapshot);
        if from_leader && taken && raw.term() == summary.term && raw.leader() == Some(summary.from) {
            let campaigner = &mut self.campaigners[cx.at];
            campaigner.quiet_since = campaigner.ticks;
            campaigner.deferred_since = campaigner.ticks;
            campaigner.led_at = Some(campaigner.ticks);
        }
        let leads = raw.role() == RoleKind::Leader && raw.term() == summary.term;
        if leads && taken && summary.kind == Kind::HeartbeatReply {
            let Campaigner { heard, ticks, .. } = &mut self.campaigners[cx.at];
            heard.retain(|(id, _)| *id != summary.from);
            heard.push((summary.from, *ticks));
        }
    }

    /// Returns whether a quorum has answered a leader's heartbeats within an election timeout.
    fn has_quorum<P: Parts>(&self, cx: &Context<P>, raw: &Raw<P>) -> bool {
        let Campaigner { heard, ticks, .. } = &self.campaigners[cx.at];
        let timeout = u64::from(raw.inspect().config().election_ticks);
        let recent = heard.iter().filter(|(_, at)| ticks - at < timeout);
        let alive = recent.fold(Set::EMPTY.with(cx.node().id), |set, (id, _)| set.with(*id));
        Members::of(raw.membership()).is_quorum(alive)
    }

    /// Checks a change of role or term.
    #[allow(clippy::too_many_arguments)]
    pub(super) fn on_role<P: Parts>(
        &mut self,
        cx: &Context<P>,
        raw: &Raw<P>,
        cause: Cause,
        (before, now): (&Seen, &Seen),
        history: &History,
        votes: &Votes,
        log: &LogModel,
    ) -> Check {
        let term = now.hard.term;
        match now.role {
            Some(RoleKind::Leader) => self.on_elected(cx, raw, before, history, votes, log),
            Some(RoleKind::PreCandidate) => self.on_campaign(cx, raw, cause, log),
            Some(RoleKind::Candidate) => {
                let again = before.role == Some(RoleKind::Candidate);
                cx.coverage.hit_if(again, Mark::CandidateTriesAgain);
                // The request to campaign may be the first message of its term that a wiped node receives.
                let is_first =
                    cause == Cause::Message(Kind::TimeoutNow) && raw.inspect().last_index().is_zero();
                if term != before.hard.term.next() && !(is_first && term > before.hard.term) {
                    return broken(
                        Invariant::CampaignRules,
                        format!(
                            "node {} campaigns in term {term} after term {}",
                            cx.node().id,
                            before.hard.term
                        ),
                    );
                }
                // A tick may only finish the count of pre-votes, which had waited for the storage.
                let continues = before.role == Some(RoleKind::PreCandidate);
                self.on_campaign(cx, raw, if continues { Cause::Other } else { cause }, log)?;
                self.check_asked(cx, raw, cause)?;
                let campaigner = &mut self.campaigners[cx.at];
                (campaigner.grants, campaigner.quiet_since) = (Set::EMPTY, campaigner.ticks);
                campaigner.set_timeout = None;
                Ok(())
            }
            Some(RoleKind::Follower) | None => {
                let removed = cause == Cause::Configured;
                let higher = term > before.hard.term;
                let campaigned = matches!(before.role, Some(RoleKind::Candidate | RoleKind::PreCandidate));
                let is_refused = matches!(
                    (before.role, cause),
                    (Some(RoleKind::Candidate), Cause::Message(Kind::VoteReply))
                        | (Some(RoleKind::PreCandidate), Cause::Message(Kind::PreVoteReply))
                );
                let has_won = !higher
                    && before.role == Some(RoleKind::Candidate)
                    && Members::of(raw.membership())
                        .is_quorum(self.campaigners[cx.at].grants.with(cx.node().id));
                let has_worked = self.leadership(before.hard.term).is_some_and(|it| {
                    let led = self.campaigners[cx.at].ticks.saturating_sub(it.since);
                    raw.commit_index() >= it.start
                        && led >= 2 * u64::from(raw.inspect().config().election_ticks)
                });
                let has_no_successor = match (before.role, cause) {
                    // With a quorum, it gives way to the others.
                    (Some(RoleKind::Leader), Cause::Tick) => has_worked && !self.has_quorum(cx, raw),
                    (Some(RoleKind::Leader | RoleKind::PreCandidate), Cause::Message(Kind::AppendReply)) => {
                        true
                    }
                    (Some(RoleKind::PreCandidate), Cause::Message(Kind::Vote)) => now.hard.vote.is_none(),
                    _ => false,
                };
                if higher && is_refused
                    || has_won
                    || has_no_successor && orders_successors(raw.inspect().config())
                {
                    // It only missed the term, can't lead yet, or knows no node that could. So it needn't
                    // wait for another timeout.
                    let campaigner = &mut self.campaigners[cx.at];
                    let least = u64::from(raw.inspect().config().election_ticks);
                    campaigner.quiet_since = campaigner.ticks.wrapping_sub(least);
                }
                let by_leader =
                    matches!(cause, Cause::Message(Kind::Append | Kind::Heartbeat | Kind::Snapshot));
                match before.role {
                    Some(RoleKind::Leader) if removed => cx.hit(Mark::LeaderRemoved),
                    Some(RoleKind::Leader) if higher => cx.hit(Mark::Deposed),
                    Some(RoleKind::Leader) => cx.hit(Mark::QuorumLost),
                    Some(RoleKind::PreCandidate) if !higher && !by_leader => cx.hit(Mark::PreVoteLost),
                    _ => cx.coverage.hit_if(campaigned && by_leader, Mark::CandidateFollows),
                }
                Ok(())
            }
        }
    }

    /// Checks the start of a campaign (`CampaignRules`, `AppliedBeforeCampaign`, `VotersCampaign`).
    fn on_campaign<P: Parts>(
        &mut self,
        cx: &Context<P>,
        raw: &Raw<P>,
        cause: Cause,
        log: &LogModel,
    ) -> Check {
        let (id, campaigner) = (cx.node().id, &mut self.campaigners[cx.at]);
        campaigner.deferred_since = campaigner.ticks;
        let least = raw.inspect().config().election_ticks;
        let least = campaigner.set_timeout.map_or(least, |set_timeout| set_timeout.min(least));
        let members = Members::of(raw.membership());
        if !members.is_voter(id) {
            return broken(
                Invariant::VotersCampaign,
                format!("node {id} campaigns but isn't a voter: {members}"),
            );
        }
        let (applied, commit) = (raw.applied_index(), raw.commit_index());
        let unapplied = log.after(applied).take_while(|(index, _)| *index <= commit);
        if let Some((index, _)) = unapplied.into_iter().find(|(_, record)| record.is_change) {
            return broken(
                Invariant::AppliedBeforeCampaign,
                format!("node {id} campaigns before applying the membership change at {index}"),
            );
        }
        if cx.node().disk.queued_snapshot().is_some() {
            return broken(
                Invariant::AppliedBeforeCampaign,
                format!("node {id} campaigns before its snapshot is durable"),
            );
        }
        let waited = campaigner.ticks.wrapping_sub(campaigner.quiet_since);
        if cause == Cause::Tick && waited < u64::from(least) {
            return broken(
                Invariant::CampaignRules,
                format!("node {id} campaigns only {waited} ticks after its election timer was restarted"),
            );
        }
        Ok(())
    }

    /// Checks that with pre-vote enabled a new term begins only after a quorum of pre-votes, or when the
    /// leader transfers its leadership (`PreVotePurity`).
    fn check_asked<P: Parts>(&self, cx: &Context<P>, raw: &Raw<P>, cause: Cause) -> Check {
        let id = cx.node().id;
        if !raw.inspect().config().pre_vote || cause == Cause::Message(Kind::TimeoutNow) {
            return Ok(());
        }
        let would = self.campaigners[cx.at].pre_grants.with(id);
        if !Members::of(raw.membership()).is_quorum(would) {
            return broken(
                Invariant::PreVotePurity,
                format!("node {id} begins term {} without a quorum of pre-votes", raw.term()),
            );
        }
        Ok(())
    }

    /// Checks the election of a leader (`ElectionSafety`, `LeaderCompleteness`, `ElectionQuorum`).
    fn on_elected<P: Parts>(
        &mut self,
        cx: &Context<P>,
        raw: &Raw<P>,
        before: &Seen,
        history: &History,
        votes: &Votes,
        log: &LogModel,
    ) -> Check {
        let (id, term) = (cx.node().id, raw.term());
        if before.role != Some(RoleKind::Candidate) || before.hard.term != term {
            return broken(
                Invariant::CampaignRules,
                format!("node {id} leads term {term} without a campaign"),
            );
        }
        if let Some(leadership) = self.leadership(term) {
            return broken(
                Invariant::ElectionSafety,
                format!("nodes {} and {id} both lead term {term}", cx.nodes[leadership.at].id),
            );
        }
        let members = Members::of(raw.membership());
        let heard = self.campaigners[cx.at].grants.with(id);
        let durable = votes.for_candidate(cx, term);
        if !members.is_quorum(heard) || !members.is_quorum(durable) {
            let list = |set: Set| set.iter().map(|id| id.get()).collect::<Vec<_>>();
            return broken(
                Invariant::ElectionQuorum,
                format!(
                    "node {id} leads term {term} with votes from {:?} and durable votes from {:?}: {members}",
                    list(heard),
                    list(durable)
                ),
            );
        }
        let before = history.last_committed_before(term);
        if let Some((index, committed)) = before
            && index > log.before()
            && log.record(index) != Some(committed.record)
        {
            return broken(
                Invariant::LeaderCompleteness,
                format!(
                    "node {id} leads term {term} without entry {index}, which was committed in term {}",
                    committed.by
                ),
            );
        }
        self.count_election(cx, raw, &members, log);
        let mut inherited: Vec<LogPosition> = Vec::new();
        // Later leaders may commit other entries at these indexes, so the history won't tell their terms.
        for (index, record) in log.after(before.map_or(log.before(), |(index, _)| index)) {
            if inherited.last().is_none_or(|last| last.term != record.term) {
                inherited.push(LogPosition::new(record.term, index));
            }
        }
        let leadership = Leadership {
            at: cx.at,
            start: log.last_index().next(),
            since: self.campaigners[cx.at].ticks,
            inherited,
        };
        let slot = usize::try_from(term.get()).unwrap_or(usize::MAX);
        if slot >= self.leaderships.len() {
            self.leaderships.resize(slot + 1, None);
        }
        self.leaderships[slot] = Some(leadership);
        self.led += 1;
        let campaigner = &mut self.campaigners[cx.at];
        campaigner.answered.fill(campaigner.ticks);
        Ok(())
    }

    fn count_election<P: Parts>(&self, cx: &Context<P>, raw: &Raw<P>, members: &Members, log: &LogModel) {
        let others = cx.nodes.iter().filter_map(|node| node.raw.as_ref());
        let leaders = others.filter(|other| other.role() == RoleKind::Leader).count();
        let (last, applied) = (log.last_index(), raw.applied_index());
        cx.coverage.hit_if(leaders > 1, Mark::TwoLeaders);
        cx.coverage.hit_if(members.is_joint(), Mark::ElectedInJoint);
        cx.coverage.hit_if(members.voters.len() == 1 && !members.is_joint(), Mark::ElectedAlone);
        cx.coverage.hit_if(last > raw.commit_index(), Mark::ElectedWithTail);
        cx.coverage.hit_if(self.last_leader() == Some(cx.at), Mark::LedAgain);
        let unapplied = log.after(applied).any(|(_, record)| record.is_change);
        cx.coverage.hit_if(unapplied, Mark::ElectedUnapplied);
    }

    /// Checks that with check-quorum enabled a leader steps down if no quorum answers (`CheckQuorum`).
    pub(super) fn check_quorum<P: Parts>(&self, cx: &Context<P>, raw: &Raw<P>) -> Check {
        let config = raw.inspect().config();
        if !config.check_quorum {
            return Ok(());
        }
        let election = u64::from(config.election_ticks);
        let limit = if config.check_quorum_each_tick { election + 1 } else { 2 * election + 1 };
        let Campaigner { ticks, answered, .. } = &self.campaigners[cx.at];
        let id = cx.node().id;
        let alive = answered.iter().zip(cx.nodes).filter(|(at, _)| ticks - **at <= limit);
        let alive = alive.fold(Set::EMPTY.with(id), |set, (_, node)| set.with(node.id));
        if !Members::of(raw.membership()).is_quorum(alive) {
            return broken(
                Invariant::CheckQuorum,
                format!("node {id} still leads term {}, though no quorum answers", raw.term()),
            );
        }
        Ok(())
    }
}

/// Returns whether a message is a candidate's request to confirm a vote. Its context begins with eight bytes
/// that are no round of a leader's heartbeats.
pub(super) fn is_roll_call(body: &Body) -> bool {
    let Body::Heartbeat(heartbeat) = body else { return false };
    heartbeat.context.len() > 16 && heartbeat.context.starts_with(&[0xff; 8])
}

/// Returns whether a node with these settings follows the order of succession.
fn orders_successors(config: &Config) -> bool {
    config.pre_vote && config.check_quorum && config.imitates.is_none()
}

/// Returns the position of a node among all.
fn position(id: NodeId) -> usize {
    usize::try_from(id.get() - 1).unwrap_or(usize::MAX)
}
