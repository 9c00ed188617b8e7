//! Checks nodes that lost entries which they had acknowledged (`DataLoss`). Such a node must notice the loss
//! when a leader relies on a lost entry. It must then not campaign, even after restarts, until a leader has
//! restored its log.

use raft_core::{Heartbeat, Index, Ready, RoleKind, Standing, Term};

use super::{Check, Context, Seen, broken};
use crate::cluster::{LogModel, Raw};
use crate::invariant::Invariant;
use crate::parts::Parts;

/// The term of a leader and the index of an entry that it relies on, but that the log doesn't hold.
#[derive(Debug)]
pub(super) struct Missing(Term, Index);

/// Returns the entry that a heartbeat relies on, if the log doesn't hold it. Entries before the start of the
/// log were committed and can't be missing.
pub(super) fn missing(term: Term, heartbeat: &Heartbeat, log: &LogModel) -> Option<Missing> {
    let match_position = heartbeat.match_position;
    let counted = match_position.index.max(heartbeat.commit);
    let other = match_position.index > log.before()
        && !match_position.term.is_zero()
        && log.term(match_position.index) != Some(match_position.term);
    (counted > log.last_index() || other).then_some(Missing(term, counted))
}

/// Checks that a node notices the loss when such a heartbeat arrives.
pub(super) fn check_noticed<P: Parts>(cx: &Context<P>, raw: &Raw<P>, missing: Option<Missing>) -> Check {
    let Some(Missing(term, counted)) = missing else { return Ok(()) };
    let lost = raw.inspect().basic_status().lost.map(|lost| lost.acknowledged);
    if raw.term() != term || raw.role() != RoleKind::Follower || lost >= Some(counted) {
        return Ok(());
    }
    let id = cx.node().id;
    broken(
        Invariant::DataLoss,
        format!(
            "node {id} doesn't hold entry {counted}, which its leader relies on, but reports {lost:?} as lost"
        ),
    )
}

/// Checks that a node doesn't campaign while it catches up, and has entries when it is done. Only the
/// founders of a new cluster get full standing without any.
pub(super) fn check_stillness<P: Parts>(cx: &Context<P>, raw: &Raw<P>, before: &Seen, now: &Seen) -> Check {
    let id = cx.node().id;
    if before.standing != Some(Standing::CatchingUp) {
        return Ok(());
    }
    match now.standing {
        Some(Standing::CatchingUp) if now.role != Some(RoleKind::Follower) => broken(
            Invariant::DataLoss,
            format!("node {id} changes from {before:?} to {now:?} while it catches up"),
        ),
        Some(Standing::Full) if raw.inspect().last_index().is_zero() && raw.membership().is_empty() => {
            broken(Invariant::DataLoss, format!("node {id} has full standing with an empty log"))
        }
        _ => Ok(()),
    }
}

/// Checks that only nodes whose disk was replaced report a loss.
pub(super) fn check_ready<P: Parts>(cx: &Context<P>, ready: &Ready) -> Check {
    match ready.data_loss {
        Some(lost) if cx.node().disks == 0 => broken(
            Invariant::DataLoss,
            format!("node {} reports {lost:?}, though its disk lost nothing", cx.node().id),
        ),
        Some(_) | None => Ok(()),
    }
}
