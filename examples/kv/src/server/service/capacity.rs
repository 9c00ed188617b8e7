//! Decides whether the nodes have room for a put. [`room`](super::room) carries that out.
//!
//! The capacity follows from the disks and the memory, which differ between nodes and change. So a put is
//! refused before it is proposed, and `apply` knows only the quota.

use std::fmt;

use raft_etcd::messages::{PutRequest, Request, TxnRequest, Write};
use raft_kv::machine::{Space, size_of_key};

/// The memory that the budgets of requests, responses and watches may take together, in bytes.
const BUDGETS: u64 = 2 << 30;
/// The bytes of puts that may pass between two measurements.
const ALLOWANCE: u64 = 1 << 20;
/// The bytes of puts that may be in flight however little room is left.
const MIN_WINDOW: u64 = 2 << 20;
/// The key that Kubernetes sets to a revision before it compacts the history.
const COMPACTION_KEY: &[u8] = b"compact_rev_key";
/// The maximum length of a revision in decimal digits.
const MAX_REVISION_LENGTH: usize = 20;

/// Returns the size of the store that fits into this much memory. A node that receives a snapshot holds two
/// stores. A small machine leaves only half of its memory to the budgets.
pub(super) fn fitting_into(memory: u64) -> u64 {
    (memory - BUDGETS.min(memory / 2)) / 2
}

/// The size of the store, and the size for which a majority of the voters has room, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::server) struct Usage {
    /// Includes the history and an unfinished import.
    pub(in crate::server) size: u64,
    /// `None` if no limit is known.
    pub(in crate::server) capacity: Option<u64>,
    history: u64,
    is_bound_by_memory: bool,
}

impl Usage {
    /// Compares the store with the voters' capacity: that of their disks, and the `overall` one that includes
    /// their memory. A quota beyond that is the operator's word that the memory suffices.
    pub(super) fn new(space: &Space, disk: u64, overall: u64) -> Usage {
        let capacity = if space.is_set && space.limit > overall { disk } else { overall };
        Usage {
            size: space.data + space.history + space.staged,
            capacity: Some(capacity).filter(|capacity| *capacity < u64::MAX),
            history: space.history,
            is_bound_by_memory: capacity < disk,
        }
    }

    /// Returns the bytes that are left.
    pub(super) fn room(&self) -> u64 {
        self.capacity.map_or(u64::MAX, |capacity| capacity.saturating_sub(self.size))
    }

    pub(in crate::server) fn is_full(&self) -> bool {
        self.room() == 0
    }

    /// Explains why puts fail, and what to do.
    pub(super) fn explain(&self) -> String {
        format!("the store is full: {self}")
    }
}

/// Gives the sizes, and the ways to more room.
impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resource, remedy) = match self.is_bound_by_memory {
            true => ("memory", "give the nodes more memory, or allow more with `raft-kv limit`"),
            false => ("disk space", "or enlarge the volumes"),
        };
        let (size, history, capacity) = (self.size, self.history, self.capacity.unwrap_or(u64::MAX));
        write!(f, "it needs {size} bytes, and the voters have {resource} for {capacity}; delete keys, ")?;
        if history > 0 {
            write!(f, "compact the {history} bytes of history with `etcdctl compact`, ")?;
        }
        f.write_str(remedy)
    }
}

/// The next step of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Propose it, and call [`Gate::on_finished`] afterwards.
    Pass,
    /// Measure the store. Refuse the put if the store is full, and otherwise ask again.
    Measure,
    /// Ask again later, because the puts in flight may use up the room.
    Wait,
}

/// Lets puts pass without a look at the store, which would make each of them wait for its lock.
#[derive(Debug, Default)]
pub(super) struct Gate {
    /// The bytes that may pass before the next measurement.
    allowance: u64,
    /// The bytes of the puts that have passed and aren't applied yet, and their limit.
    in_flight: u64,
    window: u64,
}

impl Gate {
    pub(super) fn on_measured(&mut self, room: u64) {
        self.allowance = room.min(ALLOWANCE);
        // The other nodes admit puts into the same room.
        self.window = room / 4 + MIN_WINDOW;
    }

    /// Decides on a put that adds at most `growth` bytes.
    pub(super) fn admit(&mut self, growth: u64) -> Step {
        if self.allowance == 0 {
            return Step::Measure;
        }
        if self.in_flight >= self.window {
            return Step::Wait;
        }
        self.allowance = self.allowance.saturating_sub(growth);
        self.in_flight += growth;
        Step::Pass
    }

    pub(super) fn on_finished(&mut self, growth: u64) {
        self.in_flight -= growth;
    }
}

/// Returns the bytes that a put adds at most: its key and value, and the key once more in the history.
pub(in crate::server) fn growth_of_put(key: &[u8], value: &[u8]) -> u64 {
    size_of_key(key, value) + size_of_key(key, b"")
}

/// Returns the bytes that a write adds at most, or 0 if a full store must accept it.
pub(super) fn growth(write: &Write) -> u64 {
    match write {
        Write::Put(put) => growth_of_request(put),
        Write::Txn(txn) => growth_of_txn(txn),
        _ => 0,
    }
}

fn growth_of_request(put: &PutRequest) -> u64 {
    if put.ignore_value {
        // The put copies a value whose size only the store knows.
        ALLOWANCE
    } else if put.key == COMPACTION_KEY && put.value.len() <= MAX_REVISION_LENGTH {
        0
    } else {
        growth_of_put(&put.key, &put.value)
    }
}

fn growth_of_txn(txn: &TxnRequest) -> u64 {
    let requests = txn.success.iter().chain(&txn.failure).flat_map(|it| &it.request);
    let growth = |request: &Request| match request {
        Request::RequestPut(put) => growth_of_request(put),
        Request::RequestTxn(nested) => growth_of_txn(nested),
        Request::RequestRange(_) | Request::RequestDeleteRange(_) => 0,
    };
    requests.map(growth).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const GIB: u64 = 1 << 30;

    fn space(data: u64, history: u64, quota: Option<u64>) -> Space {
        let mut space = Space::default();
        (space.data, space.history) = (data, history);
        (space.limit, space.is_set) = (quota.unwrap_or(2 * GIB), quota.is_some());
        space
    }

    #[test]
    fn large_machines_hold_more_than_the_default_quota_and_small_ones_hold_something() {
        assert_eq!([GIB, 4 * GIB, 64 * GIB].map(fitting_into), [256 * MIB, GIB, 31 * GIB]);
        assert!(!Usage::new(&space(20 * GIB, 0, None), 300 * GIB, fitting_into(64 * GIB)).is_full());
        assert_eq!(Usage::new(&space(20 * GIB, 0, None), u64::MAX, u64::MAX).capacity, None);
    }

    #[test]
    fn only_a_quota_beyond_the_memory_overrides_it_and_none_overrides_the_disks() {
        let is_full = |history, quota| Usage::new(&space(60, history, quota), 200, 100).is_full();
        assert!(!is_full(39, None) && is_full(40, None) && is_full(40, Some(100)));
        assert!(!is_full(139, Some(101)) && is_full(140, Some(1_000)));
    }

    #[test]
    fn a_flood_on_three_nodes_exceeds_the_capacity_only_by_their_smallest_windows() {
        let (capacity, mut size, mut gates) = (40 * MIB, 0, [(); 3].map(|()| Gate::default()));
        while size < capacity {
            for gate in &mut gates {
                loop {
                    match gate.admit(MIB) {
                        Step::Pass => {}
                        Step::Measure => gate.on_measured(capacity - size),
                        Step::Wait => break,
                    }
                }
            }
            for gate in &mut gates {
                size += gate.in_flight;
                gate.on_finished(gate.in_flight);
            }
        }
        assert!(size <= capacity + 3 * (MIN_WINDOW + MIB), "{size}");
    }

    #[test]
    fn thousands_of_small_puts_share_one_measurement() {
        let mut gate = Gate::default();
        gate.on_measured(GIB);
        assert!((0..2_000).all(|_| gate.admit(growth_of_put(b"key", &[0; 64])) == Step::Pass));
        gate.on_measured(0);
        assert_eq!(gate.admit(1), Step::Measure);
    }

    #[test]
    fn the_manifest_has_the_planned_disk_space_for_the_store_that_fits_into_its_memory() {
        let manifest = include_str!("../../../deploy/kubernetes.yaml");
        let size = |name: &str| {
            let (gib, _) = manifest.split_once(name).unwrap().1.split_once("Gi").unwrap();
            gib.parse::<u64>().unwrap() * GIB
        };
        let memory = size("limits: { memory: ");
        let store = fitting_into(memory);
        assert!(2 * store + BUDGETS <= memory && 4 * store + 256 * MIB <= size("storage: "));
    }
}
