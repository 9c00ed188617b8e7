//! Takes a node out of those further groups that this node leads.

use std::task::{Poll, ready};
use std::time::Duration;

use raft_core::ReadMode;
use raft_disk::internal::members;
use raft_disk::{AddressBook, GroupId};
use raft_proto::{ConfChangeV2, ConfState, NodeId};
use serde::{Deserialize, Serialize};

use super::catch_up::CatchUp;
use super::errand::Errand;
use super::operation::{Leave, Operation};
use crate::node::calls::context::{Context, Scope};
use crate::node::calls::reading::Confirmation;
use crate::parts::membership::steps::Member;
use crate::request::admin::AdminError;

/// The maximum number of groups that a node changes in one round.
const MAX_BATCH: usize = 128;

pub(super) const NO_OTHER_VOTER: &str = "it has no other voter: give it one, or replace the node";

/// A leader's result for one group.
#[derive(Serialize, Deserialize)]
pub(super) enum GroupOutcome {
    Done,
    /// The reason, and the progress of the new node.
    Unfinished(String, Option<CatchUp>),
}

enum Step {
    Confirming(Confirmation),
    Changing(Errand),
}

pub(super) struct Leaving {
    old: NodeId,
    new: Option<NodeId>,
    deadline: Duration,
    open: Vec<(GroupId, Step)>,
    outcomes: Vec<(u64, GroupOutcome)>,
}

impl Leaving {
    pub(super) fn new(cx: &Context<'_>, leave: &Leave, deadline: Duration) -> Leaving {
        let is_in_charge = |id: &GroupId| {
            let leader = cx.groups.all.get(id).and_then(|group| group.driver.view().leader);
            leader == Some(cx.own.id)
        };
        let groups = leave.groups.iter().copied().map(GroupId).filter(is_in_charge).take(MAX_BATCH);
        let open = groups.map(|id| (id, Step::Confirming(Confirmation::new(ReadMode::Quorum)))).collect();
        Leaving { old: leave.old, new: leave.new, deadline, open, outcomes: Vec::new() }
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Vec<(u64, GroupOutcome)>> {
        for (group, mut step) in std::mem::take(&mut self.open) {
            match self.poll_group(cx, group, &mut step) {
                Poll::Pending => self.open.push((group, step)),
                Poll::Ready(Ok(())) => self.outcomes.push((group.0, GroupOutcome::Done)),
                Poll::Ready(Err(AdminError::NotLeader)) => {}
                Poll::Ready(Err(error)) => {
                    let progress = self.new.and_then(|new| CatchUp::of(cx, group, new));
                    self.outcomes.push((group.0, GroupOutcome::Unfinished(error.to_string(), progress)));
                }
            }
        }
        if self.open.is_empty() { Poll::Ready(std::mem::take(&mut self.outcomes)) } else { Poll::Pending }
    }

    fn poll_group(
        &self,
        cx: &mut Context<'_>,
        group: GroupId,
        step: &mut Step,
    ) -> Poll<Result<(), AdminError>> {
        loop {
            match step {
                Step::Confirming(confirmation) => {
                    let confirmed = ready!(confirmation.poll_until(cx, group, self.deadline));
                    confirmed.map_err(|error| AdminError::NotDone(error.to_string()))?;
                }
                Step::Changing(errand) => drop(ready!(errand.poll(cx))?),
            }
            let now = cx.driver(group)?.raft().inspect().conf_state();
            let Some(operation) = self.next_change(&now)? else { return Poll::Ready(Ok(())) };
            let scope = Scope { group, deadline: Some(self.deadline), forwards: false };
            *step = Step::Changing(Errand::new(cx, &scope, operation, false));
        }
    }

    /// Returns the next change of a group with these members, or `None` once the node has left it.
    fn next_change(&self, now: &ConfState) -> Result<Option<Operation>, AdminError> {
        let is_member = |id| members(now).any(|member| member == id);
        if !is_member(self.old) {
            return Ok(None);
        }
        if !now.voters_outgoing.is_empty() {
            return Err(AdminError::NotDone("its voters are changing".to_owned()));
        }
        let votes = now.voters.contains(&self.old);
        if let Some(new) = self.new.filter(|new| votes || !is_member(*new)) {
            let member = Member { replaces: votes.then_some(self.old), ..Member::new(new, votes) };
            return Ok(Some(Operation::SetMember(member)));
        }
        if now.voters == [self.old] {
            return Err(AdminError::Refused(NO_OTHER_VOTER.to_owned()));
        }
        let changes = ConfChangeV2::remove(self.old).changes;
        Ok(Some(Operation::Change { changes, book: AddressBook::default(), force: false }))
    }
}
