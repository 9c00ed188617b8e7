//! The requests of operators, for every runtime.
//!
//! ```text
//! on the caller's node                                     on a leader
//! Administering ─► Joining ─► Errand ── Call ────────────► Serving ─► Local ─► the driver
//!              ├─► Survey ───────────── MemberCall ──────► Serving ─► Findings
//!              └─► Departure ────────── MemberCall ──────► Serving ─► Leaving ─► an Errand for each group
//! ```
//!
//! Each step follows from the present members, so a repeated request continues where the last one stopped.
//! [`AdminRetries`] decides what the caller learns if it ends halfway.

mod address;
mod broadcast;
pub(crate) mod catch_up;
mod departure;
mod errand;
mod joining;
mod leaving;
mod local;
pub(crate) mod operation;
pub(crate) mod runtime;
mod search;
pub(super) mod serving;
mod survey;

use std::collections::{BTreeSet, VecDeque};
use std::task::{Poll, ready};

use bytes::Bytes;
use raft_disk::GroupId;
use raft_proto::{ConfChangeKind, NodeId};

use self::catch_up::CatchUp;
use self::departure::{Departure, Listing};
use self::errand::Errand;
use self::joining::Joining;
use self::operation::{Operation, Question};
use self::search::Search;
use self::survey::Survey;
use super::calls::context::{Context, Next, OpenRequest, Scope};
use crate::parts::membership::steps::Member;
use crate::request::admin::AdminError;
use crate::request::admin_retries::AdminRetries;
use crate::request::class::Class;
use crate::write::WriteError;

/// Receives the progress of a task, and the encoded reply to its operation.
pub trait Caller: Send {
    fn finish(self: Box<Self>, result: Result<Bytes, AdminError>);

    fn report(&mut self, _: &CatchUp) {}

    /// Returns whether it has stopped waiting, which ends the task.
    fn is_gone(&self) -> bool {
        false
    }
}

impl<F: FnOnce(Result<Bytes, AdminError>) + Send> Caller for F {
    fn finish(self: Box<Self>, result: Result<Bytes, AdminError>) {
        self(result);
    }
}

pub(super) fn overloaded() -> AdminError {
    AdminError::NotDone(WriteError::Overloaded.to_string())
}

/// The step of a task that is in progress.
enum Stage {
    Start,
    /// Looks for the nodes of a removal.
    Searching(Box<Search>),
    /// Brings the voters up to date before a replacement.
    Listing(Listing, Member, NodeId),
    /// Checks all groups before the first step. A replacement continues by adding this member.
    Surveying(Box<Survey>, Option<Member>),
    /// Makes the replacing node a member of the first group.
    Adding(Errand),
    Departing(Departure),
    Joining(Box<Joining>),
    Finishing(Errand),
}

pub(super) struct Administering {
    operation: Operation,
    stage: Stage,
    /// The nodes that still have to leave the further groups, each with the one that replaces it.
    departures: VecDeque<(NodeId, Option<NodeId>)>,
    /// The groups that the survey has found without those nodes.
    unrelated: BTreeSet<u64>,
    retries: AdminRetries,
    caller: Option<Box<dyn Caller>>,
}

impl Administering {
    pub(super) fn new(operation: Operation, caller: Box<dyn Caller>) -> Administering {
        Administering {
            operation,
            stage: Stage::Start,
            departures: VecDeque::new(),
            unrelated: BTreeSet::new(),
            retries: AdminRetries::default(),
            caller: Some(caller),
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Poll<Result<Bytes, AdminError>> {
        loop {
            let report = &mut |now: &CatchUp| self.caller.iter_mut().for_each(|caller| caller.report(now));
            self.stage = match &mut self.stage {
                Stage::Start => self.start(cx, scope)?,
                Stage::Searching(search) => {
                    ready!(search.poll(cx, scope.group))?;
                    if self.departures.is_empty() {
                        self.next(cx, scope)
                    } else {
                        Stage::Surveying(self.survey(cx, scope), None)
                    }
                }
                Stage::Listing(listing, member, old) => {
                    ready!(listing.poll(cx))?;
                    let voters = cx.driver(scope.group)?.raft().inspect().conf_state().voters;
                    if voters.contains(old) {
                        self.departures.push_back((*old, Some(member.id)));
                        let added =
                            Member { votes: voters.contains(&member.id), replaces: None, ..member.clone() };
                        Stage::Surveying(self.survey(cx, scope), Some(added))
                    } else {
                        self.next(cx, scope)
                    }
                }
                Stage::Surveying(survey, added) => {
                    self.unrelated = ready!(survey.poll(cx))?;
                    match added.take().map(Operation::SetMember) {
                        Some(add) => Stage::Adding(Errand::new(cx, scope, add, true)),
                        None => self.next(cx, scope),
                    }
                }
                Stage::Adding(errand) => {
                    ready!(errand.poll(cx))?;
                    self.next(cx, scope)
                }
                Stage::Departing(departure) => {
                    ready!(departure.poll(cx, report))?;
                    self.next(cx, scope)
                }
                Stage::Joining(joining) => return joining.poll(cx, scope, report),
                Stage::Finishing(errand) => return errand.poll(cx),
            };
        }
    }

    fn start(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Result<Stage, AdminError> {
        let runs_others = cx.groups.all.len() > 1;
        let driver = cx.driver(scope.group)?;
        let has_others =
            scope.group == GroupId::FIRST && (runs_others || driver.groups().iter().next().is_some());
        // The first group refuses the requests that this skips.
        let is_allowed = scope.forwards || driver.view().leader == Some(cx.own.id);
        match &self.operation {
            _ if !is_allowed => {}
            Operation::SetMember(member @ Member { replaces: Some(old), votes: true, id, .. })
                if has_others && old != id =>
            {
                return Ok(Stage::Listing(Listing::new(cx, scope.deadline), member.clone(), *old));
            }
            Operation::Change { changes, force, .. } => {
                let removals = changes.iter().filter(|change| change.kind == ConfChangeKind::Remove);
                let nodes: Vec<NodeId> = removals.filter_map(|change| change.node).collect();
                let covers_others = has_others && !force;
                self.departures.extend(nodes.iter().filter(|_| covers_others).map(|node| (*node, None)));
                return Ok(Stage::Searching(Box::new(Search::new(cx, scope, nodes, covers_others))));
            }
            _ => {}
        }
        Ok(self.next(cx, scope))
    }

    fn survey(&self, cx: &Context<'_>, scope: &Scope) -> Box<Survey> {
        let change = match &self.operation {
            Operation::Change { changes, .. } => Some(changes.clone()),
            _ => None,
        };
        let old = self.departures.iter().map(|(old, _)| *old).collect();
        Box::new(Survey::new(cx, Question { old, change, groups: BTreeSet::new() }, scope.deadline))
    }

    fn next(&mut self, cx: &Context<'_>, scope: &Scope) -> Stage {
        if let Some((old, new)) = self.departures.pop_front() {
            self.retries.on_step();
            return Stage::Departing(Departure::new(cx, old, new, self.unrelated.clone(), scope.deadline));
        }
        // A service decides by itself whether to repeat its call.
        let persists = !matches!(self.operation, Operation::Service(_));
        let errand = Errand::new(cx, scope, self.operation.clone(), persists);
        match &self.operation {
            Operation::SetMember(member) if scope.deadline.is_none() => {
                Stage::Joining(Box::new(Joining::new(cx, member.id, errand)))
            }
            _ => Stage::Finishing(errand),
        }
    }

    fn finish(&mut self, result: Result<Bytes, AdminError>) {
        if let Some(caller) = self.caller.take() {
            caller.finish(result.map_err(|error| self.retries.give_up(error)));
        }
    }
}

impl OpenRequest for Administering {
    fn advance(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Next {
        if self.caller.as_ref().is_some_and(|caller| !caller.is_gone()) {
            let Poll::Ready(result) = self.poll(cx, scope) else { return Next::Wait };
            self.finish(result);
        }
        Next::End
    }

    fn refuse(&mut self) {
        self.finish(Err(overloaded()));
    }

    fn class(&self) -> Class {
        Class::Administration
    }
}

impl Drop for Administering {
    fn drop(&mut self) {
        self.finish(Err(match self.stage {
            Stage::Start | Stage::Searching(_) => AdminError::NotLeader,
            _ => AdminError::Unknown("the server stopped"),
        }));
    }
}
