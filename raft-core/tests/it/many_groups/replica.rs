//! The command that splits a group, and the facts that a machine keeps beside each node.

use raft_core::{Bytes, Entry, Term};

/// The first byte of a command that splits a group. The second is the number of the new group.
const SPLIT: u8 = 1;

pub fn split_command(new: usize) -> Bytes {
    vec![SPLIT, new as u8].into()
}

/// Returns the new group if the entry is a split.
pub fn split_in(entry: &Entry) -> Option<usize> {
    let [SPLIT, new] = entry.data()?[..] else { return None };
    Some(new.into())
}

#[derive(Debug, Default)]
pub struct Replica {
    /// Whether the machine runs this replica. Otherwise its node is an unused placeholder.
    pub exists: bool,
    /// Whether the replica started empty, and hasn't caught up since.
    pub is_recovering: bool,
    /// Whether the machine has deleted an earlier replica of the group, and its votes with it.
    pub was_deleted: bool,
    pub is_asleep: bool,
    /// The ticks until a leader may offer sleep.
    pub awake_ticks: u32,
    pub is_taking_snapshot: bool,
    /// The ticks for which the state machine has held up an entry.
    pub busy_ticks: u32,
    /// The number of applied entries whose splits the machine has carried out.
    pub searched: usize,
    /// The last term in which the replica has led.
    pub led: Term,
}
