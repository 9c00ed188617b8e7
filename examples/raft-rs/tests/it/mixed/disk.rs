//! A storage and a state machine for both libraries.

use std::cell::RefCell;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};

/// A state machine whose state is a hash of all its entries.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Machine {
    pub index: u64,
    pub term: u64,
    pub hash: u64,
    pub members: ConfState,
}

impl Machine {
    pub fn apply(&mut self, entry: &Entry) {
        assert_eq!(entry.index, self.index + 1, "entries are applied once each, in order");
        let mut hasher = DefaultHasher::new();
        (self.hash, entry.term, entry.entry_type as i32, &entry.data[..], &entry.context[..])
            .hash(&mut hasher);
        (self.index, self.term, self.hash) = (entry.index, entry.term, hasher.finish());
    }

    pub fn restore(snapshot: &Snapshot) -> Machine {
        let metadata = snapshot.get_metadata();
        let hash = u64::from_be_bytes(snapshot.get_data().try_into().unwrap());
        Machine {
            index: metadata.index,
            term: metadata.term,
            hash,
            members: sorted(metadata.get_conf_state()),
        }
    }

    pub fn snapshot(&self) -> Snapshot {
        let mut snapshot = Snapshot::default();
        snapshot.set_data(self.hash.to_be_bytes().to_vec().into());
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (self.index, self.term);
        metadata.set_conf_state(self.members.clone());
        snapshot
    }

    pub fn knows(&self, id: u64) -> bool {
        [&self.members.voters, &self.members.voters_outgoing, &self.members.learners]
            .iter()
            .any(|it| it.contains(&id))
    }
}

pub fn sorted(members: &ConfState) -> ConfState {
    let mut it = members.clone();
    for ids in [&mut it.voters, &mut it.voters_outgoing, &mut it.learners, &mut it.learners_next] {
        ids.sort_unstable();
    }
    it
}

#[derive(Clone, Debug, Default)]
pub struct Stored {
    pub hard_state: HardState,
    /// The state before the first entry.
    pub base: Machine,
    pub entries: Vec<Entry>,
    pub machine: Machine,
}

impl Stored {
    pub fn last(&self) -> u64 {
        self.base.index + self.entries.len() as u64
    }

    pub fn term(&self, index: u64) -> Option<u64> {
        match index.checked_sub(self.base.index)? {
            0 => Some(self.base.term),
            offset => self.entries.get(offset as usize - 1).map(|entry| entry.term),
        }
    }

    /// Returns whether the log or its snapshot has an entry that is committed.
    pub fn holds(&self, index: u64, term: u64) -> bool {
        index <= self.base.index || self.term(index) == Some(term)
    }

    /// Removes the entries from `index` on.
    pub fn truncate(&mut self, index: u64) {
        assert!(index > self.hard_state.commit);
        self.entries.truncate((index - self.base.index - 1) as usize);
    }

    pub fn compact(&mut self) {
        self.entries.drain(..(self.machine.index - self.base.index) as usize);
        self.base = self.machine.clone();
    }
}

#[derive(Clone, Default)]
pub struct Disk(pub Rc<RefCell<Stored>>);

macro_rules! storage {
    ($raft:ident) => {
        impl $raft::Storage for Disk {
            fn initial_state(&self) -> $raft::Result<$raft::RaftState> {
                let disk = self.0.borrow();
                Ok($raft::RaftState::new(disk.hard_state.clone(), disk.machine.members.clone()))
            }

            fn entries(
                &self,
                low: u64,
                high: u64,
                max_size: impl Into<Option<u64>>,
                _: $raft::GetEntriesContext,
            ) -> $raft::Result<Vec<Entry>> {
                let disk = self.0.borrow();
                let first = disk.base.index + 1;
                let low = low.checked_sub(first).ok_or($raft::StorageError::Compacted)?;
                // Like most storages, this one panics beyond its last entry.
                let mut entries = disk.entries[low as usize..(high - first) as usize].to_vec();
                $raft::util::limit_size(&mut entries, max_size.into());
                Ok(entries)
            }

            fn term(&self, index: u64) -> $raft::Result<u64> {
                Ok(self.0.borrow().term(index).expect("the index is in the documented range"))
            }

            fn first_index(&self) -> $raft::Result<u64> {
                Ok(self.0.borrow().base.index + 1)
            }

            fn last_index(&self) -> $raft::Result<u64> {
                Ok(self.0.borrow().last())
            }

            /// Returns the oldest state that will do.
            fn snapshot(&self, at_least: u64, to: u64) -> $raft::Result<Snapshot> {
                let disk = self.0.borrow();
                let state =
                    [&disk.base, &disk.machine].into_iter().find(|it| it.index >= at_least && it.knows(to));
                Ok(state.ok_or($raft::StorageError::SnapshotTemporarilyUnavailable)?.snapshot())
            }
        }
    };
}

storage!(raft);
storage!(original);

/// One write. A node may be killed between any two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Snapshot,
    Truncation,
    Entry,
    HardState,
    Apply,
}

/// Counts the writes of one turn down to a kill.
#[derive(Default)]
pub struct Fuse {
    /// `None` if the node isn't killed.
    pub writes_left: Option<usize>,
    last: Option<Step>,
    /// The writes before and after the kill.
    pub between: Option<(Step, Step)>,
}

impl Fuse {
    /// Returns `None` if the node is killed before this write.
    pub fn allow(&mut self, step: Step) -> Option<()> {
        if self.writes_left == Some(0) {
            self.between = self.last.map(|last| (last, step));
            return None;
        }
        (self.writes_left, self.last) = (self.writes_left.map(|left| left - 1), Some(step));
        Some(())
    }
}
