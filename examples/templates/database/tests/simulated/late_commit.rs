//! A durable state may be ahead of the stored commit index, as happens if it has a database of its own.

use std::mem::take;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use raft_core::proto::wire;
use raft_example_database::database::{Batch, Database, Result};
use raft_kit::{Io, Plan, Store};

use raft_example_database::glue::{Lent, Open, Simulated};

/// The number of nodes that have started with their state ahead, and have then written again.
static RESTARTS: AtomicUsize = AtomicUsize::new(0);

/// Syncs the state at once, but holds back a hard state without `must_sync` until a write that has it.
struct LateCommit {
    store: Lent<Store>,
    held: Batch,
    started_ahead: bool,
}

impl Open for LateCommit {
    fn open(io: &Io) -> Result<Self> {
        let store = Lent::open(io)?;
        let value = |key: &[u8]| store.0.get(key).unwrap_or_default().into();
        let applied = wire::decode_snapshot(value(b"applied"))?.metadata.index;
        let commit = wire::decode_hard_state(value(b"hard state"))?.commit;
        Ok(LateCommit { store, held: Batch::new(), started_ahead: !commit.is_zero() && applied > commit })
    }
}

impl Database for LateCommit {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.held.get(key).cloned().map_or_else(|| self.store.get(key), Ok)
    }

    fn scan(&self, keys: Range<Vec<u8>>) -> Result<impl Iterator<Item = Result<(Vec<u8>, Vec<u8>)>>> {
        self.store.scan(keys)
    }

    fn write(&mut self, mut batch: Batch, sync: bool) -> Result<()> {
        RESTARTS.fetch_add(take(&mut self.started_ahead).into(), Relaxed);
        self.held.extend(batch.remove_entry(&b"hard state"[..]));
        if sync {
            batch.append(&mut self.held);
        }
        self.store.write(batch, true)
    }
}

#[test]
fn a_state_ahead_of_the_stored_commit_index_is_harmless() {
    for seed in 0..10 {
        crate::run::<Simulated<LateCommit>>(Plan::from_seed(seed));
    }
    assert!(RESTARTS.load(Relaxed) >= 5, "only {RESTARTS:?} restarts had the state ahead");
}
