//! Decides when a running node writes, verifies and heals its files, and stores its manifest.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use raft_disk::internal::directory::is_closing;
use raft_disk::internal::{Manifest, Need, SetAside, Stamp, Verifier, Witness};
use raft_disk::{AddressBook, Damage, DiskError, GroupId, LogWriter};
use raft_proto::{ConfState, Index};
use slog::{error, warn};

use super::directory::Directory;
use super::log_queue::{LogQueue, LogTask, LogWritten};
use super::origin::Origin;
use crate::fixed_time::FixedTime;
use crate::handshake::Identity;
use crate::health::ProblemKind;
use crate::health::sync_times::{SyncTime, SyncTimes};
use crate::node::job::{Job, JobKind, JobOutcome};
use crate::node::state::effect::Effect;
use crate::node::state::problems::Problems;
use crate::repair::MAX_SET_ASIDE;

/// The rate of the steps of verification and healing. Every second step also reminds the log's writer.
const STEPS_PER_SECOND: u64 = 4;
const STEP: Duration = Duration::from_millis(1000 / STEPS_PER_SECOND);
/// The time for which healed damage remains a warning. Monitoring would miss it otherwise.
const WARNING: Duration = Duration::from_secs(3600);
/// The number of snapshots to ask for in one step, because each may take a thread.
const MAX_NEEDS: usize = 32;
/// The time between two looks at the manifest's file and at the free space.
const MANIFEST_INTERVAL: Duration = Duration::from_secs(10);
/// The least such time for each group, because the file lists all of them.
const PAUSE_PER_GROUP: Duration = Duration::from_micros(50);

pub(crate) struct Storage {
    pub(crate) directory: Directory,
    pub(crate) queue: Arc<LogQueue>,
    /// Tells the snapshots in progress that the log needs their room soon.
    pub(crate) is_pressing: Arc<AtomicBool>,
    /// The tasks that the queue hasn't got yet, in order.
    held: Vec<LogTask>,
    /// Whether anything waits for them. The commit index alone can wait for the next tick, because a node
    /// learns it again.
    is_urgent: bool,
    is_full: bool,
    sync_times: SyncTimes,
    fixed_sync: FixedTime,
    steps: usize,
    next_step: Duration,
    /// `None` while a job has it.
    verifier: Option<Box<Verifier>>,
    next_pass: Duration,
    unhealed: Option<Damage>,
    is_healing: bool,
    manifest: Manifest,
    origin: Origin,
    /// Whether the manifest has changed, or the budget needs the measurement that comes with its job.
    is_manifest_urgent: bool,
    /// The earliest time for storing the manifest, or `None` while a job does that.
    manifest_rested: Option<Duration>,
    start: StartRecord,
}

/// The progress of storing this process's start in the manifest.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StartRecord {
    Missing,
    Noted,
    /// The manifest of a job has had it.
    Handed,
    Durable,
}

impl Storage {
    pub(crate) fn new(
        directory: Directory,
        mut writer: LogWriter,
        manifest: Manifest,
        own: &Identity,
        now: Duration,
    ) -> Storage {
        let verifier = directory.settings.tuning.heals.then(|| Box::new(writer.verifier()));
        let queue = LogQueue::new(writer, directory.snapshots.clone(), &directory.settings);
        Storage {
            origin: Origin::new(own, &directory.settings, directory.reader.last_index()),
            directory,
            queue: Arc::new(queue),
            is_pressing: Arc::default(),
            held: vec![LogTask::Maintain],
            is_urgent: true,
            is_full: false,
            sync_times: SyncTimes::default(),
            fixed_sync: FixedTime::default(),
            steps: 0,
            next_step: now.saturating_add(STEP),
            verifier,
            next_pass: now,
            unhealed: None,
            is_healing: false,
            manifest,
            is_manifest_urgent: true,
            manifest_rested: Some(now),
            start: StartRecord::Missing,
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(crate) fn sync_time(&self) -> SyncTime {
        self.sync_times.summary()
    }

    /// Returns the time of a sync without a backlog.
    pub(crate) fn fixed_sync(&self) -> Duration {
        self.fixed_sync.get()
    }

    pub(crate) fn push(&mut self, task: LogTask) {
        self.is_urgent |= !matches!(&task, LogTask::Write(write) if !write.sync && write.messages.is_empty());
        self.held.push(task);
    }

    /// Lets the next turn release all tasks.
    pub(crate) fn hurry(&mut self) {
        self.is_urgent |= !self.held.is_empty();
    }

    pub(crate) fn release(&mut self) {
        self.queue.push(self.held.drain(..));
    }

    pub(crate) fn on_members(&mut self, group: GroupId, members: &ConfState, book: &AddressBook) {
        self.is_manifest_urgent |= self.manifest.note(group, self.directory.id, members, book);
    }

    /// Returns the first group's book, without the addresses that this node must not dial.
    pub(crate) fn dialable(&mut self, book: &AddressBook) -> Box<AddressBook> {
        Box::new(self.origin.screen(book.clone(), &mut self.manifest))
    }

    /// Notes the applied index of the first group.
    pub(crate) fn on_applied(&mut self, applied: Index) {
        self.is_manifest_urgent |= self.origin.on_applied(applied, &mut self.manifest);
    }

    /// Takes over the witness, which includes this start. Unless that `is_urgent`, the next regular look at
    /// the manifest stores it.
    pub(crate) fn set_witness(&mut self, witness: &Witness, is_urgent: bool) {
        // A directory whose manifest has any content can't be bootstrapped.
        if self.manifest.cluster().is_none() || self.manifest.witness == *witness {
            return;
        }
        self.manifest.witness.clone_from(witness);
        self.is_manifest_urgent |= is_urgent;
        if self.start == StartRecord::Missing {
            self.start = StartRecord::Noted;
        }
    }

    /// Returns the stamp to tell the peers. There is none before the start is durable, because after a crash
    /// the directory would look like a copy.
    pub(crate) fn stamp(&self, &Identity { directory, process, .. }: &Identity) -> Option<Stamp> {
        let write = self.directory.reader.last_write();
        (self.start == StartRecord::Durable).then_some(Stamp { directory, process, write })
    }

    pub(crate) fn measure_soon(&mut self) {
        self.is_manifest_urgent = true;
    }

    pub(crate) fn deadline(&self) -> Duration {
        if self.is_urgent { Duration::ZERO } else { self.next_step.min(self.manifest_due()) }
    }

    fn manifest_due(&self) -> Duration {
        let pause = if self.is_manifest_urgent { Duration::ZERO } else { MANIFEST_INTERVAL };
        self.manifest_rested.map_or(Duration::MAX, |rested| rested.saturating_add(pause))
    }

    /// Begins the work that is due at the end of a turn.
    pub(crate) fn turn(&mut self, now: Duration, problems: &mut Problems, effects: &mut VecDeque<Effect>) {
        let is_step = now >= self.next_step;
        if is_step {
            self.steps = self.steps.wrapping_add(1);
            self.next_step = now.saturating_add(STEP);
            self.heal(now, problems);
            if self.steps.is_multiple_of(2) {
                self.queue.remind();
                self.is_urgent = true;
            }
        }
        if std::mem::take(&mut self.is_urgent) {
            self.release();
            effects.push_back(Effect::Write);
        }
        if now >= self.manifest_due() {
            effects.push_back(Effect::Run(self.store_manifest()));
        }
        if let Some(mut verifier) = self.verifier.take_if(|_| is_step && now >= self.next_pass) {
            let bytes = self.directory.settings.verify_rate.div_ceil(STEPS_PER_SECOND);
            effects.push_back(Effect::Run(Job::new(JobKind::Upkeep, GroupId::FIRST, move |_| {
                let is_finished = verifier.verify(bytes);
                JobOutcome::Verified(verifier, is_finished)
            })));
        }
    }

    pub(crate) fn on_verified(&mut self, verifier: Box<Verifier>, is_finished: bool, now: Duration) {
        self.verifier = Some(verifier);
        if is_finished {
            self.next_pass = now.saturating_add(self.directory.settings.tuning.verify_pause);
        }
    }

    /// Reports damage, and asks the writer for the next step towards replacing it.
    fn heal(&mut self, now: Duration, problems: &mut Problems) {
        let (Some(verifier), log) = (&mut self.verifier, &self.directory.settings.log) else { return };
        for damage in verifier.new_damage() {
            error!(log, "a file is damaged"; "file" => &damage.file, "reason" => &damage.reason,
                "remedy" => "look for errors of the disk in the kernel's log");
            self.unhealed = Some(damage);
        }
        if let Some(damage) = self.directory.reader.damage().first() {
            problems.raise(ProblemKind::Damaged, format!("{damage}; the node is replacing the file"));
            if !std::mem::replace(&mut self.is_healing, true) {
                self.push(LogTask::Heal);
            }
        } else if let Some(damage) = self.unhealed.take() {
            warn!(log, "the damage is healed");
            let detail = format!("the node has replaced a damaged file ({damage}); check its disk");
            problems.raise_until(ProblemKind::Repaired, detail, now.saturating_add(WARNING));
            problems.resolve(ProblemKind::Damaged);
        }
    }

    /// Notes a result of the writer. Returns the snapshots that groups must take now to heal a file.
    pub(crate) fn on_written(&mut self, written: &LogWritten, now: Duration) -> Vec<Need> {
        self.is_full = written.is_full;
        if let Some(took) = written.sync_time {
            self.sync_times.record(now, took);
            self.fixed_sync.on_batch(written.batches.iter().map(|batch| batch.entries.len()).sum(), took);
        }
        let Some(needs) = &written.needs else { return Vec::new() };
        self.is_healing = false;
        // Groups that can't take a snapshot must not block the others.
        let mut chunks = needs.chunks(MAX_NEEDS);
        chunks.nth(self.steps % chunks.len().max(1)).unwrap_or_default().to_vec()
    }

    /// Returns the job that writes the manifest if its file differs, which also heals that file.
    fn store_manifest(&mut self) -> Job {
        self.is_manifest_urgent = false;
        self.manifest_rested = None;
        if self.start == StartRecord::Noted {
            self.start = StartRecord::Handed;
        }
        let (manifest, Directory { reader, snapshots, settings, .. }) =
            (self.manifest.clone(), self.directory.clone());
        Job::new(JobKind::Upkeep, GroupId::FIRST, move |_| {
            let marks = snapshots.marks();
            let stays = marks.manifest() == manifest || reader.is_displaced();
            let stored = if stays { Ok(()) } else { marks.store(&manifest) };
            let space = marks.space(settings.machine_files.as_deref().unwrap_or_default());
            JobOutcome::Manifest(stored, marks.set_aside(), space)
        })
    }

    /// Returns whether the removed files are closed, so that their space is free.
    pub(crate) fn has_closed_files(&self) -> bool {
        // A node that doesn't verify its files is simulated, and closes them at once.
        let has_closed = self.verifier.as_ref().is_some_and(|it| !it.holds_replaced_file()) && !is_closing();
        has_closed || !self.directory.settings.tuning.heals
    }

    pub(crate) fn on_manifest_stored(
        &mut self,
        stored: Result<(), DiskError>,
        SetAside { count, bytes, .. }: SetAside,
        now: Duration,
        problems: &mut Problems,
    ) {
        let pause = PAUSE_PER_GROUP * u32::try_from(self.manifest.group_count()).unwrap_or(u32::MAX);
        self.manifest_rested = Some(now.saturating_add(pause));
        if let Err(error) = stored {
            warn!(self.directory.settings.log, "can't store the manifest"; "reason" => %error,
                "remedy" => "check whether the disk is full or failing");
        } else if self.start == StartRecord::Handed && !self.directory.reader.is_displaced() {
            self.start = StartRecord::Durable;
        }
        for (kind, threshold) in
            [(ProblemKind::FilesSetAside, 1), (ProblemKind::RepairLimit, MAX_SET_ASIDE - 1)]
        {
            if count < threshold {
                problems.resolve(kind);
                continue;
            }
            let detail = format!(
                "the node has made {count} of at most {MAX_SET_ASIDE} repairs, and keeps {bytes} bytes in set-aside-*: \
                 check its disk, and keep these files until all nodes are healthy"
            );
            problems.raise(kind, detail);
        }
    }
}
