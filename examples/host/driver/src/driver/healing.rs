//! Replaces unreadable data by a snapshot of the state machine, or gives up if the machine lacks it too.

use raft_core::Storage;

use super::Driver;
use crate::disk::Need;
use crate::fatal::Fatal;
use crate::machine::Machine;

/// The number of election timeouts for which an entry that isn't applied may be unreadable. Meanwhile the
/// disk may recover, or a leader may overwrite the entry.
const TIMEOUTS: u64 = 2;

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Handles a result of [`LogWriter::heal`](crate::disk::LogWriter::heal): makes a snapshot
    /// [due](Driver::due_snapshot), unless a suitable one is in progress or complete.
    ///
    /// # Errors
    /// Returns [`Fatal::Damaged`] if an entry that isn't applied has been unreadable for two election
    /// timeouts. Only other nodes can replace it.
    pub fn heal(&mut self, need: Need) -> Result<(), Fatal> {
        // A failed snapshot is retried after some ticks.
        self.wake();
        let Need { index, is_snapshot, .. } = need;
        if index <= self.delivery.handed.index {
            self.snapshots.replace_before(if is_snapshot { index.next() } else { index });
            return Ok(());
        }
        if is_snapshot || self.delivery.committed.back().is_some_and(|entry| entry.index >= index) {
            return Ok(());
        }
        let since = self.lost_entry.filter(|(lost, _)| *lost == index).map_or(self.ticks, |(_, tick)| tick);
        self.lost_entry = Some((index, since));
        if self.ticks.saturating_sub(since) < TIMEOUTS * u64::from(self.election_ticks()) {
            return Ok(());
        }
        let reason = format!("log entry {index} of group {} is unreadable and not applied yet", self.group);
        Err(Fatal::Damaged { reason })
    }
}
