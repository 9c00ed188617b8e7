//! The header of the request in a [`Relay::Call`](super::relay::Relay::Call).
//!
//! ```text
//! timeout in milliseconds (4 bytes, big-endian), kind (1 byte), body
//! ```

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The receiver of a call's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// The user's service, which defines the body.
    Service = 0,
    /// The node's administration. The body is an operation in JSON.
    Administration = 1,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CallHeader {
    pub(crate) timeout: Duration,
    pub(crate) kind: CallKind,
}

impl CallHeader {
    /// Returns the request with this body.
    pub(crate) fn encode(self, body: &[u8]) -> Bytes {
        let mut request = BytesMut::new();
        request.put_u32(u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX));
        request.put_u8(self.kind as u8);
        request.put_slice(body);
        request.freeze()
    }

    /// Takes the header off a request. Returns `None` if it is truncated, or of an unknown kind.
    pub(crate) fn decode(request: &mut impl Buf) -> Option<CallHeader> {
        let timeout = Duration::from_millis(request.try_get_u32().ok()?.into());
        let byte = request.try_get_u8().ok()?;
        let kind =
            [CallKind::Service, CallKind::Administration].into_iter().find(|kind| *kind as u8 == byte)?;
        Some(CallHeader { timeout, kind })
    }
}
