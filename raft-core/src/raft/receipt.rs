//! The codes by which a receipt tells the outcome of a [ticket](super::tickets). They are part of the
//! protocol: add new ones, but change none.

#[cfg(test)]
mod tests;

use raft_proto::{Index, NodeId, Receipt, Term};

use crate::error::ProposeError;
use crate::outcome::ForwardEnd;
use crate::report::{ConfChangeError, ConfChangeRefusal};

const APPENDED: u64 = 0;
const LOST: u64 = 1;
const NOT_IN_CONFIGURATION: u64 = 2;
const TRANSFERRING: u64 = 3;
const OVER_LIMIT: u64 = 4;
const LOG_FULL: u64 = 5;
const CHANGE_PENDING: u64 = 6;
const JOINT_PENDING: u64 = 7;
const NOT_JOINT: u64 = 8;
const VOTERS_CATCHING_UP: u64 = 9;
const INVALID_CHANGE: u64 = 10;

/// The value of `INVALID_CHANGE` is a place in this list.
const CHANGE_ERRORS: [ConfChangeError; 6] = [
    ConfChangeError::NoVotersLeft,
    ConfChangeError::AlreadyJoint,
    ConfChangeError::NoVotersToLeave,
    ConfChangeError::NotJoint,
    ConfChangeError::JointPending,
    ConfChangeError::MoreThanOneVoter,
];

/// Returns the receipt that tells this outcome.
pub(super) fn encode(incarnation: u64, number: u64, end: ForwardEnd) -> Receipt {
    let (refusal, value) = match end {
        ForwardEnd::Appended { first } => (APPENDED, first.index.get()),
        ForwardEnd::Refused(ProposeError::NotInConfiguration) => (NOT_IN_CONFIGURATION, 0),
        ForwardEnd::Refused(ProposeError::Transferring { to }) => (TRANSFERRING, to.get()),
        ForwardEnd::Refused(ProposeError::OverUncommittedLimit { limit }) => (OVER_LIMIT, limit),
        ForwardEnd::Refused(ProposeError::LogFull) => (LOG_FULL, 0),
        ForwardEnd::ChangeRefused(ConfChangeRefusal::ChangePending { index }) => {
            (CHANGE_PENDING, index.get())
        }
        ForwardEnd::ChangeRefused(ConfChangeRefusal::JointPending) => (JOINT_PENDING, 0),
        ForwardEnd::ChangeRefused(ConfChangeRefusal::NotJoint) => (NOT_JOINT, 0),
        ForwardEnd::ChangeRefused(ConfChangeRefusal::VotersCatchingUp) => (VOTERS_CATCHING_UP, 0),
        ForwardEnd::ChangeRefused(ConfChangeRefusal::Invalid(error)) => {
            let place = CHANGE_ERRORS.into_iter().zip(0..).find(|(known, _)| *known == error);
            place.map_or((LOST, 0), |(_, place)| (INVALID_CHANGE, place))
        }
        // A leader has no other reason to refuse, and knows what it did.
        ForwardEnd::Lost | ForwardEnd::Refused(_) | ForwardEnd::Unknown { .. } => (LOST, 0),
    };
    Receipt { incarnation, number, refusal, value }
}

/// Returns the outcome that a receipt of the leader of `term` tells. A refusal with an unknown reason counts
/// as a loss.
pub(super) fn decode(term: Term, receipt: &Receipt) -> ForwardEnd {
    use ForwardEnd::{ChangeRefused, Lost, Refused};
    let value = receipt.value;
    match receipt.refusal {
        APPENDED => ForwardEnd::appended(term, Index::new(value)),
        NOT_IN_CONFIGURATION => Refused(ProposeError::NotInConfiguration),
        TRANSFERRING => NodeId::new(value).map_or(Lost, |to| Refused(ProposeError::Transferring { to })),
        OVER_LIMIT => Refused(ProposeError::OverUncommittedLimit { limit: value }),
        LOG_FULL => Refused(ProposeError::LogFull),
        CHANGE_PENDING => ChangeRefused(ConfChangeRefusal::ChangePending { index: Index::new(value) }),
        JOINT_PENDING => ChangeRefused(ConfChangeRefusal::JointPending),
        NOT_JOINT => ChangeRefused(ConfChangeRefusal::NotJoint),
        VOTERS_CATCHING_UP => ChangeRefused(ConfChangeRefusal::VotersCatchingUp),
        INVALID_CHANGE => {
            let error = usize::try_from(value).ok().and_then(|place| CHANGE_ERRORS.get(place));
            error.map_or(Lost, |error| ChangeRefused(ConfChangeRefusal::Invalid(*error)))
        }
        _ => Lost,
    }
}
