//! Checks that a running node's state never goes back, and that a restarted node continues from its disk
//! (`FaithfulRestart`, `Monotonicity`, `CursorOrder`).

use raft_core::{Index, LogPosition};

use super::{Check, Context, Seen, broken};
use crate::cluster::{LogModel, Raw};
use crate::invariant::Invariant;
use crate::parts::Parts;

/// Checks that a running node's state doesn't go back, and that it applies only committed entries
/// (`Monotonicity`, `CursorOrder`).
pub(super) fn check_monotonic<P: Parts>(cx: &Context<P>, before: &Seen, now: &Seen) -> Check {
    let (was, is) = (before.hard, now.hard);
    let vote_changed = was.term == is.term && was.vote.is_some() && was.vote != is.vote;
    if is.term < was.term || vote_changed || is.commit < was.commit || now.applied < before.applied {
        return broken(
            Invariant::Monotonicity,
            format!("node {} goes back from {before:?} to {now:?}", cx.node().id),
        );
    }
    if now.applied > is.commit {
        return broken(
            Invariant::CursorOrder,
            format!("node {} has applied {} but committed only {}", cx.node().id, now.applied, is.commit),
        );
    }
    Ok(())
}

/// Checks the state of a node that has just started (`FaithfulRestart`).
pub(super) fn check_start<P: Parts>(cx: &Context<P>, raw: &Raw<P>, log: &LogModel) -> Check {
    let node = cx.node();
    let (hard, synced) = (raw.inspect().hard_state(), node.disk.synced());
    if (hard.term, hard.vote) != (synced.term, synced.vote) || hard.commit < synced.commit {
        return broken(
            Invariant::FaithfulRestart,
            format!("node {} starts with {hard:?}, but its disk holds {synced:?}", node.id),
        );
    }
    let last = raw.inspect().last_position();
    if last != log.last() && !(last == LogPosition::ZERO && log.last_index() == Index::ZERO) {
        return broken(
            Invariant::FaithfulRestart,
            format!("node {} starts with a log that ends at {last} instead of {}", node.id, log.last()),
        );
    }
    let applied = if node.machine.index().is_zero() { log.before() } else { node.machine.index() };
    if raw.applied_index() != applied {
        return broken(
            Invariant::FaithfulRestart,
            format!(
                "node {} starts with applied index {} instead of {applied}",
                node.id,
                raw.applied_index()
            ),
        );
    }
    Ok(())
}
