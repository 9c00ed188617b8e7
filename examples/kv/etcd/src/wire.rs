//! Requests and responses as gRPC sends them: each message follows a byte that says whether it is compressed,
//! and its length.

use std::fmt::Write;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body::{Body, Frame, SizeHint};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty};
use prost::Message;
use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::json::{Fields, to_json, write_json};
use crate::{Code, Error};

/// The number of bytes before a message.
const PREFIX: usize = 5;

/// The messages that a client sends.
#[derive(Debug)]
pub struct Requests {
    /// All errors mean the same: the body is incomplete.
    body: UnsyncBoxBody<Bytes, ()>,
    received: BytesMut,
    limit: usize,
    /// The memory for all requests. A byte needs a permit.
    memory: Arc<Semaphore>,
    /// The permits for `received` and for the latest message.
    held: Option<OwnedSemaphorePermit>,
}

impl Requests {
    /// Reads messages of at most `limit` bytes. `memory` has a permit for each byte that all requests may
    /// occupy together. A message occupies it until the next one is read, or this is dropped.
    pub fn new(
        body: impl Body<Data = Bytes> + Send + 'static,
        limit: usize,
        memory: Arc<Semaphore>,
    ) -> Requests {
        let body = body.map_err(drop).boxed_unsync();
        Requests { body, received: BytesMut::new(), limit, memory, held: None }
    }

    /// Returns requests that were received already. The caller counts their memory.
    pub fn received(messages: impl IntoIterator<Item = Vec<u8>>) -> Requests {
        let mut received = BytesMut::new();
        for message in messages {
            put_prefix(&mut received, message.len());
            received.put_slice(&message);
        }
        Requests { received, ..Requests::new(Empty::new(), usize::MAX, Arc::new(Semaphore::new(0))) }
    }

    /// Returns the next message, or `None` if the client has sent its last one. Loses nothing if the future
    /// is dropped.
    pub async fn next(&mut self) -> Option<Result<Bytes, Error>> {
        if let Some(held) = &mut self.held {
            drop(held.split(held.num_permits().saturating_sub(self.received.len())));
        }
        loop {
            if let Some(message) = self.take() {
                return Some(message);
            }
            let Ok(frame) = self.body.frame().await? else {
                return Some(Err(Error::new(Code::Cancelled, "the request is incomplete")));
            };
            // Other frames are trailers, which aren't used.
            let data = frame.into_data().unwrap_or_default();
            let count = u32::try_from(data.len()).unwrap_or(u32::MAX);
            let Ok(more) = self.memory.clone().try_acquire_many_owned(count) else {
                return Some(Err(Error::TOO_MANY_REQUESTS));
            };
            match &mut self.held {
                Some(held) => held.merge(more),
                None => self.held = Some(more),
            }
            self.received.extend_from_slice(&data);
        }
    }

    fn take(&mut self) -> Option<Result<Bytes, Error>> {
        let mut prefix = self.received.get(..PREFIX)?;
        let (is_compressed, length) = (prefix.get_u8() != 0, prefix.get_u32() as usize);
        if is_compressed {
            let error = Error::new(Code::Unimplemented, "the server doesn't support compressed requests");
            return Some(Err(error));
        }
        if length > self.limit {
            return Some(Err(Error::REQUEST_TOO_LARGE));
        }
        if self.received.len() < PREFIX + length {
            return None;
        }
        self.received.advance(PREFIX);
        Some(Ok(self.received.split_to(length).freeze()))
    }
}

fn put_prefix(to: &mut impl BufMut, length: usize) {
    to.put_u8(0);
    // Messages are far smaller than 4 GiB.
    to.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
}

/// An encoded message with its prefix, or the reason why there won't be more messages.
pub type Reply = Result<Bytes, Error>;

/// Encodes a message with its prefix.
pub fn reply(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = BytesMut::with_capacity(PREFIX + length);
    put_prefix(&mut bytes, length);
    // The buffer grows as needed.
    let _ = message.encode(&mut bytes);
    bytes.freeze()
}

/// Converts a message to JSON.
pub fn reply_to_json(fields: Fields, reply: &Bytes) -> serde_json::Value {
    // The messages are our own, so they are valid.
    to_json(fields, reply.get(PREFIX..).unwrap_or_default()).unwrap_or_default()
}

/// The form of the responses in a stream.
#[derive(Clone, Copy, Debug)]
pub enum Form {
    /// gRPC, with trailers at the end.
    Grpc,
    /// A line for each message, which has these fields.
    Json(Fields),
}

impl Form {
    /// Appends a message of a stream.
    pub fn write(self, message: &impl Message, to: &mut Vec<u8>) {
        match self {
            Form::Grpc => {
                let length = message.encoded_len();
                to.reserve(PREFIX + length);
                put_prefix(to, length);
                message.encode_raw(to);
            }
            Form::Json(fields) => {
                to.extend_from_slice(b"{\"result\":");
                // The messages are our own, so they are valid.
                let _ = write_json(fields, &message.encode_to_vec(), to);
                to.extend_from_slice(b"}\n");
            }
        }
    }

    /// Encodes the only response to a call.
    pub fn whole(self, message: &impl Message) -> Vec<u8> {
        let mut bytes = Vec::new();
        match self {
            Form::Grpc => self.write(message, &mut bytes),
            // The messages are our own, so they are valid.
            Form::Json(fields) => drop(write_json(fields, &message.encode_to_vec(), &mut bytes)),
        }
        bytes
    }
}

/// The body of a response. It is complete once the sender is dropped or has sent an error.
#[derive(Debug)]
pub struct Replies {
    /// The next one, before those of the channel.
    first: Option<Reply>,
    replies: Option<mpsc::Receiver<Reply>>,
    form: Form,
    /// Whether the replies are bytes of the body, instead of messages with their prefix.
    are_parts: bool,
    ended: bool,
}

impl Replies {
    /// Creates a body from the messages of this channel.
    pub fn new(replies: mpsc::Receiver<Reply>, form: Form) -> Replies {
        Replies { first: None, replies: Some(replies), form, are_parts: false, ended: false }
    }

    /// Creates a body from bytes of [`Form::write`] or [`Form::whole`], in parts of any size.
    pub fn of_parts(parts: mpsc::Receiver<Reply>, form: Form) -> Replies {
        Replies { are_parts: true, ..Replies::new(parts, form) }
    }

    /// Creates a body from the bytes of [`Form::whole`].
    pub fn whole(bytes: Bytes, form: Form) -> Replies {
        Replies { first: Some(Ok(bytes)), replies: None, form, are_parts: true, ended: false }
    }

    /// Creates a body of gRPC that has only an error.
    pub fn failed(error: Error) -> Replies {
        Replies { first: Some(Err(error)), replies: None, form: Form::Grpc, are_parts: true, ended: false }
    }

    /// Waits for the first reply. Loses nothing if the future is dropped.
    ///
    /// # Errors
    /// Returns the error if that comes first.
    pub async fn begin(&mut self) -> Result<(), Error> {
        if let (None, Some(replies)) = (&self.first, &mut self.replies) {
            self.first = replies.recv().await;
        }
        self.first.clone().transpose().map(drop)
    }
}

impl Body for Replies {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let reply = match (self.first.take(), &mut self.replies) {
            (None, Some(replies)) => ready!(replies.poll_recv(context)),
            (first, _) => first,
        };
        self.ended = !matches!(reply, Some(Ok(_)));
        let frame = match (&self.form, reply) {
            (Form::Json(fields), Some(Ok(message))) if !self.are_parts => {
                Some(line(&json!({ "result": reply_to_json(fields, &message) })))
            }
            (_, Some(Ok(bytes))) => Some(Frame::data(bytes)),
            (Form::Grpc, Some(Err(error))) => Some(Frame::trailers(trailers(&error))),
            (Form::Grpc, None) => {
                let done = (HeaderName::from_static("grpc-status"), HeaderValue::from_static("0"));
                Some(Frame::trailers(HeaderMap::from_iter([done])))
            }
            (Form::Json(_), Some(Err(error))) => Some(line(
                &json!({ "error": { "code": error.status(), "grpc_code": error.status(), "message": error.text } }),
            )),
            (Form::Json(_), None) => None,
        };
        Poll::Ready(frame.map(Ok))
    }

    fn size_hint(&self) -> SizeHint {
        match (&self.first, &self.replies, self.form) {
            (Some(Ok(whole)), None, Form::Json(_)) => SizeHint::with_exact(whole.len() as u64),
            _ => SizeHint::default(),
        }
    }
}

fn line(value: &serde_json::Value) -> Frame<Bytes> {
    Frame::data(format!("{value}\n").into())
}

/// Returns the trailers that report an error. Its text is percent-encoded, because headers are ASCII.
fn trailers(error: &Error) -> HeaderMap {
    let mut text = String::new();
    for byte in error.text.bytes() {
        match byte {
            b' '..=b'~' if byte != b'%' => text.push(char::from(byte)),
            // Writing to a string can't fail.
            _ => drop(write!(text, "%{byte:02X}")),
        }
    }
    let text = HeaderValue::try_from(text).unwrap_or(HeaderValue::from_static(""));
    let mut trailers = HeaderMap::from_iter([
        (HeaderName::from_static("grpc-status"), HeaderValue::from(error.status())),
        (HeaderName::from_static("grpc-message"), text),
    ]);
    if error.code == Code::Unimplemented {
        // gRPC demands this if the reason is a compressed request.
        trailers.insert("grpc-accept-encoding", HeaderValue::from_static("identity"));
    }
    trailers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn messages_are_separated() {
        let mut requests = Requests::received([b"one".to_vec(), vec![], b"three".to_vec()]);
        let bytes = requests.received.split();
        // They arrive in pieces of any size.
        let pieces = bytes.chunks(4).map(|piece| Ok(Bytes::copy_from_slice(piece)));
        let (sender, receiver) = mpsc::channel(16);
        pieces.for_each(|piece| sender.try_send(piece).unwrap());
        drop(sender);
        let mut requests =
            Requests::new(Replies::new(receiver, Form::Grpc), 5, Arc::new(Semaphore::new(100)));
        for expected in ["one", "", "three"] {
            assert_eq!(requests.next().await, Some(Ok(Bytes::from(expected))));
        }
        assert_eq!(requests.next().await, None);
    }

    #[tokio::test]
    async fn large_and_compressed_messages_are_refused() {
        let mut large = Requests { limit: 2, ..Requests::received([b"one".to_vec()]) };
        assert_eq!(large.next().await, Some(Err(Error::REQUEST_TOO_LARGE)));
        let mut compressed = Requests::received([b"one".to_vec()]);
        compressed.received[0] = 1;
        assert_eq!(compressed.next().await.unwrap().unwrap_err().code, Code::Unimplemented);
    }

    #[tokio::test]
    async fn requests_share_their_memory() {
        let memory = Arc::new(Semaphore::new(20));
        let request = |length: usize| {
            let bytes = Requests::received([vec![b'x'; length]]).received.freeze();
            Requests::new(http_body_util::Full::new(bytes), 20, memory.clone())
        };
        let mut first = request(7);
        assert_eq!(first.next().await.unwrap().unwrap().len(), 7);
        assert_eq!(request(4).next().await, Some(Err(Error::TOO_MANY_REQUESTS)));
        assert_eq!(request(3).next().await.unwrap().unwrap().len(), 3);
        // The message isn't used any more.
        assert_eq!(first.next().await, None);
        assert_eq!(request(15).next().await.unwrap().unwrap().len(), 15);
        assert_eq!(memory.available_permits(), 20);
    }

    #[test]
    fn an_exceeded_deadline_has_a_status_of_its_own() {
        assert_eq!(trailers(&Error::DEADLINE_EXCEEDED)["grpc-status"], "4");
    }

    #[test]
    fn the_text_of_an_error_is_ascii() {
        let trailers = trailers(&Error::new(Code::NotFound, "100 % für\n"));
        assert_eq!(trailers["grpc-status"], "5");
        assert_eq!(trailers["grpc-message"], "100 %25 f%C3%BCr%0A");
    }
}
