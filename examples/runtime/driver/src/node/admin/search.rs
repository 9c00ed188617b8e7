//! Refuses the removal of a node that no group has, because its id is probably mistyped.
//!
//! The operator would otherwise stop a node that still votes.

use std::collections::BTreeSet;
use std::task::{Poll, ready};
use std::time::Duration;

use raft_core::ReadMode;
use raft_disk::GroupId;
use raft_proto::NodeId;

use super::operation::Question;
use super::survey::Survey;
use crate::node::calls::context::{Context, Scope};
use crate::node::calls::reading::Confirmation;
use crate::request::admin::AdminError;

/// Looks for the nodes of a removal that this node doesn't know as members.
pub(super) struct Search {
    /// The nodes that aren't found yet.
    missing: Vec<NodeId>,
    /// Brings the members up to date, because another node may have just added one.
    confirmation: Confirmation,
    deadline: Duration,
    /// Whether the removal covers the further groups, where a forced one may have left the node.
    covers_others: bool,
    survey: Option<Survey>,
}

impl Search {
    pub(super) fn new(cx: &Context<'_>, scope: &Scope, nodes: Vec<NodeId>, covers_others: bool) -> Search {
        let (confirmation, deadline) =
            (Confirmation::new(ReadMode::Quorum), scope.deadline.unwrap_or(cx.timeout()));
        Search { missing: nodes, confirmation, deadline, covers_others, survey: None }
    }

    /// Succeeds once each node has turned out to be a member of some group.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, group: GroupId) -> Poll<Result<(), AdminError>> {
        loop {
            let driver = cx.driver(group)?;
            self.missing.retain(|id| !driver.knows_of_any(&[*id]));
            let Some(&id) = self.missing.last() else { return Poll::Ready(Ok(())) };
            let Some(survey) = &mut self.survey else {
                ready!(self.confirmation.poll_until(cx, group, self.deadline))
                    .map_err(|_| AdminError::NotLeader)?;
                if cx.driver(group)?.knows_of_any(&[id]) {
                    continue;
                } else if !self.covers_others {
                    return Poll::Ready(Err(AdminError::NotAMember(id)));
                }
                let question = Question { old: vec![id], change: None, groups: BTreeSet::new() };
                self.survey = Some(Survey::new(cx, question, Some(self.deadline)));
                continue;
            };
            let unrelated = ready!(survey.poll(cx))?;
            if cx.driver(group)?.groups().iter().all(|other| unrelated.contains(&other.0)) {
                return Poll::Ready(Err(AdminError::NotAMember(id)));
            }
            self.survey = None;
            self.missing.pop();
        }
    }
}
