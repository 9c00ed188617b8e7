//! Requests that wait: writes for their entry, reads for their confirmation.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::ReadError;
use raft_proto::{Index, LogPosition, Term};

use crate::oneshot;
use crate::write::{Answer, WriteError};

type ReadAnswer = oneshot::Sender<Result<(), ReadError>>;

/// The writes of this node's clients that a leader has appended, by the position of their entry.
///
/// They stay here when the leader changes, because their entries may still be committed. The entry that is
/// committed at their index decides, or an earlier one of a later term.
pub(super) struct Writes<T> {
    waiting: BTreeMap<(Index, Term), (u64, Answer<T>)>,
}

impl<T> Default for Writes<T> {
    fn default() -> Writes<T> {
        Writes { waiting: BTreeMap::new() }
    }
}

/// An answered write, for the log.
pub(super) struct Answered {
    pub(super) number: u64,
    pub(super) index: Index,
    pub(super) result: &'static str,
}

impl<T> Writes<T> {
    /// Returns the number of waiting writes.
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Adds a write that waits for the entry with this index and term.
    pub(super) fn add(&mut self, index: Index, term: Term, number: u64, answer: Answer<T>) {
        self.waiting.insert((index, term), (number, answer));
    }

    /// Returns the write of a committed entry, with its number. Answers the writes that this entry has
    /// superseded.
    pub(super) fn committed(
        &mut self,
        LogPosition { term, index }: LogPosition,
        mut answered: impl FnMut(Answered),
    ) -> Option<(u64, Answer<T>)> {
        let mut own = None;
        while let Some(first) = self.waiting.first_entry().filter(|first| first.key().0 <= index) {
            let ((at, of), (number, answer)) = first.remove_entry();
            let (error, logged) = if at < index {
                (WriteError::Unknown(COVERED), "unknown")
            } else if of == term {
                own = Some((number, answer));
                continue;
            } else {
                (WriteError::Superseded { term, index }, "superseded")
            };
            // A client that no longer waits was already told that the outcome is unknown.
            let logged = if answer.send(Err(error)).is_ok() { logged } else { "client gone" };
            answered(Answered { number, index: at, result: logged });
        }
        own
    }

    /// Answers the remaining writes of earlier terms, because their entries can't follow this committed one.
    pub(super) fn outdated(&mut self, LogPosition { term, index }: LogPosition) {
        for ((at, of), (number, answer)) in std::mem::take(&mut self.waiting) {
            if of < term {
                let _ = answer.send(Err(WriteError::Superseded { term, index }));
            } else {
                self.add(at, of, number, answer);
            }
        }
    }

    /// Handles that a snapshot up to this index replaced the state machine. The outcome of writes up to there
    /// can't be known any more.
    pub(super) fn covered(&mut self, index: Index) {
        let after = self.waiting.split_off(&(index.next(), Term::ZERO));
        for (_, (_, answer)) in std::mem::replace(&mut self.waiting, after) {
            let _ = answer.send(Err(WriteError::Unknown(COVERED)));
        }
    }

    /// Forgets writes whose clients no longer wait.
    pub(super) fn prune(&mut self) {
        self.waiting.retain(|_, (_, answer)| !answer.is_closed());
    }
}

const COVERED: &str = "a snapshot from the leader replaced the log at the write's index";

/// Reads that wait for the core's confirmation, then for the state machine.
#[derive(Default)]
pub(super) struct Reads {
    next: u64,
    asked: BTreeMap<u64, Vec<ReadAnswer>>,
    confirmed: BTreeMap<Index, Vec<ReadAnswer>>,
}

/// The reason why a read waits.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Waits {
    /// The core hasn't confirmed the read with this context.
    Unconfirmed(Bytes),
    /// The state machine hasn't applied this index.
    Unapplied(Index),
}

impl Reads {
    /// Returns the reason why the oldest read waits. Reads are confirmed in roughly the order of arrival.
    pub(super) fn oldest(&self) -> Option<Waits> {
        let unapplied = self.first_unapplied().map(Waits::Unapplied);
        unapplied.or_else(|| self.asked.keys().next().map(|number| Waits::Unconfirmed(context(*number))))
    }

    /// Returns the lowest index for which a confirmed read waits.
    pub(super) fn first_unapplied(&self) -> Option<Index> {
        self.confirmed.keys().next().copied()
    }

    /// Returns the number of waiting reads.
    pub(super) fn len(&self) -> usize {
        self.asked.values().chain(self.confirmed.values()).map(Vec::len).sum()
    }

    /// Adds a batch of reads. Returns the context to pass to the core.
    pub(super) fn ask(&mut self, batch: Vec<ReadAnswer>) -> Bytes {
        self.next = self.next.wrapping_add(1);
        self.asked.insert(self.next, batch);
        context(self.next)
    }

    /// Handles the core's confirmation of a batch. It can be answered once this index is applied.
    pub(super) fn confirm(&mut self, context: &[u8], index: Index) {
        if let Some(batch) = self.take(context) {
            self.confirmed.entry(index).or_default().extend(batch);
        }
    }

    /// Handles that the core dropped a batch.
    pub(super) fn drop_batch(&mut self, context: &[u8], reason: ReadError) {
        for answer in self.take(context).unwrap_or_default() {
            let _ = answer.send(Err(reason));
        }
    }

    /// Answers the reads that wait for an index up to this one.
    pub(super) fn applied(&mut self, index: Index) {
        while let Some(first) = self.confirmed.first_entry() {
            if *first.key() > index {
                return;
            }
            for answer in first.remove() {
                let _ = answer.send(Ok(()));
            }
        }
    }

    /// Forgets reads whose clients no longer wait.
    pub(super) fn prune(&mut self) {
        let waits = |batch: &mut Vec<ReadAnswer>| {
            batch.retain(|answer| !answer.is_closed());
            !batch.is_empty()
        };
        self.asked.retain(|_, batch| waits(batch));
        self.confirmed.retain(|_, batch| waits(batch));
    }

    fn take(&mut self, context: &[u8]) -> Option<Vec<ReadAnswer>> {
        self.asked.remove(&u64::from_be_bytes(context.try_into().ok()?))
    }
}

fn context(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(index: u64) -> Index {
        Index::new(index)
    }

    fn term(term: u64) -> Term {
        Term::new(term)
    }

    #[test]
    fn a_write_succeeds_only_if_its_own_entry_is_applied() {
        let mut writes = Writes::<()>::default();
        let mut add = |at, of| {
            let (answer, answered) = oneshot::channel();
            writes.add(index(at), term(of), 0, answer);
            answered
        };
        let (mut own, mut lost, mut later, mut last) = (add(5, 3), add(5, 2), add(6, 3), add(9, 3));
        assert!(writes.committed(LogPosition::new(term(2), index(4)), |_| ()).is_none());
        assert!(own.try_recv().is_err() && lost.try_recv().is_err());
        let (_, answer) = writes.committed(LogPosition::new(term(3), index(5)), |_| ()).unwrap();
        answer.send(Err(WriteError::Overloaded)).unwrap();
        assert_eq!(own.try_recv().unwrap().unwrap_err(), WriteError::Overloaded);
        let superseded = WriteError::Superseded { term: term(3), index: index(5) };
        assert_eq!(lost.try_recv().unwrap().unwrap_err(), superseded);
        assert!(later.try_recv().is_err());
        writes.covered(index(6));
        assert_eq!(later.try_recv().unwrap().unwrap_err(), WriteError::Unknown(COVERED));
        writes.outdated(LogPosition::new(term(3), index(7)));
        assert!(last.try_recv().is_err());
        writes.outdated(LogPosition::new(term(4), index(8)));
        let superseded = WriteError::Superseded { term: term(4), index: index(8) };
        assert_eq!((last.try_recv().unwrap().unwrap_err(), writes.len()), (superseded, 0));
    }

    #[test]
    fn a_write_is_forgotten_when_its_client_is_gone() {
        let mut writes = Writes::<()>::default();
        let (answer, answered) = oneshot::channel();
        writes.add(index(5), term(3), 0, answer);
        writes.prune();
        assert_eq!(writes.len(), 1);
        drop(answered);
        writes.prune();
        assert_eq!(writes.len(), 0);
    }

    #[test]
    fn a_read_waits_for_its_index() {
        let mut reads = Reads::default();
        let ask = |reads: &mut Reads| {
            let (answer, answered) = oneshot::channel();
            (reads.ask(vec![answer]), answered)
        };
        let (context, mut answered) = ask(&mut reads);
        let (dropped, mut given_up) = ask(&mut reads);
        assert_eq!(reads.oldest(), Some(Waits::Unconfirmed(context.clone())));
        reads.confirm(b"another's", index(1));
        reads.confirm(&context, index(7));
        reads.drop_batch(&dropped, ReadError::LeaderChanged);
        assert_eq!(given_up.try_recv().unwrap(), Err(ReadError::LeaderChanged));
        assert_eq!(reads.oldest(), Some(Waits::Unapplied(index(7))));
        reads.applied(index(6));
        assert!(answered.try_recv().is_err());
        reads.applied(index(7));
        assert_eq!(answered.try_recv().unwrap(), Ok(()));
        assert_eq!((reads.len(), reads.oldest()), (0, None));
        drop(ask(&mut reads));
        reads.prune();
        assert_eq!(reads.len(), 0, "the client is gone");
    }
}
