//! Checks that a node votes once in each term, and sends nothing before it is durable (`VoteOnce`,
//! `PersistBeforeSend`).

use raft_core::{Body, Message, NodeId, Term, VoteReply};

use super::{Check, Context, broken};
use crate::cluster::Raw;
use crate::invariant::Invariant;
use crate::members::Set;
use crate::parts::Parts;

/// The durable votes of each node, ordered by term, then the votes on disks that were replaced. A candidate
/// may still count a vote after the voter's disk was lost.
#[derive(Debug)]
pub(super) struct Votes(Vec<Vec<(Term, NodeId)>>, Vec<Vec<(Term, NodeId)>>);

impl Votes {
    pub(super) fn new(nodes: usize) -> Votes {
        Votes(vec![Vec::new(); nodes], vec![Vec::new(); nodes])
    }

    pub(super) fn on_replaced(&mut self, at: usize) {
        self.1[at].append(&mut self.0[at]);
    }

    fn of(&self, at: usize, term: Term) -> Option<NodeId> {
        let votes = &self.0[at];
        votes.binary_search_by_key(&term, |(term, _)| *term).ok().map(|at| votes[at].1)
    }

    /// Returns the nodes that have durably voted for this node in a term.
    pub(super) fn for_candidate<P: Parts>(&self, cx: &Context<P>, term: Term) -> Set {
        let id = cx.node().id;
        let lost = |at: usize| self.1[at].contains(&(term, id));
        let voters =
            cx.nodes.iter().enumerate().filter(|(at, _)| self.of(*at, term) == Some(id) || lost(*at));
        voters.fold(Set::EMPTY, |set, (_, node)| set.with(node.id))
    }

    /// Records the vote in a completed write (`VoteOnce`).
    pub(super) fn on_durable<P: Parts>(&mut self, cx: &Context<P>) -> Check {
        let synced = cx.node().disk.synced();
        let Some(vote) = synced.vote else { return Ok(()) };
        match self.0[cx.at].last() {
            Some((term, before)) if *term == synced.term && *before != vote => broken(
                Invariant::VoteOnce,
                format!("node {} votes for both {before} and {vote} in term {term}", cx.node().id),
            ),
            Some((term, _)) if *term > synced.term => broken(
                Invariant::Monotonicity,
                format!("node {} stores term {} after term {term}", cx.node().id, synced.term),
            ),
            Some((term, _)) if *term == synced.term => Ok(()),
            Some(_) | None => {
                self.0[cx.at].push((synced.term, vote));
                Ok(())
            }
        }
    }

    /// Checks an outgoing message (`VoteOnce`, `PersistBeforeSend`).
    pub(super) fn on_send<P: Parts>(&self, cx: &Context<P>, raw: &Raw<P>, message: &Message) -> Check {
        let (id, term) = (cx.node().id, message.term);
        if message.from != id && !matches!(message.body, Body::Propose(_) | Body::ReadIndex(_)) {
            return broken(
                Invariant::PersistBeforeSend,
                format!("node {id} sends a message in the name of node {}", message.from),
            );
        }
        let leased = raw.inspect().config().lease_reads;
        let waits = match &message.body {
            // These change nothing, carry no term, or carry the next one. A refused pre-vote carries the
            // node's own term.
            Body::PreVote(_)
            | Body::PreVoteReply(VoteReply::Granted | VoteReply::Provisional)
            | Body::Propose(_)
            | Body::ReadIndex(_)
            | Body::TransferLeader(_) => false,
            // It names the term of its receiver, and promises nothing.
            Body::Ticket(_) => false,
            // It is a promise only if leases are enabled and the leader asked for it. The first bit marks a
            // round of heartbeats on which no lease depends.
            Body::HeartbeatReply(reply) => {
                let round = reply.context.first_chunk().map_or(0, |word| i64::from_be_bytes(*word));
                leased && round > 0
            }
            Body::AppendEntries(_)
            | Body::AppendEntriesReply(_)
            | Body::RequestVote(_)
            | Body::RequestVoteReply(_)
            | Body::PreVoteReply(VoteReply::Refused { .. })
            | Body::InstallSnapshot(_)
            | Body::Heartbeat(_)
            | Body::TimeoutNow
            | Body::ReadIndexReply(_)
            | Body::Receipt(_) => true,
        };
        let durable = cx.node().disk.synced();
        if waits && durable.term < term {
            let name = message.body.name();
            return broken(
                Invariant::PersistBeforeSend,
                format!("node {id} sends a {name} in term {term}, but its durable term is {}", durable.term),
            );
        }
        let vote = match &message.body {
            Body::RequestVote(_) => id,
            Body::RequestVoteReply(VoteReply::Granted | VoteReply::Provisional) => message.to,
            _ => return Ok(()),
        };
        match self.of(cx.at, term) {
            Some(durable) if durable == vote => Ok(()),
            Some(durable) => broken(
                Invariant::VoteOnce,
                format!("node {id} votes for both {durable} and {vote} in term {term}"),
            ),
            None => broken(
                Invariant::PersistBeforeSend,
                format!("node {id} sends a vote in term {term} before the vote is durable"),
            ),
        }
    }
}
