//! Crashes between the steps of a write, on nodes that write [`Ready::steps`].
//!
//! Most writes only append, and tearing them shows little. So a crash waits for a write of a certain kind.

use raft_core::{Ready, RoleKind};

use super::world::World;
use crate::cluster::{Node, Occasion};
use crate::coverage::StepMark;
use crate::disk::Piece;
use crate::parts::Parts;
use crate::violation::Check;

impl Occasion {
    /// Returns whether a write of a snapshot or of entries is such an occasion.
    fn is_met<P: Parts>(self, node: &Node<P>, ready: &Ready) -> bool {
        let before = node.disk.synced();
        let after = ready.hard_state.unwrap_or(before);
        let changes = || ready.entries.iter().filter(|entry| entry.payload.is_conf_change()).count();
        match self {
            Occasion::Any => true,
            Occasion::NewTerm => before.term != after.term,
            Occasion::Standing => before.catching_up != after.catching_up,
            Occasion::Replacement => {
                ready.entries.first().is_some_and(|first| first.index <= node.disk.last())
            }
            Occasion::Snapshot => ready.snapshot.is_some(),
            Occasion::Change => changes() > 0,
            Occasion::TwoChanges => changes() > 1,
        }
    }
}

impl<P: Parts> World<P> {
    /// Writes a part of a `Ready` and crashes the node, if a crash waits for such a write. Returns whether it
    /// did.
    pub(super) fn tear_if_set(&mut self, at: usize, ready: &Ready) -> Check<bool> {
        let node = &self.nodes[at];
        if ready.snapshot.is_none() && ready.entries.is_empty() {
            return Ok(false);
        }
        let Some(place) = node.tears.iter().position(|(occasion, _)| occasion.is_met(node, ready)) else {
            return Ok(false);
        };
        let rewrites = ready.snapshot.as_ref().is_some_and(|snapshot| {
            let end = snapshot.position();
            node.disk.last() > end.index && node.disk.holds(end.index, end.term)
        });
        if rewrites && !self.may_lose_data(at) {
            return Ok(false);
        }
        let (_, cut) = self.nodes[at].tears.swap_remove(place);
        let pieces = self.nodes[at].disk.pieces(ready, cut);
        let (written, lost) = pieces.split_at(1 + cut % (pieces.len() - 1).max(1));
        if !lost.is_empty() {
            self.count_tear(at, ready, written, rewrites);
        }
        let node = &mut self.nodes[at];
        node.disk.write_pieces(written)?;
        // The entries after a requested snapshot may be gone, which is safe only if the node knows it.
        if rewrites && node.disk.synced().catching_up {
            node.disks += 1;
            let keeps_log = matches!(written, [Piece::Step(step)] if step.hard_state.is_some());
            self.oracle.on_entries_lost(node.id, keeps_log && node.disk.synced().commit.is_zero());
        }
        self.torn = Some(at);
        self.crash(at, 0, false)?;
        Ok(true)
    }

    fn count_tear(&self, at: usize, ready: &Ready, written: &[Piece], rewrites: bool) {
        let node = &self.nodes[at];
        let (Some(raw), Some(last)) = (&node.raw, written.last()) else { return };
        let point = match last {
            Piece::Truncation(_) => StepMark::AfterTruncation,
            Piece::Prefix(_) => StepMark::AfterPrefix,
            Piece::Step(step) if step.snapshot.is_some() => StepMark::AfterSnapshot,
            Piece::Step(step) if step.hard_state.is_some() => StepMark::AfterHardState,
            Piece::Step(_) => StepMark::AfterEntries,
        };
        let is_met = |occasion: Occasion| occasion.is_met(node, ready);
        let is_founder = self.oracle.first_members().contains(node.id);
        let has_lease = |node: &Node<P>| node.raw.as_ref().is_some_and(|raw| raw.inspect().holds_lease());
        let marks = [
            (true, point),
            (!node.is_async(), StepMark::Synchronous),
            (node.disk.queued() > 0, StepMark::WritesQueued),
            (raw.role() == RoleKind::Leader, StepMark::Leader),
            (is_founder && node.disks == 0 && node.disk.last().is_zero(), StepMark::Bootstrap),
            (!is_founder && node.disks == 0 && !node.has_full_standing(), StepMark::Joining),
            (node.is_recovering(), StepMark::LostDisk),
            (is_met(Occasion::NewTerm), StepMark::NewTerm),
            (is_met(Occasion::Standing) && node.disk.synced().catching_up, StepMark::CaughtUp),
            (is_met(Occasion::TwoChanges), StepMark::TwoChanges),
            (node.damaged && rewrites, StepMark::RequestedSnapshot),
            (node.damaged && node.vouched && ready.snapshot.is_some(), StepMark::CoveringSnapshot),
            (self.nodes.iter().any(has_lease), StepMark::Lease),
        ];
        marks.into_iter().filter(|(is_hit, _)| *is_hit).for_each(|(_, mark)| self.coverage.hit_step(mark));
    }
}
