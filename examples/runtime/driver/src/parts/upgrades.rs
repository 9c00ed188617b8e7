//! Enables new formats once all members know them and the operator agrees, and stops a node that doesn't know
//! those in use.

use raft_core::Storage;
use raft_disk::AddressBook;
use raft_disk::internal::{FIRST_VERSION, change_of};
use raft_proto::{Index, NodeId};

use super::peers::Peers;
use super::roster::Roster;
use crate::fatal::{Fatal, admit_version};
use crate::parts::part::{Moment, Part};
use crate::request::admin::AdminError;

/// The number of bytes of the log that a start reads at once.
const READ_BYTES: u64 = 1 << 20;

/// The formats that a group may write to its log: see [`Driver::formats`](crate::driver::Driver::formats).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Formats {
    commands: u32,
    stamps: bool,
}

impl Formats {
    pub(crate) fn of(book: &AddressBook) -> Formats {
        Formats { commands: book.commands, stamps: book.stamps }
    }
}

/// Decides which formats a leader may enable while the nodes are upgraded one by one.
#[derive(Debug)]
pub(crate) struct Upgrades {
    me: NodeId,
    /// Whether the state machine supports request ids.
    can_stamp: bool,
    /// The version of a node that has not connected, if it is later than the first.
    assumed: u32,
    /// Whether members that have never connected are left out.
    ignores_absent: bool,
    /// Whether each upgrade needs a confirmation.
    is_manual: bool,
    /// The formats of the first group, if this is another one.
    limit: Option<Formats>,
}

impl Upgrades {
    pub(crate) fn new(me: NodeId, can_stamp: bool) -> Upgrades {
        Upgrades { me, can_stamp, assumed: 0, ignores_absent: false, is_manual: false, limit: None }
    }

    pub(crate) fn assume(&mut self, version: u32) {
        self.assumed = version;
    }

    pub(crate) fn ignore_absent(&mut self) {
        self.ignores_absent = true;
    }

    pub(crate) fn require_confirmation(&mut self) {
        self.is_manual = true;
    }

    /// Notes the formats of the first group. Returns whether they are new.
    pub(crate) fn set_limit(&mut self, first: Formats) -> bool {
        self.limit.replace(first) != Some(first)
    }

    /// Returns the facts to propose for a hold.
    pub(crate) fn hold(&self, leads: bool) -> Result<AddressBook, AdminError> {
        self.check_decides(leads)?;
        Ok(AddressBook { held: Some(true), ..AddressBook::default() })
    }

    /// Returns the facts that end a hold, and enable the formats of the members.
    pub(crate) fn confirm(
        &self,
        leads: bool,
        roster: &Roster,
        peers: &Peers,
    ) -> Result<AddressBook, AdminError> {
        self.check_decides(leads)?;
        let own = self.own_version(peers);
        let refusal = roster.members().find_map(|id| match peers.commands(id) {
            None => Some(format!("the version of node {id} is unknown: start or remove it")),
            Some(other) => (other != own).then(|| {
                format!("node {id} has version {other}, and the leader has {own}: finish the upgrade first")
            }),
        });
        let Formats { commands, stamps } = self.common_formats(roster, peers);
        let facts = AddressBook { commands, stamps, held: Some(false), ..AddressBook::default() };
        refusal.map_or(Ok(facts), |why| Err(AdminError::Refused(why)))
    }

    fn check_decides(&self, leads: bool) -> Result<(), AdminError> {
        if self.limit.is_some() {
            let why = "ask the first group, which decides the upgrades of all";
            return Err(AdminError::Refused(why.to_owned()));
        }
        if leads { Ok(()) } else { Err(AdminError::NotLeader) }
    }

    /// Adds the formats that this leader may enable by itself to a change.
    pub(crate) fn add_formats(&self, change: &mut AddressBook, roster: &Roster, peers: &Peers) {
        let (book, common) = (roster.book(), self.common_formats(roster, peers));
        let is_held = book.held == Some(true) || (self.is_manual && book.cluster.is_some());
        let limit = self.limit.unwrap_or(if is_held { Formats::of(book) } else { common });
        let commands = common.commands.min(limit.commands);
        if commands > book.command_version() {
            change.commands = commands;
        }
        change.stamps = common.stamps && limit.stamps && !book.stamps;
    }

    fn common_formats(&self, roster: &Roster, peers: &Peers) -> Formats {
        let has_run = |id| peers.commands(id).is_some() || roster.book().directory(id).is_some();
        let commands = self.common(roster.members().filter(|id| !self.ignores_absent || has_run(*id)), peers);
        Formats { commands, stamps: self.can_stamp && self.have_all_connected(roster, peers) }
    }

    /// Returns the latest version that all these nodes know.
    fn common(&self, nodes: impl IntoIterator<Item = NodeId>, peers: &Peers) -> u32 {
        let assumed = self.assumed.max(FIRST_VERSION);
        let known = nodes.into_iter().map(|id| peers.commands(id).unwrap_or(assumed));
        known.min().unwrap_or(FIRST_VERSION)
    }

    fn have_all_connected(&self, roster: &Roster, peers: &Peers) -> bool {
        roster.members().all(|id| id == self.me || peers.has_met(id))
    }

    fn own_version(&self, peers: &Peers) -> u32 {
        peers.commands(self.me).unwrap_or(FIRST_VERSION)
    }

    /// Checks that this node knows the commands that its group has enabled.
    pub(crate) fn check(&self, roster: &Roster, peers: &Peers) -> Result<(), Fatal> {
        admit_version(roster.book(), self.own_version(peers))
    }
}

/// Checks the entries after a snapshot that a machine on disk has applied. The driver reaches them only after
/// the start, when the state can already be read. It also reports any that are unreadable.
pub(crate) fn check_applied_versions(
    log: &impl Storage,
    mut after: Index,
    applied: Index,
    known: u32,
) -> Result<(), Fatal> {
    while after < applied
        && let Ok(entries) = log.entries(after.next()..applied.next(), READ_BYTES)
        && let Some(last) = entries.last()
    {
        for change in entries.iter().filter_map(change_of) {
            admit_version(&AddressBook::decode(&change.context), known)?;
        }
        after = last.index;
    }
    Ok(())
}

impl Part for Upgrades {
    fn needs_ticks(&self, _: &Moment) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use raft_disk::Uid;

    use super::*;
    use crate::fixtures::id;

    #[test]
    fn a_member_that_has_ever_connected_is_not_absent() {
        let (mut upgrades, mut roster) = (Upgrades::new(id(1), false), Roster::default());
        upgrades.ignore_absent();
        for (recorded, version) in [(1, 3), (2, 1)] {
            let book = AddressBook { directories: [(recorded, Uid(1))].into(), ..AddressBook::default() };
            roster.replace(raft_proto::ConfState::of_voters([1, 2].map(id)), book, Default::default());
            assert_eq!(upgrades.common_formats(&roster, &Peers::new(id(1), Uid(1), 3)).commands, version);
        }
    }

    #[test]
    fn the_oldest_node_decides() {
        let (mut upgrades, mut peers) = (Upgrades::new(id(1), false), Peers::default());
        assert_eq!(upgrades.common([], &peers), 1);
        assert!(peers.set_commands(id(1), 3));
        assert_eq!(upgrades.common([id(1)], &peers), 3);
        assert_eq!(upgrades.common([id(1), id(2)], &peers), 1, "node 2 has said nothing");
        assert!(!peers.lacks(id(2), 3));
        assert!(peers.set_commands(id(2), 2));
        assert!(peers.lacks(id(2), 3));
        assert_eq!(upgrades.common([id(1), id(2)], &peers), 2);
        assert!(peers.set_commands(id(2), 1), "it runs the earlier program again");
        assert!(!peers.set_commands(id(2), 1));
        assert_eq!(upgrades.common([id(1), id(2)], &peers), 1);
        upgrades.assume(2);
        assert_eq!([2, 3].map(|other| upgrades.common([id(1), id(other)], &peers)), [1, 2]);
    }
}
