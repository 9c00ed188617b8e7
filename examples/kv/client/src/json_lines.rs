//! Responses with a JSON value on each line, as streams of events have them.

use bytes::BytesMut;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::Value;

/// The lines of a response's body.
pub struct JsonLines {
    body: Incoming,
    received: BytesMut,
}

impl JsonLines {
    /// Reads the lines of this body.
    pub fn new(body: Incoming) -> JsonLines {
        JsonLines { body, received: BytesMut::new() }
    }

    /// Returns the next value, or `None` if the stream has ended or is broken. Loses nothing if the future is
    /// dropped.
    ///
    /// # Errors
    /// Returns an error if the line isn't JSON.
    pub async fn next(&mut self) -> Option<serde_json::Result<Value>> {
        loop {
            if let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
                return Some(serde_json::from_slice(&self.received.split_to(end + 1)));
            }
            let frame = self.body.frame().await?.ok()?;
            self.received.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
    }
}
