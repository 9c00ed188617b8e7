//! The seeds of nodes, for which the `Config` of raft-rs has no field.

use std::cell::Cell;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash, RandomState};

thread_local! {
    static SEED: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Calls `start`, and makes the nodes that it creates on this thread deterministic: their election timeouts
/// depend only on `seed` and their ids.
///
/// Only on Unix and Windows may a node [reuse its seed](raft_core::Config::seed) at a restart.
pub fn with_seed<R>(seed: u64, start: impl FnOnce() -> R) -> R {
    struct Restore(Option<u64>);

    impl Drop for Restore {
        fn drop(&mut self) {
            SEED.set(self.0);
        }
    }

    let _restore = Restore(SEED.replace(Some(seed)));
    start()
}

/// Returns a seed for the node `id`.
pub(crate) fn seed(id: u64) -> u64 {
    SEED.get().map_or_else(|| RandomState::new().hash_one(()), |seed| mix((seed, id)))
}

/// Returns a pseudorandom number that depends only on `value`.
pub(crate) fn mix(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}
