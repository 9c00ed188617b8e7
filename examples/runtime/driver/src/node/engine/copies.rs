//! Exchanges the [stamps](crate::disk::internal::Witness) by which a node learns that its data directory is an
//! older copy.
//!
//! Stamps travel in the reports of the first group. A copy refuses the handshake of each peer that has seen a
//! later state, so it can't overwrite the evidence with a stamp of its own.

use std::time::Duration;

use raft_disk::internal::{Stamp, members};
use raft_proto::NodeId;
use slog::error;

use super::Engine;
use crate::handshake::Identity;
use crate::health::ProblemKind;

/// The time for which a copy that was noticed too late remains a warning.
const WARNING: Duration = Duration::from_secs(3600);

impl Engine {
    /// Remembers the stamp of a peer.
    pub(super) fn on_stamp(&mut self, from: NodeId, stamp: Stamp) {
        let Some((first, storage)) = self.groups.first().zip(self.state.storage()) else { return };
        let witness = &mut self.known.witness;
        let is_new_process = witness.seen(from).is_none_or(|seen| seen.process != stamp.process);
        if self.neighbours.process(from) != Some(stamp.process) || !witness.on_stamp(from, stamp) {
            return;
        }
        // While the node replays its log, its members are those of the past.
        if first.summary.is_established {
            witness.retain(|id| id == from.get() || members(&first.summary.members).any(|it| it.get() == id));
        }
        storage.set_witness(witness, is_new_process);
        self.update_handshake();
    }

    /// Gives up the data, because this peer has seen a later state of the directory.
    pub(super) fn on_older_copy(&mut self, witness: NodeId) {
        self.give_up_data(&format!(
            "the data directory is an older copy, because node {witness} has seen a later state of it. If only \
             this node was restored, start the others, and it repairs itself. If most nodes were restored, stop \
             all nodes, recover the cluster from all their directories, and add the others empty. Writes after \
             the newest copy are lost then"
        ));
    }

    /// Warns if a witness connects after this node has had a leader. Stopping then could end a cluster that
    /// serves, and would bring no write back.
    pub(super) fn check_late_witness(&mut self, peer: &Identity) {
        if !self.known.is_older_than(peer) {
            return;
        }
        if !self.problems.has(ProblemKind::OlderCopy) {
            error!(self.settings.log, "this node has served from an older copy"; "witness" => peer.id.get());
        }
        let detail = format!(
            "node {} has served from an older copy of its data directory, so acknowledged writes may be lost. \
             Node {} has seen a later state: if that node has stopped as diverged, keep its directory",
            self.own.id, peer.id
        );
        self.problems.raise_until(ProblemKind::OlderCopy, detail, self.now.saturating_add(WARNING));
    }
}
