//! Decides which node should lead a group. [`LeaderPolicy`] states the rules.
//!
//! Times are in ticks. Constants are in periods, as in a [`Report`].

pub(crate) mod followers;
mod policy;
pub(crate) mod succession;
#[cfg(test)]
mod tests;
pub(crate) mod transfers;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use raft_proto::{Index, NodeId, Term};

use crate::health::sync_times::SLOW_SYNC;
use crate::protocol::report::Report;
use followers::Follower;

use crate::parts::part::{Moment, Part};
pub use policy::LeaderPolicy;

/// The time for which a follower must be better. It sends another report within that time.
const MIN_HOLD: u64 = 2;
/// The time that a leader may take for work that a follower has finished, however long that has taken.
const MAX_HOLD: u64 = 10;
/// The first and the longest pause between two requests to the same node.
const MIN_PAUSE: u64 = 10;
const MAX_PAUSE: u64 = 640;
/// The time without a request after which the pause is the shortest again.
const RESET_PAUSE_AFTER: u64 = 3_600;
/// How many times faster a follower's disk or state machine must be than a slow leader's.
const SPEEDUP: u32 = 4;
/// The committed work from which a state machine is too busy to add no delay of its own.
const BUSY: Duration = Duration::from_millis(100);

/// A reason to transfer leadership, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    Full,
    Stalled,
    Stuck,
    Unreadable,
    Lagging,
    SlowMachine,
    Slow,
    Priority,
}

const REASONS: [Reason; 8] = [
    Reason::Full,
    Reason::Stalled,
    Reason::Stuck,
    Reason::Unreadable,
    Reason::Lagging,
    Reason::SlowMachine,
    Reason::Slow,
    Reason::Priority,
];

/// How well a node would lead, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fitness {
    Healthy,
    Unknown,
    Slow,
    Lagging,
    /// The node lacks a link with this many of the members that the present leader reaches.
    Partitioned(usize),
    Unreadable,
    Failing,
}

fn fitness(report: Option<&Report>) -> Fitness {
    match report {
        None => Fitness::Unknown,
        Some(it) if it.disk_full || it.catching_up => Fitness::Failing,
        Some(it) if it.disk_wait > 0 || it.machine_wait > 0 => Fitness::Failing,
        Some(it) if it.unreadable => Fitness::Unreadable,
        Some(it) if it.lagging => Fitness::Lagging,
        Some(it) if it.sync.typical() >= SLOW_SYNC => Fitness::Slow,
        Some(_) => Fitness::Healthy,
    }
}

/// Estimates the time that a node needs to apply what is committed. It is zero until a command was timed.
fn work(report: &Report) -> Duration {
    let unapplied = u32::try_from(report.commit.since(report.applied)).unwrap_or(u32::MAX);
    report.command_cost.unwrap_or_default().saturating_mul(unapplied)
}

fn is_busy(report: &Report) -> bool {
    work(report) >= BUSY
}

fn priority(report: Option<&Report>) -> i32 {
    report.and_then(|report| report.priority).unwrap_or(0)
}

/// Orders nodes, the best leader first.
fn rank(report: Option<&Report>) -> (Fitness, Reverse<i32>) {
    (fitness(report), Reverse(priority(report)))
}

/// Returns the voter that should replace a lost leader, if they differ. All of them must find the same one,
/// so each needs a policy and the reports of the others.
pub(crate) fn favourite(voters: &[(NodeId, Option<&Report>)]) -> Option<NodeId> {
    let (id, best) = voters.iter().min_by_key(|(id, report)| (rank(*report), *id))?;
    let agrees =
        |it: &Report| it.priority.is_some() && !voters.iter().any(|(id, _)| it.disconnected.contains(id));
    let all_agree = voters.iter().all(|(_, report)| report.is_some_and(agrees));
    (all_agree && voters.iter().any(|(_, report)| rank(*report) != rank(*best))).then_some(*id)
}

impl Follower<'_> {
    fn fitness(&self) -> Fitness {
        let own = fitness(self.report);
        if self.stranded > 0 { own.max(Fitness::Partitioned(self.stranded)) } else { own }
    }
}

/// The facts that a leader decides on.
pub(crate) struct Situation<'a> {
    pub(crate) own: &'a Report,
    /// The last entry on the leader's disk, and whether a write has taken more than an election timeout.
    pub(crate) durable: Index,
    pub(crate) is_write_late: bool,
    /// The last entry that the present task of its state machine can include.
    pub(crate) applying: Index,
    pub(crate) is_transferring: bool,
    /// Whether a transfer would interrupt a membership change or a snapshot for a peer.
    pub(crate) is_occupied: bool,
    pub(crate) followers: Vec<Follower<'a>>,
}

impl Situation<'_> {
    fn has_reason(&self, reason: Reason, follower: &Follower<'_>) -> bool {
        let (own, report, fitness) = (self.own, follower.report, follower.fitness());
        let works = fitness < Fitness::Failing;
        match reason {
            Reason::Full => own.disk_full && works,
            Reason::Stalled => own.disk_wait > 0 && works && follower.matched > self.durable,
            Reason::Stuck => {
                own.machine_wait > 0 && works && report.is_some_and(|it| it.applied >= self.applying)
            }
            Reason::Unreadable => own.unreadable && fitness < Fitness::Unreadable,
            // The report is up to a period old, so an equally slow follower doesn't stay ahead of the leader.
            Reason::Lagging => {
                let is_ahead = report.is_some_and(|it| it.applied > own.applied);
                // Groups that share a machine wait for their turns, without being stuck.
                own.lagging && u64::from(own.machine_wait) <= MIN_HOLD && fitness <= Fitness::Slow && is_ahead
            }
            // Admission keeps the backlog of a slow leader short, so it may never lag.
            Reason::SlowMachine => {
                let costs = report.and_then(|it| it.command_cost).zip(own.command_cost);
                let is_faster = costs.is_some_and(|(theirs, own)| theirs.saturating_mul(SPEEDUP) <= own);
                is_busy(own) && fitness <= Fitness::Slow && is_faster
            }
            // When all disks slow down, the typical time rises before the least. When they recover, it falls
            // later.
            Reason::Slow => {
                let is_faster = report.is_some_and(|it| it.sync.typical() * SPEEDUP <= own.sync.least());
                own.sync.is_slow() && fitness <= Fitness::Slow && is_faster
            }
            // A slow, busy node would soon give leadership up again. The factor is lower than for
            // `SlowMachine`, so that jitter can't satisfy both rules in turn.
            Reason::Priority => {
                let costs = report.and_then(|it| it.command_cost).zip(own.command_cost);
                let is_slower = costs.is_some_and(|(theirs, own)| own.saturating_mul(SPEEDUP / 2) <= theirs);
                let is_too_slow = is_slower && report.is_some_and(is_busy);
                fitness == Fitness::Healthy && priority(report) > priority(Some(own)) && !is_too_slow
            }
        }
    }

    fn was_requested(&self) -> bool {
        self.followers.iter().filter_map(|it| it.report).any(|it| it.requested_term == self.own.term)
    }
}

/// The last request to a node to lead.
#[derive(Clone, Copy, Debug)]
struct TransferAttempt {
    at: u64,
    term: Term,
    /// The number of periods until the next one.
    pause: u64,
}

/// The state of the policy in one group.
#[derive(Debug, Default)]
pub(crate) struct Leadership {
    /// Without a policy, a leader only reacts to a disk that is full or stalled.
    policy: Option<LeaderPolicy>,
    tick: Duration,
    period: u64,
    now: u64,
    /// The time including the group's sleep, if the runtime provides it.
    uptime: Option<u64>,
    term: Term,
    /// The term that the last requested transfer has begun, and the [clock](Leadership::clock) at that time.
    requested: (Term, u64),
    /// A commit index that isn't applied yet, and the time since which it waits.
    backlog: (Index, u64),
    /// The commit index at the start of the previous period, and of this one.
    commits: [Index; 2],
    /// The time since which each reason has held for a follower without a break.
    better: Vec<((Reason, NodeId), u64)>,
    requests: BTreeMap<NodeId, TransferAttempt>,
}

impl Leadership {
    pub(crate) fn new(election_ticks: u32) -> Leadership {
        Leadership { period: election_ticks.into(), ..Leadership::default() }
    }

    pub(crate) fn set_policy(&mut self, policy: LeaderPolicy, tick: Duration) {
        (self.policy, self.tick) = (Some(policy), tick);
        self.period = self.period.max(self.ticks(Duration::from_secs(1)));
    }

    pub(crate) fn set_uptime(&mut self, uptime: Duration) {
        self.uptime = self.policy.map(|_| self.ticks(uptime));
    }

    fn ticks(&self, time: Duration) -> u64 {
        u64::try_from(time.as_nanos().div_ceil(self.tick.as_nanos().max(1))).unwrap_or(u64::MAX)
    }

    pub(crate) fn period(&self) -> u64 {
        self.period
    }

    pub(crate) fn has_policy(&self) -> bool {
        self.policy.is_some()
    }

    pub(crate) fn priority(&self) -> Option<i32> {
        self.policy.map(|policy| policy.priority)
    }

    /// Returns whether this leader has a problem that a follower lacks, so that it is about to be replaced.
    pub(crate) fn is_leaving(&self) -> bool {
        self.better.iter().any(|((reason, _), _)| *reason != Reason::Priority)
    }

    /// Counts a tick. Returns whether to call [`decide`](Leadership::decide), which most leaders can skip.
    pub(crate) fn tick<'a>(
        &mut self,
        leads: bool,
        own: &Report,
        mut others: impl Iterator<Item = &'a Report> + Clone,
    ) -> bool {
        self.now += 1;
        if self.now.is_multiple_of(self.period) {
            self.commits = [self.commits[1], own.commit];
        }
        if self.term != own.term {
            (self.term, self.better) = (own.term, Vec::new());
        }
        // Followers note this too, because they may lead in a later term.
        if self.requested.0 != own.term
            && (own.requested_term == own.term || others.clone().any(|it| it.requested_term == own.term))
        {
            self.requested = (own.term, self.clock());
        }
        if own.applied >= self.backlog.0 {
            self.backlog = (own.commit, self.now);
        }
        let is_in_doubt = leads
            && (fitness(Some(own)) != Fitness::Healthy
                || is_busy(own)
                || others.any(|it| rank(Some(it)) < rank(Some(own))));
        if !is_in_doubt {
            self.better.clear();
        }
        is_in_doubt
    }

    /// Returns the follower that the leader must ask to take over now.
    pub(crate) fn decide(&mut self, situation: &Situation<'_>) -> Option<(NodeId, Reason)> {
        let (to, reason) = match self.policy {
            Some(policy) => self.weigh(policy, situation)?,
            None => self.next_in_turn(situation)?,
        };
        let last = self.requests.get(&to).filter(|last| self.periods_since(last) < RESET_PAUSE_AFTER);
        let pause = last.map_or(MIN_PAUSE, |last| MAX_PAUSE.min(last.pause * 2));
        self.requests.insert(to, TransferAttempt { at: self.clock(), term: self.term, pause });
        Some((to, reason))
    }

    /// Returns the follower that would lead best, if there is a policy and one keeps up.
    pub(crate) fn best<'a>(&self, followers: impl Iterator<Item = &'a Follower<'a>>) -> Option<NodeId> {
        let able = followers.filter(|it| self.has_policy() && self.keeps_up(it));
        able.min_by_key(|it| (it.fitness(), Reverse(priority(it.report)), Reverse(it.matched), it.id))
            .map(|it| it.id)
    }

    /// Returns the target of a requested transfer that names none. A node often asks because it is about to
    /// stop, so the `asker` is chosen only if no other voter is fit.
    pub(crate) fn successor(&self, followers: &[Follower<'_>], asker: NodeId) -> Option<NodeId> {
        let others = followers.iter().filter(|it| it.id != asker && it.fitness() <= Fitness::Slow);
        self.best(others).or_else(|| self.best(followers.iter()))
    }

    /// Returns whether a follower has all that was committed one or two periods ago. Writes pause during a
    /// transfer until its target has the whole log, but under load a follower is always a little behind.
    fn keeps_up(&self, follower: &Follower<'_>) -> bool {
        follower.matched >= self.commits[0]
    }

    /// Returns the time, including the group's sleep if that is known.
    fn clock(&self) -> u64 {
        self.uptime.unwrap_or(self.now)
    }

    fn periods_since(&self, request: &TransferAttempt) -> u64 {
        self.clock().saturating_sub(request.at) / self.period
    }

    /// Returns whether an operator has moved leadership recently.
    fn respects_transfer(&self, policy: LeaderPolicy) -> bool {
        let (term, since) = self.requested;
        term != Term::ZERO && self.clock().saturating_sub(since) < self.ticks(policy.respect_transfer_for)
    }

    /// Returns whether that transfer was away from this follower, which the operator may stop at any time.
    fn is_drained(&self, policy: LeaderPolicy, follower: &Follower<'_>) -> bool {
        self.respects_transfer(policy)
            && follower.report.is_some_and(|it| it.requested_term == self.requested.0)
    }

    /// Returns whether the group can't work with a leader that has this problem, rather than being slow.
    fn stops_group(&self, reason: Reason, own: &Report) -> bool {
        // The estimate knows a long replay at its start. The wait covers work that the estimate misses.
        let behind = self.ticks(work(own)).max(self.now - self.backlog.1);
        reason < Reason::Lagging || (reason == Reason::Lagging && behind >= MAX_HOLD * self.period)
    }

    fn better_since(&self, reason: Reason, id: NodeId) -> Option<u64> {
        self.better.iter().find(|(key, _)| *key == (reason, id)).map(|(_, since)| *since)
    }

    fn weigh(&mut self, policy: LeaderPolicy, situation: &Situation<'_>) -> Option<(NodeId, Reason)> {
        let mut better = Vec::new();
        for follower in situation.followers.iter().filter(|it| self.keeps_up(it)) {
            for reason in REASONS.into_iter().filter(|reason| situation.has_reason(*reason, follower)) {
                // A priority is noted all the same, so that the group stays awake until it counts.
                if self.is_drained(policy, follower)
                    && !self.stops_group(reason, situation.own)
                    && reason != Reason::Priority
                {
                    continue;
                }
                let since = self.better_since(reason, follower.id).unwrap_or(self.now);
                better.push(((reason, follower.id), since));
            }
        }
        self.better = better;
        // The reasons are noted even during a transfer, so that their times go on if it fails.
        if situation.is_transferring {
            return None;
        }
        REASONS.into_iter().find_map(|reason| {
            let hold = self.hold(policy, reason, situation)?;
            // Picks among the followers, drained or not, for which the reason has held for `ticks`.
            let held_for = |ticks, is_drained| {
                self.best(situation.followers.iter().filter(|it| {
                    let since = self.better_since(reason, it.id);
                    since.is_some_and(|since| self.now - since >= ticks)
                        && self.may_ask(it.id, reason, situation)
                        && self.is_drained(policy, it) == is_drained
                }))
            };
            if reason == Reason::Priority {
                return Some((held_for(hold, false)?, reason));
            }
            // One follower proves that the leader has a problem, but the best may have reported later.
            let proven = held_for(hold, false).or(held_for(hold, true))?;
            Some((held_for(0, false).unwrap_or(proven), reason))
        })
    }

    /// Returns for how long a reason must have held, or `None` if it doesn't count now.
    fn hold(&self, policy: LeaderPolicy, reason: Reason, situation: &Situation<'_>) -> Option<u64> {
        // Work that is long on all nodes doesn't end on all at the same time.
        let half = |wait: u32| u64::from(wait.div_ceil(2)).clamp(MIN_HOLD, MAX_HOLD) * self.period;
        match reason {
            Reason::Full => Some(0),
            Reason::Stalled => Some(half(situation.own.disk_wait)),
            Reason::Stuck => Some(half(situation.own.machine_wait)),
            Reason::Unreadable | Reason::Lagging | Reason::SlowMachine | Reason::Slow => {
                Some(MIN_HOLD * self.period)
            }
            Reason::Priority => {
                let waits =
                    situation.is_occupied || (self.respects_transfer(policy) && situation.was_requested());
                (!waits).then(|| self.ticks(policy.return_after).max(MIN_HOLD * self.period))
            }
        }
    }

    fn may_ask(&self, id: NodeId, reason: Reason, situation: &Situation<'_>) -> bool {
        self.requests.get(&id).is_none_or(|last| match reason {
            // This can't flap, because each round needs another requested transfer.
            Reason::Full if last.term != self.term && situation.was_requested() => true,
            Reason::Full => self.periods_since(last) >= MIN_PAUSE,
            _ => self.periods_since(last) >= last.pause,
        })
    }

    /// Decides without reports. If several disks are full, each node asks the next, so all get their turn.
    fn next_in_turn(&self, situation: &Situation<'_>) -> Option<(NodeId, Reason)> {
        let Situation { own, durable, is_write_late, .. } = *situation;
        if self.requests.values().any(|last| self.periods_since(last) < MIN_PAUSE) {
            return None;
        }
        let better =
            situation.followers.iter().filter(|it| own.disk_full || (is_write_late && it.matched > durable));
        let next = better.map(|it| it.id).min_by_key(|id| (Some(*id) < own.leader, *id))?;
        Some((next, if own.disk_full { Reason::Full } else { Reason::Stalled }))
    }
}

impl Part for Leadership {
    /// A transfer may only wait for time to pass.
    fn needs_ticks(&self, _: &Moment) -> bool {
        !self.better.is_empty()
    }
}
