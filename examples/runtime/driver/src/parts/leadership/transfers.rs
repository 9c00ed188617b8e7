//! The leadership transfers that callers request.

use futures_channel::oneshot;
use raft_core::{RawNode, Storage, TransferEnd, TransferError, TransferOutcome};
use raft_proto::{NodeId, Term};

use crate::parts::part::{Moment, Part};
use crate::request::admin::{AdminError, Transfer};

/// A transfer to this node, and its caller.
struct Waiting {
    to: NodeId,
    answer: oneshot::Sender<Result<(), AdminError>>,
}

#[derive(Default)]
pub(crate) struct Transfers {
    started: Vec<Waiting>,
    /// Transfers for which this node has stepped down, but the new leader isn't known yet.
    handed_over: Vec<Waiting>,
    /// Transfers that wait until the other nodes have applied the last change, each with its requesting node.
    delayed: Vec<(NodeId, Transfer)>,
    requested_term: Term,
}

impl Transfers {
    /// Returns whether a transfer has started and isn't finished.
    pub(crate) fn is_waiting(&self) -> bool {
        !(self.started.is_empty() && self.handed_over.is_empty())
    }

    /// Returns the term that the last requested transfer begins, unless it has failed.
    pub(crate) fn requested_term(&self) -> Term {
        self.requested_term
    }

    pub(crate) fn delay(&mut self, asker: NodeId, transfer: Transfer) {
        self.delayed.push((asker, transfer));
    }

    pub(crate) fn has_delayed(&self) -> bool {
        !self.delayed.is_empty()
    }

    pub(crate) fn take_delayed(&mut self) -> Vec<(NodeId, Transfer)> {
        std::mem::take(&mut self.delayed)
    }

    pub(crate) fn start(&mut self, transfer: Transfer, raft: &mut RawNode<impl Storage>) {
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
                self.started.push(Waiting { to, answer: transfer.answer });
                return;
            }
            Err(TransferError::NoLeader) => AdminError::NotLeader,
            Err(error) => AdminError::Refused(error.to_string()),
        };
        let _ = transfer.answer.send(Err(error));
    }

    /// Handles the end of a transfer.
    pub(crate) fn transferred(&mut self, outcome: TransferOutcome) {
        if matches!(outcome.end, TransferEnd::TimedOut | TransferEnd::TargetRemoved) {
            self.requested_term = Term::ZERO;
        }
        for transfer in self.started.extract_if(.., |transfer| transfer.to == outcome.to) {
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
    pub(crate) fn led_by(&mut self, leader: NodeId) {
        for transfer in self.handed_over.drain(..) {
            let taken = if leader == transfer.to { Ok(()) } else { Err(AdminError::TakenBy(leader)) };
            let _ = transfer.answer.send(taken);
        }
    }

    /// Forgets requests whose clients no longer wait.
    pub(crate) fn prune(&mut self) {
        self.started.retain(|transfer| !transfer.answer.is_canceled());
        self.handed_over.retain(|transfer| !transfer.answer.is_canceled());
    }
}

impl Part for Transfers {
    fn needs_ticks(&self, _: &Moment) -> bool {
        self.is_waiting() || self.has_delayed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_is_done_when_its_target_is_known_to_lead() {
        let node = |id| NodeId::new(id).unwrap();
        for (leader, expected) in [(2, Ok(())), (3, Err(AdminError::TakenBy(node(3))))] {
            let mut transfers = Transfers::default();
            let (answer, mut answered) = oneshot::channel();
            transfers.started.push(Waiting { to: node(2), answer });
            transfers.led_by(node(1));
            transfers.transferred(TransferOutcome { to: node(2), end: TransferEnd::SteppedDown });
            assert!(answered.try_recv() == Ok(None), "no leader is known yet");
            transfers.led_by(node(leader));
            assert_eq!(answered.try_recv().unwrap().unwrap(), expected);
        }
    }
}
