//! The connections of the other nodes, and the facts that they have announced.

use std::collections::{BTreeMap, BTreeSet};

use raft_disk::Uid;
use raft_proto::NodeId;

use crate::health::Links;
use crate::parts::part::{Moment, Part};
use crate::parts::roster::Roster;
use crate::protocol::report::Report;

/// The other nodes, as this one has seen them since its start. Times are in ticks. Each setter returns
/// whether its value is new.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    /// The data directory and the version of commands of this node, and of each that has connected.
    directories: BTreeMap<NodeId, Uid>,
    commands: BTreeMap<NodeId, u32>,
    /// Each with the process that has responded there.
    addresses: BTreeMap<NodeId, (Uid, String)>,
    connected: BTreeSet<NodeId>,
    /// The time of the last message from each node.
    last_active: BTreeMap<NodeId, u64>,
    /// The last reason for refusing a message, for each node.
    refusals: BTreeMap<NodeId, String>,
    /// The last report of each connected node, and its time. A map of unboxed reports would reserve room for
    /// eleven in each group.
    reports: BTreeMap<NodeId, (Box<Report>, u64)>,
}

impl Peers {
    /// Starts with this node's own data directory and version of commands.
    pub(crate) fn new(id: NodeId, directory: Uid, commands: u32) -> Peers {
        Peers { directories: [(id, directory)].into(), commands: [(id, commands)].into(), ..Peers::default() }
    }

    pub(crate) fn set_connected(&mut self, id: NodeId) -> bool {
        self.connected.insert(id)
    }

    pub(crate) fn set_disconnected(&mut self, id: NodeId) -> bool {
        self.reports.remove(&id);
        self.connected.remove(&id)
    }

    pub(crate) fn set_directory(&mut self, id: NodeId, directory: Uid) -> bool {
        self.directories.insert(id, directory) != Some(directory)
    }

    pub(crate) fn set_commands(&mut self, id: NodeId, version: u32) -> bool {
        self.commands.insert(id, version) != Some(version)
    }

    pub(crate) fn set_address(&mut self, id: NodeId, process: Uid, addr: &str) -> bool {
        self.addresses.insert(id, (process, addr.to_owned())).is_none_or(|(_, before)| before != addr)
    }

    /// Forgets a node's address, unless this process has responded there.
    pub(crate) fn keep_address_of(&mut self, id: NodeId, process: Uid) {
        self.addresses.retain(|node, (known, _)| *node != id || *known == process);
    }

    pub(crate) fn set_refusal(&mut self, id: NodeId, reason: &str) -> bool {
        self.refusals.insert(id, reason.to_owned()).is_none_or(|last| last != reason)
    }

    pub(crate) fn on_message(&mut self, from: NodeId, now: u64) {
        self.last_active.insert(from, now);
    }

    pub(crate) fn on_unreachable(&mut self, id: NodeId) {
        self.last_active.remove(&id);
    }

    pub(crate) fn on_report(&mut self, from: NodeId, report: Box<Report>, now: u64) {
        if self.is_connected(from) {
            self.reports.insert(from, (report, now));
        }
    }

    pub(crate) fn is_connected(&self, id: NodeId) -> bool {
        self.connected.contains(&id)
    }

    pub(crate) fn connected(&self) -> impl Iterator<Item = NodeId> {
        self.connected.iter().copied()
    }

    pub(crate) fn address(&self, id: NodeId) -> Option<&str> {
        self.addresses.get(&id).map(|(_, addr)| addr.as_str())
    }

    /// Returns the addresses of this node and of the connected members, if the address book has none or
    /// another.
    pub(crate) fn unrecorded_addresses(&self, me: NodeId, roster: &Roster) -> BTreeMap<u64, String> {
        let mut unrecorded = BTreeMap::new();
        for member in roster.members().filter(|id| *id == me || self.is_connected(*id)) {
            if let Some(addr) = self.address(member).filter(|addr| roster.book().addr(member) != Some(addr)) {
                unrecorded.insert(member.get(), addr.to_owned());
            }
        }
        unrecorded
    }

    pub(crate) fn directory(&self, id: NodeId) -> Option<Uid> {
        self.directories.get(&id).copied()
    }

    /// Returns the latest version of commands that a node knows, if it has said so.
    pub(crate) fn commands(&self, id: NodeId) -> Option<u32> {
        self.commands.get(&id).copied()
    }

    /// Returns whether a node has said that it doesn't know this version of commands.
    pub(crate) fn lacks(&self, id: NodeId, version: u32) -> bool {
        self.commands(id).is_some_and(|known| known < version)
    }

    /// Returns whether a node has connected since this one started.
    pub(crate) fn has_met(&self, id: NodeId) -> bool {
        self.directories.contains_key(&id)
    }

    /// Makes a node one that has never connected.
    #[cfg(test)]
    pub(crate) fn forget(&mut self, id: NodeId) {
        self.directories.remove(&id);
    }

    pub(crate) fn last_active(&self, id: NodeId) -> Option<u64> {
        self.last_active.get(&id).copied()
    }

    pub(crate) fn report(&self, id: NodeId) -> Option<&Report> {
        self.reports.get(&id).map(|(report, _)| &**report)
    }

    pub(crate) fn reported_at(&self, id: NodeId) -> Option<u64> {
        self.reports.get(&id).map(|(_, at)| *at)
    }

    pub(crate) fn reports(&self) -> impl Iterator<Item = &Report> + Clone {
        self.reports.values().map(|(report, _)| &**report)
    }

    pub(crate) fn links(&self) -> Links {
        Links::new(self.reports.iter().map(|(id, (report, _))| (*id, &report.disconnected)))
    }
}

impl Part for Peers {
    fn needs_ticks(&self, _: &Moment) -> bool {
        false
    }
}
