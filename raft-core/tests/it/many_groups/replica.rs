//! The state machine of a group, and the facts that a machine keeps beside each node.

use std::collections::VecDeque;

use raft_core::{Bytes, ConfState, Entry, LogPosition, Snapshot};

/// The first byte of a command that splits a group. The second is the number of the new group.
const SPLIT: u8 = 1;

pub fn split_command(new: usize) -> Bytes {
    vec![SPLIT, new as u8].into()
}

/// A durable state machine.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    pub applied: LogPosition,
    pub members: ConfState,
    /// The groups that were split from this one.
    pub children: Vec<usize>,
    /// A hash of the positions and sizes of all applied entries.
    digest: u64,
}

impl State {
    pub fn new(applied: LogPosition, members: ConfState) -> State {
        State { applied, members, ..State::default() }
    }

    pub fn restore(snapshot: &Snapshot) -> State {
        let (digest, children) = snapshot.data.split_first_chunk().unwrap();
        State {
            children: children.iter().map(|group| usize::from(*group)).collect(),
            digest: u64::from_le_bytes(*digest),
            ..State::new(snapshot.position(), snapshot.metadata.conf_state.clone())
        }
    }

    pub fn snapshot(&self) -> Snapshot {
        let children = self.children.iter().map(|group| *group as u8);
        let data: Vec<u8> = self.digest.to_le_bytes().into_iter().chain(children).collect();
        Snapshot::new(self.applied, self.members.clone(), data)
    }

    /// Applies an entry. Returns the new group if the entry is a split.
    pub fn apply(&mut self, entry: &Entry) -> Option<usize> {
        assert_eq!(entry.index, self.applied.index.next());
        self.applied = entry.position();
        self.digest = self.digest.wrapping_mul(31).wrapping_add(entry.term.get() << 32 | entry.payload.len());
        let [SPLIT, new] = entry.data()?[..] else { return None };
        self.children.push(new.into());
        Some(new.into())
    }
}

#[derive(Debug, Default)]
pub struct Replica {
    /// Whether the machine runs this replica. Otherwise its node is an unused placeholder.
    pub exists: bool,
    pub state: State,
    /// Whether the replica started empty, and hasn't caught up since.
    pub is_recovering: bool,
    /// Whether the machine has deleted an earlier replica of the group, and its votes with it.
    pub was_deleted: bool,
    pub is_asleep: bool,
    /// The ticks until a leader may offer sleep.
    pub awake_ticks: u32,
    pub is_taking_snapshot: bool,
    pub unapplied: VecDeque<Entry>,
    /// Whether the state machine hangs, and for how many ticks it has held up an entry.
    pub is_hung: bool,
    pub busy_ticks: u32,
}
