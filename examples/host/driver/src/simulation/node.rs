//! A simulated node: the real driver and the real applier, and what outlives them.

use std::collections::BTreeMap;
use std::fmt::Debug;

use raft_core::MemoryStorage;
use raft_proto::{Index, Message, NodeId};

use super::files::Files;
use super::install_gate::InstallGate;
use super::log::{Disk, Job, latest_snapshot, open_snapshot};
use super::outcome::Check;
use super::reference::Reference;
use super::subject::{Comparable, Subject};
use crate::applier::{Applier, OpenError};
use crate::driver::{Driver, DriverOptions, Offering};
use crate::machine::Machine;

const STATE_SURVIVES: &str = "A `StateMachine` must start with the state before the first command, because \
                              the node applies its log again. To keep the state in files, implement \
                              `DurableMachine`";

const RECORDS_DIFFER: &str = "A `DurableMachine` must store each batch and its records in one transaction, \
                              and must keep both once `sync` has returned";

/// The part of a node that a crash ends.
pub(super) struct Process<M: Machine> {
    pub(super) driver: Driver<M, Offering<MemoryStorage>>,
    pub(super) applier: Applier<M>,
    pub(super) gate: InstallGate,
    /// The incarnation of each peer at its last connection, and whether that connection still exists.
    pub(super) peers: BTreeMap<NodeId, (u64, bool)>,
}

/// A node that runs or is down. The errors of its methods continue a sentence about it.
pub(super) struct Node<M: Machine> {
    pub(super) id: NodeId,
    pub(super) process: Option<Process<M>>,
    /// The number of its starts.
    pub(super) incarnation: u64,
    pub(super) disk: Disk,
    /// The longest times that a disk write and a task of the applier take.
    pub(super) slowest_write: u64,
    pub(super) slowest_task: u64,
    /// The time until which the applier does nothing.
    pub(super) stalled_until: u64,
    /// The log while the node is down.
    log: MemoryStorage,
    files: Files,
}

impl<M: Machine<Output: Debug>> Node<M> {
    pub(super) fn new(id: NodeId, log: MemoryStorage, files: Files) -> Node<M> {
        let (disk, slowest_write, slowest_task) = (Disk::default(), 0, 0);
        Node {
            id,
            process: None,
            incarnation: 0,
            disk,
            slowest_write,
            slowest_task,
            stalled_until: 0,
            log,
            files,
        }
    }

    /// Opens the machine and starts the driver, as `Host::start` does. Returns whether the machine is ahead
    /// of the stored commit index.
    pub(super) fn start<V: Comparable>(
        &mut self,
        options: DriverOptions,
        subject: &Subject<'_, M, V>,
        reference: &Reference<'_, M, V>,
    ) -> Check<bool> {
        self.incarnation += 1;
        let machine = (subject.open)(self.files.path())
            .map_err(|error| format!("can't open its state machine: {error}"))?;
        if !M::IS_ON_DISK {
            let again = |problem| format!("starts and {problem}. {STATE_SURVIVES}");
            reference.compare(&machine, Index::ZERO).map_err(again)?;
        }
        let log = std::mem::take(&mut self.log);
        let (snapshot, commit) = (latest_snapshot(&log).as_ref().map(open_snapshot), log.hard_state().commit);
        let opened = Driver::open_storage(options, log, snapshot, machine);
        let (driver, applier) = opened.map_err(|error| match error {
            OpenError::Core(_) | OpenError::Disk(_) => format!("stops: {error}"),
            OpenError::Snapshot(error) => format!("can't restore its snapshot when it starts: {error}"),
            OpenError::Files(why) => format!("can't start again. {RECORDS_DIFFER}. The node says: {why}"),
        })?;
        reference.compare(&applier.machine.read(), applier.applied()).map_err(|problem| {
            let advice =
                if M::IS_ON_DISK { RECORDS_DIFFER } else { "Its snapshot must hold the whole state" };
            format!("starts and {problem}. {advice}")
        })?;
        let is_ahead = applier.applied() > commit;
        let process = self.process.insert(Process {
            driver,
            applier,
            gate: InstallGate::default(),
            peers: BTreeMap::new(),
        });
        process.driver.replace_lost_leaders();
        Ok(is_ahead)
    }

    /// Ends the process after the first few of its disk jobs. If it `is_killed`, the machine's destructors
    /// don't reach its files.
    pub(super) fn crash(&mut self, finished: usize, is_killed: bool) -> Check {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        self.log = std::mem::take(process.driver.storage_mut().log_mut());
        self.disk.crash(&mut self.log, finished).map_err(|error| format!("can't write its log: {error}"))?;
        if is_killed {
            self.files.kill(process).map_err(|error| format!("has files that can't be copied: {error}"))?;
        }
        Ok(())
    }

    /// Finishes the oldest disk job. Returns the messages that waited for it.
    pub(super) fn finish_job(&mut self) -> Check<Vec<Message>> {
        let (Some(Process { driver, applier, gate, .. }), Some(job)) =
            (&mut self.process, self.disk.jobs.pop_front())
        else {
            return Ok(Vec::new());
        };
        let performed = self.disk.perform(driver.storage_mut().log_mut(), &job);
        performed.map_err(|error| format!("can't write its log: {error}"))?;
        let Job::Write(write) = job else { return Ok(Vec::new()) };
        let received = write.batch.snapshot.as_ref().map(open_snapshot);
        let received = received.inspect(|_| gate.announce(&applier.mailbox));
        driver.written(write.number, received).map_err(|error| format!("stops: {error}"))?;
        Ok(write.messages)
    }
}

impl<M: Machine<Output: Debug>> Process<M> {
    /// Runs the applier's next task, and checks the state after it. Returns whether it installed a snapshot.
    pub(super) fn run_task<V: Comparable>(&mut self, reference: &Reference<'_, M, V>) -> Check<bool> {
        let restored = |applier: &Applier<M>| applier.mailbox.reports(|reports| reports.restored);
        let before = restored(&self.applier);
        self.gate.pass(&self.applier.mailbox.clone(), || _ = self.applier.run_next());
        if let Some(failure) = self.applier.mailbox.reports(|reports| reports.failure.clone()) {
            return Err(format!("stops: {failure}"));
        }
        let has_installed = restored(&self.applier) != before;
        let compared = reference.compare(&self.applier.machine.read(), self.applier.applied());
        compared.map(|()| has_installed).map_err(|problem| match has_installed {
            true => format!(
                "installs a snapshot and {problem}. A snapshot must hold the whole state, as it was when \
                 `snapshot` returned"
            ),
            false => format!(
                "{problem}. The effect of a command must depend on nothing but the state, and snapshots and \
                 restarts must keep all of that"
            ),
        })
    }
}
