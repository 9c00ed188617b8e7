//! Serves a connection that speaks HTTP/1.1.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use axum_core::body::Body;
use bytes::Bytes;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use hyper::http::{HeaderValue, Request, Response, header};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;

use super::pool::Connection;
use super::protocol::Protocol;
use super::rules;
use super::slots::{Admission, Phase};
use super::transport::Transport;

/// Serves requests until the connection closes.
pub(super) async fn serve<P: Protocol>(
    transport: Transport,
    protocol: &Arc<P>,
    client: &P::Client,
    connection: &Arc<Connection>,
) -> hyper::Result<()> {
    let mut builder = Builder::new();
    // The slots have time limits that tell idle connections from slow requests.
    builder.header_read_timeout(None);
    // A client that has sent its request can close its side before it reads the response.
    builder.half_close(true);
    let service = service_fn(|request| respond(protocol, client, connection, request));
    let mut served = pin!(builder.serve_connection(TokioIo::new(transport), service));
    tokio::select! {
        biased;
        result = served.as_mut() => return result,
        () = connection.signal().closed() => {}
    }
    if connection.phase() == Some(Phase::Head) {
        return Ok(());
    }
    served.as_mut().graceful_shutdown();
    served.await
}

async fn respond<P: Protocol>(
    protocol: &Arc<P>,
    client: &P::Client,
    connection: &Arc<Connection>,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible> {
    let request = request.map(|body| Body::new(RequestBody::new(body, connection.clone())));
    let admission = connection.admit(protocol.is_vital(&request)).await;
    let mut response = match (admission, rules::check(&request)) {
        (Admission::Later | Admission::Refused, _) => {
            connection.pool().refuse_connection();
            protocol.refuse(&request)
        }
        (Admission::Served { .. }, Err(why)) => P::reject(why),
        (Admission::Served { .. }, Ok(())) => {
            connection.set_paused(protocol.waits_long(&request));
            connection.waiting.store(connection.is_paused(), Relaxed);
            protocol.clone().answer(client, request).await
        }
    };
    rules::complete(&mut response);
    // The rest of a refused request is dropped, and the client's next request would be, too.
    if admission != (Admission::Served { last: false }) || connection.is_sending() {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    Ok(response.map(|body| ResponseBody { body, connection: connection.clone() }))
}

/// The body of a request. Notes when it is complete.
struct RequestBody {
    body: Incoming,
    connection: Arc<Connection>,
}

impl RequestBody {
    fn new(body: Incoming, connection: Arc<Connection>) -> RequestBody {
        // A pipelined request can begin without a read from the socket.
        connection.set_sending(!body.is_end_stream());
        RequestBody { body, connection }
    }
}

impl hyper::body::Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if frame.is_none() || self.body.is_end_stream() {
            self.connection.set_sending(false);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The body of a response. Notes when it pauses, and when it has ended.
struct ResponseBody {
    body: Body,
    connection: Arc<Connection>,
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        self.connection.set_paused(false);
        self.connection.become_idle();
    }
}

impl hyper::body::Body for ResponseBody {
    type Data = Bytes;
    type Error = axum_core::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum_core::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        self.connection.set_paused(frame.is_pending());
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
