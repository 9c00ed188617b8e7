//! Replaces a leader that has disconnected, without waiting for an election timeout.
//!
//! The connections of a process close as soon as it ends. The other voters then ask for votes in turn, one
//! in each tick. A voter that still follows the leader ignores such a request, so the first ones only give up
//! the leader. The one that completes a majority wins. With a leader policy, the best voter gets that turn,
//! and a leader that has stepped down is replaced in the same way. If two turns overlap, the core's order of
//! succession decides.
//!
//! The voters that hear from a leader protect it. So one that still works is replaced only if its connections
//! to a majority break together, and aren't back after a tick or two.
//!
//! After a [lease read](raft_core::ReadMode::Lease), the voters are bound by their promise to elect no other
//! leader for an election timeout. So they try for that long, and a little longer.

use raft_core::{RawNode, Storage};
use raft_disk::GroupId;
use raft_proto::{NodeId, Term};

use super::favourite;
use crate::parts::part::{Moment, Part};
use crate::parts::peers::Peers;
use crate::parts::raft_ext::RaftExt;
use crate::parts::roster::Roster;
use crate::protocol::report::Report;

/// Whether this node replaces a lost leader early, and which one.
#[derive(Debug, Default)]
pub(crate) struct Succession {
    lost: Option<LostLeader>,
    /// The tick at which this node campaigns in a new group.
    first_campaign: Option<u64>,
}

/// A leader that has disconnected.
#[derive(Clone, Copy, Debug)]
struct LostLeader {
    leader: NodeId,
    term: Term,
    /// The time at which it disconnected, in ticks.
    at: u64,
    /// Whether its process has ended. Then it leads no longer, even if its node connects again.
    has_ended: bool,
    /// The voter that should win.
    favourite: Option<NodeId>,
}

impl Succession {
    /// Spares a new group the election timeout. The voters take turns from group to group.
    pub(crate) fn plan_first_campaign(&mut self, me: NodeId, group: GroupId, roster: &Roster, now: u64) {
        let voters = &roster.conf_state().voters;
        let turn = (0..).zip(voters).find(|(turn, _)| *turn == group.0 % voters.len() as u64);
        // The others learn of the group at their next tick, and ignore candidates until then.
        self.first_campaign = turn.filter(|(_, id)| **id == me).map(|_| now + 2);
    }

    /// Begins to replace a leader. `report` returns the last report that a voter has sent.
    pub(crate) fn begin<'a>(
        &mut self,
        leader: NodeId,
        has_ended: bool,
        report: impl Fn(NodeId) -> Option<&'a Report>,
        raft: &RawNode<impl Storage>,
        roster: &Roster,
        now: u64,
    ) {
        // Without pre-votes, a mistake would depose a leader that works.
        if !raft.inspect().config().pre_vote {
            return;
        }
        let heirs: Vec<_> = heirs(roster, leader).map(|id| (id, report(id))).collect();
        let (term, favourite) = (raft.term(), favourite(&heirs));
        self.lost = Some(LostLeader { leader, term, at: now, has_ended, favourite });
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.lost.is_some()
    }

    pub(crate) fn on_restarted(&mut self, id: NodeId) {
        if let Some(lost) = self.lost.as_mut().filter(|lost| lost.leader == id) {
            lost.has_ended = true;
        }
    }

    /// Counts a tick, and campaigns if it is this node's turn.
    pub(crate) fn tick(
        &mut self,
        raft: &mut RawNode<impl Storage>,
        roster: &Roster,
        peers: &Peers,
        group: GroupId,
        now: u64,
    ) {
        if self.first_campaign == Some(now) && raft.term() == Term::ZERO {
            // After a refusal, the election timeout applies.
            let _ = raft.campaign();
        }
        let Some(LostLeader { leader, term, at, has_ended, favourite }) = self.lost else { return };
        let elapsed = now.saturating_sub(at);
        let mut heirs: Vec<_> = heirs(roster, leader).filter(|id| Some(*id) != favourite).collect();
        // The groups of a failed node must not all go to the same voter. The remainder of this division
        // has chosen their first leader, so it is often the same.
        let first = group.0.checked_div(roster.conf_state().voters.len() as u64).unwrap_or(0);
        let first = first.checked_rem(heirs.len() as u64).unwrap_or(0);
        heirs.rotate_left(first as usize);
        // The voters before this place only give up the leader. The one in it completes a majority.
        if let Some(favourite) = favourite {
            heirs.insert(heirs.len().min(roster.conf_state().voters.len() / 2), favourite);
        }
        let turns = heirs.len() as u64;
        let is_over = raft.term() != term
            || (peers.is_connected(leader) && !has_ended)
            || elapsed > raft.timeouts(1).saturating_add(turns);
        if is_over {
            self.lost = None;
            return;
        }
        let turn = (1..).zip(heirs).find(|(_, id)| *id == raft.id()).map(|(turn, _)| turn);
        if turn.is_some_and(|turn| elapsed % turns == turn % turns) {
            // Refused while this node is bound by a promise.
            let _ = raft.campaign();
        }
    }
}

fn heirs(roster: &Roster, leader: NodeId) -> impl Iterator<Item = NodeId> {
    roster.conf_state().voters.iter().copied().filter(move |id| *id != leader)
}

/// Returns this node's leader if that is no voter any more, and reports that it has stepped down.
pub(crate) fn removed_leader(raft: &RawNode<impl Storage>, roster: &Roster, peers: &Peers) -> Option<NodeId> {
    let leader = raft.other_leader().filter(|id| !roster.conf_state().voters.contains(id))?;
    let report = peers.report(leader)?;
    (report.term == raft.term() && report.leader.is_none()).then_some(leader)
}

/// Returns whether a new report shows that this node's leader has stepped down. The previous one is needed
/// too, because a candidate also reports that its term has no leader.
pub(crate) fn has_stepped_down(
    from: NodeId,
    report: &Report,
    raft: &RawNode<impl Storage>,
    peers: &Peers,
) -> bool {
    let names = |report: &Report, leader| (report.term, report.leader) == (raft.term(), leader);
    raft.other_leader() == Some(from)
        && peers.report(from).is_some_and(|last| names(last, Some(from)))
        && names(report, None)
}

impl Part for Succession {
    fn needs_ticks(&self, _: &Moment) -> bool {
        self.has_begun()
    }
}
