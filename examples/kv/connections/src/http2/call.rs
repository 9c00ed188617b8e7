//! Serves one stream: passes its request to the protocol, and sends the response as fast as the client reads.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::SystemTime;

use axum_core::body::Body;
use axum_core::response::Response;
use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use hyper::body::Body as _;
use hyper::http::{HeaderValue, Method, Request, header};
use tokio::sync::oneshot;
use tokio::task::coop::has_budget_remaining;

use super::inbox::{self, Inbox};
use super::unsent::{Chunk, Unsent};
use crate::protocol::Protocol;
use crate::rules;

/// The number of bytes that a call queues between two checks that h2 holds less than this number for it.
pub(super) const CHUNK: usize = 16 << 10;

/// Serves a call, or sends its refusal. Ends early if the client cancels the call.
pub(super) async fn serve<'a, P: Protocol>(
    protocol: &Arc<P>,
    client: &P::Client,
    request: Request<RecvStream>,
    refusal: Option<Box<Response>>,
    mut respond: SendResponse<Chunk<'a>>,
    unsent: &'a Unsent<'a>,
) {
    let (head, stream) = request.into_parts();
    let wants_body = head.method != Method::HEAD;
    let (body, inbox) = inbox::open(stream);
    let mut response = match refusal {
        Some(refusal) => *refusal,
        None => {
            let mut answer = pin!(protocol.clone().answer(client, Request::from_parts(head, body)));
            let answered = poll_fn(|context| {
                ready!(poll_turn(inbox.as_ref(), context));
                if respond.poll_reset(context).is_ready() {
                    return Poll::Ready(None);
                }
                answer.as_mut().poll(context).map(Some)
            });
            let Some(response) = answered.await else { return };
            response
        }
    };
    complete(&mut response);
    let (head, body) = response.into_parts();
    let has_body = wants_body && !body.is_end_stream();
    // If this fails, dropping the stream resets it.
    let Ok(stream) = respond.send_response(Response::from_parts(head, ()), !has_body) else { return };
    if has_body {
        let (queued, flushed) = inbox.as_ref().is_some_and(Inbox::is_open).then(oneshot::channel).unzip();
        let queued = queued.map(Arc::new);
        let mut sender = Sender { body, stream, unsent, queued, next: None, unchecked: 0 };
        let sent = poll_fn(|context| {
            ready!(poll_turn(inbox.as_ref(), context));
            sender.poll(context)
        });
        if sent.await.is_err() {
            // After this code, etcd's clients resume their watches, and don't repeat their writes.
            sender.stream.send_reset(Reason::INTERNAL_ERROR);
        } else if let Some(mut flushed) = flushed {
            // If a stream is dropped with an open request and an unsent response, and the client then cancels
            // it, h2 counts it against the connection's limit forever.
            (sender.body, sender.queued) = (Body::empty(), None);
            let flushed = poll_fn(|context| {
                ready!(poll_turn(inbox.as_ref(), context));
                Pin::new(&mut flushed).poll(context).map(drop)
            });
            flushed.await;
        }
    }
}

/// Takes the request's new frames, and returns whether the call may work in this turn.
fn poll_turn(inbox: Option<&Inbox>, context: &mut Context<'_>) -> Poll<()> {
    if let Some(inbox) = inbox {
        inbox.fill(context);
    }
    if has_budget_remaining() {
        return Poll::Ready(());
    }
    // A call that wakes itself ends the round. Otherwise every remaining call would be polled without effect.
    context.waker().wake_by_ref();
    Poll::Pending
}

/// Adds the headers that a response lacks, unless it is gRPC, whose clients need none.
fn complete(response: &mut Response) {
    let is_grpc = |kind: &HeaderValue| kind.as_bytes().starts_with(b"application/grpc");
    if response.headers().get(header::CONTENT_TYPE).is_some_and(is_grpc) {
        return;
    }
    rules::complete(response);
    let length = response.body().size_hint().exact().filter(|length| *length > 0);
    let headers = response.headers_mut();
    // HTTP/2 forbids this header.
    headers.remove(header::CONNECTION);
    if let Some(length) = length {
        headers.entry(header::CONTENT_LENGTH).or_insert(length.into());
    }
    if let Ok(date) = httpdate::fmt_http_date(SystemTime::now()).try_into() {
        headers.insert(header::DATE, date);
    }
}

/// Sends the body of a response.
struct Sender<'a> {
    body: Body,
    stream: SendStream<Chunk<'a>>,
    unsent: &'a Unsent<'a>,
    queued: Option<Arc<oneshot::Sender<()>>>,
    /// The bytes that wait for the client to read earlier ones.
    next: Option<Chunk<'a>>,
    /// The memory that was queued since the last check.
    unchecked: usize,
}

impl Sender<'_> {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        loop {
            if self.next.is_some() && self.unchecked >= CHUNK {
                ready!(self.poll_room(context))?;
                self.unchecked = 0;
            }
            if let Some(mut chunk) = self.next.take() {
                chunk.queued = self.queued.clone();
                let is_last = self.body.is_end_stream();
                self.unchecked += chunk.cost;
                self.stream.send_data(chunk, is_last)?;
                if is_last {
                    return Poll::Ready(Ok(()));
                }
            }
            let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) else {
                return self.stream.poll_reset(context).map_ok(drop);
            };
            let Some(frame) = frame else {
                let end = self.unsent.add(Bytes::new()).ok_or(Reason::INTERNAL_ERROR)?;
                return Poll::Ready(self.stream.send_data(end, true));
            };
            match frame.map_err(|_| Reason::INTERNAL_ERROR)?.into_data() {
                // Clients count empty frames as an attack.
                Ok(bytes) if bytes.is_empty() => {}
                Ok(bytes) => self.next = Some(self.unsent.add(bytes).ok_or(Reason::INTERNAL_ERROR)?),
                Err(frame) => {
                    return Poll::Ready(self.stream.send_trailers(frame.into_trailers().unwrap_or_default()));
                }
            }
        }
    }

    /// Waits until the client's window is open, and h2 holds less than [`CHUNK`] for this stream.
    fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        self.stream.reserve_capacity(1);
        while self.stream.capacity() == 0 {
            ready!(self.stream.poll_capacity(context)).ok_or(Reason::CANCEL)??;
        }
        Poll::Ready(Ok(()))
    }
}
