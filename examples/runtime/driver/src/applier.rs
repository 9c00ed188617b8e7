//! Runs the service's own code: applies commands, and takes and installs snapshots.
//!
//! ```text
//!   Driver ── tasks ──► Mailbox ──► Applier ──► state machine
//!          ◄─ reports ──        ◄──         ──► outputs, to the callers
//! ```
//!
//! An applier has no thread of its own. A `Host` runs it on a pool, so that consensus never waits for it.

mod any;
mod digest;
mod error;
mod failure;
mod initial;
mod mailbox;
mod pairing;
mod shared;
mod speed;
mod stored;

use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_disk::internal::Layout;
use raft_disk::{AddressBook, GroupId, LogReader, SnapshotStore, Uid};
use raft_proto::{Index, LogPosition, SnapshotMetadata, Term};
use slog::{Logger, debug, info};

use crate::fatal::{Fatal, admit_version};
use crate::machine::{Batch, Bookmark, Command, Envelope, Machine, Profile, Sessions, Stopwatch, sessions};
use crate::write::{Applied, WriteError};
pub use any::{AnyMachine, NewMachine};
pub(crate) use digest::DigestJob;
pub(crate) use error::OpenError;
pub(crate) use failure::describe_panic;
#[cfg(feature = "simulation")]
pub(crate) use failure::message_of;
use failure::{APPLYING, Failure, guard_check};
pub(crate) use mailbox::{Activity, Mailbox, Task};
pub use mailbox::{Progress, SnapshotJob};
use pairing::Start;
pub use shared::Shared;
use speed::Speed;
pub(crate) use speed::full_batch;
pub(crate) use stored::StoredSnapshot;

/// The number of characters of a reason from `check` that a leader sends to a follower.
const MAX_REASON: usize = 256;

type CheckCommand<'a> = &'a (dyn Fn(&Bytes) -> Result<(), WriteError> + Sync);
type CheckOwn = fn(CheckCommand<'_>, &[Bytes], Duration) -> Vec<Result<(), WriteError>>;
type ApplyBatch<M> = fn(&mut M, &mut Batch<'_, <M as Machine>::Output>) -> Result<(), Fatal>;

/// Runs the state machine of a [`Driver`](crate::driver::Driver): applies commands, answers their callers,
/// and takes and installs snapshots. Give it a thread of its own if a slow command must delay no heartbeat.
pub(crate) struct Applier<M: Machine> {
    #[doc(hidden)]
    pub machine: Shared<M>,
    #[doc(hidden)]
    pub mailbox: Arc<Mailbox>,
    sessions: Sessions,
    /// This node's log, and the last entry that the machine includes. After a start, a machine on disk is
    /// usually ahead of the driver.
    bookmark: Bookmark,
    /// Whether a machine on disk has the bookmark of the node whose snapshot it has installed.
    is_foreign: bool,
    /// Whether a machine on disk has shown that it stores its records.
    stores_records: bool,
    speed: Speed,
    /// The last index that a machine on disk has checked ahead of its batch.
    checked: Index,
    /// The time of each command in a simulation, which takes the place of the clock.
    pub(crate) simulated_cost: Option<Duration>,
    /// The time of each check and of each batch's commit in such a simulation.
    pub(crate) simulated_check: Duration,
    pub(crate) simulated_commit: Duration,
    /// Checks the commands of this node's clients, given the time of one. A runtime may use further threads.
    check_own: CheckOwn,
    /// The machine's functions. The simulation replaces them to inject faults.
    pub(crate) apply_batch: ApplyBatch<M>,
    pub(crate) check_command: fn(&M, &Bytes) -> Result<(), String>,
    log: Logger,
}

impl<M: Machine> Applier<M> {
    /// Creates an applier for a machine that has applied nothing.
    pub(crate) fn new(machine: M, directory: Uid, group: GroupId, log: Logger) -> Applier<M> {
        Applier {
            machine: Shared::new(machine, Profile::of::<M>()),
            mailbox: Arc::new(Mailbox::new()),
            sessions: Sessions::default(),
            bookmark: Bookmark { directory, group, position: LogPosition::ZERO },
            is_foreign: false,
            stores_records: !M::IS_ON_DISK,
            speed: Speed::default(),
            checked: Index::ZERO,
            simulated_cost: None,
            simulated_check: Duration::ZERO,
            simulated_commit: Duration::ZERO,
            check_own: |check, commands, _| commands.iter().map(check).collect(),
            apply_batch: M::apply_batch,
            check_command: M::check_command,
            log,
        }
    }

    /// Brings the machine to the group's latest snapshot, unless it is on disk and includes that already.
    /// `term` returns the term of an entry in the log.
    ///
    /// # Errors
    /// Returns an [`OpenError`] if the machine can't continue with the entries after that snapshot.
    pub(crate) fn open(
        &mut self,
        mut snapshot: Option<&mut StoredSnapshot<dyn Read>>,
        term: impl Fn(Index) -> Option<Term>,
    ) -> Result<(), OpenError> {
        if let Some(snapshot) = &snapshot {
            admit_version(&snapshot.book, M::KNOWN_COMMANDS).map_err(OpenError::Outdated)?;
        }
        if M::IS_ON_DISK {
            let unread = |error| OpenError::Files(format!("its records can't be read: {error}"));
            let found = self.load_records().map_err(unread)?;
            if self.initialize(snapshot.as_deref_mut())? {
                return Ok(());
            }
            let log = pairing::Log {
                directory: self.bookmark.directory,
                group: self.bookmark.group,
                snapshot: snapshot
                    .as_ref()
                    .map_or(LogPosition::ZERO, |snapshot| position(&snapshot.metadata)),
                has_state: snapshot.as_ref().is_some_and(|snapshot| snapshot.book.layout != Layout::Empty),
                term,
            };
            if pairing::decide(found, &log).map_err(OpenError::Files)? == Start::Continue {
                return Ok(());
            }
        }
        snapshot.map_or(Ok(()), |snapshot| self.install(snapshot).map_err(OpenError::Snapshot))
    }

    /// Like `open`, from a data directory. Returns the description of the latest snapshot.
    pub(crate) fn load(
        &mut self,
        log: &LogReader,
        snapshots: &SnapshotStore,
    ) -> Result<Option<(SnapshotMetadata, AddressBook)>, OpenError> {
        let term = |index| log.term(index).ok();
        let Some(snapshot) = log.latest_snapshot() else { return self.open(None, term).map(|()| None) };
        let mut file = stored::open_file(snapshots, &snapshot).map_err(OpenError::Disk)?;
        match self.open(Some(&mut file), term) {
            Err(OpenError::Snapshot(error)) => {
                Err(OpenError::Disk(snapshots.explain(&snapshot, file.state.why_refused(error))))
            }
            opened => opened.map(|()| Some((file.metadata, file.book))),
        }
    }

    /// Applies a command without a driver.
    pub(crate) fn replay(&mut self, position: LogPosition, bytes: Bytes) -> Result<(), Fatal> {
        self.apply(vec![Command { position, bytes, caller: None }])
    }

    /// Returns the index of the last entry that the machine includes.
    pub(crate) fn applied(&self) -> Index {
        self.bookmark.position.index
    }

    /// Runs the next task. Returns whether there was one. If so, run the driver's loop again, because it may
    /// wait for the result.
    ///
    /// After a failure all tasks are dropped, and [`work`](crate::driver::Driver::work) returns the error.
    pub(crate) fn run_next(&mut self) -> bool {
        let Some(task) = self.mailbox.pop() else { return false };
        if let Err(failure) = self.run(task) {
            self.mailbox.close();
            self.mailbox.reports(|reports| reports.failure = Some(failure));
        }
        true
    }

    fn run(&mut self, task: Task) -> Result<(), Fatal> {
        match task {
            Task::Apply(commands) => self.apply(commands)?,
            Task::Snapshot(metadata, book) => {
                let job = self.snapshot(metadata, book)?;
                self.mailbox.reports(|reports| reports.snapshot = Some(job));
            }
            Task::Offer(metadata, book) => {
                self.store_bookmark(position(&metadata))?;
                let write = M::freeze_state(&mut self.machine.write()).map_err(|error| error.to_string());
                let offer =
                    write.map(|write| SnapshotJob { metadata, book, write: self.mailbox.track(write) });
                self.mailbox.reports(|reports| reports.offer = Some(offer));
            }
            Task::Backup(position, book, done) => done(self.export(position, book)),
            Task::Install(mut snapshot) => {
                let index = snapshot.metadata.index;
                self.install(&mut snapshot).map_err(|error| snapshot.explain(error))?;
                info!(self.log, "restored a snapshot"; "index" => index.get());
                self.mailbox.reports(|reports| reports.restored = index);
                self.mailbox.set_applied(index);
            }
            Task::Digest(index) => {
                // After a start, a machine on disk may be past that index.
                let is_past = self.applied() > index;
                let write = if is_past { Ok(None) } else { M::freeze_digest(&mut self.machine.write()) };
                let job = write.map(|write| write.map(|write| DigestJob(self.mailbox.track(write))));
                self.mailbox.reports(|reports| reports.digest = Some(job));
            }
            Task::Check(commands) => {
                let refused = self.time_checks(commands.len(), || self.check(&commands));
                self.mailbox.reports(|reports| reports.checked.push(refused));
            }
            Task::CheckOwn(commands) => {
                let check = || (self.check_own)(&|it| self.machine.check(it), &commands, self.speed.cost());
                let results = self.time_checks(commands.len(), check);
                self.mailbox.reports(|reports| reports.own_checked = Some(results));
            }
        }
        Ok(())
    }

    fn time_checks<R>(&self, count: usize, check: impl FnOnce() -> R) -> R {
        let stopwatch = Stopwatch::start(self.simulated_cost.and(Some(self.simulated_check)));
        let results = check();
        self.mailbox.on_check(stopwatch.elapsed(count));
        results
    }

    /// Returns the position of each forwarded command that the machine refuses, and the reason.
    fn check(&self, commands: &[Bytes]) -> Vec<(u32, String)> {
        let machine = self.machine.read();
        let refusal = |(position, command)| {
            let opened = Envelope::open(command).filter(|_| M::OUTPUTS.is_some());
            let command = opened.as_ref().map_or(command, |it| &it.1);
            let reason = guard_check(|| (self.check_command)(&machine, command)).err()?;
            Some((position, reason.chars().take(MAX_REASON).collect()))
        };
        (0..).zip(commands).filter_map(refusal).collect()
    }

    /// Applies the commands that the machine doesn't include yet, and answers their callers. Those that
    /// don't fit into one batch become the next task.
    fn apply(&mut self, mut commands: Vec<Command>) -> Result<(), Fatal> {
        let Some(mut last) = commands.last().map(|command| command.position) else { return Ok(()) };
        commands.retain(|command| command.position.index > self.applied());
        let outputs = if commands.is_empty() { Vec::new() } else { self.run_batch(&commands, last)? };
        let rest = commands.split_off(outputs.len());
        last = commands.last().map_or(last, |command| command.position);
        self.mailbox.on_batch(self.speed.last_batch(), rest);
        for Command { position, bytes, .. } in &commands {
            debug!(self.log, "entry applied"; "term" => position.term.get(), "index" => position.index.get(),
                "bytes" => bytes.len());
        }
        // A caller that has its output must find the write in the node's status.
        self.mailbox.set_applied(last.index);
        for (Command { position: LogPosition { term, index }, caller, .. }, output) in
            commands.into_iter().zip(outputs)
        {
            let Some((number, answer)) = caller else { continue };
            let outcome: Result<_, WriteError> = output.map(|output| Applied { term, index, output });
            if let Some(number) = number {
                // A client that no longer waits was already told that the outcome is unknown.
                debug!(self.log, "write answered"; "write" => number, "index" => index.get(),
                    "result" => if answer.is_closed() { "client gone" } else { "applied" });
            }
            answer.send(outcome);
        }
        Ok(())
    }

    fn run_batch(
        &mut self,
        commands: &[Command],
        position: LogPosition,
    ) -> Result<Vec<Result<M::Output, WriteError>>, Fatal> {
        let bookmark = Bookmark { position, ..self.bookmark };
        let stopwatch = Stopwatch::start(self.simulated_cost);
        let batch = Batch::new(commands, &mut self.sessions, M::OUTPUTS, bookmark);
        let mut batch = batch.within(self.speed.limit(), stopwatch, self.checked);
        let mut machine = self.machine.write();
        let applied = catch_unwind(AssertUnwindSafe(|| (self.apply_batch)(&mut machine, &mut batch)));
        let (position, spent) = (batch.last().unwrap_or(position), batch.spent);
        let bookmark = Bookmark { position, ..bookmark };
        self.checked = batch.checked;
        let all = (commands.first().map_or(position, |first| first.position).index, position.index);
        let entries = batch.interrupted_at().map_or(all, |index| (index, index));
        let fail = |failure: Failure| {
            let error = failure.error.clone();
            self.machine.fail(failure);
            error
        };
        let broken = |why: &str| fail(Failure::of_error(Fatal::machine(APPLYING)(why), entries));
        let outputs = match (applied, batch.finish()) {
            (Ok(Ok(())), Some(outputs)) => outputs,
            (Ok(Ok(())), None) => return Err(broken("`apply` must call `Batch::run`, and return its error")),
            // The machine hasn't begun that command, so its state is intact.
            (Ok(Err(unknown @ Fatal::UnknownCommand { .. })), _) => return Err(unknown),
            (Ok(Err(error)), _) => return Err(fail(Failure::of_error(error, entries))),
            (Err(panic), _) => return Err(fail(Failure::of_panic(&*panic, entries))),
        };
        // Without its records, the machine would get the same commands again after a restart.
        if !std::mem::replace(&mut self.stores_records, true) {
            let records = M::stored_records(&mut machine).map_err(Fatal::machine("read its records"))?;
            if Bookmark::find(&records) != Ok(Some(bookmark)) {
                return Err(broken("`records` doesn't return the records of the last `Batch::run`"));
            }
        }
        (self.bookmark, self.is_foreign) = (bookmark, false);
        drop(machine);
        self.speed.on_batch(outputs.len(), spent, stopwatch.elapsed(outputs.len()) + self.simulated_commit);
        self.machine.set_speed(&self.speed);
        Ok(outputs)
    }

    /// Makes a machine on disk store that it includes this node's log up to this position, at least.
    fn store_bookmark(&mut self, position: LogPosition) -> Result<(), Fatal> {
        if position.index > self.applied() || self.is_foreign {
            self.run_batch(&[], position)?;
        }
        Ok(())
    }

    fn snapshot(&mut self, metadata: SnapshotMetadata, book: AddressBook) -> Result<SnapshotJob, Fatal> {
        debug!(self.log, "making a snapshot"; "index" => metadata.index.get());
        if M::IS_ON_DISK {
            self.store_bookmark(position(&metadata))?;
            M::sync_state(&mut self.machine.write()).map_err(Fatal::machine("sync its files"))?;
            let book = AddressBook { layout: Layout::Empty, ..book };
            return Ok(SnapshotJob { metadata, book, write: Box::new(|_| Ok(())) });
        }
        let state = M::freeze_state(&mut self.machine.write()).map_err(Fatal::machine("take a snapshot"))?;
        let Some(sessions) = sessions::freeze(&self.sessions) else {
            return Ok(SnapshotJob { metadata, book, write: state });
        };
        let book = AddressBook { layout: Layout::SessionsAndState, ..book };
        Ok(SnapshotJob { metadata, book, write: Box::new(|to| sessions(to).and_then(|()| state(to))) })
    }

    fn install(&mut self, snapshot: &mut StoredSnapshot<dyn Read>) -> io::Result<()> {
        let position = position(&snapshot.metadata);
        self.sessions = sessions::read_before(snapshot.book.layout, &mut snapshot.state)?;
        M::replace_state(&self.machine.machine, &mut snapshot.state)?;
        if M::IS_ON_DISK && self.load_records()?.map(|found| found.position) != Some(position) {
            return Err(io::Error::other("`snapshot` and `install` must include the records of that moment"));
        }
        self.bookmark.position = position;
        Ok(())
    }

    /// Takes over the records of a machine on disk. Returns the bookmark in them.
    fn load_records(&mut self) -> io::Result<Option<Bookmark>> {
        let records = M::stored_records(&mut self.machine.write())?;
        let found = Bookmark::find(&records).map_err(io::Error::other)?;
        self.sessions = sessions::from_records(records)?;
        self.bookmark.position = found.map_or(LogPosition::ZERO, |found| found.position);
        self.is_foreign = found.is_some_and(|found| found != self.bookmark);
        Ok(found)
    }
}

fn position(metadata: &SnapshotMetadata) -> LogPosition {
    LogPosition::new(metadata.term, metadata.index)
}
