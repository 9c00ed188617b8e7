//! The division of a `Ready` into writes between which a node may crash.

use alloc::vec::Vec;

use raft_proto::{Entries, HardState};

use super::Ready;

impl Ready {
    /// Divides the write into steps, for a storage that keeps the log, the hard state and the snapshot in
    /// separate files. A node that crashes between any two steps restarts safely.
    ///
    /// Each step is a `Ready` with only a `hard_state`, only a `snapshot` or only `entries`. Write them in
    /// order, and sync each one that has `must_sync` before you begin the next. Then acknowledge the original
    /// `Ready`. Call this before you take anything out of those three fields.
    ///
    /// ```
    /// # use raft_core::{Config, MemoryStorage, NodeId, RawNode};
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let (id, random_number) = (NodeId::try_from(1)?, 42);
    /// # let config = Config::new(id, random_number);
    /// # let mut node = RawNode::builder(config).start(MemoryStorage::new_cluster([id]))?;
    /// # node.campaign()?;
    /// let ready = node.ready();
    /// for step in ready.steps() {
    ///     node.storage_mut().persist(&step)?;
    /// }
    /// node.advance(ready)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// | step | when | a crash during the step may leave |
    /// |---|---|---|
    /// | hard state | the term is new, or the node begins to catch up | the old one or the new one |
    /// | snapshot | one has arrived | the old snapshot with the old log, or the new one with an empty log |
    /// | entries | each membership change begins a step, after one that syncs the commit index; so does the first uncommitted entry if the write commits a change | the old log, or the truncated log with any prefix of the entries |
    /// | hard state | it has changed | the old one or the new one |
    ///
    /// Nearly every write has only the last two steps, and needs one sync. A crash may lose a step without
    /// `must_sync`, even if later entries survive.
    ///
    /// **Don't write the fields of the original `Ready` one after another instead.** If the hard state comes
    /// first, its commit index can cover entries that are about to be replaced. If it comes last, a node that
    /// has lost its disk can restart with a snapshot, and take itself for one that has forgotten nothing.
    ///
    /// A [requested snapshot](crate::RawNode::request_snapshot) may remove entries that the next step writes
    /// again. After a crash in between, the node has to [catch up](crate::Standing::CatchingUp). If you vouch
    /// for nodes, use [`request_covering_snapshot`](crate::RawNode::request_covering_snapshot) instead.
    pub fn steps(&self) -> Vec<Ready> {
        if self.snapshot.is_none() && self.entries.is_empty() {
            return self.hard_state.map(|state| state_step(state, self.must_sync)).into_iter().collect();
        }
        let target = self.hard_state.unwrap_or(self.earlier_state);
        let mut stored = self.state_during_write(target);
        let mut steps = Vec::new();
        if stored != self.earlier_state {
            steps.push(state_step(stored, true));
        }
        if self.snapshot.is_some() {
            steps.push(Ready { snapshot: self.snapshot.clone(), must_sync: true, ..Ready::default() });
        }
        let mut run = Vec::new();
        let mut must_sync_commit = self.commits_change;
        for batch in self.entries.batches() {
            let mut start = 0;
            for (at, entry) in batch.iter().enumerate() {
                // A log may hold a change only if the one before it is known to be committed. Uncommitted
                // entries wait for the commit index of a change too: a restarted node may acknowledge them,
                // which the leader takes as proof that this index is stored.
                if entry.payload.is_conf_change() || (must_sync_commit && entry.index > target.commit) {
                    run.push(batch.slice(start..at));
                    steps.extend(entries_step(&mut run));
                    stored.commit = target.commit.min(entry.index.prev());
                    steps.push(state_step(stored, true));
                    must_sync_commit &= stored.commit < target.commit;
                    start = at;
                }
            }
            run.push(batch.slice(start..));
        }
        steps.extend(entries_step(&mut run));
        if target != stored || must_sync_commit {
            let is_promise = HardState { commit: stored.commit, ..target } != stored;
            steps.push(state_step(target, is_promise || stored.commit.is_zero() || must_sync_commit));
        }
        steps
    }

    /// Returns a hard state that is true of the old log, of the new one, and of each log between them.
    fn state_during_write(&self, target: HardState) -> HardState {
        let earlier = self.earlier_state;
        let gap = self.snapshot.as_ref().filter(|_| self.rewrites_entries);
        // In the gap, the log may hold several changes after its commit index. The node doesn't campaign
        // until it has caught up, which raises that index again.
        HardState {
            term: target.term,
            vote: earlier.vote.filter(|_| earlier.term == target.term),
            commit: gap.map_or(earlier.commit, |snapshot| earlier.commit.min(snapshot.metadata.index)),
            catching_up: earlier.catching_up || target.catching_up || gap.is_some(),
        }
    }
}

fn state_step(state: HardState, must_sync: bool) -> Ready {
    Ready { hard_state: Some(state), must_sync, ..Ready::default() }
}

/// Drains the batches into a step, unless they are empty.
fn entries_step(run: &mut Vec<Entries>) -> Option<Ready> {
    let step = Ready { entries: run.drain(..).collect(), must_sync: true, ..Ready::default() };
    (!step.entries.is_empty()).then_some(step)
}
