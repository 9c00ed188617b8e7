//! The requests of the table, in terms that both carriers understand.

use std::fmt::Debug;
use std::time::Duration;

use raft_host::{AdminError, Bytes, Changed, ConfChangeKind, ConfChangeSingle, Member, NodeId, RequestId};

use crate::nodes::site::id;

#[derive(Clone, Debug)]
pub(super) enum Operation {
    Write(Bytes),
    Read,
    SetMember(Member),
    Remove(NodeId),
    Change(Vec<ConfChangeSingle>),
    Transfer(NodeId),
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) operation: Operation,
    /// The time until its deadline. Without one, it has the timeout of the settings.
    pub(super) time: Option<Duration>,
    pub(super) id: Option<RequestId>,
    pub(super) single_attempt: bool,
    pub(super) fail_fast: bool,
    pub(super) forwards: bool,
    /// A `Node` has no such option.
    pub(super) leaderless_timeout: Option<Duration>,
    /// Whether a `Host` gets it through `administer`, in place of the method for this operation.
    pub(super) is_administered: bool,
}

impl From<Operation> for Request {
    fn from(operation: Operation) -> Request {
        Request {
            operation,
            time: None,
            id: None,
            single_attempt: false,
            fail_fast: false,
            forwards: true,
            leaderless_timeout: None,
            is_administered: false,
        }
    }
}

pub(super) fn write() -> Request {
    command("+1")
}

pub(super) fn command(command: impl Into<Bytes>) -> Request {
    Operation::Write(command.into()).into()
}

pub(super) fn read() -> Request {
    Operation::Read.into()
}

/// Returns a voter or a learner with an address. Node 4 listens at `node:4`.
pub(super) fn member(number: usize, votes: bool, addr: &str) -> Member {
    let mut member = Member::new(id(number), votes);
    member.addr = Some(addr.to_owned());
    member
}

pub(super) fn set(member: Member) -> Request {
    Operation::SetMember(member).into()
}

pub(super) fn role(number: usize, votes: bool) -> Request {
    set(Member::new(id(number), votes))
}

pub(super) fn replace(old: usize, mut new: Member) -> Request {
    new.replaces = Some(id(old));
    set(new)
}

pub(super) fn remove(number: usize) -> Request {
    Operation::Remove(id(number)).into()
}

pub(super) fn change(kind: ConfChangeKind, numbers: &[usize]) -> Request {
    Operation::Change(numbers.iter().map(|it| ConfChangeSingle { kind, node: Some(id(*it)) }).collect())
        .into()
}

pub(super) fn transfer(to: usize) -> Request {
    Operation::Transfer(id(to)).into()
}

impl Request {
    /// Sets a deadline for a request whose result is the same however late the node looks at it.
    pub(super) fn hasty(self) -> Request {
        Request { time: Some(Duration::from_millis(200)), ..self }
    }

    /// Sets a deadline before which even a busy machine takes the request to the stage where it gets stuck.
    pub(super) fn limited(self) -> Request {
        Request { time: Some(Duration::from_secs(3)), ..self }
    }

    pub(super) fn once(self, client: u64) -> Request {
        Request { id: Some(RequestId { client, serial: 1, since: raft_host::Index::ZERO }), ..self }
    }

    pub(super) fn single_attempt(self) -> Request {
        Request { single_attempt: true, ..self }
    }

    pub(super) fn fail_fast(self) -> Request {
        Request { fail_fast: true, ..self }
    }

    pub(super) fn without_forwarding(self) -> Request {
        Request { forwards: false, ..self }
    }

    pub(super) fn while_led(self) -> Request {
        Request { leaderless_timeout: Some(Duration::from_millis(1)), ..self }
    }

    pub(super) fn administered(self) -> Request {
        Request { is_administered: true, ..self }
    }
}

/// Returns a result as the table states it, such as `Ok(2)` or `NotProposed(NoLeader)`.
pub(super) fn describe(result: Result<impl Debug, impl Debug>) -> String {
    result.map_or_else(|error| format!("{error:?}"), |value| format!("Ok({value:?})"))
}

/// Like [`describe`], with the voters and the learners after a change.
pub(super) fn describe_change(result: Result<Changed, AdminError>) -> String {
    let numbers = |ids: &[NodeId]| Vec::from_iter(ids.iter().map(|id| id.get()));
    result.map_or_else(
        |error| format!("{error:?}"),
        |Changed { now, .. }| format!("Ok({:?}, {:?})", numbers(&now.voters), numbers(&now.learners)),
    )
}
