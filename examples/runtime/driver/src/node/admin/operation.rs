//! The encoding of calls to the leader, and of their replies.
//!
//! ```text
//! request   a `CallHeader`, then the service's bytes or JSON
//! reply     0 and the service's bytes or JSON, or 1 and an error in JSON
//! ```

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{Buf, Bytes};
use raft_disk::{AddressBook, GroupId};
use raft_proto::{ConfChangeSingle, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::parts::membership::steps::Member;
use crate::protocol::call::{CallHeader, CallKind};
use crate::request::admin::AdminError;

/// A request that only the leader can carry out.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "operations are rare, and are encoded at once")]
pub enum Operation {
    SetMember(Member),
    Change {
        changes: Vec<ConfChangeSingle>,
        book: AddressBook,
        force: bool,
    },
    Upgrade {
        hold: bool,
    },
    Transfer(Option<NodeId>),
    CatchUp(NodeId),
    Leave(Leave),
    Survey(Question),
    /// A request of the service itself.
    #[serde(skip)]
    Service(Bytes),
    /// Any member can carry this out.
    #[serde(skip)]
    DeleteGroup(GroupId),
}

/// Asks a node to remove or replace a member in those of these groups that it leads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Leave {
    pub(crate) old: NodeId,
    pub(crate) new: Option<NodeId>,
    pub(crate) groups: BTreeSet<u64>,
}

/// Asks a node what stands in the way of taking members out of the cluster. It changes nothing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Question {
    pub(crate) old: Vec<NodeId>,
    /// The change of the first group, or `None` for a replacement, which costs no group a voter.
    pub(crate) change: Option<Vec<ConfChangeSingle>>,
    /// The further groups.
    pub(crate) groups: BTreeSet<u64>,
}

impl Operation {
    pub(crate) fn encode(&self, timeout: Duration) -> Bytes {
        match self {
            Operation::Service(request) => CallHeader { timeout, kind: CallKind::Service }.encode(request),
            _ => CallHeader { timeout, kind: CallKind::Administration }.encode(&to_json(self)),
        }
    }

    /// Returns the operation and its timeout, or `None` if this version doesn't know it.
    pub(crate) fn decode(mut request: Bytes) -> Option<(Operation, Duration)> {
        let CallHeader { timeout, kind } = CallHeader::decode(&mut request)?;
        match kind {
            CallKind::Service => Some((Operation::Service(request), timeout)),
            CallKind::Administration => Some((serde_json::from_slice(&request).ok()?, timeout)),
        }
    }
}

pub(super) fn unknown() -> AdminError {
    AdminError::Refused("the leader doesn't know this request: update it first".to_owned())
}

const UNREADABLE: AdminError = AdminError::Unknown("the leader's reply can't be read");

pub(crate) fn to_json(value: &impl Serialize) -> Bytes {
    // Numbers, strings and lists can always be encoded.
    serde_json::to_vec(value).unwrap_or_default().into()
}

pub fn from_json<T: DeserializeOwned>(reply: &[u8]) -> Result<T, AdminError> {
    serde_json::from_slice(reply).map_err(|_| UNREADABLE)
}

pub(crate) fn encode_reply(result: Result<Bytes, AdminError>) -> Bytes {
    match result {
        Ok(reply) => [&[0], &reply[..]].concat().into(),
        Err(error) => [&[1], &to_json(&error)[..]].concat().into(),
    }
}

pub(crate) fn decode_reply(mut reply: Bytes) -> Result<Bytes, AdminError> {
    if reply.try_get_u8().map_err(|_| UNREADABLE)? == 0 {
        return Ok(reply);
    }
    Err(from_json(&reply)?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use raft_proto::{ConfChangeV2, ConfState, Index};

    use super::*;
    use crate::request::admin::Changed;

    #[test]
    fn requests_and_replies_can_be_decoded() {
        let (id, timeout) = (NodeId::new(4).unwrap(), Duration::from_millis(1_500));
        let book = AddressBook::new([(id, "four:1".to_owned())]);
        for operation in [
            Operation::SetMember(Member::new(id, true)),
            Operation::Change { changes: ConfChangeV2::remove(id).changes, book, force: true },
            Operation::Service("{".into()),
        ] {
            assert_eq!(Operation::decode(operation.encode(timeout)), Some((operation, timeout)));
        }
        let changed = Box::new(Changed { index: Index::new(9), now: ConfState::of_voters([id]) });
        let learner = AdminError::StillLearner { id, changed, responds: true, why: "slow".to_owned() };
        for result in [Ok(Bytes::new()), Ok("\u{1}".into()), Err(AdminError::NotLeader), Err(learner)] {
            assert_eq!(decode_reply(encode_reply(result.clone())), result);
        }
    }

    #[test]
    fn an_unknown_outcome_has_a_fixed_encoding() {
        let reply = encode_reply(Err(AdminError::Unknown("late")));
        assert_eq!(reply, "\u{1}\"Unknown\"");
        assert!(matches!(decode_reply(reply), Err(error @ AdminError::Unknown(_)) if error != UNREADABLE));
    }

    proptest! {
        #[test]
        fn an_unreadable_failure_leaves_the_outcome_open(rest: Vec<u8>) {
            prop_assert_eq!(decode_reply([&[1, 0], &rest[..]].concat().into()), Err(UNREADABLE));
            prop_assert_eq!(Operation::decode([&[0, 0, 0, 0, 1, 0], &rest[..]].concat().into()), None);
        }
    }
}
