//! Mistakes that real programs have shipped, which a test can plant in the server.

use std::cell::Cell;
use std::io;

use crate::store::{APPLIED, Batch, COMPACTED, Database, HARD_STATE};

#[derive(Clone, Copy, PartialEq)]
pub enum Mistake {
    /// Curvine stored the hard state and the entries in two writes.
    HardStateApart,
    /// CubeFS replied to the leader before it stored the entries.
    ReplyFirst,
    /// Qdrant cleared the log before it stored the state of a snapshot.
    StateAfterLog,
    /// Qdrant stored the applied index before the commit index.
    StateBeforeCommit,
}

thread_local! {
    pub static PLANTED: Cell<Option<Mistake>> = const { Cell::new(None) };
}

impl Mistake {
    pub fn is_planted(self) -> bool {
        PLANTED.get() == Some(self)
    }
}

/// Writes a batch, in two parts if the planted mistake splits it.
pub fn write(database: &impl Database, batch: Batch, sync: bool) -> io::Result<()> {
    // A compaction writes these two keys in the opposite order.
    let has_snapshot =
        batch.iter().map(|(key, _)| key).skip_while(|key| *key != COMPACTED).any(|key| key == APPLIED);
    let (first, second): (Batch, Batch) = batch.into_iter().partition(|(key, _)| match PLANTED.get() {
        Some(Mistake::HardStateApart) => !has_snapshot && key == HARD_STATE,
        Some(Mistake::StateAfterLog) => has_snapshot && ![APPLIED, COMPACTED, HARD_STATE].contains(&&key[..]),
        Some(Mistake::StateBeforeCommit) => !has_snapshot && key == APPLIED,
        Some(Mistake::ReplyFirst) | None => false,
    });
    [first, second]
        .into_iter()
        .filter(|part| !part.is_empty())
        .try_for_each(|part| database.write(part, sync))
}
