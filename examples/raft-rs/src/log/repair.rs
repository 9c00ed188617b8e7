//! The hard state of a node that was killed between two writes.
//!
//! Programs store the snapshot, the entries and the hard state one after the other, so the log may be ahead
//! of the hard state. No message that depends on the missing write has left the node.

use tikv_proto::eraftpb::HardState;

use crate::convert::entry;
use crate::errors::Result;
use crate::storage::{GetEntriesContext, Storage};

const PAGE_BYTES: u64 = 1 << 20;

/// Returns the hard state that the log implies, if the stored one is behind it.
pub(super) fn hard_state(store: &impl Storage, id: u64, applied: u64) -> Result<Option<HardState>> {
    let (stored, last) = (store.initial_state()?.hard_state, store.last_index()?);
    // A new cluster may begin with a snapshot and no hard state.
    if last == 0 || (stored.term == 0 && last < store.first_index()?) {
        return Ok(None);
    }
    let (mut state, last_term) = (stored.clone(), store.term(last)?);
    if last_term > state.term {
        // That term has its leader. A vote for itself keeps the node from granting another.
        (state.term, state.vote) = (last_term, id);
    }
    // A leader appends a membership change only when the previous one is committed. Voters that are two
    // changes old may have a quorum that doesn't overlap with the current one.
    if let Some(index) = last_change_but_one(store, state.commit.max(applied), last)? {
        state.commit = index;
    }
    Ok((state != stored).then_some(state))
}

fn last_change_but_one(store: &impl Storage, mut after: u64, last: u64) -> Result<Option<u64>> {
    let (mut previous, mut newest) = (None, None);
    while after < last {
        let page =
            store.entries(after + 1, last.saturating_add(1), PAGE_BYTES, GetEntriesContext::empty(false))?;
        for change in page.iter().filter(|it| entry::is_change(it)) {
            previous = newest.replace(change.index);
        }
        after = after.saturating_add(page.len().max(1) as u64);
    }
    Ok(previous)
}
