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
//! raft-host's `Host` runs a driver on tokio. Its example `threads` runs one on plain threads.
//!
//! # The loop
//!
//! [`Driver::open`] returns a driver and its [`Applier`]. Then repeat these steps:
//!
//! 1. Pass on the inputs: [`tick`](Driver::tick), [`step`](Driver::step), [`on_relay`](Driver::on_relay),
//!    [`submit`](Driver::submit) and [`read`](Driver::read).
//! 2. Send the [`relays`](Driver::relays), which forward writes to the leader.
//! 3. Call [`work`](Driver::work) until it returns `None`, and send its messages. **Store each [`DiskWrite`]
//!    before you send the messages in it**, then call [`written`](Driver::written).
//! 4. Write a [`due_snapshot`](Driver::due_snapshot), call [`snapshot_made`](Driver::snapshot_made), and
//!    [record](crate::disk::LogWriter::record_snapshot) it. For a machine on disk, also call
//!    [`make_offers`](Driver::make_offers).
//! 5. If the driver [`has_tasks`](Driver::has_tasks), run the applier.
//!
//! # The network
//!
//! - An `InstallSnapshot` message contains no state. Transfer its [file](crate::disk::snapshot), or the
//!   [offer](Driver::take_offer) of a machine on disk, before the receiver steps the message. Then call
//!   [`snapshot_sent`](Driver::snapshot_sent).
//! - Report connections with [`on_connected`](Driver::on_connected),
//!   [`knows_commands`](Driver::knows_commands) and [`on_disconnected`](Driver::on_disconnected). Membership
//!   changes, calls and versions of commands depend on that. With
//!   [`knows_protocol`](Driver::knows_protocol), the nodes also exchange [`Report`]s.
//! - The driver trusts each message. Refuse the nodes of [another cluster](AddressBook::cluster), and
//!   [replaced data directories](AddressBook::is_retired).
//! - The driver has no deadline for writes and reads. A caller gives up by dropping its receiver.

pub(crate) mod admin;
mod barrier;
mod bootstrap;
mod catch_up;
mod delivery;
mod digests;
mod disk_health;
mod divergence;
mod forwarding;
mod founding;
mod healing;
mod health;
mod late_snapshot;
mod leading;
mod listing;
mod lost_appends;
mod machine_health;
mod membership;
mod offers;
mod opening;
mod peers;
mod progress;
mod proposing;
mod reporting;
mod requested;
mod roster;
mod screening;
mod sleep;
mod snapshots;
mod status;
mod succession;
#[cfg(test)]
mod tests;
mod types;
mod upgrades;
mod versions;
mod waiting;
mod write_trace;

use std::sync::Arc;

use raft_core::{AckError, Config, RawNode, Ready, RoleKind, SnapshotStatus, Standing, StartError, Storage};
use raft_proto::{Body, ConfState, Index, LogPosition, Message, NodeId, Snapshot, SnapshotMetadata};
use slog::{Logger, debug, error, info, warn};

use crate::address_book::{AddressBook, Layout};
use crate::applier::{Mailbox, Task};
use crate::disk::WriteBatch;
use crate::group::GroupId;
use crate::health::Problem;
use crate::machine::{Machine, StateMachine};
use crate::parts::leadership::Leadership;
use catch_up::CatchUp;
use delivery::Delivery;
use digests::Digests;
use disk_health::DiskHealth;
use divergence::Divergence;
use forwarding::Forwarding;
use late_snapshot::LateSnapshot;
use listing::Listing;
use lost_appends::LostAppends;
use machine_health::MachineHealth;
use peers::Peers;
use progress::Stages;
use reporting::Reporting;
use roster::Roster;
use screening::Screening;
use sleep::Clock;
use snapshots::Snapshots;
use succession::Succession;
use waiting::Callers;
use write_trace::WriteTrace;

/// The channels for answers. They need no async runtime: see [`oneshot::Receiver::blocking_recv`].
pub mod oneshot {
    pub use crate::oneshot::{Receiver, Sender, channel, error};
}

pub use crate::applier::{Applier, DigestJob, OpenError, Shared, SnapshotJob, StoredSnapshot};
pub use crate::fatal::Fatal;
pub use crate::health::sync_times::{SyncTime, SyncTimes};
pub use crate::parts::leadership::LeaderPolicy;
pub use crate::protocol::comparison::Comparison;
pub use crate::protocol::relay::{Refusal, Relay};
pub use crate::protocol::report::{PROTOCOL, Report};
pub use crate::request::retries::{WriteRetries, is_transient};
pub use crate::request::write::{Applied, Write, WriteError};
pub use admin::{AdminError, Change, Changed, Transfer};
pub use forwarding::ReceivedCall;
pub use listing::{Consent, GroupChanges};
pub use membership::{Member, SetMember};
pub use offers::Offering;
pub use raft_status::{ElectionTimer, Lost, Members, Progress, Status, role_name};
pub use sleep::Sleep;
pub use types::{DiskWrite, DriverOptions, Read, State, View, Work};
pub use versions::Formats;

/// The most by which a message may raise the term. Each election raises it by one, so even a node that missed
/// a thousand elections per second for a month accepts the current term. A term near the largest number would
/// prevent all further elections.
const LONGEST_LEAP: u64 = 1 << 32;

/// The core, the state machine, and the callers that wait. See the [module](self).
pub struct Driver<M: Machine, S> {
    group: GroupId,
    raft: RawNode<S>,
    ticks: u64,
    clock: Clock,

    // The other nodes.
    roster: Roster,
    peers: Peers,
    reporting: Reporting,
    leadership: Leadership,
    succession: Succession,
    lost_appends: LostAppends,
    divergence: Divergence,
    digests: Digests,
    late_snapshot: LateSnapshot,

    // The other groups.
    listing: Listing,
    awaits_bootstrap: bool,

    // The callers.
    callers: Callers<M::Output>,
    forwarding: Forwarding<M::Output>,
    screening: Screening,
    admin: admin::Admin,

    // The disk.
    disk: DiskHealth,
    catch_up: CatchUp,
    snapshots: Snapshots,
    /// An unreadable entry that isn't applied, and the tick at which it was first reported.
    lost_entry: Option<(Index, u64)>,

    // The state machine.
    delivery: Delivery,
    machine_health: MachineHealth,
    machine: Shared<M>,
    mailbox: Arc<Mailbox<M::Output>>,
    /// `None` if the caller runs the applier.
    applier: Option<Box<Applier<M>>>,

    // The health.
    stages: Stages,
    raised: Vec<Problem>,

    trace: WriteTrace,
    log: Logger,
}

fn start_core<S: Storage>(config: Config, storage: S, log: &Logger) -> Result<RawNode<S>, StartError> {
    RawNode::builder(config).logger(log).sync_changes(true).skip_commit_replies(true).start(storage)
}

impl<M: StateMachine, S: Storage> Driver<M, S> {
    /// Creates a driver that applies commands within [`work`](Driver::work). For a machine on disk or for
    /// request ids, use [`open`](Driver::open) instead.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the core refuses its settings or the stored data.
    pub fn new(options: DriverOptions, storage: S, state: State<M>) -> Result<Driver<M, S>, StartError> {
        let applier = Applier::new(state.machine, options.directory, options.group, options.log.clone());
        let driver = Driver::start(options, storage, state.metadata, state.book, &applier)?;
        Ok(Driver { applier: Some(Box::new(applier)), ..driver })
    }

    /// Handles that everything up to this [`DiskWrite`] is durable. If it included a snapshot, pass the state
    /// that was restored from it. A driver with an [`Applier`] needs [`written`](Driver::written) instead.
    ///
    /// # Errors
    /// Returns an [`AckError`] if the number is wrong.
    pub fn persisted(&mut self, number: u64, restored: Option<State<M>>) -> Result<(), AckError> {
        if let Some(State { metadata, book, machine }) = restored {
            *self.machine.write() = machine;
            self.skip_to(&metadata, &book);
            self.mailbox.set_applied(metadata.index);
            self.delivery.on_applied(metadata.index);
            self.answer_reads();
        }
        self.written(number, None)
    }
}

impl<M: Machine, S: Storage> Driver<M, S> {
    fn start(
        options: DriverOptions,
        storage: S,
        metadata: SnapshotMetadata,
        book: AddressBook,
        applier: &Applier<M>,
    ) -> Result<Driver<M, S>, StartError> {
        let DriverOptions { group, config, directory, snapshot_every, log } = options;
        let SnapshotMetadata { conf_state, index, term } = metadata;
        let (id, seed) = (config.id, config.seed);
        // Committed entries are applied without waiting for the disk, so they must be durable before.
        let config = Config { applied: index, async_writes: true, ..config };
        let raft = start_core(config, storage, &log)?;
        let snapshots = if M::IS_ON_DISK {
            Snapshots::on_disk(snapshot_every, index, book.layout != Layout::Empty)
        } else {
            // Without a snapshot, this would request one.
            let snapshot = (!index.is_zero()).then(|| raft.storage().snapshot(index, id).ok()).flatten();
            Snapshots::new(snapshot_every, index, snapshot.as_ref().map_or(0, snapshots::size))
        };
        let mut roster = Roster::default();
        roster.replace(
            conf_state,
            AddressBook { layout: Layout::State, ..book },
            LogPosition::new(term, index),
        );
        let mut driver = Driver {
            group,
            ticks: 0,
            clock: Clock::new(!raft.config().lease_reads),
            roster,
            peers: Peers::new(id, directory, M::KNOWN_COMMANDS),
            reporting: Reporting::default(),
            leadership: Leadership::new(raft.config().election_ticks),
            succession: Succession::default(),
            lost_appends: LostAppends::default(),
            divergence: Divergence::default(),
            digests: Digests::default(),
            late_snapshot: LateSnapshot::default(),
            listing: Listing::new(raft.commit_index()),
            awaits_bootstrap: false,
            callers: Callers::new(),
            forwarding: Forwarding::new(seed),
            screening: Screening::default(),
            admin: admin::Admin::default(),
            disk: DiskHealth::default(),
            catch_up: CatchUp::new(raft.basic_status().standing == Standing::CatchingUp),
            snapshots,
            lost_entry: None,
            delivery: Delivery::new(LogPosition::new(term, index)),
            machine_health: MachineHealth::default(),
            machine: applier.machine.clone(),
            mailbox: applier.mailbox.clone(),
            applier: None,
            stages: Stages::default(),
            raised: Vec::new(),
            trace: WriteTrace::new(log.clone(), raft.commit_index()),
            raft,
            log,
        };
        driver.mailbox.set_applied(index);
        driver.machine.publish(&driver.roster.book);
        driver.on_list_changed(index);
        Ok(driver)
    }

    // -- inputs

    /// Counts a tick. Not needed while the group [is asleep](Driver::is_asleep).
    pub fn tick(&mut self) {
        self.raft.tick();
        self.ticks = self.ticks.saturating_add(1);
        self.time_stages();
        self.tick_screening();
        self.replace_leader();
        if self.ticks.is_multiple_of(u64::from(self.election_ticks())) {
            self.prune_callers();
            self.log_why_not_begun();
        }
        let own = self.send_report();
        self.review_leadership(&own);
        self.watch_appends();
        self.complete_address_book();
        self.maintain_list();
        self.notice_disuse();
        if self.raft.leader().is_some()
            && let Some(snapshot) = self.late_snapshot.take()
        {
            self.step(snapshot);
        }
        std::mem::take(&mut self.admin.delayed).into_iter().for_each(|transfer| self.transfer(transfer));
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
        // Until a transfer begins, the clients of all nodes get errors. During one, their writes are retried.
        if full && self.leadership.has_policy() && self.raft.role() == RoleKind::Leader {
            self.transfer_if_due(&self.own_report());
        }
    }

    /// Handles a message from another node.
    ///
    /// A snapshot is also valid if its sender has been replaced as leader while it sent it, because it holds
    /// only committed entries. The new leader gets the answer.
    pub fn step(&mut self, message: Message) {
        if self.awaits_bootstrap && !divergence::is_from_leader(&message.body) {
            return;
        }
        self.awaits_bootstrap = false;
        let adopted = self.late_snapshot.adopt(message, self.raft.term(), self.raft.leader());
        let Some(message) = adopted.filter(|message| !self.exceeds_backlog(message)) else { return };
        let Some(message) = self.admit(message) else { return };
        self.trace.receiving(&message);
        // This answers a heartbeat from before the leader fell asleep.
        if !matches!(message.body, Body::HeartbeatReply(_)) {
            self.wake();
        }
        if self.raft.role() == RoleKind::Leader && self.divergence.challenges(&message, self.raft.term()) {
            return;
        }
        let from = message.from;
        self.peers.last_active.insert(from, self.ticks);
        if self.hides_lost_appends(&message) {
            return;
        }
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
        let last = self.peers.refusals.entry(from).or_default();
        // Such a peer usually keeps sending, so repetitions are logged at debug level.
        if *last == reason {
            debug!(self.log, "refused a message again"; "peer" => from.get(), "reason" => reason);
        } else {
            warn!(self.log, "refused a message"; "peer" => from.get(), "reason" => &reason);
            *last = reason;
        }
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

    /// Starts an election now, as if the election timeout had passed.
    ///
    /// # Errors
    /// Returns an [`AdminError`] if this node leads already or may not campaign.
    pub fn campaign(&mut self) -> Result<(), AdminError> {
        self.wake();
        self.raft.campaign().map_err(|error| AdminError::Refused(error.to_string()))
    }

    /// Handles that everything up to this [`DiskWrite`] is durable. If it included a snapshot, pass that for
    /// the [`Applier`] to install.
    ///
    /// # Errors
    /// Returns an [`AckError`] if the number is wrong.
    pub fn written(&mut self, number: u64, snapshot: Option<StoredSnapshot>) -> Result<(), AckError> {
        if let Some(snapshot) = snapshot {
            self.skip_to(&snapshot.metadata, &snapshot.book);
            // Otherwise `work` stops the node.
            if self.check_version().is_ok() {
                self.mailbox.push(Task::Install(snapshot));
            }
        }
        let done = self.disk.on_persisted(number, self.ticks);
        self.catch_up.on_persisted(number);
        self.raft.on_persisted(done)
    }

    /// Handles the result of a [`SnapshotJob`].
    pub fn snapshot_made(&mut self, made: Result<&Snapshot, &str>) {
        match made {
            // A machine on disk has only synced its files.
            Ok(_) if M::IS_ON_DISK => {}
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
        self.deliver()?;
        self.identify_term();
        self.continue_members();
        if !self.raft.has_ready() {
            if let Some(leader) = self.raft.leader() {
                self.admin.led_by(leader);
            }
            return Ok(None);
        }
        let mut ready = self.raft.ready();
        self.withhold_acknowledgements(&mut ready);
        self.report(&ready);
        self.disk.on_ready(ready.number);
        self.delivery.on_appended(&ready.entries);
        self.delivery.committed.extend(ready.committed_entries.iter().cloned());
        if ready.snapshot_needed.is_some() && !M::IS_ON_DISK {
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
            self.disk.on_unreadable(error, self.raft.storage(), self.ticks, self.election_ticks().into());
        }
        for dropped in &ready.dropped_reads {
            debug!(self.log, "read dropped"; "reason" => %dropped.reason);
        }
        if let Some(lost) = ready.data_loss {
            error!(self.log, "this node has lost acknowledged data; the leader sends it again";
                "acknowledged" => lost.acknowledged.get(), "last" => lost.last.get());
        }
        for outcome in &ready.transfers {
            info!(self.log, "leadership transfer ended"; "to" => outcome.to.get(), "end" => %outcome.end);
            self.admin.transferred(*outcome);
        }
        self.callers.on_reads(ready);
        self.answer_reads();
    }

    /// Returns the index after which the log must be kept when a new snapshot is recorded, because a peer
    /// still receives an earlier one.
    pub fn kept_after(&mut self) -> Option<Index> {
        let (oldest, applied) = (self.snapshots.oldest_kept()?, self.raft.applied_index());
        let for_peers = self.raft.inspect().compaction_index(applied, applied.since(oldest));
        let for_peers = for_peers.or_else(|| Some(self.raft.storage().first_index().ok()?.prev()));
        let for_offer = self.snapshots.held().filter(|index| *index >= oldest);
        for_peers.filter(|index| *index < applied).into_iter().chain(for_offer).min()
    }

    /// Returns the members and their addresses, if they changed since the last call.
    pub fn changed_members(&mut self) -> Option<(&ConfState, &AddressBook)> {
        std::mem::take(&mut self.roster.has_changed).then_some((&self.roster.conf_state, &self.roster.book))
    }

    // -- state

    /// Returns the current role, term and leader.
    pub fn view(&self) -> View {
        View { role: self.raft.role(), term: self.raft.term(), leader: self.active_leader() }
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
}
