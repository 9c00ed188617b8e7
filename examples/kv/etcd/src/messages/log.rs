//! The writes as raft-kv replicates them. These messages aren't part of etcd's protocol.

use bytes::{Bytes, BytesMut};
use prost::{DecodeError, Message};

use super::*;
use crate::{Code, Error};

/// A write in the log.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct WriteRequest {
    /// The write. Never `None`, except for a kind that only later versions know.
    #[prost(oneof = "Write", tags = "1, 2, 3, 4, 5, 6, 7")]
    pub write: Option<Write>,
}

/// The kinds of [`WriteRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Oneof)]
pub enum Write {
    /// Starts to count revisions. Other writes do this, too.
    #[prost(message, tag = "1")]
    Enable(EnableRequest),
    /// Sets the value of a key.
    #[prost(message, tag = "2")]
    Put(PutRequest),
    /// Deletes keys.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeRequest),
    /// Executes a transaction.
    #[prost(message, tag = "4")]
    Txn(TxnRequest),
    /// Creates a lease.
    #[prost(message, tag = "5")]
    LeaseGrant(LeaseGrantRequest),
    /// Ends a lease and deletes its keys.
    #[prost(message, tag = "6")]
    LeaseRevoke(LeaseRevokeRequest),
    /// Forgets a part of the history.
    #[prost(message, tag = "7")]
    Compact(CompactionRequest),
}

impl WriteRequest {
    /// Returns the size of the encoded write, in bytes.
    pub fn size(&self) -> usize {
        self.encoded_len()
    }

    /// Appends the encoded write.
    pub fn write_to(&self, out: &mut BytesMut) {
        self.encode_raw(out);
    }

    /// Decodes a write. Its keys and values share the memory of `bytes`.
    ///
    /// # Errors
    /// Returns an error if `bytes` isn't a valid write.
    pub fn read_from(bytes: Bytes) -> Result<WriteRequest, DecodeError> {
        WriteRequest::decode(bytes)
    }
}

/// Starts to count revisions.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct EnableRequest {}

/// The outcome of a write: a response or an error.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct WriteOutcome {
    /// The response. `None` after an error.
    #[prost(message, optional, tag = "1")]
    pub response: Option<WriteResponse>,
    /// The status code of the error.
    #[prost(int32, tag = "2")]
    pub code: i32,
    /// The text of the error.
    #[prost(string, tag = "3")]
    pub error: String,
}

impl WriteOutcome {
    /// Encodes the state machine's answer.
    pub fn of(answer: Result<Written, Error>) -> Bytes {
        let outcome = match answer {
            Ok(written) => {
                let response = Some(WriteResponse { written: Some(written) });
                WriteOutcome { response, ..WriteOutcome::default() }
            }
            Err(Error { code, text }) => {
                WriteOutcome { response: None, code: code as i32, error: text.into_owned() }
            }
        };
        outcome.encode_to_vec().into()
    }

    /// Decodes the state machine's answer, or returns `None` if `bytes` isn't one.
    pub fn answer(bytes: Bytes) -> Option<Result<Written, Error>> {
        let WriteOutcome { response, code, error } = WriteOutcome::decode(bytes).ok()?;
        Some(match response {
            Some(response) => Ok(response.written?),
            None => Err(Error::new(CODES.into_iter().find(|known| *known as i32 == code)?, error)),
        })
    }
}

/// The codes of the state machine's errors.
const CODES: [Code; 6] = [
    Code::Unknown,
    Code::InvalidArgument,
    Code::NotFound,
    Code::ResourceExhausted,
    Code::FailedPrecondition,
    Code::OutOfRange,
];

/// The response to a [`WriteRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct WriteResponse {
    /// The response, of the write's kind.
    #[prost(oneof = "Written", tags = "1, 2, 3, 4, 5, 6, 7")]
    pub written: Option<Written>,
}

/// The kinds of [`WriteResponse`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Oneof)]
pub enum Written {
    /// The response to [`Write::Enable`].
    #[prost(message, tag = "1")]
    Enable(ResponseHeader),
    /// The response to [`Write::Put`].
    #[prost(message, tag = "2")]
    Put(PutResponse),
    /// The response to [`Write::DeleteRange`].
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeResponse),
    /// The response to [`Write::Txn`].
    #[prost(message, tag = "4")]
    Txn(TxnResponse),
    /// The response to [`Write::LeaseGrant`].
    #[prost(message, tag = "5")]
    LeaseGrant(LeaseGrantResponse),
    /// The response to [`Write::LeaseRevoke`].
    #[prost(message, tag = "6")]
    LeaseRevoke(LeaseRevokeResponse),
    /// The response to [`Write::Compact`].
    #[prost(message, tag = "7")]
    Compact(CompactionResponse),
}
