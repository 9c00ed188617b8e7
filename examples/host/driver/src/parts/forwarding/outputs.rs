//! Keeps the outputs of entries that may turn out to be this node's writes.
//!
//! Until the leader's reply, a follower can't tell its command from an equal one of another node. If it
//! waited with such an entry, every read would wait too.

use std::collections::VecDeque;

use raft_proto::{Index, LogPosition};

use crate::oneshot::{self, error::TryRecvError};
use crate::request::write::{Answer, Applied, WriteError};

type Output<T> = oneshot::Receiver<Result<Applied<T>, WriteError>>;

pub(super) struct Outputs<T> {
    /// The last index of a batch that may have begun.
    until: Index,
    /// The outputs in the order of the log. One that has found its caller is `None`.
    unclaimed: VecDeque<(LogPosition, Option<Output<T>>)>,
    claimed: Vec<(Output<T>, Answer<T>)>,
}

impl<T> Outputs<T> {
    pub(super) fn new() -> Outputs<T> {
        Outputs { until: Index::ZERO, unclaimed: VecDeque::new(), claimed: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unclaimed.is_empty() && self.claimed.is_empty()
    }

    pub(super) fn has_claims(&self) -> bool {
        !self.claimed.is_empty()
    }

    /// Returns where the next entry's output must go. The entry may begin a batch of this many `writes`.
    pub(super) fn keep(&mut self, position: LogPosition, writes: usize) -> Option<Answer<T>> {
        self.until = self.until.max(Index::new(position.index.prev().get() + writes as u64));
        let (answer, output) = (position.index <= self.until).then(oneshot::channel)?;
        self.unclaimed.push_back((position, Some(output)));
        Some(answer)
    }

    /// Gives an entry's output to its caller, or returns the caller if it wasn't kept.
    pub(super) fn claim(&mut self, position: LogPosition, caller: Answer<T>) -> Result<(), Answer<T>> {
        let found = self.unclaimed.binary_search_by_key(&position, |it| it.0).ok();
        let Some(output) = found.and_then(|at| self.unclaimed[at].1.take()) else { return Err(caller) };
        self.claimed.push((output, caller));
        Ok(())
    }

    /// Answers the callers whose entries are applied.
    pub(super) fn pass_on(&mut self) {
        for (mut output, caller) in std::mem::take(&mut self.claimed) {
            match output.try_recv() {
                Ok(result) => drop(caller.send(result)),
                Err(TryRecvError::Empty) => self.claimed.push((output, caller)),
                Err(TryRecvError::Closed) => {}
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
