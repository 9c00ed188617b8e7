//! The writes of etcd's protocol as commands.

use bytes::{BufMut, Bytes, BytesMut};
use raft_etcd::messages::{Write, WriteOutcome, WriteRequest, Written};
use raft_etcd::{Error, check};

use crate::machine::Outcome;

use super::{CommandError, ETCD, ETCD_MEASURED, VERSION};

/// The version of commands that brought these writes. Encode none while
/// [`Host::command_version`](raft_host::Host::command_version) is lower.
pub const SINCE: u32 = 2;

/// The version of commands that brought measured transactions. A measured transaction has no effect if its
/// response exceeds [`MAX_RESPONSE`](crate::machine::MAX_RESPONSE).
pub const MEASURED_SINCE: u32 = 3;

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
    let measured = version >= MEASURED_SINCE && matches!(write, Write::Txn(_));
    let request = WriteRequest { write: Some(write) };
    let mut out = BytesMut::with_capacity(request.size() + 2);
    out.put_slice(&[VERSION, if measured { ETCD_MEASURED } else { ETCD }]);
    request.write_to(&mut out);
    Ok(out.freeze())
}

/// Returns whether a command is a [measured](MEASURED_SINCE) transaction.
pub(crate) fn is_measured(command: &Bytes) -> bool {
    command.starts_with(&[VERSION, ETCD_MEASURED])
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
    if !command.starts_with(&[VERSION, ETCD]) && !is_measured(command) {
        return None;
    }
    Some(match WriteRequest::read_from(command.slice(2..)) {
        Ok(WriteRequest { write: Some(write) }) => Ok(write),
        Ok(WriteRequest { write: None }) => Err(CommandError::UnknownTag(ETCD)),
        Err(_) => Err(CommandError::Truncated),
    })
}
