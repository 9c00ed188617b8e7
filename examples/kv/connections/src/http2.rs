//! Serves a connection that speaks HTTP/2.
//!
//! One task runs the connection and all of its calls, in turns. A turn reads a limited number of bytes, lets
//! the calls work, and sends all that they have produced in one write. A client that sends faster than the
//! server works is therefore slowed down by TCP, and h2's limits against floods, which end the connection,
//! aren't needed.
//!
//! * [`call`] serves one stream, and [`inbox`] holds the unread part of its request.
//! * [`unsent`] counts the responses that wait for the client.
//! * [`batch`] limits the reads of a turn, and joins its writes.
//! * [`turn`] repeats the work of a turn without waking the task.
//! * [`lifetime`] decides when a client is pinged, and how its connection closes.

mod batch;
mod call;
mod inbox;
mod lifetime;
mod turn;
mod unsent;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum_core::body::Body;
use axum_core::response::Response;
use futures_util::stream::{FuturesUnordered, StreamExt};
use h2::server::Builder;
use h2::{Ping, Reason, RecvStream};
use hyper::http::Request;
use tokio::time::{Instant, sleep};

use super::pool::Connection;
use super::protocol::Protocol;
use super::quota::Share;
use super::slots::Admission;
use super::transport::Transport;
use batch::Batch;
use lifetime::{Action, Lifetime};
use turn::Turns;
use unsent::{Chunk, Unsent};

/// The number of calls that a connection can have at once. Clients keep one open for each stream of watches.
const STREAMS: u32 = 10_000;
/// The number of bytes that a client can send before the server reads them: on a stream, and on a
/// connection. The second is larger, so that stalled streams don't block the others.
const WINDOWS: [u32; 2] = [256 << 10, 4 << 20];
/// The maximum size of a request's headers.
const HEADERS: u32 = 16 << 10;
/// The memory for DATA frames that their calls haven't moved to the [`inbox`] yet, at 256 bytes a frame.
/// Calls do that in every turn, unless thousands of them have work at once.
const FRAMES: usize = 64 << 20;

fn builder() -> Builder {
    let mut builder = Builder::new();
    builder
        .max_concurrent_streams(STREAMS)
        .initial_window_size(WINDOWS[0])
        .initial_connection_window_size(WINDOWS[1])
        .max_header_list_size(HEADERS)
        .max_send_buffer_size(call::CHUNK)
        .data_frame_budget(FRAMES)
        // Every missed deadline resets a stream. Each turn accepts all streams that it has read.
        .max_pending_accept_reset_streams(usize::MAX)
        // This counts late frames for closed streams over the connection's whole life. `batch` bounds the
        // memory for the replies instead.
        .max_local_error_reset_streams(None);
    builder
}

/// Serves calls until the connection closes.
pub(super) async fn serve<P: Protocol>(
    transport: Transport,
    protocol: &Arc<P>,
    client: &P::Client,
    connection: &Connection,
) -> Result<(), h2::Error> {
    let (batch, unsent) = (Batch::new(transport), Unsent::new(connection.pool()));
    let mut h2 = tokio::select! {
        biased;
        h2 = builder().handshake::<_, Chunk<'_>>(&batch) => h2?,
        () = connection.signal().closed() => return Ok(()),
    };
    let has_slot = matches!(connection.admit(false).await, Admission::Served { .. });
    let mut gate = Gate { connection, streams: connection.pool().streams.share(), has_slot, is_last: false };
    let (mut pings, mut lifetime) = (h2.ping_pong(), Lifetime::Open);
    let mut timer = pin!(sleep(lifetime.interval()));
    let mut calls = FuturesUnordered::new();
    let turns = Turns::new();
    poll_fn(|context| {
        let must_close = connection.signal().poll_closed(context).is_ready() || gate.is_last;
        if must_close && lifetime.is_open() {
            lifetime = Lifetime::Draining(0);
            h2.graceful_shutdown();
            // Another client waits for the file of an evicted connection.
            let wait = if connection.signal().is_evicted() { Duration::ZERO } else { lifetime.interval() };
            timer.as_mut().reset(Instant::now() + wait);
        }
        let is_due = timer.as_mut().poll(context).is_ready();
        batch.begin_turn();
        let ended = turns.run(context, |context| {
            while let Poll::Ready(next) = h2.poll_accept(context) {
                let Some((request, respond)) = next.transpose()? else { return Poll::Ready(Ok(())) };
                let (request, refusal) = gate.check(&**protocol, request, calls.len());
                calls.push(call::serve(protocol, client, request, refusal, respond, &unsent));
            }
            while let Poll::Ready(Some(())) = calls.poll_next_unpin(context) {}
            Poll::Pending
        });
        gate.streams.report(calls.len());
        unsent.report();
        if ended.is_ready() {
            return ended;
        }
        if batch.end_turn(context).is_err() {
            return Poll::Ready(Ok(()));
        }
        if is_due {
            match lifetime.tick(batch.take_activity(), h2.has_streams()) {
                Action::Wait => {}
                Action::Ping => pings.iter_mut().for_each(|pings| ping(pings, context)),
                Action::GoAway => h2.abrupt_shutdown(Reason::NO_ERROR),
                Action::Drop => return Poll::Ready(Ok(())),
            }
            timer.as_mut().reset(Instant::now() + lifetime.interval());
        }
        if is_due || gate.is_last && lifetime.is_open() {
            // The next turn acts on the change.
            context.waker().wake_by_ref();
        }
        Poll::Pending
    })
    .await
}

fn ping(pings: &mut h2::PingPong, context: &mut Context<'_>) {
    // h2 sends no ping until the previous reply is taken. The reply has counted as activity already.
    let _ = pings.poll_pong(context);
    let _ = pings.send_ping(Ping::opaque());
}

/// Admits the calls of a connection. A connection keeps its slot until it closes, so its calls take no lock.
struct Gate<'a> {
    connection: &'a Connection,
    streams: Share<'a>,
    /// Whether the connection has one of the slots for clients.
    has_slot: bool,
    /// Whether a call has arrived that the connection must close after.
    is_last: bool,
}

impl Gate<'_> {
    /// Returns the request, and the refusal if it isn't admitted. `open` is the number of other calls.
    fn check(
        &mut self,
        protocol: &impl Protocol,
        request: Request<RecvStream>,
        open: usize,
    ) -> (Request<RecvStream>, Option<Box<Response>>) {
        let has_room = self.streams.has_room(open);
        if self.has_slot && has_room {
            return (request, None);
        }
        let (head, body) = request.into_parts();
        let request = Request::from_parts(head, Body::empty());
        let refusal = (!self.admit(protocol.is_vital(&request), has_room)).then(|| protocol.refuse(&request));
        (request.map(|_| body), refusal.map(Box::new))
    }

    fn admit(&mut self, vital: bool, has_room: bool) -> bool {
        if !self.has_slot {
            let admission = self.connection.try_admit(vital);
            self.has_slot = admission == Admission::Served { last: false };
            self.is_last |= !self.has_slot;
            if !matches!(admission, Admission::Served { .. }) {
                self.connection.pool().refuse_connection();
                return false;
            }
        }
        if !has_room && !vital {
            self.connection.pool().refuse_stream();
        }
        has_room || vital
    }
}
