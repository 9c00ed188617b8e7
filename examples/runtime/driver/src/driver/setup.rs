//! Creates the parts, and passes the settings on to them.

use std::time::Duration;

use raft_core::{Config, RawNode, StartError, Storage};
use raft_disk::internal::Layout;
use raft_disk::{AddressBook, LogReader, SnapshotStore};
use raft_proto::{LogPosition, SnapshotMetadata};
use slog::Logger;

use super::pipeline::Timing;
use super::{Callers, Driver, DriverOptions};
use crate::applier::{AnyMachine, OpenError};
use crate::parts::capacity::Capacities;
use crate::parts::delivery::Delivery;
use crate::parts::disk_state::DiskState;
use crate::parts::divergence::Divergence;
use crate::parts::divergence::digests::Digests;
use crate::parts::forwarding::Forwarding;
use crate::parts::forwarding::screening::Screening;
use crate::parts::health::machine::MachineHealth;
use crate::parts::health::reporting::Reporting;
use crate::parts::health::stages::Stages;
use crate::parts::leadership::succession::Succession;
use crate::parts::leadership::transfers::Transfers;
use crate::parts::leadership::{LeaderPolicy, Leadership};
use crate::parts::listing::Listing;
use crate::parts::membership::Membership;
use crate::parts::membership::barrier::Barrier;
use crate::parts::peers::Peers;
use crate::parts::roster::Roster;
use crate::parts::sleep::Clock;
use crate::parts::snapshots;
use crate::parts::snapshots::Snapshots;
use crate::parts::snapshots::late::LateSnapshot;
use crate::parts::snapshots::offers::Offering;
use crate::parts::upgrades::{Upgrades, check_applied_versions};
use crate::parts::write_trace::WriteTrace;
use crate::protocol::relay::Outbox;

impl Driver {
    /// Restores a group's state machine from its snapshot, and starts the driver on its log.
    pub(crate) fn open(
        options: DriverOptions,
        storage: LogReader,
        snapshots: &SnapshotStore,
        machine: &AnyMachine,
    ) -> Result<Driver, OpenError> {
        snapshots.quarantine().check().map_err(OpenError::Disk)?;
        let snapshot = machine.applier.load(&storage, snapshots)?;
        let (profile, applied) = (machine.facts.profile(), machine.applier.applied());
        let (metadata, book) = match snapshot {
            Some(snapshot) => snapshot,
            None => {
                let initial =
                    Storage::initial_state(&storage).map_err(|error| OpenError::Core(error.into()))?;
                let metadata = SnapshotMetadata { conf_state: initial.conf_state, ..Default::default() };
                (metadata, AddressBook::default())
            }
        };
        check_applied_versions(&storage, metadata.index, applied, profile.commands)
            .map_err(OpenError::Outdated)?;
        let storage = Offering::new(storage, profile.is_on_disk.then_some(applied));
        Driver::start(options, storage, metadata, book, machine).map_err(OpenError::Core)
    }
}

pub(super) fn start_core<S: Storage>(
    config: Config,
    applied: SnapshotMetadata,
    storage: S,
    commit_on_followers: bool,
    log: &Logger,
) -> Result<RawNode<S>, StartError> {
    let builder =
        RawNode::builder(config).applied(applied).logger(log).verify_storage(false).skip_commit_replies(true);
    // The driver has checks of its own, which an operator can override.
    let builder = builder.require_new_quorum(false);
    // The node draws a new seed at each start, which a simulation must be able to repeat.
    raft_core::repeatable(|| builder.commit_on_followers(commit_on_followers).start(storage))
}

/// # Settings
impl Driver {
    fn start(
        options: DriverOptions,
        storage: Offering<LogReader>,
        metadata: SnapshotMetadata,
        book: AddressBook,
        machine: &AnyMachine,
    ) -> Result<Driver, StartError> {
        let DriverOptions {
            group,
            config,
            directory,
            snapshot_every,
            commit_on_followers,
            output_memory,
            log,
        } = options;
        let SnapshotMetadata { conf_state, index, term } = metadata.clone();
        let profile = *machine.facts.profile();
        let (id, seed) = (config.id, config.seed);
        let raft = start_core(config, metadata, storage, commit_on_followers, &log)?;
        let snapshots = if profile.is_on_disk {
            Snapshots::on_disk(snapshot_every, index, book.layout != Layout::Empty)
        } else {
            // Without a snapshot, this would request one.
            let snapshot = (!index.is_zero()).then(|| raft.storage().snapshot(index, id).ok()).flatten();
            Snapshots::new(snapshot_every, index, snapshot.as_ref().map_or(0, snapshots::size))
        };
        let mut roster = Roster::default();
        roster.replace(conf_state, book, LogPosition::new(term, index));
        let mut driver = Driver {
            group,
            commit_on_followers,
            ticks: 0,
            outbox: Outbox::new(),
            clock: Clock::new(!raft.inspect().config().lease_reads),
            roster,
            peers: Peers::new(id, directory, profile.commands),
            reporting: Reporting::default(),
            capacities: Capacities::default(),
            leadership: Leadership::new(raft.inspect().config().election_ticks),
            succession: Succession::default(),
            divergence: Divergence::default(),
            digests: Digests::default(),
            late_snapshot: LateSnapshot::default(),
            listing: Listing::new(raft.commit_index()),
            awaits_bootstrap: false,
            callers: Callers::new(),
            forwarding: Forwarding::new(seed, profile.output, output_memory),
            screening: Screening::default(),
            timing: Timing::default(),
            membership: Membership::default(),
            barrier: Barrier::default(),
            upgrades: Upgrades::new(id, profile.has_codec),
            transfers: Transfers::default(),
            disk: DiskState::new(raft.inspect().basic_status().standing),
            snapshots,
            delivery: Delivery::new(LogPosition::new(term, index)),
            machine_health: MachineHealth::default(),
            machine: machine.facts.clone(),
            mailbox: machine.mailbox.clone(),
            stages: Stages::default(),
            raised: Vec::new(),
            trace: WriteTrace::new(log.clone(), raft.commit_index()),
            raft,
            log,
        };
        driver.mailbox.set_applied(index);
        driver.on_book_changed(index);
        Ok(driver)
    }

    /// Compares this node's log with that of each leader, and its [digest](crate::StateMachine::digest) and
    /// voters with those of the other members. If this node differs, [`work`](Driver::work) returns a
    /// [divergence](crate::Fatal::is_divergence). Call this on all nodes, before the first input.
    ///
    /// A new leader then refuses writes until it has applied the entries of earlier terms.
    pub(crate) fn detect_divergence(&mut self) {
        self.divergence.enable();
    }

    /// Lets a policy choose the leader. Call this before the first tick, with the length of a tick.
    ///
    /// The policy notices a slow disk only with [`set_sync_time`](Driver::set_sync_time).
    pub(crate) fn set_leader_policy(&mut self, policy: LeaderPolicy, tick: Duration) {
        self.leadership.set_policy(policy, tick);
    }

    /// Skips the leader's check for followers that announce no later
    /// [version of commands](crate::StateMachine::COMMAND_VERSION), which saves a round trip to the applier.
    pub(crate) fn trust_command_versions(&mut self) {
        self.screening.trust_versions();
    }

    /// Sets the version of commands that members know until they report their own.
    pub(crate) fn assume_command_version(&mut self, version: u32) {
        self.upgrades.assume(version);
    }

    /// Lets the version of commands rise without the members that have never connected to a leader.
    pub(crate) fn upgrade_without_absent_members(&mut self) {
        self.upgrades.ignore_absent();
    }

    /// Keeps this leader from enabling new commands without [`confirm_upgrade`](Driver::confirm_upgrade). A
    /// new cluster still begins with those that all its members know.
    pub(crate) fn upgrade_manually(&mut self) {
        self.upgrades.require_confirmation();
    }

    /// Asserts that the storage has lost nothing. See [`RawNode::vouch_for_storage`].
    pub(crate) fn vouch_for_storage(&mut self) {
        self.raft.vouch_for_storage();
    }
}
