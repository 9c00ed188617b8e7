//! Runs the jobs of the nodes, each after a simulated delay, and checks their results.

use std::time::Duration;

use raft_disk::internal::simulated::{Fault, with_fault};
use raft_proto::{AppendEntriesReply, Body, NodeId};

use super::{Cluster, Timer, about, slot};
use crate::node::files::log_queue::LogWritten;
use crate::node::job::JobOutcome;
use crate::node::{Input, Job, JobKind};
use crate::simulation::node::LogJob;
use crate::simulation::outcome::{Check, Mark};
use crate::simulation::place::Place;
use crate::simulation::settings::{QUICK, TICK};

/// The longest time until a snapshot is written. Further commands are applied meanwhile.
const SNAPSHOT_TIME: u64 = 200_000;

impl Cluster<'_> {
    /// Fills a node's disk. Its writes succeed as long as it `has_reserve`.
    pub(in crate::simulation) fn fill_disk(&mut self, id: NodeId, has_reserve: bool) -> Check {
        let Some(process) = self.process(id) else { return Ok(()) };
        process.fault = Some(if has_reserve { Fault::NearlyFull } else { Fault::Full });
        process.node.engine.log_queue().inspect(|queue| queue.lose_reserve());
        self.note(format_args!("the disk of node {id} is full"));
        self.work(id)
    }

    pub(super) fn schedule(&mut self, id: NodeId, job: Job) {
        let node = &mut self.nodes[slot(id)];
        let longest = match job.kind() {
            JobKind::Log => {
                let Some(process) = &mut node.process else { return };
                let syncs = process.node.engine.log_queue().is_some_and(|queue| queue.begin());
                let duration = self.rng.u64(if syncs { node.sync_time.clone() } else { 0..QUICK });
                process.writing = Some(LogJob { job, syncs, duration });
                return self.hardware.write(id, duration);
            }
            JobKind::Apply => {
                let delay =
                    node.busy_until.saturating_sub(self.hardware.now()) + self.rng.u64(0..node.slowest_task);
                return self.hardware.set_timer(delay, (id, Timer::Job(job)));
            }
            JobKind::Snapshot => SNAPSHOT_TIME,
            JobKind::Transfer if self.subject.profile().is_on_disk => SNAPSHOT_TIME / 2,
            JobKind::Digest => TICK / 2,
            JobKind::Transfer | JobKind::Upkeep | JobKind::Cleanup => QUICK,
        };
        self.hardware.set_timer(self.rng.u64(0..longest), (id, Timer::Job(job)));
    }

    pub(super) fn finish_write(&mut self, id: NodeId) -> Check {
        if self.node(id).is_disk_hung {
            self.hardware.write(id, TICK);
            return Ok(());
        }
        let Some(process) = self.process(id) else { return Ok(()) };
        let Some(LogJob { job, duration, .. }) = process.writing.take() else { return Ok(()) };
        let (damage, mut done) = (process.damage(), with_fault(process.fault, || job.run()));
        let is_intact = process.damage().is_none();
        match damage {
            Some(damage) if !self.node(id).is_harmed => {
                return Err(format!("node {id} reports damage that it doesn't have: {damage}"));
            }
            Some(damage) if is_intact => {
                self.mark(Mark::Healed, format_args!("node {id} has healed {}", damage.file))
            }
            _ => {}
        }
        if let JobOutcome::Written(written) = &mut done.outcome {
            written.sync_time = written.sync_time.map(|_| Duration::from_micros(duration));
            self.check_written(id, written)?;
        }
        self.input(id, Input::Done(done))
    }

    /// Records a write, and checks that the node acknowledges only entries that it has stored.
    fn check_written(&mut self, id: NodeId, written: &LogWritten) -> Check {
        if written.is_stalled {
            self.report.add(Mark::NoSpace);
        }
        let histories = &mut self.node_mut(id).histories;
        let mut longest: Vec<usize> = histories.iter().map(|history| history.entries.len()).collect();
        for batch in &written.batches {
            let at = Place::new(id, batch.group);
            histories[at.group].on_written(batch).map_err(about(at))?;
            longest[at.group] = longest[at.group].max(histories[at.group].entries.len());
        }
        for (group, message) in written.messages.iter().filter(|_| !self.may_diverge()) {
            let at = Place::new(id, *group);
            if let Body::AppendEntriesReply(AppendEntriesReply::Accepted { index }) = message.body
                && index.get() > longest[at.group] as u64
            {
                return Err(format!("{at} acknowledges entry {index}, which it hasn't stored"));
            }
        }
        Ok(())
    }

    pub(super) fn run_job(&mut self, id: NodeId, job: Job) -> Check {
        let at = Place::new(id, job.group);
        if job.kind() == JobKind::Apply {
            return self.run_task(at, job);
        }
        let fault = self.process(id).and_then(|process| process.fault);
        let done = with_fault(fault, || job.run());
        match &done.outcome {
            JobOutcome::Digest(Ok(_)) => self.report.add(Mark::Digest),
            JobOutcome::Digest(Err(error)) => return Err(format!("{at} can't write a digest: {error}")),
            _ if fault.is_some() => {}
            JobOutcome::Snapshot(Err(failure)) => {
                return Err(format!("{at} can't write a snapshot: {}", failure.reason));
            }
            JobOutcome::ChunkRead { part: Err(error), .. } if self.subject.profile().is_on_disk => {
                return Err(format!("{at} can't write a snapshot: {error}"));
            }
            JobOutcome::ChunkStored(Err(error)) if !self.node(id).is_harmed => {
                return Err(format!("{at} can't receive a snapshot: {error}"));
            }
            JobOutcome::Manifest(Err(error), ..) => {
                return Err(format!("node {id} can't store its manifest: {error}"));
            }
            _ => {}
        }
        self.input(id, Input::Done(done))
    }

    /// Runs a task of a state machine, unless that stalls.
    fn run_task(&mut self, at: Place, job: Job) -> Check {
        if self.node(at.id).stalled_until > self.now() {
            self.hardware.set_timer(TICK, (at.id, Timer::Job(job)));
            return Ok(());
        }
        // The group was deleted.
        let Some(replica) = self.replica(at) else { return self.input(at.id, Input::Done(job.run())) };
        let (cost, before) = (self.node(at.id).command_cost, replica.machine.applier.applied());
        replica.machine.applier.set_simulated_cost(Some(Duration::from_micros(cost)));
        let applies = replica.machine.mailbox.applies_next();
        let (done, installed) = replica.run_task(job, &self.groups[at.group].reference).map_err(about(at))?;
        if applies && cost > 0 {
            let (after, reference) = (replica.machine.applier.applied(), &self.groups[at.group].reference);
            let commands =
                reference.commands_after(before).take_while(|it| it.position.index <= after).count();
            self.node_mut(at.id).busy_until = self.now() + cost * commands as u64;
        }
        if let Some(index) = installed {
            self.report.installed += 1;
            self.note(format_args!("{at} installs a snapshot of index {index}"));
        }
        self.input(at.id, Input::Done(done))
    }
}
