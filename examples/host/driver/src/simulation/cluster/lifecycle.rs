//! Starts, crashes, stops and repairs nodes.

use std::fmt::Debug;
use std::time::Duration;

use raft_proto::{ConfState, Index, NodeId};

use super::{Cluster, about};
use crate::applier::OpenError;
use crate::disk::fs::system::simulated::{self, Fault, with_fault};
use crate::disk::identity::new_uid;
use crate::disk::{Disk, DiskError, Identity};
use crate::driver::{Consent, Driver};
use crate::fatal::Fatal;
use crate::machine::Machine;
use crate::repair::{Manifest, Repair};
use crate::simulation::connections::{Connections, identity};
use crate::simulation::files::unusable;
use crate::simulation::install_gate::InstallGate;
use crate::simulation::log::Log;
use crate::simulation::node::{Process, State, Waiting};
use crate::simulation::outcome::{Check, Mark};
use crate::simulation::place::Place;
use crate::simulation::replica::Replica;
use crate::simulation::settings::{Remedy, TICK};
use crate::simulation::subject::Comparable;

const STATE_SURVIVES: &str = "A `StateMachine` must start with the state before the first command, because \
                              the node applies its log again. To keep the state in files, implement \
                              `DurableMachine`";

const RECORDS_DIFFER: &str = "A `DurableMachine` must store each batch and its records in one transaction, \
                              and must keep both once `sync` has returned";

/// The reason why a node doesn't start, in words that continue a sentence about it.
enum NotStarted {
    Damage(String),
    Diverged,
    Failure(String),
}

impl From<String> for NotStarted {
    fn from(reason: String) -> NotStarted {
        NotStarted::Failure(reason)
    }
}

impl From<DiskError> for NotStarted {
    fn from(error: DiskError) -> NotStarted {
        match error {
            DiskError::Diverged { .. } => NotStarted::Diverged,
            DiskError::Unreadable { why, .. } => {
                format!("can't restore its snapshot when it starts: {why}").into()
            }
            _ if error.is_damage() => NotStarted::Damage(format!("can't use its files: {error}")),
            _ => format!("stops: {error}").into(),
        }
    }
}

impl<M: Machine<Output: Debug>, V: Comparable> Cluster<'_, M, V> {
    /// Starts a node if it is down, as `Settings::start` does.
    pub(in crate::simulation) fn start(&mut self, id: NodeId) -> Check {
        if !matches!(self.node(id).state, State::Down) {
            return Ok(());
        }
        self.note(format_args!("node {id} starts"));
        let may_repair = self.node(id).is_damaged && self.settings.has(Remedy::Repair);
        self.node_mut(id).state = match (self.open(id), self.node(id).is_quarantined) {
            (Err(NotStarted::Diverged), _) => return Ok(()),
            (_, true) => return Err(format!("node {id} doesn't refuse to start, although it has diverged")),
            (Ok(process), _) => State::Running(Box::new(process)),
            (Err(NotStarted::Damage(why)), _) if may_repair => {
                self.note(format_args!("node {id} {why}"));
                let waiting = self.begin_repair(id).map_err(|error| format!("node {id} stops: {error}"))?;
                State::Waiting(Box::new(waiting))
            }
            (Err(NotStarted::Damage(why) | NotStarted::Failure(why)), _) => {
                return Err(format!("node {id} {why}"));
            }
        };
        self.hardware.tick(id, self.rng.u64(0..TICK));
        self.with_all(id, |_| ())
    }

    fn open(&mut self, id: NodeId) -> Result<Process<M>, NotStarted> {
        let (node, heals) = (self.node(id), self.settings.has(Remedy::Healing));
        let (marks, commands) = (node.files.marks(), node.commands);
        let voters = ConfState::of_voters(self.settings.voters().into_iter().filter(|_| node.bootstraps));
        let (owner, options) = (Identity { node: id, cluster: String::new() }, self.settings.disk(&voters));
        let open = if heals { Disk::open_healing } else { Disk::open };
        let disk = open(node.files.data(), &owner, options)?;
        if let Some(why) = marks.damage().or(marks.is_restored().then(|| "they are a copy".to_owned())) {
            return Err(NotStarted::Damage(format!("can't use its files: {why}")));
        }
        if self.settings.has(Remedy::Repair) {
            disk.verify_snapshots()?;
        }
        let (manifest, mut replicas) = (marks.manifest(), Vec::new());
        let voters = if node.is_wiped { vec![id] } else { voters.voters };
        // Without bad machines, the nodes use protocol 0.
        let consent = if self.settings.setup.bad_machines { Consent::Required } else { Consent::Assumed };
        for at in self.settings.places(id) {
            replicas.push(self.open_replica(at, &disk)?);
            if at.group > 0 && !voters.is_empty() && replicas[at.group].driver.await_bootstrap() {
                replicas[0].driver.request_bootstrap(at.group_id(), voters.clone(), consent);
            }
        }
        disk.reader.groups().into_iter().for_each(|group| replicas[0].driver.on_group_begun(group));
        let mut connections = Connections::new(identity(id, disk.uid(), commands));
        if self.node(id).program.is_earlier {
            connections.own.protocol = 0;
        }
        Ok(Process { replicas, log: Log::new(disk, heals), connections, manifest, ticks: 0 })
    }

    fn open_replica(&mut self, at: Place, disk: &Disk) -> Result<Replica<M>, NotStarted> {
        let log = disk.reader.group(at.group_id(), &ConfState::default());
        self.node_mut(at.id).histories[at.group].on_start(&log)?;
        let options = self.settings.options(at, disk.uid(), self.rng.u64(..));
        let (node, reference) = (self.node(at.id), &self.groups[at.group].reference);
        let machine = (self.subject.open)(&node.files.machine(at.group).map_err(unusable)?)
            .map_err(|error| format!("can't open its state machine: {error}"))?;
        if !M::IS_ON_DISK {
            let again = |problem| format!("starts and {problem}. {STATE_SURVIVES}");
            reference.compare(&machine, Index::ZERO).map_err(again)?;
        }
        let commit = log.initial_state().0.commit;
        let opened = Driver::open(options, log, &disk.snapshots.group(at.group_id()), machine);
        let (mut driver, applier) = opened.map_err(|error| match error {
            OpenError::Disk(error) => error.into(),
            OpenError::Files(why) => {
                NotStarted::Damage(format!("can't start again. {RECORDS_DIFFER}. The node says: {why}"))
            }
            OpenError::Core(_) | OpenError::Outdated(_) | OpenError::Snapshot(_) | OpenError::Occupied(_) => {
                format!("stops: {error}").into()
            }
        })?;
        reference.compare(&applier.machine.read(), applier.applied()).map_err(|problem| {
            let advice =
                if M::IS_ON_DISK { RECORDS_DIFFER } else { "Its snapshot must hold the whole state" };
            format!("starts and {problem}. {advice}")
        })?;
        driver.knows_commands(at.id, node.commands);
        driver.replace_lost_leaders();
        if node.program.detects_divergence {
            driver.detect_divergence();
        }
        if let Some(policy) = node.program.policy {
            driver.set_leader_policy(policy, Duration::from_micros(self.settings.tick));
        }
        self.report.starts_ahead += u64::from(applier.applied() > commit);
        Ok(Replica { driver, applier, gate: InstallGate::default() })
    }

    /// Carries out the first group's decisions about the others.
    pub(super) fn bootstrap_groups(&mut self, first: Place) -> Check {
        let changes = self.replica_mut(first).and_then(|it| it.driver.group_changes());
        for (group, voters) in changes.unwrap_or_default().bootstraps {
            let at = Place::new(first.id, group);
            let Some(replica) = self.replica_mut(at) else { break };
            if replica.driver.bootstrap(voters).map_err(|error| format!("{at} stops: {error}"))? {
                self.note(format_args!("{at} bootstraps"));
            }
            self.work(at)?;
        }
        Ok(())
    }

    /// Crashes a node. Unless it is damaged, its power may fail, too: `STORAGE.md` explains why the two
    /// together can lose a write unnoticed.
    pub(in crate::simulation) fn crash(&mut self, id: NodeId) -> Check {
        let state = std::mem::replace(&mut self.node_mut(id).state, State::Down);
        self.hardware.crash(id);
        let State::Running(process) = state else { return Ok(()) };
        self.note(format_args!("node {id} crashes"));
        self.report.crashes += 1;
        self.hardware.cancel_timers(|(at, _)| at.id == id);
        self.abandon_calls(id);
        let Process { replicas, log, .. } = *process;
        let (was_writing, mut rng) = (log.syncs(), self.rng.fork());
        log.crash([0, 0, 0, 1, 2, 3][rng.usize(..6)]);
        let node = self.node(id);
        let loss = if node.is_damaged { 0 } else { rng.u8(..=2) };
        let lost = simulated::settle(&node.files.data(), || rng.u8(..2) < loss).map_err(unusable)?;
        if rng.bool() {
            node.files.kill(replicas).map_err(unusable)?;
        }
        if was_writing && lost > 0 {
            self.mark(Mark::TornWrite, format_args!("node {id} loses {lost} unsynced sectors"));
        }
        Ok(())
    }

    pub(in crate::simulation) fn restart(&mut self, id: NodeId) -> Check {
        self.crash(id).and_then(|()| self.start(id))
    }

    /// Restarts a node with the latest version of commands, unless it has that.
    pub(in crate::simulation) fn upgrade(&mut self, id: NodeId) -> Check {
        if std::mem::replace(&mut self.node_mut(id).commands, M::KNOWN_COMMANDS) == M::KNOWN_COMMANDS {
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
    pub(super) fn stop(&mut self, at: Place, fatal: &Fatal) -> Check {
        let (node, reason) = (self.node(at.id), fatal.to_string());
        let Some(process) = node.process() else { return Ok(()) };
        let marked = match fatal {
            Fatal::Outdated { .. } if node.is_rolled_back => {
                self.mark(Mark::RefusedRollback, format_args!("{at} stops: {reason}"));
                return self.crash(at.id);
            }
            Fatal::Damaged { .. } if node.is_damaged => node.files.marks().damaged(&reason),
            _ if fatal.is_divergence() && self.may_diverge() => {
                process.log.disk.snapshots.quarantine().impose(&reason)
            }
            _ => return Err(format!("{at} stops: {reason}")),
        };
        marked.map_err(|error| error.to_string()).map_err(about(at))?;
        match fatal {
            Fatal::Diverged { .. } => self.report.add(Mark::OtherLogFound),
            Fatal::DigestMismatch { .. } => self.report.add(Mark::OtherStateFound),
            _ => {}
        }
        self.note(format_args!("{at} stops: {reason}"));
        self.node_mut(at.id).is_quarantined = fatal.is_divergence();
        self.restart(at.id)
    }

    fn begin_repair(&self, id: NodeId) -> Result<Waiting, DiskError> {
        let marks = self.node(id).files.marks();
        let (unusable, manifest) = (marks.lock()?, marks.manifest());
        let mut own = identity(id, unusable.uid().unwrap_or_else(new_uid), self.node(id).commands);
        own.cluster_uid = manifest.cluster();
        let repair = Repair::new(id, unusable.uid(), manifest, marks.set_aside().count, new_uid().0);
        Ok(Waiting { repair, unusable, own })
    }

    /// Handles a tick of a node that waits for its repair.
    pub(super) fn await_majority(&mut self, id: NodeId) -> Check {
        let marks = self.node(id).files.marks();
        let State::Waiting(waiting) = &mut self.node_mut(id).state else { return Ok(()) };
        if waiting.unusable.is_interrupted() {
            return self.set_aside(id, &marks.manifest());
        }
        if waiting.repair.tick() {
            return self.settings.peers(id).try_for_each(|peer| self.disconnect(peer, id));
        }
        waiting.repair.verdict().map_or(Ok(()), |manifest| self.set_aside(id, &manifest))
    }

    /// Sets the files of a waiting node aside, or crashes in the middle of that. Then starts the node.
    fn set_aside(&mut self, id: NodeId, manifest: &Manifest) -> Check {
        let fault = (self.rng.u8(..3) == 0).then(|| Fault::EndsAtSync(self.rng.u8(..10)));
        let node = self.node_mut(id);
        let State::Waiting(waiting) = std::mem::replace(&mut node.state, State::Down) else { return Ok(()) };
        match with_fault(fault, || waiting.unusable.set_aside(manifest, &[node.files.machines()])) {
            Ok(_) => self.mark(Mark::Repaired, format_args!("node {id} sets its files aside")),
            Err(_) if fault.is_some() => self.note(format_args!("node {id} crashes during its repair")),
            Err(error) => return Err(format!("node {id} can't set its files aside: {error}")),
        }
        self.restart(id)
    }
}
