//! Keeps a copy of a data directory, such as one for a test, away from the cluster of its original.
//!
//! The log records the members' addresses, and a node dials them besides those in its settings. A node that
//! has moved needs that, because its settings may be outdated. So a node counts as a copy only if the peers
//! in its settings have changed since its last start, and none of the members that they list, including the
//! node itself, has its recorded address.
//!
//! If all nodes move at once, they look like copies too, but their settings have all that they need.

use std::collections::{BTreeMap, BTreeSet};

use raft_disk::AddressBook;
use raft_disk::internal::Manifest;
use raft_proto::Index;

use crate::handshake::Identity;
use crate::node::settings::NodeSettings;

/// Examines the addresses that a node finds while it replays its log.
#[derive(Debug)]
pub(crate) struct Origin {
    /// The addresses in the settings, with this node's.
    configured: BTreeMap<u64, String>,
    /// The addresses of the peers in the settings.
    listed: BTreeSet<String>,
    /// The last index of the log at the start, or `None` once the node has applied it.
    replays_to: Option<Index>,
}

impl Origin {
    pub(crate) fn new(own: &Identity, settings: &NodeSettings, last: Index) -> Origin {
        let (mut configured, listed) = (settings.members.clone(), settings.peers().into_values().collect());
        configured.insert(own.id.get(), own.addr.clone());
        Origin { configured, listed, replays_to: Some(last).filter(|last| !last.is_zero()) }
    }

    /// Returns the book with only the recorded addresses that the node may dial. Notes the others in the
    /// manifest, because two copies that have found each other must not dial a third original.
    pub(crate) fn screen(&mut self, mut book: AddressBook, manifest: &mut Manifest) -> AddressBook {
        let agrees = |(id, addr): (&u64, &String)| Some(self.configured.get(id)? == addr);
        let agreements: Vec<bool> = book.addrs.iter().filter_map(agrees).collect();
        let is_copy = self.replays_to.is_some()
            && manifest.listed.as_ref() != Some(&self.listed)
            && !agreements.is_empty()
            && !agreements.contains(&true);
        if is_copy {
            manifest.foreign.extend(book.addrs.values().cloned());
        }
        book.addrs.retain(|_, addr| !manifest.foreign.contains(addr));
        book
    }

    /// Notes the applied index, after its book was screened. Returns whether the manifest has changed.
    pub(crate) fn on_applied(&mut self, applied: Index, manifest: &mut Manifest) -> bool {
        self.replays_to.take_if(|last| applied >= *last);
        // A directory whose manifest has any content can't be bootstrapped.
        let is_due = self.replays_to.is_none() && manifest.cluster().is_some();
        let has_changed = is_due && manifest.listed.as_ref() != Some(&self.listed);
        if has_changed {
            manifest.listed = Some(self.listed.clone());
        }
        has_changed
    }
}
