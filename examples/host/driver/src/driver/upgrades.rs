//! Enables new formats once all members know them and the operator agrees, and stops a node that doesn't know
//! those in use.

use raft_core::{RoleKind, Storage};
use raft_proto::{ConfChangeKind, ConfChangeSingle, Index, NodeId, Term};

use super::admin::change_of;
use super::versions::Formats;
use super::{AdminError, Change, Changed, Driver};
use crate::address_book::{AddressBook, members};
use crate::fatal::Fatal;
use crate::machine::Machine;
use crate::oneshot::Sender;

/// The number of bytes of the log that a start reads at once.
const READ_BYTES: u64 = 1 << 20;

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Keeps this leader from enabling new commands without [`confirm_upgrade`](Driver::confirm_upgrade). A
    /// new cluster still begins with those that all its members know.
    pub fn upgrade_manually(&mut self) {
        self.peers.versions.is_manual = true;
    }

    /// Records in the log that no leader may enable new commands until
    /// [`confirm_upgrade`](Driver::confirm_upgrade). Call this on the leader of the first group.
    pub fn hold_upgrade(&mut self, answer: Sender<Result<Changed, AdminError>>) {
        let refusal = (!self.all_know_protocol()).then(|| {
            "a member hasn't connected, or has a release that would ignore the hold: use `manual_upgrades`".to_owned()
        });
        self.propose_upgrade(AddressBook { held: Some(true), ..AddressBook::default() }, refusal, answer);
    }

    /// Ends a hold, and enables the commands that the members know. Refuses unless all have announced the
    /// same version. Call this on the leader of the first group.
    pub fn confirm_upgrade(&mut self, answer: Sender<Result<Changed, AdminError>>) {
        let own = self.own_version();
        let refusal = members(&self.roster.conf_state).find_map(|id| match self.peers.versions.of(id) {
            None => Some(format!("the version of node {id} is unknown: start or remove it")),
            Some(other) => (other != own).then(|| {
                format!("node {id} has version {other}, and the leader has {own}: finish the upgrade first")
            }),
        });
        let Formats { commands, stamps } = self.common_formats();
        let facts = AddressBook { commands, stamps, held: Some(false), ..AddressBook::default() };
        self.propose_upgrade(facts, refusal, answer);
    }

    fn propose_upgrade(
        &mut self,
        book: AddressBook,
        refusal: Option<String>,
        answer: Sender<Result<Changed, AdminError>>,
    ) {
        let error = match refusal {
            _ if self.peers.versions.limit.is_some() => {
                AdminError::Refused("ask the first group, which decides the upgrades of all".to_owned())
            }
            _ if self.raft.role() != RoleKind::Leader => AdminError::NotLeader,
            Some(why) => AdminError::Refused(why),
            None => {
                let changes =
                    vec![ConfChangeSingle { kind: ConfChangeKind::Update, node: Some(self.raft.id()) }];
                return self.change(Change { changes, book, force: true, answer });
            }
        };
        let _ = answer.send(Err(error));
    }

    /// Returns the formats that this group has enabled.
    pub fn formats(&self) -> Formats {
        Formats { commands: self.roster.book.commands, stamps: self.roster.book.stamps }
    }

    /// Keeps a further group from enabling more than the [`formats`](Driver::formats) of the node's first
    /// group, so that one hold covers all groups. Call this at the start, and when those change.
    pub fn limit_formats(&mut self, first: Formats) {
        if self.peers.versions.limit.replace(first) != Some(first) {
            self.roster.completed_in = Term::ZERO;
            self.wake();
        }
    }

    /// Adds the formats that this leader may enable by itself to a change.
    pub(super) fn add_formats(&self, change: &mut AddressBook) {
        let (book, versions, common) = (&self.roster.book, &self.peers.versions, self.common_formats());
        let is_held = book.held == Some(true) || (versions.is_manual && book.cluster.is_some());
        let limit = versions.limit.unwrap_or(if is_held { self.formats() } else { common });
        let commands = common.commands.min(limit.commands);
        if commands > book.command_version() {
            change.commands = commands;
        }
        change.stamps = common.stamps && limit.stamps && !book.stamps;
    }

    fn common_formats(&self) -> Formats {
        let (book, versions) = (&self.roster.book, &self.peers.versions);
        let has_run = |id: NodeId| versions.of(id).is_some() || book.directories.contains_key(&id.get());
        let counted = members(&self.roster.conf_state).filter(|id| !versions.ignores_absent || has_run(*id));
        let commands = versions.common(counted);
        Formats { commands, stamps: M::OUTPUTS.is_some() && self.all_know_protocol() }
    }

    fn all_know_protocol(&self) -> bool {
        members(&self.roster.conf_state).all(|id| id == self.raft.id() || self.protocol_of(id) > 0)
    }

    pub(super) fn own_version(&self) -> u32 {
        self.peers.versions.of(self.raft.id()).unwrap_or(M::KNOWN_COMMANDS)
    }

    pub(super) fn check_version(&self) -> Result<(), Fatal> {
        self.roster.book.admit_version(self.own_version())
    }
}

/// Checks the entries after a snapshot that a machine on disk has applied. The driver reaches them only after
/// the start, when the state can already be read. It also reports any that are unreadable.
pub(super) fn check_applied_versions(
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
            AddressBook::decode(&change.context).admit_version(known)?;
        }
        after = last.index;
    }
    Ok(())
}
