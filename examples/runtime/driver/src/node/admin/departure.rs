//! Takes a node out of all other groups, before it leaves the first one.
//!
//! No node need run all groups. So the caller asks each node to change those that it leads, in rounds, until
//! each group's leader has confirmed that the node is no member. For a group without a leader, the word of
//! its members in the [survey](super::survey) is enough.

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Poll, ready};
use std::time::Duration;

use raft_core::ReadMode;
use raft_disk::GroupId;
use raft_proto::NodeId;
use slog::info;

use super::broadcast::Broadcast;
use super::catch_up::{CatchUp, Furthest};
use super::leaving::{GroupOutcome, Leaving};
use super::operation::{Leave, Operation};
use crate::node::calls::context::Context;
use crate::node::calls::reading::Confirmation;
use crate::request::admin::AdminError;
use crate::request::admin_retries::LONG_PAUSE;

pub(super) const NO_LEADER: &str = "no reachable node leads it: start its nodes, or force the removal";

/// Brings the first group's members and its list of groups up to date.
pub(super) struct Listing {
    confirmation: Confirmation,
    deadline: Duration,
}

impl Listing {
    pub(super) fn new(cx: &Context<'_>, deadline: Option<Duration>) -> Listing {
        Listing {
            confirmation: Confirmation::new(ReadMode::Quorum),
            deadline: deadline.unwrap_or(cx.timeout()),
        }
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), AdminError>> {
        let confirmed = self.confirmation.poll_until(cx, GroupId::FIRST, self.deadline);
        confirmed.map_err(|error| AdminError::NotDone(format!("can't list the groups: {error}")))
    }
}

/// The requests to all nodes. The groups of a node that doesn't reply get no outcome.
struct Round {
    own: Option<Leaving>,
    others: Broadcast<Vec<(u64, GroupOutcome)>>,
}

impl Round {
    fn begin(cx: &mut Context<'_>, leave: Leave, deadline: Duration) -> Result<Round, AdminError> {
        let time = cx.time_until(deadline) / 2;
        let own = Some(Leaving::new(cx, &leave, cx.now + time));
        let others = Broadcast::begin(cx, &Operation::Leave(leave).encode(time), deadline)?;
        Ok(Round { own, others })
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Vec<(u64, GroupOutcome)>> {
        if let Some(Poll::Ready(outcomes)) = self.own.as_mut().map(|own| own.poll(cx)) {
            self.own = None;
            self.others.replies.push(outcomes);
        }
        if self.others.poll(cx).is_pending() || self.own.is_some() {
            return Poll::Pending;
        }
        Poll::Ready(self.others.replies.drain(..).flatten().collect())
    }
}

enum Step {
    PausedUntil(Duration),
    Listing(Listing),
    Asking(Box<Round>),
}

/// Gives up at the deadline, or after the node's timeout without progress.
pub(super) struct Departure {
    old: NodeId,
    new: Option<NodeId>,
    deadline: Option<Duration>,
    stalls_at: Duration,
    step: Step,
    /// The groups of which no member in the survey has listed the node.
    unrelated: BTreeSet<u64>,
    done: BTreeSet<u64>,
    /// The other listed groups, each with the last reason and the progress of the new node.
    left: BTreeMap<u64, (Option<String>, Furthest)>,
}

impl Departure {
    pub(super) fn new(
        cx: &Context<'_>,
        old: NodeId,
        new: Option<NodeId>,
        unrelated: BTreeSet<u64>,
        deadline: Option<Duration>,
    ) -> Departure {
        let step = Step::PausedUntil(Duration::ZERO);
        Departure {
            old,
            new,
            deadline,
            stalls_at: cx.timeout(),
            step,
            unrelated,
            done: BTreeSet::new(),
            left: BTreeMap::new(),
        }
    }

    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        report: &mut dyn FnMut(&CatchUp),
    ) -> Poll<Result<(), AdminError>> {
        loop {
            self.step = match &mut self.step {
                Step::PausedUntil(time) => {
                    if !cx.has_passed(*time) {
                        return Poll::Pending;
                    }
                    Step::Listing(Listing::new(cx, self.deadline))
                }
                Step::Listing(listing) => {
                    ready!(listing.poll(cx))?;
                    let Some(round) = self.begin_round(cx)? else { return Poll::Ready(Ok(())) };
                    Step::Asking(Box::new(round))
                }
                Step::Asking(round) => {
                    let outcomes = ready!(round.poll(cx));
                    let before = self.done.len();
                    let led = BTreeSet::from_iter(outcomes.iter().map(|(group, _)| *group));
                    self.record(cx, outcomes, report);
                    // While there is progress, a group may only be waiting for its leader's next batch.
                    if self.done.len() == before {
                        for group in self.unrelated.difference(&led) {
                            self.left.remove(group);
                            self.done.insert(*group);
                        }
                    }
                    self.check_time(cx.now)?;
                    Step::PausedUntil(if self.done.len() == before { cx.now + LONG_PAUSE } else { cx.now })
                }
            };
        }
    }

    /// Returns `None` if the node has left all groups.
    fn begin_round(&mut self, cx: &mut Context<'_>) -> Result<Option<Round>, AdminError> {
        let listed = cx.driver(GroupId::FIRST)?.groups().iter().map(|group| group.0);
        let groups: BTreeSet<u64> = listed.filter(|group| !self.done.contains(group)).collect();
        if groups.is_empty() {
            return Ok(None);
        }
        self.left = groups.iter().map(|id| (*id, self.left.remove(id).unwrap_or_default())).collect();
        info!(cx.settings.log, "a node leaves its groups"; "peer" => self.old.get(),
            "done" => self.done.len(), "left" => groups.len());
        let deadline = self.deadline.unwrap_or(Duration::MAX).min(cx.timeout());
        Round::begin(cx, Leave { old: self.old, new: self.new, groups }, deadline).map(Some)
    }

    fn record(
        &mut self,
        cx: &Context<'_>,
        outcomes: Vec<(u64, GroupOutcome)>,
        report: &mut dyn FnMut(&CatchUp),
    ) {
        for (group, outcome) in outcomes {
            let Some((reason, furthest)) = self.left.get_mut(&group) else { continue };
            let has_moved = match outcome {
                GroupOutcome::Done => {
                    self.left.remove(&group);
                    self.done.insert(group)
                }
                GroupOutcome::Unfinished(why, progress) => {
                    // The last rounds before a deadline fail for lack of time.
                    if reason.is_none()
                        || self.deadline.is_none_or(|it| cx.time_until(it) > cx.settings.election_timeout())
                    {
                        *reason = Some(why);
                    }
                    progress.inspect(&mut *report).is_some_and(|now| furthest.is_progress(&now))
                }
            };
            if has_moved {
                self.stalls_at = cx.timeout();
            }
        }
    }

    /// Fails if a group is left, and no time for another round.
    fn check_time(&self, now: Duration) -> Result<(), AdminError> {
        let is_late = now >= self.stalls_at || self.deadline.is_some_and(|it| now + 2 * LONG_PAUSE >= it);
        let Some((next, (why, _))) = self.left.first_key_value().filter(|_| is_late) else { return Ok(()) };
        Err(AdminError::NotDone(format!(
            "node {} hasn't left group {next} ({}); repeat the request to continue (groups done: {}, left: {})",
            self.old,
            why.as_deref().unwrap_or(NO_LEADER),
            self.done.len(),
            self.left.len()
        )))
    }
}
