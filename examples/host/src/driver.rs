//! Everything that decides around the core, without threads, sockets, files or clocks.
//!
//! ```text
//!   ticks, messages, finished disk writes ──┐               ┌──► messages to send
//!                                           ├──► Driver ────┼──► data to store
//!   commands, reads, membership changes ────┘       │       └──► answers to the callers
//!                                                   ▼
//!                                             state machine
//! ```
//!
//! Pass inputs to the driver, then call [`work`](Driver::work) until it returns `None`. [`Host`](crate::Host)
//! does this with threads and files, the tests with simulated ones. `examples/threads.rs` is a short program
//! that does it on plain threads.

mod admin;
mod apply;
mod catch_up;
mod disk_health;
mod divergence;
mod founding;
mod membership;
mod peers;
mod requested;
mod sleep;
mod snapshots;
mod succession;
#[cfg(test)]
mod tests;
mod types;
mod versions;
mod waiting;
mod write_trace;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use bytes::Bytes;
use raft_core::{
    AckError, Config, Proposal, RawNode, ReadMode, Ready, RoleKind, SnapshotStatus, Standing, StartError,
    Storage,
};
use raft_proto::{Body, ConfState, Entries, Index, LogPosition, Message, NodeId, Snapshot, Term};
use slog::{Logger, debug, error, info, warn};

use crate::address_book::{AddressBook, Uid};
use crate::disk::WriteBatch;
use crate::group::GroupId;
use crate::machine::StateMachine;
use catch_up::CatchUp;
use disk_health::DiskHealth;
use divergence::Divergence;
use sleep::Clock;
use snapshots::Snapshots;
use succession::LostLeader;
use versions::Versions;
use waiting::{Reads, Waits, Writes};
use write_trace::WriteTrace;

/// The channels for answers. They need no async runtime: see [`oneshot::Receiver::blocking_recv`].
pub use tokio::sync::oneshot;

pub(crate) use admin::change_of;
pub use admin::{AdminError, Change, Changed, Transfer};
pub use membership::{Member, SetMember};
pub use raft_status::{ElectionTimer, Lost, Members, Progress, Status, role_name};
pub use sleep::Sleep;
pub use types::{
    Applied, DiskWrite, DriverOptions, Fatal, Read, Shared, SnapshotJob, State, View, Work, Write, WriteError,
};

/// The approximate maximum size of a batch of proposals, in bytes.
const BATCH_BYTES: usize = 8 << 20;

/// The most by which a message may raise the term. Each election raises it by one, so even a node that missed
/// a thousand elections per second for a month accepts the current term. A term near the largest number would
/// prevent all further elections.
const LONGEST_LEAP: u64 = 1 << 32;

/// The core, the state machine, and the callers that wait. See the [module](self).
pub struct Driver<M: StateMachine, S> {
    group: GroupId,
    raft: RawNode<S>,
    machine: Shared<M>,
    book: AddressBook,
    /// The data directory of each node that has connected.
    directories: BTreeMap<NodeId, Uid>,
    versions: Versions,
    /// The nodes that are connected to this one.
    connected: BTreeSet<NodeId>,
    replaces_lost_leaders: bool,
    lost_leader: Option<LostLeader>,
    /// A snapshot from a leader that was replaced, until the next one is known.
    late_snapshot: Option<Message>,
    /// The tick of the last message from each node.
    last_active: BTreeMap<NodeId, u64>,
    /// The term in which this leader has proposed what the address book lacks.
    identities_proposed_in: Term,
    /// The index of the last membership change that this node has proposed.
    change_at: Index,
    /// The tick at which the last membership change was proposed or applied.
    changed_tick: u64,
    /// Transfers that wait until the other nodes have applied this change.
    delayed: Vec<Transfer>,
    /// The configuration as of `applied`. The core's configuration may already be that of a snapshot that
    /// isn't restored yet.
    conf_state: ConfState,
    applied: LogPosition,
    /// Whether `book` or `conf_state` changed since [`changed_members`](Driver::changed_members).
    members_changed: bool,
    /// The entries to apply next. They wait while the caller sends messages.
    committed: Entries,
    /// The number of the last `Ready`.
    last_ready: u64,
    disk: DiskHealth,
    catch_up: CatchUp,
    writes: Writes<M::Output>,
    reads: Reads,
    admin: admin::Admin,
    snapshots: Snapshots,
    /// The snapshot that became due while entries were applied. The mutex is never locked. It lets threads
    /// share the driver, although they can't share the job.
    scheduled: Mutex<Option<SnapshotJob>>,
    ticks: u64,
    clock: Clock,
    /// The last reason for refusing a message, for each peer.
    refusals: BTreeMap<NodeId, String>,
    divergence: Divergence,
    trace: WriteTrace,
    log: Logger,
}

impl<M: StateMachine, S: Storage> Driver<M, S> {
    /// Creates a driver.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the core refuses its settings or the stored data.
    pub fn new(options: DriverOptions, storage: S, state: State<M>) -> Result<Driver<M, S>, StartError> {
        let DriverOptions { group, config, directory, snapshot_every, log } = options;
        let State { metadata, book, machine } = state;
        let id = config.id;
        // `work` applies committed entries without waiting for the disk, so they must be durable before.
        let config = Config { applied: metadata.index, async_writes: true, ..config };
        let raft = RawNode::with_logger(config, storage, &log)?;
        // Without a snapshot, this would request one.
        let snapshot = (!metadata.index.is_zero()).then(|| raft.storage().snapshot(metadata.index, id).ok());
        let size = snapshot.flatten().map_or(0, |snapshot| snapshots::size(&snapshot));
        let mut versions = Versions::default();
        versions.told(id, M::COMMAND_VERSION);
        let mut driver = Driver {
            group,
            machine: Shared::new(machine),
            book,
            directories: BTreeMap::from([(id, directory)]),
            versions,
            connected: BTreeSet::new(),
            replaces_lost_leaders: false,
            lost_leader: None,
            late_snapshot: None,
            last_active: BTreeMap::new(),
            changed_tick: 0,
            delayed: Vec::new(),
            identities_proposed_in: Term::ZERO,
            change_at: Index::ZERO,
            conf_state: metadata.conf_state,
            applied: LogPosition::new(metadata.term, metadata.index),
            members_changed: false,
            committed: Entries::default(),
            last_ready: 0,
            disk: DiskHealth::default(),
            catch_up: CatchUp::new(raft.basic_status().standing == Standing::CatchingUp),
            writes: Writes::default(),
            reads: Reads::default(),
            admin: admin::Admin::default(),
            snapshots: Snapshots::new(snapshot_every, metadata.index, size),
            scheduled: Mutex::default(),
            ticks: 0,
            clock: Clock::new(!raft.config().lease_reads),
            refusals: BTreeMap::new(),
            divergence: Divergence::default(),
            trace: WriteTrace::new(log.clone(), raft.commit_index()),
            raft,
            log,
        };
        driver.note_members();
        Ok(driver)
    }

    // -- inputs

    /// Counts a tick. Not needed while the group [is asleep](Driver::is_asleep).
    pub fn tick(&mut self) {
        self.raft.tick();
        self.ticks = self.ticks.saturating_add(1);
        self.replace_leader();
        if self.ticks.is_multiple_of(u64::from(self.election_ticks())) {
            self.writes.prune();
            self.reads.prune();
            self.admin.prune();
            self.log_why_not_begun();
        }
        self.avoid_leading_without_disk();
        self.complete_address_book();
        if self.raft.leader().is_some()
            && let Some(snapshot) = self.late_snapshot.take()
        {
            self.step(snapshot);
        }
        std::mem::take(&mut self.delayed).into_iter().for_each(|transfer| self.transfer(transfer));
    }

    /// Returns how many ticks to count at once after the process was suspended.
    ///
    /// A leader counts them all, so that its lease expires in time. So does a candidate: its campaign must
    /// end before it counts a vote that a node has since forgotten with its disk. Other nodes count only one,
    /// because campaigning late is better than overlooking a leader whose messages are still waiting.
    pub fn max_missed_ticks(&self) -> u32 {
        match self.raft.role() {
            // Every timeout has passed after this many.
            RoleKind::Leader | RoleKind::Candidate => self.election_ticks().saturating_mul(3),
            RoleKind::Follower | RoleKind::PreCandidate => 1,
        }
    }

    /// Notes whether the disk is full. While it is, the node refuses the commands of clients, and transfers
    /// leadership if another node can take over.
    pub fn disk_full(&mut self, full: bool) {
        self.wake();
        self.disk.set_full(full);
    }

    /// Transfers leadership if another node has a better disk.
    fn avoid_leading_without_disk(&mut self) {
        if self.raft.role() != RoleKind::Leader {
            return;
        }
        let (me, durable) = (self.raft.id(), self.raft.basic_status().durable);
        let (now, timeout) = (self.ticks, u64::from(self.election_ticks()));
        let successors = self.disk.successors(|| self.raft.progress(), me, durable, now, timeout);
        if let Some(to) = successors.into_iter().find(|id| self.raft.transfer_leader(*id).is_ok()) {
            self.disk.on_transfer(now, timeout);
            warn!(self.log, "transferring leadership because of the disk"; "to" => to.get(),
                "full" => self.disk.is_full());
        }
    }

    /// Handles a message from another node.
    ///
    /// A snapshot is also valid if its sender has been replaced as leader while it sent it, because it holds
    /// only committed entries. The new leader gets the answer.
    pub fn step(&mut self, message: Message) {
        let Some(message) = self.adopt(message) else { return };
        self.trace.receiving(&message);
        // This answers a heartbeat from before the leader fell asleep.
        if !matches!(message.body, Body::HeartbeatReply(_)) {
            self.wake();
        }
        if self.raft.role() == RoleKind::Leader && self.divergence.challenges(&message, self.raft.term()) {
            return;
        }
        let from = message.from;
        self.last_active.insert(from, self.ticks);
        let (now, new) = (self.raft.term().get(), message.term.get());
        let refused = if new.saturating_sub(now) > LONGEST_LEAP {
            Err(format!("it has term {new}, which can't follow term {now}"))
        } else {
            let result = self.raft.step(message);
            result
                .inspect_err(|error| self.divergence.on_refusal(from, error))
                .map_err(|error| error.to_string())
        };
        // The answer had consequences after all.
        if self.is_asleep() && self.raft.has_ready() {
            self.wake();
        }
        let Err(reason) = refused else { return };
        let last = self.refusals.entry(from).or_default();
        // Such a peer usually keeps sending, so repetitions are logged at debug level.
        if *last == reason {
            debug!(self.log, "refused a message again"; "peer" => from.get(), "reason" => reason);
        } else {
            warn!(self.log, "refused a message"; "peer" => from.get(), "reason" => &reason);
            *last = reason;
        }
    }

    /// Lets the current leader be the sender of a snapshot from an earlier term. Without a leader, the
    /// snapshot waits for the next one.
    fn adopt(&mut self, message: Message) -> Option<Message> {
        let term = self.raft.term();
        if !matches!(message.body, Body::InstallSnapshot(_)) || message.term >= term {
            return Some(message);
        }
        match self.raft.leader() {
            Some(leader) if leader == self.raft.id() => None,
            Some(from) => Some(Message { from, term, ..message }),
            None => {
                self.late_snapshot = Some(message);
                None
            }
        }
    }

    /// Takes over a new configuration or book.
    fn note_members(&mut self) {
        self.members_changed = true;
        self.machine.set_command_version(self.book.command_version().min(M::COMMAND_VERSION));
    }

    /// Handles that the latest snapshot can't be sent, because its file is damaged. The next one is made at
    /// once.
    pub fn snapshot_damaged(&mut self) {
        self.snapshots.on_damage();
    }

    /// Handles the end of a snapshot transfer.
    pub fn snapshot_sent(&mut self, to: NodeId, ok: bool) {
        self.raft.report_snapshot(to, if ok { SnapshotStatus::Finished } else { SnapshotStatus::Failed });
    }

    /// Proposes all writes, normally as one batch. Large batches are split, so that the limit on uncommitted
    /// bytes refuses only the part that exceeds it.
    pub fn write(&mut self, writes: Vec<Write<M::Output>>) {
        self.wake();
        let (mut batch, mut bytes) = (Vec::new(), 0_usize);
        for write in writes {
            bytes = bytes.saturating_add(write.command.len());
            batch.push(write);
            if bytes >= BATCH_BYTES {
                self.propose(std::mem::take(&mut batch));
                bytes = 0;
            }
        }
        if !batch.is_empty() {
            self.propose(batch);
        }
    }

    fn propose(&mut self, batch: Vec<Write<M::Output>>) {
        let commands: Vec<Bytes> = batch.iter().map(|write| write.command.clone()).collect();
        let leads = self.raft.role() == RoleKind::Leader && self.raft.transferee().is_none();
        let proposed = if self.disk.is_full() && leads {
            Err(WriteError::DiskFull)
        } else {
            self.raft.propose_batch(commands).map_err(WriteError::NotProposed)
        };
        let error = match proposed {
            Ok(Proposal::Appended { term, first, .. }) => {
                let mut index = first;
                for write in batch {
                    self.trace.appended(write.number, term, index);
                    self.writes.add(index, term, write.number, write.answer);
                    index = index.next();
                }
                return;
            }
            // The outcome of a forwarded write would be unknown here.
            Ok(Proposal::Forwarded { .. }) => WriteError::Unknown("the write was forwarded to another node"),
            Err(error) => error,
        };
        for write in batch {
            let _ = write.answer.send(Err(error.clone()));
        }
    }

    /// Starts an election now, as if the election timeout had passed.
    ///
    /// # Errors
    /// Returns an [`AdminError`] if this node leads already or may not campaign.
    pub fn campaign(&mut self) -> Result<(), AdminError> {
        self.wake();
        self.raft.campaign().map_err(|error| AdminError::Refused(error.to_string()))
    }

    /// Asks the core to confirm all reads: one request for each mode. Without
    /// [`lease_reads`](Config::lease_reads), reads ask the other nodes.
    pub fn read(&mut self, reads: Vec<Read>) {
        self.wake();
        let mut by_mode = BTreeMap::new();
        let leases = self.raft.config().lease_reads;
        for read in reads {
            let lease = leases && read.mode == ReadMode::Lease;
            by_mode.entry(lease).or_insert_with(Vec::new).push(read.answer);
        }
        for (lease, batch) in by_mode {
            let mode = if lease { ReadMode::Lease } else { ReadMode::Quorum };
            let context = self.reads.ask(batch);
            if let Err(reason) = self.raft.read_index(context.clone(), mode) {
                self.reads.drop_batch(&context, reason);
            }
        }
    }

    /// Handles that everything up to this [`DiskWrite`] is durable. If it included a snapshot, pass the state
    /// that was restored from it.
    ///
    /// # Errors
    /// Returns an [`AckError`] if the number is wrong.
    pub fn persisted(&mut self, number: u64, restored: Option<State<M>>) -> Result<(), AckError> {
        if let Some(State { metadata, book, machine }) = restored {
            let index = metadata.index;
            *self.machine.write() = machine;
            self.applied = LogPosition::new(metadata.term, index);
            self.conf_state = metadata.conf_state;
            self.book = book;
            self.note_members();
            self.snapshots.on_restored(index);
            self.admin.covered(index);
            self.writes.covered(index);
            self.reads.applied(index);
        }
        self.disk.on_persisted(number, self.ticks);
        self.catch_up.on_persisted(number);
        // Without a write in flight, every `Ready` up to now is done.
        self.raft.on_persisted(if self.disk.is_idle() { self.last_ready } else { number })
    }

    /// Handles the result of a [`SnapshotJob`].
    pub fn snapshot_made(&mut self, made: Result<&Snapshot, &str>) {
        match made {
            Ok(snapshot) => info!(self.log, "made a snapshot"; "index" => snapshot.metadata.index.get()),
            Err(reason) => error!(self.log, "can't make a snapshot"; "reason" => reason),
        }
        self.snapshots.end(made.ok(), self.ticks, self.election_ticks());
    }

    /// Asserts that the storage has lost nothing. See [`RawNode::vouch_for_storage`].
    pub fn vouch_for_storage(&mut self) {
        self.raft.vouch_for_storage();
    }

    // -- outputs

    /// Returns what to do next, or `None` until the next input. Also applies committed commands, and answers
    /// their callers.
    ///
    /// # Errors
    /// Returns the reason if the node can't continue.
    pub fn work(&mut self) -> Result<Option<Work>, Fatal> {
        if let Some(messages) = self.divergence.work()? {
            return Ok(Some(Work { messages, write: None }));
        }
        self.apply()?;
        self.continue_members();
        if !self.raft.has_ready() {
            if let Some(leader) = self.raft.leader() {
                self.admin.led_by(leader);
            }
            return Ok(None);
        }
        let ready = self.raft.ready();
        self.report(&ready);
        self.last_ready = ready.number;
        self.committed = ready.committed_entries;
        if ready.snapshot_needed.is_some() {
            self.snapshots.want();
        }
        if let Some(snapshot) = &ready.snapshot {
            self.snapshots.on_received(snapshot);
        }
        self.trace.sending(&ready.messages);
        let batch = WriteBatch {
            group: self.group,
            snapshot: ready.snapshot,
            entries: ready.entries,
            hard_state: ready.hard_state,
        };
        let mut write = None;
        if !batch.is_empty() || !ready.persisted_messages.is_empty() {
            self.disk.on_write(ready.number, self.ticks);
            batch.hard_state.iter().for_each(|state| self.catch_up.on_write(ready.number, state));
            let messages = ready.persisted_messages;
            write = Some(DiskWrite { number: ready.number, batch, sync: ready.must_sync, messages });
        } else if self.disk.is_idle() {
            self.raft.on_persisted(ready.number)?;
        }
        Ok(Some(Work { messages: ready.messages, write }))
    }

    /// Passes on the events in a `Ready`.
    fn report(&mut self, ready: &Ready) {
        self.trace.committed(self.raft.commit_index(), self.raft.term());
        if let Some(error) = &ready.storage_error {
            error!(self.log, "the log can't be read"; "reason" => %error);
        }
        for dropped in &ready.dropped_reads {
            debug!(self.log, "read dropped"; "reason" => %dropped.reason);
            self.reads.drop_batch(&dropped.context, dropped.reason);
        }
        if let Some(lost) = ready.data_loss {
            error!(self.log, "this node has lost acknowledged data; the leader sends it again";
                "acknowledged" => lost.acknowledged.get(), "last" => lost.last.get());
        }
        for outcome in &ready.transfers {
            info!(self.log, "leadership transfer ended"; "to" => outcome.to.get(), "end" => %outcome.end);
            self.admin.transferred(*outcome);
        }
        for state in &ready.read_states {
            self.reads.confirm(&state.context, state.index);
        }
    }

    /// Returns the index after which the log must be kept when a new snapshot is recorded, because a peer
    /// still receives an earlier one.
    pub fn kept_after(&mut self) -> Option<Index> {
        self.snapshots.kept_after(&self.raft.progress())
    }

    /// Returns the members and their addresses, if they changed since the last call.
    pub fn changed_members(&mut self) -> Option<(&ConfState, &AddressBook)> {
        std::mem::take(&mut self.members_changed).then_some((&self.conf_state, &self.book))
    }

    // -- state

    /// Returns the current role, term and leader.
    pub fn view(&self) -> View {
        View { role: self.raft.role(), term: self.raft.term(), leader: self.raft.leader() }
    }

    /// Returns the core.
    pub fn raft(&self) -> &RawNode<S> {
        &self.raft
    }

    /// Returns the storage. Change it only as a [`DiskWrite`] says, or to record a snapshot and compact the
    /// log.
    pub fn storage_mut(&mut self) -> &mut S {
        self.raft.storage_mut()
    }

    /// Returns a handle for reading the state machine.
    pub fn machine(&self) -> Shared<M> {
        self.machine.clone()
    }

    fn election_ticks(&self) -> u32 {
        self.raft.config().election_ticks
    }

    /// Returns the number of waiting writes and reads.
    pub(crate) fn waiting(&self) -> usize {
        self.writes.len() + self.reads.len()
    }

    /// Explains why the oldest waiting read isn't answered.
    fn why_read_waits(&self) -> Option<String> {
        match self.reads.oldest()? {
            Waits::Unconfirmed(context) => self.raft.why_read_waits(&context).map(|why| why.to_string()),
            Waits::Unapplied(index) => {
                Some(format!("confirmed, but index {index} isn't applied on this node yet"))
            }
        }
    }

    /// Returns the node's status. `disk_writes` is the number of writes to the data directory.
    pub fn status(&self, disk_writes: u64) -> Status {
        let status = Status::of(&self.raft);
        Status {
            group: self.group.0,
            asleep: self.is_asleep(),
            applied: self.applied.index.get(),
            snapshot: self.snapshots.latest().get(),
            disk_writes,
            disk_full: self.disk.is_full(),
            conf_state: Members::of(&self.conf_state),
            why_read_waits: self.why_read_waits(),
            waiting_writes: self.writes.len(),
            waiting_reads: self.reads.len(),
            why_not_leader: self.why_not_begun().or(status.why_not_leader),
            standing: if self.catch_up.is_over() {
                status.standing
            } else {
                Standing::CatchingUp.to_string()
            },
            ..status
        }
    }
}
