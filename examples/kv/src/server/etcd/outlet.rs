//! Encodes responses, and sends them in parts.
//!
//! The connection gets copies of small parts. So a large response can be dropped, and its memory used for
//! others, although the client has stopped reading.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use raft_etcd::wire::{Form, Replies, Reply};
use raft_etcd::{Code, Error};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::server::service::{Charged, Service};

/// The size of a part, in bytes.
pub(super) const PART: usize = 16 << 10;
/// The number of parts that wait for a client that reads slowly.
const WAITING: usize = 2;
/// The time after which a response that counts towards a budget is dropped if the client reads none of it.
const PATIENCE: Duration = Duration::from_secs(30);

/// Returns the number of bytes of memory that a response needs in this form, for each byte in protobuf.
pub(super) fn weight(form: Form) -> u64 {
    match form {
        Form::Grpc => 1,
        Form::Json(_) => 3,
    }
}

/// Encodes a response, on a thread of its own if it is large.
pub(super) async fn encode<T: Send + 'static>(
    service: &Service,
    response: Charged<T>,
    encode: impl FnOnce(T) -> Vec<u8> + Send + 'static,
) -> Result<Charged<Vec<u8>>, Error> {
    let mut encoded = match response.is_large() {
        true => {
            let work: Box<dyn FnOnce() -> _ + Send> = Box::new(move || response.map(encode));
            Box::pin(service.aside(None, work)).await?
        }
        false => response.map(encode),
    };
    encoded.shrink_to(encoded.value.capacity());
    Ok(encoded)
}

fn gone() -> Error {
    Error::new(Code::Cancelled, "the client has gone")
}

/// The sending side of a response.
#[derive(Clone)]
pub(super) struct Outlet {
    parts: mpsc::Sender<Reply>,
    pub(super) form: Form,
}

impl Outlet {
    pub(super) fn new(form: Form) -> (Outlet, Replies) {
        let (parts, received) = mpsc::channel(WAITING);
        (Outlet { parts, form }, Replies::of_parts(received, form))
    }

    /// Encodes messages of a stream.
    pub(super) fn frame<M: Message>(form: Form, messages: impl IntoIterator<Item = M>) -> Vec<u8> {
        let mut bytes = Vec::new();
        messages.into_iter().for_each(|message| form.write(&message, &mut bytes));
        bytes
    }

    /// Sends small messages of a stream.
    pub(super) async fn send<M: Message>(&self, messages: impl IntoIterator<Item = M>) -> Result<(), Error> {
        self.send_encoded(Charged::free(Outlet::frame(self.form, messages))).await
    }

    /// Sends bytes, and fails if the client has gone or stopped reading.
    pub(super) async fn send_encoded(&self, encoded: Charged<Vec<u8>>) -> Result<(), Error> {
        let gone = |_| gone();
        if (1..=PART).contains(&encoded.value.len()) {
            return self.parts.send(Ok(encoded.value.into())).await.map_err(gone);
        }
        for part in encoded.value.chunks(PART) {
            let sent = self.parts.send(Ok(Bytes::copy_from_slice(part)));
            if encoded.counts() {
                let unread =
                    |_| Error::new(Code::Unavailable, "the client didn't read its response for 30 s");
                timeout(PATIENCE, sent).await.map_err(unread)?.map_err(gone)?;
            } else {
                sent.await.map_err(gone)?;
            }
        }
        Ok(())
    }

    /// Returns whether a part can be sent without waiting.
    pub(super) fn has_room(&self) -> bool {
        self.parts.capacity() > 0
    }

    /// Sends a part. No other may have been sent since [`has_room`](Outlet::has_room) returned true.
    pub(super) fn send_now(&self, part: Vec<u8>) {
        // Fails if the client has gone.
        let _ = self.parts.try_send(Ok(part.into()));
    }

    /// Waits until the client has gone, and returns the error for that.
    pub(super) async fn closed(&self) -> Error {
        self.parts.closed().await;
        gone()
    }

    /// Ends the response. An error waits until the client has read the parts before it.
    pub(super) async fn end(self, result: Result<(), Error>) {
        if let Err(error) = result {
            // Fails if the client has gone.
            let _ = self.parts.send(Err(error)).await;
        }
    }
}
