//! Lets the peers witness that a data directory only moves forward.
//!
//! The writes to a log are numbered. A node tells its peers a [`Stamp`] with its last durable write, and each
//! peer shows the latest one in every handshake. A directory that lacks that write, or the start of that
//! process, is an older copy. The starts are needed because a copy could otherwise write its way past the
//! number. A missing fact never accuses a node.

use std::collections::BTreeMap;

use raft_proto::NodeId;
use serde::{Deserialize, Serialize};

use crate::address_book::Uid;

/// The number of starts that a directory remembers.
const MAX_STARTS: usize = 32;

/// A moment in the history of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The directory.
    pub directory: Uid,
    /// The process that used it.
    pub process: Uid,
    /// The number of its last durable write.
    pub write: u64,
}

/// The starts of a directory, and the stamps of its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witness {
    /// The latest starts in their order, each with the last write that it found. A process must tell no
    /// stamp until its start is durable.
    starts: Vec<Stamp>,
    /// The latest stamp of each peer.
    seen: BTreeMap<u64, Stamp>,
}

impl Witness {
    /// Notes the start of this process.
    pub fn on_start(&mut self, start: Stamp) {
        // The manifest outlasts a repair, which gives the directory a new identity.
        self.starts.retain(|earlier| earlier.directory == start.directory);
        self.starts.drain(..self.starts.len().saturating_sub(MAX_STARTS - 1));
        self.starts.push(start);
    }

    /// Notes the stamp of a peer's present process, unless a later one has overtaken it. Returns whether
    /// anything has changed.
    pub fn on_stamp(&mut self, peer: NodeId, stamp: Stamp) -> bool {
        let is_new = self.seen(peer).is_none_or(|it| it.process != stamp.process || it.write < stamp.write);
        if is_new {
            self.seen.insert(peer.get(), stamp);
        }
        is_new
    }

    /// Forgets the stamps of all peers but these.
    pub fn retain(&mut self, is_member: impl Fn(u64) -> bool) {
        self.seen.retain(|id, _| is_member(*id));
    }

    /// Returns the latest stamp of a peer.
    pub fn seen(&self, peer: NodeId) -> Option<Stamp> {
        self.seen.get(&peer.get()).copied()
    }

    /// Returns whether a peer has seen a moment that this directory never had.
    pub fn lacks(&self, seen: Stamp) -> bool {
        let Some(first) = self.starts.first().filter(|it| it.directory == seen.directory) else {
            return false;
        };
        // A process that isn't listed must have run before the first one that is.
        let position = self.starts.iter().position(|start| start.process == seen.process);
        let next = position.map_or(Some(first), |position| self.starts.get(position + 1));
        next.is_some_and(|next| next.write < seen.write)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(process: u64, write: u64) -> Stamp {
        Stamp { directory: Uid(1), process: Uid(process), write }
    }

    fn started(starts: impl IntoIterator<Item = Stamp>) -> Witness {
        let mut witness = Witness::default();
        starts.into_iter().for_each(|start| witness.on_start(start));
        witness
    }

    #[test]
    fn a_copy_lacks_later_writes_and_later_processes_however_often_it_restarts() {
        // The copy was taken at write 20, during process 1.
        let copy = started([stamp(1, 5), stamp(7, 20), stamp(8, 90)]);
        assert!(copy.lacks(stamp(1, 21)) && copy.lacks(stamp(2, 20)));
        assert!(!copy.lacks(stamp(1, 20)) && !copy.lacks(stamp(7, 90)) && !copy.lacks(stamp(8, 99)));
    }

    #[test]
    fn forgotten_starts_and_other_directories_accuse_no_node() {
        let often = started((1..=100).map(|process| stamp(process, 10 * process)));
        assert_eq!(often.starts.len(), MAX_STARTS);
        assert!((1..=100).all(|process| !often.lacks(stamp(process, 10 * process + 10))));
        assert!(!Witness::default().lacks(stamp(1, 5)) && !started([stamp(2, 5)]).lacks(stamp(1, 5)));
        let repaired = started([stamp(1, 50), Stamp { directory: Uid(2), ..stamp(2, 1) }]);
        assert!(!repaired.lacks(stamp(1, 60)));
    }

    #[test]
    fn a_late_stamp_replaces_no_later_one() {
        let (mut witness, peer) = (Witness::default(), NodeId::new(2).unwrap());
        let changes =
            [stamp(1, 9), stamp(1, 8), stamp(1, 9), stamp(2, 9)].map(|it| witness.on_stamp(peer, it));
        assert_eq!((changes, witness.seen(peer)), ([true, false, false, true], Some(stamp(2, 9))));
    }
}
