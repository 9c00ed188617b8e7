//! Writes, verifies and heals the nodes' data directories. This takes the place of a host's disk thread.

use std::fmt::Debug;
use std::time::Duration;

use raft_proto::NodeId;

use super::{Cluster, about, slot};
use crate::applier::{SnapshotJob, StoredSnapshot};
use crate::disk::DiskError;
use crate::disk::fs::system::simulated::{Fault, with_fault};
use crate::disk::snapshot::SnapshotError;
use crate::driver::DiskWrite;
use crate::fatal::Fatal;
use crate::machine::Machine;
use crate::simulation::log::{Job, Log};
use crate::simulation::network::Packet;
use crate::simulation::node::Process;
use crate::simulation::outcome::{Check, Mark};
use crate::simulation::place::Place;
use crate::simulation::replica::Replica;
use crate::simulation::settings::{QUICK, Remedy};
use crate::simulation::subject::Comparable;

/// The time after which a write that found no space is repeated.
const RETRY_INTERVAL: u64 = 500_000;

/// The ticks between two steps of healing, and between two steps of verification.
const HEAL_TICKS: u64 = 5;
const VERIFY_TICKS: u64 = 40;

/// The size of a step of verification. A pass over many files takes several.
const VERIFY_BYTES: u64 = 256 << 10;

impl<M: Machine<Output: Debug>, V: Comparable> Cluster<'_, M, V> {
    /// Fills a node's disk. Its writes succeed as long as it `has_reserve`.
    pub(in crate::simulation) fn fill_disk(&mut self, id: NodeId, has_reserve: bool) -> Check {
        let Some(process) = self.process(id) else { return Ok(()) };
        process.log.fault = (!has_reserve).then_some(Fault::Full);
        self.note(format_args!("the disk of node {id} is full"));
        self.with_all(id, |replica| replica.driver.disk_full(true))
    }

    pub(super) fn free_disk(&mut self, id: NodeId) -> Check {
        self.process(id).into_iter().for_each(|process| process.log.fault = None);
        self.with_all(id, |replica| replica.driver.disk_full(false))
    }

    pub(super) fn store(&mut self, id: NodeId, job: Job) {
        if let Some(process) = self.process(id) {
            process.log.queued.push_back(job);
            self.begin_write(id);
        }
    }

    fn begin_write(&mut self, id: NodeId) {
        let sync_time = self.node(id).sync_time.clone();
        if let Some(Process { log, .. }) = self.nodes[slot(id)].process_mut()
            && log.begin()
        {
            log.duration = self.rng.u64(if log.syncs() { sync_time } else { 0..QUICK });
            self.hardware.write(id, log.duration);
        }
    }

    pub(super) fn finish_write(&mut self, id: NodeId) -> Check {
        let now = Duration::from_micros(self.now());
        let Some(Process { log, .. }) = self.process(id) else { return Ok(()) };
        match log.perform() {
            Ok(()) => {}
            Err(DiskError::Full { .. }) if log.fault.is_some() => {
                self.report.add(Mark::NoSpace);
                self.hardware.write(id, RETRY_INTERVAL);
                return Ok(());
            }
            Err(error) => return self.disk_failed(id, &error),
        }
        if log.syncs() {
            log.sync_times.record(now, Duration::from_micros(log.duration));
        }
        let mut due = Vec::new();
        for job in std::mem::take(&mut log.current) {
            if let Job::Write(write) = job {
                due.push(Place::new(id, write.batch.group));
                self.on_written(id, write)?;
            }
        }
        self.begin_write(id);
        due.dedup();
        due.into_iter().try_for_each(|at| self.work(at))
    }

    fn on_written(&mut self, id: NodeId, DiskWrite { number, batch, messages, .. }: DiskWrite) -> Check {
        let at = Place::new(id, batch.group);
        self.node_mut(id).histories[at.group].on_written(&batch).map_err(about(at))?;
        let Some(Process { replicas, log, .. }) = self.process(id) else { return Ok(()) };
        let Replica { driver, applier, gate } = &mut replicas[at.group];
        let open = |snapshot| StoredSnapshot::open(&log.disk.snapshots.group(batch.group), snapshot);
        let received = match batch.snapshot.as_ref().map(open).transpose() {
            Ok(received) => received.inspect(|_| gate.announce(&applier.mailbox)),
            Err(error) => return self.disk_failed(id, &error),
        };
        driver.written(number, received).map_err(|error| format!("{at} stops: {error}"))?;
        messages.into_iter().for_each(|message| self.send(at, message.to, Packet::Message(message)));
        Ok(())
    }

    fn disk_failed(&mut self, id: NodeId, error: &DiskError) -> Check {
        if !error.is_damage() {
            return Err(format!("node {id} can't write its log: {error}"));
        }
        self.stop(Place { id, group: 0 }, &Fatal::Damaged { reason: error.to_string() })
    }

    pub(super) fn write_snapshot(
        &mut self,
        at: Place,
        SnapshotJob { metadata, mut book, write }: SnapshotJob,
    ) -> Check {
        if self.node(at.id).program.is_earlier {
            book.timeline = Default::default();
        }
        let Some(Process { replicas, log, .. }) = self.process(at.id) else { return Ok(()) };
        let make = || -> Result<_, SnapshotError> {
            let mut file = log.disk.snapshots.group(at.group_id()).create(metadata, book.encode())?;
            write(&mut file)?;
            with_fault(log.fault, || file.finish())
        };
        let (made, driver) = (make().map_err(|error| error.to_string()), &mut replicas[at.group].driver);
        driver.snapshot_made(made.as_ref().map_err(String::as_str));
        match made {
            Ok(snapshot) => {
                let job = Job::Record(at.group_id(), snapshot, driver.kept_after());
                self.store(at.id, job);
            }
            Err(_) if log.fault.is_some() => {}
            Err(error) => return Err(format!("{at} can't write a snapshot: {error}")),
        }
        self.work(at)
    }

    /// Takes the steps of verification and healing that are due in this tick.
    pub(super) fn verify_files(&mut self, id: NodeId) -> Check {
        let is_harmed = self.node(id).is_harmed;
        let Some(Process { log, ticks, .. }) = self.process(id) else { return Ok(()) };
        let Log { disk, verifier: Some(verifier), fault, .. } = log else { return Ok(()) };
        let verifies = ticks.is_multiple_of(VERIFY_TICKS);
        if verifies {
            verifier.verify(VERIFY_BYTES);
        }
        if ticks.is_multiple_of(HEAL_TICKS)
            && let Some(damage) = disk.reader.damage().first()
        {
            if !is_harmed {
                return Err(format!("node {id} reports damage that it doesn't have: {damage}"));
            }
            let needs = match with_fault(*fault, || disk.writer.heal()) {
                Ok(needs) => needs,
                Err(error) if error.is_temporary() => return Ok(()),
                Err(error) => return self.disk_failed(id, &error),
            };
            if disk.reader.damage().is_empty() {
                self.mark(Mark::Healed, format_args!("node {id} has healed {}", damage.file));
            }
            for need in needs {
                let at = Place::new(id, need.group());
                if let Some(Err(fatal)) = self.replica_mut(at).map(|replica| replica.driver.heal(need)) {
                    return self.stop(at, &fatal);
                }
                self.work(at)?;
            }
        }
        if verifies && is_harmed { self.store_manifest(id) } else { Ok(()) }
    }

    pub(super) fn store_manifest(&self, id: NodeId) -> Check {
        let marks = self.node(id).files.marks();
        match self.node(id).process() {
            Some(Process { manifest, .. })
                if self.settings.has(Remedy::Repair) && marks.manifest() != *manifest =>
            {
                marks.store(manifest).map_err(|error| format!("node {id} can't store its manifest: {error}"))
            }
            _ => Ok(()),
        }
    }
}
