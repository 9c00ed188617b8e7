//! Checks leases (`LeaseExclusivity`): at most one node holds a lease at any simulated time, and no leader of
//! a later term is elected or commits meanwhile. The simulated clocks drift no more than the settings allow.

use super::{Check, Context, broken};
use crate::cluster::Raw;
use crate::invariant::Invariant;
use crate::parts::Parts;

/// Checks that at most one node holds a lease.
pub(super) fn check<P: Parts>(cx: &Context<P>) -> Check {
    if !cx.node().options.config.lease_reads {
        return Ok(());
    }
    let up = cx.nodes.iter().filter_map(|node| node.raw.as_ref());
    let mut holders = up
        .filter(|raw| raw.inspect().holds_lease())
        .map(|raw| format!("{} of term {}", raw.id(), raw.term()));
    match (holders.next(), holders.next()) {
        (Some(one), Some(other)) => {
            broken(Invariant::LeaseExclusivity, format!("nodes {one} and {other} both hold a lease"))
        }
        _ => Ok(()),
    }
}

/// Checks that no other node holds a lease when a node `does` something that must wait for its end, such as
/// committing an entry. Leases of the node's own term or later ones count only if `of_any_term` is set.
pub(super) fn check_others<P: Parts>(cx: &Context<P>, does: &str, of_any_term: bool) -> Check {
    let Some(leader) = cx.raw() else { return Ok(()) };
    let mut others = cx.nodes.iter().filter_map(|node| node.raw.as_ref());
    let counts = |raw: &Raw<P>| raw.id() != leader.id() && (of_any_term || raw.term() < leader.term());
    match others.find(|raw| counts(raw) && raw.inspect().holds_lease()) {
        Some(holder) => broken(
            Invariant::LeaseExclusivity,
            format!(
                "node {} of term {} {does} while node {} of term {} holds a lease",
                leader.id(),
                leader.term(),
                holder.id(),
                holder.term()
            ),
        ),
        None => Ok(()),
    }
}
