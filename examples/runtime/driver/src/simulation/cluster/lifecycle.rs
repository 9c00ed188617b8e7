//! Starts, crashes, stops and repairs nodes.

use std::time::Duration;

use raft_disk::DiskError;
use raft_disk::internal::simulated::{self, Fault, with_fault};
use raft_proto::{Index, NodeId};
use raft_sim::random::AnyIndex;

use super::{Cluster, Timer, about};
use crate::fatal::Fatal;
use crate::machine::Untyped;
use crate::node::{MachineSource, Node, NodeSettings, StartError};
use crate::simulation::files::unusable;
use crate::simulation::node::Process;
use crate::simulation::outcome::{Check, Mark};
use crate::simulation::place::Place;
use crate::simulation::reference::wrong_state;
use crate::simulation::settings::{Remedy, TICK};

const STATE_SURVIVES: &str = "A `StateMachine` must start with the state before the first command, because \
                              the node applies its log again. To keep the state in files, implement \
                              `DurableMachine`";

const RECORDS_DIFFER: &str = "A `DurableMachine` must store each batch and its records in one transaction, \
                              and must keep both once `sync` has returned";

/// Explains why a node doesn't start, with advice if its state machine is at fault.
fn explain(id: NodeId, error: &StartError) -> String {
    match error {
        StartError::Disk(DiskError::Unreadable { why, .. }) => {
            format!("node {id} can't restore its snapshot when it starts: {why}")
        }
        StartError::Machine(why) => {
            format!("node {id} can't start again. {RECORDS_DIFFER}. The node says: {why}")
        }
        _ if error.is_damage() => format!("node {id} can't use its files: {error}"),
        _ => format!("node {id} stops: {error}"),
    }
}

impl Cluster<'_> {
    fn settings_of(&self, id: NodeId, members: &[NodeId]) -> NodeSettings {
        let node = self.node(id);
        let mut program = node.program;
        program.commits_on_followers |= self.settings.draw_commit_on_followers(id, self.now());
        self.settings.of_node(id, node.files.data(), members, program, node.commands)
    }

    /// Bootstraps a node that is down.
    pub(in crate::simulation) fn bootstrap(&mut self, id: NodeId, voters: &[NodeId]) -> Check {
        self.note(format_args!("node {id} is bootstrapped with {} voters", voters.len()));
        self.settings_of(id, voters).bootstrap().map_err(|error| explain(id, &error))
    }

    /// Starts a node if it is down.
    pub(in crate::simulation) fn start(&mut self, id: NodeId) -> Check {
        if self.node(id).process.is_some() {
            return Ok(());
        }
        self.start_after(id, None)
    }

    /// Starts a node, or restarts its `previous` self in the same process.
    fn start_after(&mut self, id: NodeId, previous: Option<Node<Untyped>>) -> Check {
        self.note(format_args!("node {id} starts"));
        let now = self.clock() - Duration::from_micros(self.rng.u64(..self.settings.tick));
        let (old, machine) = (self.node(id), self.open_machine(Place { id, group: 0 })?);
        let started = match previous {
            Some(previous) => previous.restart(machine, now),
            None => Node::start(self.settings_of(id, &old.members), machine, now),
        };
        let mut node = match started {
            Err(StartError::Disk(DiskError::Diverged { .. })) => return Ok(()),
            _ if old.is_quarantined => {
                return Err(format!("node {id} doesn't refuse to start, although it has diverged"));
            }
            started => started.map_err(|error| explain(id, &error))?,
        };
        // A repair may have moved the directory of a machine in memory.
        old.files.machine(0).map_err(unusable)?;
        let voters = if old.is_wiped { vec![id] } else { self.settings.voters() };
        let voters = voters.into_iter().filter(|_| old.bootstraps || old.is_wiped);
        for at in self.settings.places(id).skip(1) {
            match node.add_group(at.group_id(), voters.clone(), self.open_machine(at)?) {
                Ok(()) | Err(StartError::Deleted(_)) => {}
                Err(error) => return Err(explain(id, &error)),
            }
        }
        if let Some(waiting) = node.engine.waiting() {
            if !(old.is_damaged && self.settings.has(Remedy::Repair)) {
                return Err(explain(id, &waiting.cause));
            }
            self.note(format_args!("node {id} can't use its files: {}", waiting.cause));
        }
        self.node_mut(id).process = Some(Box::new(Process { node, alarm: 0, writing: None, fault: None }));
        self.settings.places(id).try_for_each(|at| self.check_start(at).map_err(about(at)))?;
        self.work(id)
    }

    fn open_machine(&self, at: Place) -> Check<MachineSource<'static, Untyped>> {
        let files = &self.node(at.id).files;
        let reference = &self.groups[at.group].reference;
        let opened = reference.model.open_replica(&files.machine(at.group).map_err(unusable)?);
        let (machine, difference) =
            opened.map_err(|error| format!("{at} can't open its state machine: {error}"))?;
        if let Some(difference) = difference {
            return Err(format!(
                "{at} starts and {}. {STATE_SURVIVES}",
                wrong_state(difference, Index::ZERO)
            ));
        }
        let mut source = MachineSource::untyped(machine);
        source.any.files = Some(vec![files.machines()]);
        Ok(source)
    }

    /// Checks the state with which a replica has started, and takes over its log.
    fn check_start(&mut self, at: Place) -> Check {
        let Some(replica) = self.replica(at) else { return Ok(()) };
        let (log, applied) =
            (replica.driver.raft().storage().log().clone(), replica.machine.applier.applied());
        self.groups[at.group].reference.compare(&replica.machine).map_err(|problem| {
            let advice = if self.subject.profile().is_on_disk {
                RECORDS_DIFFER
            } else {
                "Its snapshot must hold the whole state"
            };
            format!("starts and {problem}. {advice}")
        })?;
        self.report.starts_ahead += u64::from(applied > log.initial_state().0.commit);
        self.node_mut(at.id).histories[at.group].on_start(&log)
    }

    /// Takes a node's process away. Its peers notice that soon, unless the whole machine has failed.
    fn end_process(&mut self, id: NodeId) -> Option<Process> {
        let process = self.node_mut(id).process.take()?;
        self.hardware.crash(id);
        self.hardware.cancel_timers(|(of, _)| *of == id);
        if self.rng.u8(..4) > 0 {
            for peer in self.settings.peers(id) {
                self.hardware.set_timer(self.rng.u64(..2 * TICK), (peer, Timer::Closed(id)));
            }
        }
        Some(*process)
    }

    /// Crashes a node. Unless it is damaged, its power may fail, too: `STORAGE.md` explains why the two
    /// together can lose a write unnoticed.
    pub(in crate::simulation) fn crash(&mut self, id: NodeId) -> Check {
        let running = self.end_process(id).filter(|process| process.node.engine.waiting().is_none());
        let Some(Process { node: ended, writing, fault, .. }) = running else { return Ok(()) };
        self.note(format_args!("node {id} crashes"));
        self.report.crashes += 1;
        self.abandon_calls(id);
        let (was_writing, mut rng) = (writing.as_ref().is_some_and(|it| it.syncs), self.rng.fork());
        let node = self.node(id);
        // The process ends during one of the syncs of the write in flight, or after them.
        let end = Fault::EndsAtSync([0, 0, 0, 1, 2, 3][rng.index(..6)]);
        let fault = fault.filter(|fault| *fault == Fault::Full).unwrap_or(end);
        with_fault(Some(fault), || writing.filter(|_| !node.is_disk_hung).map(|it| drop(it.job.run())));
        let kills = rng.bool();
        with_fault(Some(Fault::Ended), move || kills.then(|| node.files.kill(ended)))
            .transpose()
            .map_err(unusable)?;
        let loss = if node.is_damaged { 0 } else { rng.u8(..=2) };
        let lost = simulated::settle(&node.files.data(), || rng.u8(..2) < loss).map_err(unusable)?;
        if was_writing && lost > 0 {
            self.mark(Mark::TornWrite, format_args!("node {id} loses {lost} unsynced sectors"));
        }
        Ok(())
    }

    /// Stops a node in an orderly way, unless its disk has a fault. That must end all of its calls.
    pub(in crate::simulation) fn shut_down(&mut self, id: NodeId) -> Check {
        let node = self.node(id);
        if node.is_damaged
            || node.is_disk_hung
            || self.may_diverge()
            || node.running().is_none_or(|it| it.fault.is_some())
        {
            return self.crash(id);
        }
        let applied = |at| Some((at, self.replica(at)?.machine.applier.applied()));
        let replicas: Vec<_> = self.settings.places(id).filter_map(applied).collect();
        self.note(format_args!("node {id} is stopped"));
        if let Some(Err(failure)) = self.end_process(id).map(|process| process.node.stop()) {
            return Err(format!("node {id} can't stop: {failure}"));
        }
        for (at, applied) in replicas {
            self.collect_at(at, applied)?;
            if let Some(call) = self.groups[at.group].clients.waiting_on(at) {
                return Err(format!("{call} on {at} doesn't end with its node"));
            }
        }
        simulated::settle(&self.node(id).files.data(), || false).map(drop).map_err(unusable)
    }

    pub(in crate::simulation) fn restart(&mut self, id: NodeId) -> Check {
        self.crash(id).and_then(|()| self.start(id))
    }

    /// Restarts a node with the latest version of commands, unless it has that.
    pub(in crate::simulation) fn upgrade(&mut self, id: NodeId) -> Check {
        let latest = self.subject.profile().commands;
        if std::mem::replace(&mut self.node_mut(id).commands, latest) == latest {
            return Ok(());
        }
        self.note(format_args!("node {id} is upgraded"));
        self.restart(id)
    }

    /// Makes the clients of a node stop waiting.
    pub(in crate::simulation) fn abandon_calls(&mut self, id: NodeId) {
        self.settings.places(id).for_each(|at| self.groups[at.group].clients.abandon(at));
    }

    /// Handles that a node stops by itself. That is a failure unless a fault explains it.
    pub(super) fn stop(&mut self, id: NodeId, failure: &Fatal) -> Check {
        let (node, may_diverge) = (self.node(id), self.may_diverge());
        match failure {
            Fatal::Outdated { .. } if node.is_rolled_back => {
                self.mark(Mark::RefusedRollback, format_args!("node {id} stops: {failure}"));
                return self.crash(id);
            }
            Fatal::MemberHasCluster { .. } => {
                self.mark(Mark::RefusedRecovery, format_args!("node {id} stops: {failure}"));
                return self.crash(id);
            }
            // After undeclared copies, the cluster may have retired any directory.
            _ if node.files.marks().damage().is_some() && (node.is_damaged || may_diverge) => {
                self.node_mut(id).is_damaged = true;
            }
            Fatal::Diverged { .. } if may_diverge => self.report.add(Mark::OtherLogFound),
            Fatal::DigestMismatch { .. } if may_diverge => self.report.add(Mark::OtherStateFound),
            _ if failure.is_divergence() && may_diverge => {}
            Fatal::Damaged { .. } if self.subject.profile().is_on_disk => {
                return Err(format!("node {id} stops: {failure}. {RECORDS_DIFFER}"));
            }
            _ => return Err(format!("node {id} stops: {failure}")),
        }
        self.note(format_args!("node {id} stops: {failure}"));
        self.node_mut(id).is_quarantined = failure.is_divergence();
        self.restart(id)
    }

    /// Restarts a node after a round of its repair. It may crash while it sets its files aside.
    pub(super) fn end_round(&mut self, id: NodeId) -> Check {
        let fault = (self.rng.u8(..3) == 0).then(|| Fault::EndsAtSync(self.rng.u8(..10)));
        let Some(process) = self.end_process(id) else { return Ok(()) };
        // A machine on disk can be opened only after its files are set aside, and not within `restart`.
        let sets_aside = process.node.engine.waiting().is_some_and(|waiting| waiting.sets_files_aside());
        if fault.is_none() && !(sets_aside && self.subject.profile().is_on_disk) {
            if sets_aside {
                self.mark(Mark::Repaired, format_args!("node {id} sets its files aside"));
            }
            return self.start_after(id, Some(process.node));
        }
        match with_fault(fault, || process.node.engine.close()) {
            Ok(start) if start.is_repaired => {
                self.mark(Mark::Repaired, format_args!("node {id} sets its files aside"))
            }
            Ok(_) => {}
            Err(_) if fault.is_some() => self.note(format_args!("node {id} crashes during its repair")),
            Err(error) => return Err(format!("node {id} can't set its files aside: {error}")),
        }
        self.start(id)
    }
}
