//! The writes of etcd's protocol as commands.

use bytes::{BufMut, Bytes, BytesMut};
use raft_etcd::messages::{Write, WriteOutcome, WriteRequest, Written};
use raft_etcd::{Error, check};

use super::{CommandError, ETCD, ETCD_BOUNDED, ETCD_MEASURED, VERSION};
use crate::outcome::Outcome;

/// The version of commands that brought these writes. Encode none while
/// [`Host::command_version`](raft_host::Host::command_version) is lower.
pub const SINCE: u32 = 2;

/// The version of commands that brought measured transactions. A measured transaction has no effect if its
/// response exceeds [`MAX_RESPONSE`](crate::machine::MAX_RESPONSE).
pub const MEASURED_SINCE: u32 = 3;

/// The version of commands that brought bounded transactions. A bounded transaction is
/// [measured](MEASURED_SINCE), and has no effect if its work exceeds
/// [`MAX_WRITE_WORK`](crate::machine::MAX_WRITE_WORK).
pub const BOUNDED_SINCE: u32 = 4;

/// The limits that decide the effect of a transaction. Each entry of a log keeps those that it was made with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rules {
    /// The size of the response is estimated.
    Estimated,
    /// See [`MEASURED_SINCE`].
    Measured,
    /// See [`BOUNDED_SINCE`].
    Bounded,
}

/// Encodes a write for nodes that know version [`SINCE`]. Prefer [`encode_for`].
///
/// These nodes only estimate the response to a transaction, from the keys that exist before it. The estimate
/// decides whether the transaction takes effect, on later nodes too, because all nodes must agree. If the
/// real response is too large, later nodes replace it with an error.
///
/// # Errors
/// Returns etcd's error if the request is invalid, whatever the state of the store.
pub fn encode(write: Write) -> Result<Bytes, Error> {
    encode_for(write, SINCE)
}

/// Encodes a write for nodes that know this version of commands. Pass
/// [`Host::command_version`](raft_host::Host::command_version).
///
/// # Errors
/// Returns etcd's error if the request is invalid, whatever the state of the store.
pub fn encode_for(write: Write, version: u32) -> Result<Bytes, Error> {
    check::write(&write)?;
    let tag = match (&write, version) {
        (Write::Txn(_) | Write::Enable(_), BOUNDED_SINCE..) => ETCD_BOUNDED,
        (Write::Txn(_), MEASURED_SINCE..) => ETCD_MEASURED,
        _ => ETCD,
    };
    let request = WriteRequest { write: Some(write) };
    let mut out = BytesMut::with_capacity(request.size() + 2);
    out.put_slice(&[VERSION, tag]);
    request.write_to(&mut out);
    Ok(out.freeze())
}

/// Returns the rules of a write, or `None` if the command belongs to another protocol.
pub(crate) fn rules(command: &[u8]) -> Option<Rules> {
    match command {
        [VERSION, ETCD, ..] => Some(Rules::Estimated),
        [VERSION, ETCD_MEASURED, ..] => Some(Rules::Measured),
        [VERSION, ETCD_BOUNDED, ..] => Some(Rules::Bounded),
        _ => None,
    }
}

/// Returns whether a command begins like a write of a known kind. The rest isn't decoded, and may be damaged.
pub(crate) fn is_known(command: &[u8]) -> bool {
    // The first byte of a message has the number of its first field, which is the kind of the write.
    rules(command).is_some() && command.get(2).is_some_and(|first| matches!(first >> 3, 1..=7))
}

/// Returns the answer to a write, or `None` if the outcome belongs to another command. An error means that
/// nothing changed, unless its code is [`Unknown`](raft_etcd::Code::Unknown).
pub fn answer(outcome: Outcome) -> Option<Result<Written, Error>> {
    match outcome {
        Outcome::NotSwapped { current: Some(answer) } => WriteOutcome::answer(answer),
        _ => None,
    }
}

/// Decodes a write, or returns `None` if the command belongs to another protocol.
///
/// # Errors
/// Returns an error if the write is damaged, or of a kind that only later versions know.
pub fn decode(command: &Bytes) -> Option<Result<Write, CommandError>> {
    rules(command)?;
    Some(match WriteRequest::read_from(command.slice(2..)) {
        Ok(WriteRequest { write: Some(write) }) => Ok(write),
        Ok(WriteRequest { write: None }) => Err(CommandError::UnknownTag(ETCD)),
        Err(_) => Err(CommandError::Truncated),
    })
}
