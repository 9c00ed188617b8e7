//! Membership changes and leadership transfers.

use std::fmt;

use raft_core::{
    ConfChangeError, ConfChangeProposal, ConfChangeRefusal, Pending, ProposeError, RawNode, Storage,
    TransferEnd, TransferError, TransferOutcome,
};
use raft_proto::{
    ConfChangeSingle, ConfChangeV2, ConfState, Entry, Index, LogPosition, NodeId, Payload, Term,
};
use serde::{Deserialize, Serialize};

use super::Members;
use super::membership::Unfinished;
use crate::address_book::AddressBook;
use crate::oneshot;

/// A change of one member, or a joint change of several, to propose.
#[derive(Debug)]
pub struct Change {
    /// The changes.
    pub changes: Vec<ConfChangeSingle>,
    /// The addresses of the added nodes, if the others don't know them yet.
    pub book: AddressBook,
    /// Whether to make the change even if the cluster may stop.
    pub force: bool,
    /// Receives the outcome.
    pub answer: oneshot::Sender<Result<Changed, AdminError>>,
}

/// A leadership transfer to start.
#[derive(Debug)]
pub struct Transfer {
    /// The next leader. `None` chooses the active voter with the longest log, or the best one by the
    /// [`LeaderPolicy`](super::LeaderPolicy).
    pub to: Option<NodeId>,
    /// Receives `Ok` when that node is known to lead.
    pub answer: oneshot::Sender<Result<(), AdminError>>,
}

/// A membership change that is done: no crash can undo it, and the voters need no node that has left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// The index of its entry.
    pub index: Index,
    /// The configuration from there on.
    pub now: ConfState,
}

/// The reason why a change or transfer wasn't done, or may not have been.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AdminError {
    /// This node doesn't lead. Nothing was done.
    NotLeader,
    /// The request was refused for this reason. Nothing was done.
    Refused(String),
    /// The request can't be carried out now. Nothing was done, and it can be retried.
    NotDone(String),
    /// The node to add can't be reached, for this reason. Nothing was done.
    Unreachable(String),
    /// The node is a learner, and hasn't caught up in time. It becomes a voter only if the request is
    /// repeated.
    StillLearner {
        /// The node.
        id: NodeId,
        /// The last change, and the present configuration.
        changed: Box<Changed>,
        /// Whether it responds.
        responds: bool,
        /// The reason why it can't vote yet.
        why: String,
    },
    /// This node became leader instead of the requested one.
    TakenBy(NodeId),
    /// The outcome is unknown. The request may still take effect. The text isn't serialized.
    Unknown(#[serde(skip, default = "unknown_elsewhere")] &'static str),
    /// `Host::administer` has reached no leader with a majority, for this reason. Nothing was done.
    NoLeader(String),
}

fn unknown_elsewhere() -> &'static str {
    "it is unknown whether the request has taken effect"
}

impl fmt::Display for AdminError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AdminError::NotLeader => f.write_str("this node isn't the leader"),
            AdminError::Refused(reason)
            | AdminError::NotDone(reason)
            | AdminError::Unreachable(reason)
            | AdminError::NoLeader(reason) => f.write_str(reason),
            AdminError::StillLearner { id, why, .. } => write!(
                f,
                "node {id} is a learner and hasn't caught up yet ({why}); repeat the request to make it a voter"
            ),
            AdminError::TakenBy(leader) => write!(f, "node {leader} became leader instead"),
            AdminError::Unknown(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for AdminError {}

/// A transfer to this node, and its caller.
struct Waiting {
    to: NodeId,
    answer: oneshot::Sender<Result<(), AdminError>>,
}

/// Requests that wait for a change or transfer to finish.
#[derive(Default)]
pub(super) struct Admin {
    changes: Pending<oneshot::Sender<Result<Changed, AdminError>>>,
    transfers: Vec<Waiting>,
    /// Transfers for which this node has stepped down, but the new leader isn't known yet.
    handed_over: Vec<Waiting>,
    /// Transfers that wait until the other nodes have applied the last change.
    pub(super) delayed: Vec<Transfer>,
    /// The term that the last requested transfer begins, unless it has failed.
    pub(super) requested_term: Term,
    /// Requests that take several changes.
    pub(super) members: Vec<Unfinished>,
}

impl Admin {
    /// Returns whether a change or a transfer isn't finished.
    pub(super) fn is_waiting(&self) -> bool {
        !(self.changes.is_empty()
            && self.transfers.is_empty()
            && self.handed_over.is_empty()
            && self.members.is_empty())
    }

    /// Proposes a change. Returns its index, if it was appended.
    pub(super) fn propose<S: Storage>(&mut self, raft: &mut RawNode<S>, change: Change) -> Option<Index> {
        let context = change.book.encode();
        let entry = ConfChangeV2 { changes: change.changes, context, ..ConfChangeV2::default() };
        let error = match raft.propose_conf_change(entry) {
            Ok(ConfChangeProposal::Appended { term, index }) => {
                self.changes.add_write(LogPosition::new(term, index), change.answer);
                return Some(index);
            }
            Ok(ConfChangeProposal::Refused { reason, .. }) => refused(reason),
            // Can't happen, because forwarding is off.
            Ok(ConfChangeProposal::Forwarded { .. }) => {
                AdminError::Unknown("the change was forwarded to another node")
            }
            Err(error) => not_proposed(error),
        };
        let _ = change.answer.send(Err(error));
        None
    }

    pub(super) fn transfer<S: Storage>(&mut self, raft: &mut RawNode<S>, transfer: Transfer) {
        if raft.leader() != Some(raft.id()) {
            let _ = transfer.answer.send(Err(AdminError::NotLeader));
            return;
        }
        let started = match transfer.to {
            Some(to) => raft.transfer_leader(to).map(|()| to),
            None => raft.transfer_leader_to_best(),
        };
        let error = match started {
            Ok(to) => {
                self.requested_term = Term::new(raft.term().get().saturating_add(1));
                self.transfers.push(Waiting { to, answer: transfer.answer });
                return;
            }
            Err(TransferError::NoLeader) => AdminError::NotLeader,
            Err(error) => AdminError::Refused(error.to_string()),
        };
        let _ = transfer.answer.send(Err(error));
    }

    /// Handles the end of a transfer.
    pub(super) fn transferred(&mut self, outcome: TransferOutcome) {
        if matches!(outcome.end, TransferEnd::TimedOut | TransferEnd::TargetRemoved) {
            self.requested_term = Term::ZERO;
        }
        for transfer in self.transfers.extract_if(.., |transfer| transfer.to == outcome.to) {
            let result = match outcome.end {
                TransferEnd::SteppedDown => {
                    self.handed_over.push(transfer);
                    continue;
                }
                TransferEnd::TimedOut => Err(AdminError::Unknown(
                    "the node did not take over within an election timeout, but still may",
                )),
                TransferEnd::TargetRemoved => {
                    Err(AdminError::Refused("the node is no longer a voter".to_string()))
                }
                TransferEnd::Superseded => {
                    Err(AdminError::Refused("another transfer was requested".to_string()))
                }
            };
            let _ = transfer.answer.send(result);
        }
    }

    /// Handles that a leader is known, which may be this node.
    pub(super) fn led_by(&mut self, leader: NodeId) {
        for transfer in self.handed_over.drain(..) {
            let taken = if leader == transfer.to { Ok(()) } else { Err(AdminError::TakenBy(leader)) };
            let _ = transfer.answer.send(taken);
        }
    }

    /// Handles an applied entry. `changed` is the result of a membership change.
    pub(super) fn applied(
        &mut self,
        entry: LogPosition,
        changed: Option<Result<ConfState, ConfChangeError>>,
    ) {
        if self.changes.write_count() == 0 {
            return;
        }
        if let Some((answer, changed)) = self.changes.on_entry(entry).zip(changed) {
            let changed = changed.map_err(|reason| AdminError::Refused(reason.to_string()));
            let _ = answer.send(changed.map(|now| Changed { index: entry.index, now }));
        }
        self.answer_failed();
    }

    fn answer_failed(&mut self) {
        while let Some((answer, failure)) = self.changes.next_failed_write() {
            let _ = answer.send(Err(if failure.can_retry() {
                AdminError::NotDone(SUPERSEDED.to_owned())
            } else {
                AdminError::Unknown(COVERED)
            }));
        }
    }

    /// Handles that this node no longer leads when it applies a change of the voters, and so can't tell
    /// whether enough of them have stored it.
    pub(super) fn unconfirmed(&mut self, entry: LogPosition) {
        let change = self.changes.on_entry(entry);
        for answer in change.into_iter().chain(self.members.drain(..).map(|request| request.answer)) {
            let _ = answer.send(Err(AdminError::Unknown(UNCONFIRMED)));
        }
    }

    /// Handles that a snapshot up to this position replaced the state machine.
    pub(super) fn covered(&mut self, position: LogPosition) {
        self.changes.on_snapshot(position);
        self.answer_failed();
    }

    /// Forgets requests whose clients no longer wait.
    pub(super) fn prune(&mut self) {
        self.changes.retain_writes(|answer| !answer.is_closed());
        self.transfers.retain(|transfer| !transfer.answer.is_closed());
        self.handed_over.retain(|transfer| !transfer.answer.is_closed());
        self.members.retain(|request| !request.is_abandoned());
    }
}

const UNCONFIRMED: &str = "the leader changed before the voters confirmed the change; keep all nodes running \
    until the next leader lists the new members";
const SUPERSEDED: &str = "the leader changed, and another entry took the change's place in the log";
const COVERED: &str = "a snapshot from the leader replaced the log at the change's index";

fn refused(reason: ConfChangeRefusal) -> AdminError {
    match reason {
        // This will pass, so a retry can succeed.
        ConfChangeRefusal::ChangePending { .. }
        | ConfChangeRefusal::JointPending
        | ConfChangeRefusal::VotersCatchingUp => AdminError::NotDone(reason.to_string()),
        _ => AdminError::Refused(reason.to_string()),
    }
}

fn not_proposed(error: ProposeError) -> AdminError {
    match error {
        ProposeError::NoLeader | ProposeError::NotLeader { .. } | ProposeError::Campaigning => {
            AdminError::NotLeader
        }
        _ => AdminError::NotDone(error.to_string()),
    }
}

/// Returns the membership change in an entry, if there is one.
pub fn change_of(entry: &Entry) -> Option<ConfChangeV2> {
    match &entry.payload {
        Payload::ConfChangeV2(change) => Some(change.as_ref().clone()),
        Payload::ConfChange(change) => Some(change.to_v2()),
        Payload::LeaveJoint => Some(ConfChangeV2::default()),
        Payload::Normal(_) | Payload::TermStart | Payload::RefusedChange => None,
    }
}

/// Formats a configuration for the log.
pub(super) fn describe(state: &ConfState) -> String {
    let Members { voters, learners, voters_outgoing, learners_next } = Members::of(state);
    let mut text = format!("voters {voters:?}");
    for (what, nodes) in
        [("learners", learners), ("outgoing", voters_outgoing), ("learners next", learners_next)]
    {
        if !nodes.is_empty() {
            text.push_str(&format!(", {what} {nodes:?}"));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_is_done_when_its_target_is_known_to_lead() {
        let node = |id| NodeId::new(id).unwrap();
        for (leader, expected) in [(2, Ok(())), (3, Err(AdminError::TakenBy(node(3))))] {
            let mut admin = Admin::default();
            let (answer, mut answered) = oneshot::channel();
            admin.transfers.push(Waiting { to: node(2), answer });
            admin.led_by(node(1));
            admin.transferred(TransferOutcome { to: node(2), end: TransferEnd::SteppedDown });
            assert!(answered.try_recv().is_err(), "no leader is known yet");
            admin.led_by(node(leader));
            assert_eq!(answered.try_recv().unwrap(), expected);
        }
    }
}
