//! One group of a node.

use std::time::Duration;

use raft_core::{RoleKind, Standing};
use raft_disk::GroupId;
use raft_proto::{ConfState, Index, NodeId};

use crate::applier::{AnyMachine, Task};
use crate::driver::{Driver, Pipeline, View};
use crate::neighbours::Change;
use crate::node::admission::{Admission, Amount, NodeLimits, amount, refuse};
use crate::request::attempt::Attempt;
use crate::request::condition::{Condition, DataState, Holdings};
use crate::request::read::Read;
use crate::write::WriteError;

/// The state of a group that changes rarely.
#[derive(Clone, Debug)]
pub struct Summary {
    pub view: View,
    pub members: ConfState,
    /// Whether this node leads, and has applied all entries of earlier terms.
    pub is_established: bool,
    /// Whether the members are known, and this node isn't one of them.
    pub is_removed: bool,
    pub data: DataState,
}

impl Summary {
    #[inline]
    pub fn condition(&self) -> Condition {
        self.condition_with(self.view)
    }

    #[inline]
    fn condition_with(&self, View { leader, role, .. }: View) -> Condition {
        Condition { leader, leads: role == RoleKind::Leader, is_removed: self.is_removed, data: self.data }
    }
}

/// The parts of a group that other threads use.
pub struct GroupHandle {
    pub id: GroupId,
    pub summary: Summary,
    pub machine: AnyMachine,
}

pub struct Group {
    pub(crate) id: GroupId,
    pub(crate) driver: Driver,
    pub(crate) machine: AnyMachine,
    pub(crate) summary: Summary,
    /// The request for the first group, if this one awaits its bootstrap.
    pub(crate) bootstrap: Option<Vec<NodeId>>,
    /// The index of a received snapshot that the state machine hasn't installed yet.
    pub(crate) installing: Option<Index>,
    pub(crate) admission: Admission,
    /// The applied index before the outstanding job. Admission counts a job's whole time, until its result.
    pub(crate) applying_after: Option<Index>,
    /// The reads of this turn.
    reads: Vec<Read>,
    /// Whether the next turn looks at the group.
    pub(crate) is_due: bool,
}

impl Group {
    pub(crate) fn new(
        id: GroupId,
        driver: Driver,
        machine: AnyMachine,
        bootstrap: Option<Vec<NodeId>>,
    ) -> Box<Group> {
        let (view, members) = (driver.view(), ConfState::default());
        let data = DataState::new(holdings(&driver));
        Box::new(Group {
            id,
            driver,
            machine,
            summary: Summary { view, members, is_established: false, is_removed: false, data },
            bootstrap,
            installing: None,
            admission: Admission::new(id),
            applying_after: None,
            reads: Vec::new(),
            is_due: false,
        })
    }

    pub fn handle(&self) -> GroupHandle {
        GroupHandle { id: self.id, summary: self.summary.clone(), machine: self.machine.clone() }
    }

    /// Returns the state that decides about a request. The summary's view is that of the last turn.
    pub(crate) fn condition(&self) -> Condition {
        self.summary.condition_with(self.driver.view())
    }

    /// Takes a write, which waits for its admission.
    pub(crate) fn write(&mut self, attempt: Attempt, now: Duration) {
        match (!attempt.forwards).then(|| self.driver.pipeline().refusal(&attempt)).flatten() {
            Some(error) => refuse(attempt, error),
            None => self.admission.push(attempt, now),
        }
    }

    /// Takes a read, which waits for the others of the same turn.
    pub(crate) fn read(&mut self, read: Read) {
        self.reads.push(read);
    }

    /// Returns the driver, once it has caught up with the applier.
    pub(crate) fn current(&mut self) -> &mut Driver {
        // The next turn reports a failure.
        let _ = self.driver.take_reports();
        &mut self.driver
    }

    /// Returns the index up to which the state machine includes the log. The driver may learn it later.
    pub(crate) fn applied(&self) -> Index {
        self.machine.mailbox.reports(|reports| reports.applied)
    }

    pub(crate) fn on_neighbour(&mut self, change: Change) {
        match change {
            Change::Connected(peer, directory, commands) => {
                self.driver.knows_commands(peer, commands);
                self.driver.on_connected(peer, directory);
            }
            Change::Disconnected(peer) => self.driver.on_disconnected(peer),
            Change::Restarted(peer) => self.driver.on_restarted(peer),
        }
    }

    /// Passes on the writes that are admitted, and the reads in one batch.
    pub(crate) fn pass_on(&mut self, limits: &mut NodeLimits, now: Duration) {
        if !self.admission.is_idle() {
            self.admit(limits, now);
        }
        if !self.reads.is_empty() {
            self.driver.read(std::mem::take(&mut self.reads));
        }
    }

    fn admit(&mut self, limits: &mut NodeLimits, now: Duration) {
        // Takes the applier's reports, so that the writes which it has finished make room now.
        self.current();
        let mut pipeline = self.pipeline();
        self.admission.observe(&pipeline, limits, now);
        if self.admission.is_checking()
            && let Some(results) = self.machine.mailbox.reports(|reports| reports.own_checked.take())
        {
            self.admission.on_checked(results, limits, now);
        }
        // Earlier writes go first, because nothing is admitted while any of them is still pending.
        let has_submitted = self.submit(&mut pipeline, limits, now);
        let was_checking = self.admission.awaits_quick_check(now);
        if let Some(commands) = self.admission.admit(&pipeline, limits, now) {
            self.machine.mailbox.push(Task::CheckOwn(commands));
        }
        // A turn has at most one flight.
        if !has_submitted {
            self.submit(&mut pipeline, limits, now);
        }
        if self.admission.take_read(now) {
            self.driver.ask_for_echo(now);
        }
        // A queue behind a quick check is no congestion. Callers would stop checking their own writes, and so
        // cause further checks here.
        if !was_checking {
            self.machine.facts.set_congested(self.admission.queued() > 0);
        }
    }

    /// Submits the next flight without the writes whose callers have left, and updates the `pipeline`.
    /// Returns whether there was a flight.
    fn submit(&mut self, pipeline: &mut Pipeline, limits: &mut NodeLimits, now: Duration) -> bool {
        let Some(mut rest) = self.admission.take_flight().map(Vec::into_iter) else { return false };
        while let Some(forwards) = rest.as_slice().first().map(|first| first.forwards) {
            let count = rest.as_slice().iter().take_while(|it| it.forwards == forwards).count();
            let (mut writes, mut sum, mut deadline) =
                (Vec::with_capacity(count), Amount::ZERO, Duration::MAX);
            for attempt in rest.by_ref().take(count) {
                if pipeline.is_deposed_for(&attempt) {
                    refuse(attempt, WriteError::Deposed);
                } else if attempt.claim.take() {
                    (sum, deadline) = (sum + amount(&attempt), deadline.min(attempt.deadline));
                    writes.push(attempt.write);
                }
            }
            self.driver.submit_any(writes, forwards);
            let before = std::mem::replace(pipeline, self.pipeline());
            self.admission.on_submitted(sum, deadline, [&before, pipeline], limits, now);
        }
        true
    }

    fn pipeline(&self) -> Pipeline {
        let mut pipeline = self.driver.pipeline();
        pipeline.applied = self.applying_after.unwrap_or(pipeline.applied);
        pipeline
    }

    /// Returns the index that the applier must reach before there is something to do. The last admission has
    /// seen this `applied` index.
    pub(crate) fn awaited(&self, applied: Index, limits: &NodeLimits) -> Option<Index> {
        if self.admission.awaits_machine(limits) { Some(applied.next()) } else { self.driver.awaited() }
    }

    /// Updates the summary, except for the members. Returns whether it has changed.
    pub(crate) fn summarise(&mut self) -> bool {
        let Summary { view, is_established, data, .. } = &mut self.summary;
        let before = (*view, *is_established, *data);
        *view = self.driver.view();
        *is_established = self.driver.raft().inspect().has_applied_in_term();
        if !data.is_settled() {
            data.observe(holdings(&self.driver));
        }
        before != (*view, *is_established, *data)
    }
}

fn holdings(driver: &Driver) -> Holdings {
    let raft = driver.raft();
    Holdings {
        has_full_standing: raft.inspect().basic_status().standing == Standing::Full,
        knows_voters: !raft.membership().voters().incoming.voters().is_empty(),
        commit: raft.commit_index(),
        applied: driver.applied(),
    }
}
