//! Checks that nodes can leave all groups, before they leave any.
//!
//! No node need run all groups, so the caller asks each node. A group's leader says whether it would refuse
//! the change. A group without a leader is in the way only if the nodes may be among its members.

use std::collections::BTreeSet;
use std::task::{Poll, ready};
use std::time::Duration;

use raft_disk::GroupId;
use raft_proto::{ConfChangeV2, NodeId};
use serde::{Deserialize, Serialize};

use super::broadcast::Broadcast;
use super::departure::{Listing, NO_LEADER};
use super::leaving::NO_OTHER_VOTER;
use super::operation::{Operation, Question};
use crate::driver::Driver;
use crate::node::calls::context::Context;
use crate::parts::raft_ext::RaftExt;
use crate::request::admin::AdminError;
use crate::request::admin_retries::LONG_PAUSE;

/// The reply of one node, or those of all.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Findings {
    /// The groups whose leader has replied.
    led: BTreeSet<u64>,
    /// The lowest group whose leader would refuse, and its reason.
    objection: Option<(u64, String)>,
    /// The groups of which a member lists one of the leaving nodes, and those of which a member lists none.
    listed: BTreeSet<u64>,
    unlisted: BTreeSet<u64>,
}

impl Findings {
    /// Returns this node's reply.
    pub(super) fn of(cx: &mut Context<'_>, question: &Question) -> Findings {
        let mut found = Findings::default();
        if let Some(first) = cx.driver(GroupId::FIRST).ok().filter(|it| it.raft().leads()) {
            found.led.insert(GroupId::FIRST.0);
            let why = question.change.as_ref().and_then(|change| first.objection_to(change));
            found.objection = why.map(|why| (GroupId::FIRST.0, why));
        }
        // The leaving node takes no part in a group that it doesn't run.
        let as_outsider = (question.old == [cx.own.id]).then_some(false);
        for &group in &question.groups {
            let driver = cx.driver(GroupId(group)).ok();
            match driver.as_ref().map_or(as_outsider, |it| it.lists_any(&question.old)) {
                Some(true) => _ = found.listed.insert(group),
                Some(false) => _ = found.unlisted.insert(group),
                None => {}
            }
            let Some(leader) = driver.filter(|it| it.raft().leads()) else { continue };
            found.led.insert(group);
            if found.objection.is_none() && question.change.is_some() {
                found.objection = objection_to_removal(leader, &question.old).map(|why| (group, why));
            }
        }
        found
    }

    fn merge(mut self, other: Findings) -> Findings {
        self.led.extend(other.led);
        self.objection = self.objection.into_iter().chain(other.objection).min();
        self.listed.extend(other.listed);
        self.unlisted.extend(other.unlisted);
        self
    }

    /// Returns whether members of a group have replied, and none lists a leaving node.
    fn is_unrelated(&self, group: u64) -> bool {
        self.unlisted.contains(&group) && !self.listed.contains(&group)
    }

    /// Explains why the nodes can't leave now.
    fn obstacle(&self, question: &Question) -> Option<String> {
        let old = question.old.iter().map(NodeId::to_string).collect::<Vec<_>>().join(" or ");
        if let Some((group, why)) = &self.objection {
            return Some(format!("node {old} hasn't left group {group} ({why})"));
        }
        if !self.led.contains(&GroupId::FIRST.0) {
            return Some("the leader doesn't respond".to_owned());
        }
        let group = question.groups.iter().find(|it| !self.led.contains(it) && !self.is_unrelated(**it))?;
        Some(if self.listed.contains(group) {
            format!("node {old} hasn't left group {group} ({NO_LEADER})")
        } else {
            format!(
                "can't tell whether node {old} is in group {group} (none of its members responds: start one, or \
                 force the removal)"
            )
        })
    }
}

fn objection_to_removal(leader: &mut Driver, old: &[NodeId]) -> Option<String> {
    let now = leader.raft().inspect().conf_state();
    let leaving = Vec::from_iter(old.iter().filter(|id| now.voters.contains(id)));
    if leaving.is_empty() {
        return None;
    }
    if leaving.len() == now.voters.len() {
        return Some(NO_OTHER_VOTER.to_owned());
    }
    let changes = Vec::from_iter(leaving.into_iter().flat_map(|id| ConfChangeV2::remove(*id).changes));
    leader.objection_to(&changes)
}

enum Step {
    PausedUntil(Duration),
    Listing(Listing),
    Asking(Broadcast<Findings>),
}

/// Asks all nodes in rounds, because an obstacle such as an election may pass.
pub(super) struct Survey {
    question: Question,
    deadline: Duration,
    step: Step,
}

impl Survey {
    /// Gives up at the `deadline`, and at the latest after the node's timeout.
    pub(super) fn new(cx: &Context<'_>, question: Question, deadline: Option<Duration>) -> Survey {
        let deadline = deadline.unwrap_or(Duration::MAX).min(cx.timeout());
        Survey { question, deadline, step: Step::PausedUntil(Duration::ZERO) }
    }

    /// Returns the groups of which no member that responds lists a leaving node.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<BTreeSet<u64>, AdminError>> {
        loop {
            self.step = match &mut self.step {
                Step::PausedUntil(time) => {
                    if !cx.has_passed(*time) {
                        return Poll::Pending;
                    }
                    Step::Listing(Listing::new(cx, Some(self.deadline)))
                }
                Step::Listing(listing) => {
                    ready!(listing.poll(cx))?;
                    self.question.groups =
                        cx.driver(GroupId::FIRST)?.groups().iter().map(|it| it.0).collect();
                    // A node that doesn't reply must leave time for the change.
                    let time = cx.time_until(self.deadline) / 4;
                    let request = Operation::Survey(self.question.clone()).encode(time);
                    Step::Asking(Broadcast::begin(cx, &request, cx.now + time)?)
                }
                Step::Asking(broadcast) => {
                    ready!(broadcast.poll(cx));
                    let found =
                        broadcast.replies.drain(..).fold(Findings::of(cx, &self.question), Findings::merge);
                    if let Some((_, why)) = found.objection.clone().filter(|it| it.0 == GroupId::FIRST.0) {
                        return Poll::Ready(Err(AdminError::Refused(why)));
                    }
                    let Some(why) = found.obstacle(&self.question) else {
                        return Poll::Ready(Ok(&found.unlisted - &found.listed));
                    };
                    // The last rounds would fail for lack of time, which is the wrong reason to report.
                    if cx.time_until(self.deadline) < cx.settings.election_timeout().max(2 * LONG_PAUSE) {
                        return Poll::Ready(Err(AdminError::NotDone(format!("{why}; nothing was changed"))));
                    }
                    Step::PausedUntil(cx.now + LONG_PAUSE)
                }
            };
        }
    }
}
