//! A group of a node, and how it starts.

use std::sync::{Arc, Mutex};

use raft_core::Config;
use raft_proto::{ConfState, NodeId, Term};
use slog::o;
use tokio::sync::{oneshot, watch};

use super::{Options, StartError};
use crate::address_book::Uid;
use crate::disk::{LogReader, SnapshotStore};
use crate::driver::{
    AdminError, Change, Driver, DriverOptions, Read, SetMember, State, Status, Transfer, View, Write,
};
use crate::group::GroupId;
use crate::machine::StateMachine;
use crate::transport::{PeerLink, Transport};

/// A request to a group.
pub(super) enum Request<M: StateMachine> {
    Write(Write<M::Output>),
    Read(Read),
    Change(Change),
    SetMember(SetMember),
    Transfer(Transfer),
    Campaign(oneshot::Sender<Result<(), AdminError>>),
    ReplaceLostLeaders,
    Status(oneshot::Sender<Status>),
}

/// A group, as the event loop sees it.
pub(super) struct Group<M: StateMachine> {
    pub(super) id: GroupId,
    pub(super) driver: Driver<M, LogReader>,
    pub(super) reader: LogReader,
    pub(super) view: watch::Sender<View>,
    /// The last known leader, and its term.
    pub(super) led_by: Option<(NodeId, Term)>,
    /// The requests of this turn.
    pub(super) writes: Vec<Write<M::Output>>,
    pub(super) reads: Vec<Read>,
    /// Whether the event loop must look at the group in this turn.
    pub(super) is_due: bool,
}

impl<M: StateMachine> Group<M> {
    /// Takes a request. Writes and reads wait for the others of the same turn.
    pub(super) fn take(&mut self, request: Request<M>) {
        match request {
            Request::Write(write) => self.writes.push(write),
            Request::Read(read) => self.reads.push(read),
            Request::Change(change) => self.driver.change(change),
            Request::SetMember(member) => self.driver.set_member(member),
            Request::Transfer(transfer) => self.driver.transfer(transfer),
            Request::Campaign(answer) => drop(answer.send(self.driver.campaign())),
            Request::ReplaceLostLeaders => self.driver.replace_lost_leaders(),
            Request::Status(answer) => drop(answer.send(self.driver.status(self.reader.last_write()))),
        }
    }

    /// Tells the transport which nodes belong to the cluster. Only the first group knows that.
    pub(super) fn tell(&mut self, transport: &Arc<Transport>) {
        if let Some((state, book)) = self.driver.changed_members() {
            transport.set_members(state, book);
        }
        if let Some(founders) = self.driver.founders() {
            transport.add_founders(founders);
        }
    }

    /// Passes the writes and the reads on, each in one batch.
    pub(super) fn pass_on(&mut self) {
        if !self.writes.is_empty() {
            self.driver.write(std::mem::take(&mut self.writes));
        }
        if !self.reads.is_empty() {
            self.driver.read(std::mem::take(&mut self.reads));
        }
    }
}

/// Starts the groups of a node.
#[derive(Debug)]
pub(super) struct Starter {
    pub(super) options: Options,
    pub(super) node: NodeId,
    pub(super) directory: Uid,
    /// The log and the snapshots of the first group.
    pub(super) reader: LogReader,
    pub(super) snapshots: SnapshotStore,
    /// The last node that couldn't be added, and the reason.
    pub(super) stranger: Mutex<Option<PeerLink>>,
}

impl Starter {
    /// Restores a group from its snapshot and its log. A new one starts with these voters and this state.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the stored data can't be used.
    pub(super) fn start<M: StateMachine>(
        &self,
        id: GroupId,
        voters: ConfState,
        machine: M,
    ) -> Result<Group<M>, StartError> {
        let reader = self.reader.group(id, &voters);
        let state = State::open(&reader, &self.snapshots.group(id), machine).map_err(StartError::Disk)?;
        let (config, log) = (self.options.config(self.node), &self.options.log);
        let (config, log) = match id {
            GroupId::FIRST => (config, log.clone()),
            _ => (shared(config), log.new(o!("group" => id.0))),
        };
        let options = DriverOptions {
            group: id,
            config,
            directory: self.directory,
            snapshot_every: self.options.snapshot_every,
            log,
        };
        let mut driver = Driver::new(options, reader.clone(), state).map_err(StartError::Core)?;
        if self.options.vouch {
            driver.vouch_for_storage();
        }
        let view = watch::Sender::new(driver.view());
        let (writes, reads) = (Vec::new(), Vec::new());
        Ok(Group { id, driver, reader, view, led_by: None, writes, reads, is_due: false })
    }
}

/// Adapts the settings to a group that shares its node with others.
fn shared(config: Config) -> Config {
    Config {
        // A lease relies on a clock that doesn't stop.
        lease_reads: false,
        // The nodes notice the end of a process without them.
        heartbeat_ticks: config.heartbeat_ticks.max(config.election_ticks / 4),
        ..config
    }
}
