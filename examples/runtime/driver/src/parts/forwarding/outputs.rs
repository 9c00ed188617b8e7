//! Keeps the outputs of entries that may turn out to be this node's writes.
//!
//! Until the leader's reply, a follower can't tell its command from an equal one of another node. If it
//! waited with such an entry, every read would wait too.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use raft_proto::{Index, LogPosition};

use crate::answer::{Answer, KeptOutput};
use crate::machine::OutputType;

/// The memory for the outputs that all groups of a node keep, in bytes. An output counts as much as its
/// command, because its own size is unknown.
const MAX_BYTES: usize = 256 << 20;
/// The approximate memory of a kept output besides that.
const OVERHEAD: usize = 256;

/// The bytes of that memory which are in use.
#[derive(Clone, Debug, Default)]
pub(crate) struct OutputMemory(Arc<AtomicUsize>);

/// A part of that memory, which is free again when this is dropped.
struct Reserved(OutputMemory, usize);

type Kept = (Box<dyn KeptOutput>, Reserved);

impl OutputMemory {
    fn reserve(&self, bytes: usize) -> Option<Reserved> {
        let has_room = self.0.fetch_add(bytes, Ordering::Relaxed) < MAX_BYTES;
        let reserved = Reserved(self.clone(), bytes);
        has_room.then_some(reserved)
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.0.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

pub(super) struct Outputs {
    output: OutputType,
    /// The last index of a batch that may have begun.
    until: Index,
    /// The outputs in the order of the log. One that has found its caller is `None`.
    unclaimed: VecDeque<(LogPosition, Option<Kept>)>,
    claimed: Vec<(Box<dyn KeptOutput>, Answer)>,
    memory: OutputMemory,
}

impl Outputs {
    pub(super) fn new(output: OutputType, memory: OutputMemory) -> Outputs {
        Outputs { output, until: Index::ZERO, unclaimed: VecDeque::new(), claimed: Vec::new(), memory }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unclaimed.is_empty() && self.claimed.is_empty()
    }

    pub(super) fn has_claims(&self) -> bool {
        !self.claimed.is_empty()
    }

    /// Returns where the next entry's output must go. The entry may begin a batch of this many `writes`, and
    /// its command has these `bytes`. Without memory for it, its write ends as unknown.
    pub(super) fn keep(&mut self, position: LogPosition, writes: usize, bytes: usize) -> Option<Answer> {
        self.until = self.until.max(Index::new(position.index.prev().get() + writes as u64));
        let (answer, output) = (position.index <= self.until).then(self.output.keep)?;
        let reserved = self.memory.reserve(bytes + self.output.size + OVERHEAD)?;
        self.unclaimed.push_back((position, Some((output, reserved))));
        Some(answer)
    }

    /// Gives an entry's output to its caller, or returns the caller if it wasn't kept.
    pub(super) fn claim(&mut self, position: LogPosition, caller: Answer) -> Result<(), Answer> {
        let found = self.unclaimed.binary_search_by_key(&position, |it| it.0).ok();
        let Some((output, _)) = found.and_then(|at| self.unclaimed[at].1.take()) else { return Err(caller) };
        self.claimed.push((output, caller));
        Ok(())
    }

    /// Answers the callers whose entries are applied.
    pub(super) fn pass_on(&mut self) {
        for (mut output, caller) in std::mem::take(&mut self.claimed) {
            if let Some(caller) = output.pass_to(caller) {
                self.claimed.push((output, caller));
            }
        }
    }

    /// Drops the unclaimed outputs, except for those after this index.
    pub(super) fn retain_after(&mut self, index: Option<Index>) {
        match index {
            Some(index) => self.unclaimed.retain(|(position, _)| position.index > index),
            None => self.unclaimed = VecDeque::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_proto::Term;

    use super::*;

    #[test]
    fn the_groups_of_a_node_share_the_memory_for_outputs() {
        let memory = OutputMemory::default();
        let mut groups = [(); 2].map(|()| Outputs::new(OutputType::of::<()>(), memory.clone()));
        let keep = |group: &mut Outputs, index| {
            group.keep(LogPosition::new(Term::new(1), Index::new(index)), 1, 1 << 20).is_some()
        };
        assert_eq!((1..1_000).filter(|index| keep(&mut groups[0], *index)).count(), 256);
        assert!(!keep(&mut groups[1], 1));
        groups[0].retain_after(Some(Index::new(1)));
        assert!(keep(&mut groups[1], 2));
    }
}
