//! Checks that the answers of a `Storage` agree with each other. It gets only questions that the core may
//! ask.

use std::ops::Range;

use raft_core::{Entries, Entry, Index, LogPosition, RawNode, Storage, StorageError};

use crate::duty::{Duty, Neglect, Verdict, require};
use crate::event_loop::EventLoop;
use crate::guard::caught;
use crate::history::History;

/// The number of bytes of each entry that a storage needn't count, because its encoding differs.
const SLACK: usize = 64;

/// Runs a check, and blames the storage for its failure or a panic.
fn ask(check: impl FnOnce() -> Verdict) -> Verdict {
    caught(check).map_err(|it| it.blame(Duty::StorageContract).when("has a `Storage` that"))
}

/// Checks the terms of the last two compacted entries.
pub(crate) fn check_start<L: EventLoop>(storage: &L::Storage, history: &History<L>) -> Verdict {
    ask(|| {
        let before = storage.first_index().unwrap_or_default().prev();
        for index in
            [before, before.prev()].into_iter().filter(|it| !it.is_zero() && *it <= history.committed())
        {
            let answer = storage.term(index);
            let is_right = match answer {
                Ok(term) => history.check_committed(LogPosition::new(term, index)).is_ok(),
                Err(StorageError::Compacted | StorageError::Unavailable) => index < before,
                Err(_) => true,
            };
            let (first, term) = (before.next(), history.at(index).term);
            require!(
                is_right,
                None,
                "begins at index {first}, and returns {answer:?} for `term({index})`, which is {term}"
            );
        }
        Ok(())
    })
}

/// Checks that a last index other than the node's is at least that of the stored entries.
pub(crate) fn check_end<S: Storage>(node: &RawNode<S>) -> Verdict {
    let (storage, last) = (node.storage(), node.inspect().last_position());
    let Some(stored) = storage.last_index().ok().filter(|it| *it != last.index) else { return Ok(()) };
    let term = caught(|| Ok(storage.term(stored.max(last.index)).ok())).unwrap_or_default();
    ask(|| {
        let is_stored_so = if stored < last.index { term != Some(last.term) } else { term.is_some() };
        require!(
            is_stored_so,
            None,
            "returns {stored} for `last_index()`, although its last entry is {last}"
        );
        Ok(())
    })
}

/// Checks the term of the node's last entry, if that is stored.
pub(crate) fn check_last_term<S: Storage>(node: &RawNode<S>) -> Verdict {
    let (storage, last) = (node.storage(), node.inspect().last_position());
    let found =
        caught(|| Ok(storage.entries(last.index..last.index.next(), u64::MAX).ok())).unwrap_or_default();
    let entry = found.as_ref().and_then(|it| it.first()).filter(|entry| entry.position() == last);
    ask(|| entry.map_or(Ok(()), |entry| check_term(storage, entry)))
}

fn check_term(storage: &impl Storage, entry: &Entry) -> Verdict {
    let (index, answer) = (entry.index, storage.term(entry.index));
    let is_right =
        answer.as_ref().map_or_else(|it| matches!(it, StorageError::Fetching), |it| *it == entry.term);
    require!(
        is_right,
        None,
        "returns {answer:?} for `term({index})`, but has the entry {}",
        entry.position()
    );
    Ok(())
}

/// Checks `entries` for the whole log, for an inner part, and at two limits.
pub(crate) fn check_entries(storage: &impl Storage) -> Verdict {
    let (Ok(first), Ok(last)) = (storage.first_index(), storage.last_index()) else { return Ok(()) };
    ask(|| {
        let end = last.next();
        let sizes: Vec<u64> =
            check_range(storage, first..end, u64::MAX)?.iter().map(Entry::encoded_len).collect();
        // A large entry exceeds this limit, while the next one would fit.
        let large = (1..sizes.len()).rfind(|at| sizes[*at] < sizes[at - 1]).unwrap_or(0);
        check_range(storage, first..end, sizes[..large].iter().sum::<u64>().max(2) - 1)?;
        check_range(storage, first..end, 1)?;
        check_range(storage, first.next()..last, u64::MAX).map(drop)
    })
}

fn check_range(
    storage: &impl Storage,
    Range { start, end }: Range<Index>,
    max_bytes: u64,
) -> Verdict<Entries> {
    if start >= end {
        return Ok(Entries::default());
    }
    let wrong = |answer: String| {
        Err(Neglect::new(None, format!("returns {answer} for `entries({start}..{end}, {max_bytes})`")))
    };
    let entries = match storage.entries(start..end, max_bytes) {
        Ok(entries) => entries,
        Err(StorageError::Fetching) => return Ok(Entries::default()),
        Err(error) => return wrong(format!("{error:?}")),
    };
    let indexes: Vec<u64> = entries.iter().map(|entry| entry.index.get()).collect();
    if indexes.is_empty() || !(start.get()..end.get()).take(indexes.len()).eq(indexes.iter().copied()) {
        return wrong(format!("the indexes {indexes:?}"));
    }
    // A storage may include the entry that crosses the limit.
    let inner = entries.iter().take(entries.len() - 1).skip(1);
    let bytes: usize = inner.filter_map(|entry| Some(entry.data()?.len().saturating_sub(SLACK))).sum();
    if bytes as u64 > max_bytes {
        return wrong(format!("more than {bytes} bytes"));
    }
    entries.first().into_iter().chain(entries.last()).try_for_each(|entry| check_term(storage, entry))?;
    Ok(entries)
}
