//! Encodes and decodes the writes that raft-kv replicates, and their outcomes.

use bytes::{Bytes, BytesMut};
use prost::{DecodeError, Message};

use super::{WriteOutcome, WriteRequest, WriteResponse, Written};
use crate::{Code, Error};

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
