//! Combines parts of the logs of several nodes into one log.
//!
//! An intact entry may have been overwritten, so its index alone proves nothing. The search begins at the
//! latest entry, the *tip*, and goes back. An entry belongs to the tip's log if
//!
//! - it was in one log with a later entry that belongs to it (log matching, §5.3);
//! - it has the term of such an entry, because one leader created both; or
//! - it is committed, and the tip's log is known to have the committed entries that far (§5.4).

use std::collections::{BTreeMap, BTreeSet};

use raft_proto::{Index, LogPosition, Term};

use crate::log::wal::Place;

/// Entries that were in a node's log at the same time, or in its snapshot. There can be gaps between them.
#[derive(Debug, Default)]
pub(crate) struct Fragment {
    pub(crate) slots: BTreeMap<Index, Slot>,
    /// That log's commit index, and the node's term when it first had that index.
    pub(crate) commit: Index,
    pub(crate) commit_term: Term,
}

/// An entry, of which perhaps only the term is known.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) term: Term,
    /// The digest and the place of an intact copy.
    pub(crate) copy: Option<(u64, Place)>,
}

impl Fragment {
    pub(crate) fn last(&self) -> Option<LogPosition> {
        self.slots.last_key_value().map(|(index, slot)| LogPosition::new(slot.term, *index))
    }

    /// Notes that the log had an entry at this position.
    pub(crate) fn witness(&mut self, position: LogPosition) {
        if !position.index.is_zero() {
            self.slots.entry(position.index).or_insert(Slot { term: position.term, copy: None });
        }
    }

    /// Removes and returns the entries after the commit index.
    pub(crate) fn split_uncommitted(&mut self) -> Fragment {
        Fragment { slots: self.slots.split_off(&self.commit.next()), ..*self }
    }
}

/// Entries of one log, each with the number of its fragment.
pub(crate) type Combined<'a> = BTreeMap<Index, (usize, &'a Slot)>;

/// Two fragments that contradict each other at an index, which can't happen within one history.
#[derive(Debug)]
pub(crate) struct Conflict(pub(crate) Index, pub(crate) [usize; 2]);

/// Returns the known entries of the latest log that agrees with everything committed.
pub(crate) fn combine<'a>(fragments: &[&'a Fragment]) -> Result<Combined<'a>, Conflict> {
    let commit = fragments.iter().map(|fragment| fragment.commit).max().unwrap_or_default();
    let tips: BTreeSet<_> = fragments.iter().filter_map(|fragment| fragment.last()).collect();
    for tip in tips.into_iter().rev() {
        let (log, settled) = trace(fragments, Some(tip))?;
        if settled >= commit {
            return Ok(log);
        }
    }
    Ok(trace(fragments, None)?.0)
}

/// Returns the entries of the tip's log, and the index up to which that log is known to be committed. Without
/// a tip, returns the committed entries.
fn trace<'a>(
    fragments: &[&'a Fragment],
    tip: Option<LogPosition>,
) -> Result<(Combined<'a>, Index), Conflict> {
    let earlier = fragments.iter().filter(|it| tip.is_none_or(|tip| it.commit_term <= tip.term));
    let mut settled = earlier.map(|fragment| fragment.commit).max().unwrap_or_default();
    let indexes: BTreeSet<Index> = fragments.iter().flat_map(|it| it.slots.keys().copied()).collect();
    let (mut log, mut matching, mut later_term) = (Combined::new(), BTreeSet::new(), None);
    for index in indexes.into_iter().rev() {
        let slots = fragments.iter().enumerate();
        let slots =
            slots.filter_map(|(at, fragment)| Some((at, fragment.commit, fragment.slots.get(&index)?)));
        let belongs = |&(at, commit, slot): &(usize, Index, &Slot)| {
            tip == Some(LogPosition::new(slot.term, index))
                || matching.contains(&at)
                || later_term == Some(slot.term)
                || index <= commit.min(settled)
        };
        let mut proven = slots.clone().filter(belongs);
        let Some((mut source, _, mut chosen)) = proven.next() else { continue };
        let term = chosen.term;
        if let Some((other, ..)) = proven.find(|(.., slot)| slot.term != term) {
            return Err(Conflict(index, [source, other]));
        }
        for (at, commit, slot) in slots.filter(|(.., slot)| slot.term == term) {
            match (&chosen.copy, &slot.copy) {
                (Some((one, _)), Some((other, _))) if one != other => {
                    return Err(Conflict(index, [source, at]));
                }
                (None, Some(_)) => (source, chosen) = (at, slot),
                _ => {}
            }
            matching.insert(at);
            settled = settled.max(commit.min(index));
        }
        later_term = Some(term);
        log.insert(index, (source, chosen));
    }
    Ok((log, settled))
}
