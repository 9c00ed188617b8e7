//! Appends that have arrived before the entries which they follow. To the protocol, holding one is only a
//! delay in the network: it is acknowledged once it is in the log.
//!
//! The follower rejects such an append all the same, so every leader learns of a loss at once. The hint of
//! that rejection has no term, which tells our leaders that they needn't repeat the append. Other leaders
//! then go by the index alone, which is exact, because a follower holds appends only while its whole log
//! agrees with the leader's.

use alloc::collections::BTreeMap;

use raft_proto::{AppendEntries, Index};

use crate::config::Config;

/// The early appends of the current leader.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct EarlyAppends {
    /// By the indexes before their first entry and of their last.
    appends: BTreeMap<(Index, Index), AppendEntries>,
    /// The encoded length of their entries.
    bytes: u64,
}

impl EarlyAppends {
    /// Holds an append with entries, unless that would exceed this node's own window. Returns whether it
    /// does.
    pub(crate) fn hold(&mut self, append: &AppendEntries, config: &Config) -> bool {
        let has_room = u32::try_from(self.appends.len())
            .is_ok_and(|count| count < config.max_inflight_messages)
            && self.bytes < config.max_inflight_bytes;
        let Some(last) = append.entries.last().filter(|_| has_room) else { return false };
        if self.appends.insert((append.prev.index, last.index), append.clone()).is_none() {
            self.bytes = self.bytes.saturating_add(append.entries.encoded_len());
        }
        true
    }

    /// Removes an append that is no longer early for a log that ends at `last`.
    pub(crate) fn release(&mut self, last: Index) -> Option<AppendEntries> {
        let append = self.appends.first_entry().filter(|first| first.key().0 <= last)?.remove();
        self.bytes = self.bytes.saturating_sub(append.entries.encoded_len());
        Some(append)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.appends.is_empty()
    }
}

/// Removes the entries up to `index` from an append that has later ones too. The leader could as well have
/// sent the result.
#[cold]
pub(crate) fn skip_to(append: &mut AppendEntries, index: Index) {
    let count = append.entries.partition_point(|entry| entry.index <= index);
    if let Some(([.., prev], [_, ..])) = append.entries.split_at_checked(count) {
        append.prev = prev.position();
        append.entries = append.entries.slice(count..);
    }
}
