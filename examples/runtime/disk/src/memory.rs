//! A data directory in memory.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fastrand::Rng;
use raft_kit::Io;
use raft_proto::NodeId;

use crate::data_dir::DataDir;
use crate::markers::repair::Marks;
use crate::{Disk, DiskError, Identity, Options, Uid};

/// The files and the random numbers of one node, for a deterministic test. Requires the feature `simulation`.
///
/// Pass it to `NodeSettings::in_memory`. Clones refer to the same disk, so keep one for the node's next
/// start. **Each start finds what a power failure would leave**: all that was synced, and a random part of
/// the rest. An earlier process of the node can't change the files afterwards.
#[derive(Clone, Debug)]
pub struct MemoryDisk(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    rng: Rng,
    files: Option<Io>,
}

impl MemoryDisk {
    /// Creates an empty disk. The nodes of a cluster may have the same `seed`.
    pub fn new(seed: u64) -> MemoryDisk {
        MemoryDisk(Arc::new(Mutex::new(State { rng: Rng::with_seed(seed), files: None })))
    }

    /// Loses all files, from the next start on. Use this instead of a new disk with the same seed, whose node
    /// would repeat the identities of its predecessor.
    pub fn wipe(&self) {
        self.state().files = None;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[doc(hidden)]
impl MemoryDisk {
    pub fn new_uid(&self, node: u64) -> Uid {
        Uid(raft_kit::hash::mix(self.state().rng.u64(..), node))
    }

    pub fn open(&self, identity: &Identity, options: &Options) -> Result<Disk, DiskError> {
        let files = self.files(identity.node).after_crash(self.new_uid(identity.node.get()).0);
        self.state().files = Some(files.clone());
        Disk::start(DataDir::simulated(files, identity)?, identity, options)
    }

    pub fn marks(&self, node: NodeId) -> Marks {
        Marks::on(crate::fs::volume::Volume::Simulated(self.files(node)))
    }

    fn files(&self, node: NodeId) -> Io {
        self.state().files.get_or_insert_with(|| Io::empty_directory(node, 0)).clone()
    }
}
