//! Membership changes that the application cancels after their commit, by clearing their nodes.

use bytes::Bytes;
use raft_core::{ConfChangeV2, Entry};

/// The context of a change that every node cancels. The core doesn't interpret it.
pub(crate) const CANCELLED: Bytes = Bytes::from_static(b"raft-sim: cancel");

/// Returns an entry's membership change as the application passes it to `apply_conf_change`. A change that
/// leaves a joint configuration names no node, so it always takes effect.
pub(crate) fn applied_change(entry: &Entry) -> Option<ConfChangeV2> {
    let mut change = entry.payload.as_conf_change()?;
    if change.context == CANCELLED {
        change.changes.iter_mut().for_each(|step| step.node = None);
    }
    Some(change)
}
