//! The writes of etcd's protocol as commands.

use bytes::{BufMut, Bytes, BytesMut};
use raft_etcd::messages::{Write, WriteOutcome, WriteRequest, Written};
use raft_etcd::{Error, check};

use super::{CommandError, ETCD, ETCD_BOUNDED, ETCD_MEASURED, VERSION};
use crate::outcome::Outcome;

/// The version of commands that [`encode`] needs. Encode no write while
/// [`Host::command_version`](raft_host::Host::command_version) is lower.
pub const SINCE: u32 = 4;

/// The limits that decide the effect of a transaction. Each entry of a log keeps those that it was made with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rules {
    /// Only in stored logs: the size of the response is estimated from the keys that exist before the
    /// transaction. The estimate decides whether it takes effect. If the real response is too large, an error
    /// replaces it.
    Estimated,
    /// Only in stored logs: a transaction has no effect if its response exceeds
    /// [`MAX_RESPONSE`](crate::machine::MAX_RESPONSE).
    Measured,
    /// A transaction is measured, and has no effect if its work exceeds
    /// [`MAX_WRITE_WORK`](crate::machine::MAX_WRITE_WORK).
    Bounded,
}

/// Encodes a write.
///
/// # Errors
/// Returns etcd's error if the request is invalid, whatever the state of the store.
pub fn encode(write: Write) -> Result<Bytes, Error> {
    let has_rules = matches!(write, Write::Txn(_) | Write::Enable(_));
    encode_with_tag(write, if has_rules { ETCD_BOUNDED } else { ETCD })
}

/// Encodes a write as a stored log with these rules has it.
#[cfg(test)]
pub(crate) fn encode_stored(write: Write, rules: Rules) -> Result<Bytes, Error> {
    match (&write, rules) {
        (_, Rules::Bounded) => encode(write),
        (Write::Txn(_), Rules::Measured) => encode_with_tag(write, ETCD_MEASURED),
        _ => encode_with_tag(write, ETCD),
    }
}

fn encode_with_tag(write: Write, tag: u8) -> Result<Bytes, Error> {
    check::write(&write)?;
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
