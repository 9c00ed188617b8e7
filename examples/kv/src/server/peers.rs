//! HTTP requests to other nodes, and to the process that started this server.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::header::{AUTHORIZATION, CONNECTION, TRANSFER_ENCODING};
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response};
use bytes::Bytes;
use http_body_util::Full;
use hyper_util::client::legacy::connect::capture_connection;
use raft_kv_client::connect::was_sent;
use raft_proto::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::credentials::Credentials;
use crate::web::origin::FORWARDED;

/// The header with the request timeout that a client asks for.
pub(super) const TIMEOUT: &str = "x-raft-timeout-ms";
/// How much longer than the other node this one waits.
const GRACE: Duration = Duration::from_millis(250);

/// An HTTP client.
#[derive(Clone)]
pub(super) struct Peers {
    pub(super) own: NodeId,
    pub(super) credentials: watch::Receiver<Arc<Credentials>>,
    pub(super) https: bool,
}

/// A request to send.
#[derive(Clone, Debug)]
pub(super) struct Outgoing {
    pub(super) method: Method,
    /// The path and the query.
    pub(super) target: String,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    pub(super) deadline: Instant,
}

impl Outgoing {
    /// Returns a request without a body, and with this token.
    pub(super) fn new(method: Method, target: String, token: Option<&[u8]>, deadline: Instant) -> Outgoing {
        let mut headers = HeaderMap::new();
        if let Some(Ok(mut value)) = token.map(|token| HeaderValue::from_bytes(&[b"Bearer ", token].concat()))
        {
            value.set_sensitive(true);
            headers.insert(AUTHORIZATION, value);
        }
        Outgoing { method, target, headers, body: Bytes::new(), deadline }
    }
}

/// The reason why a request has no response.
pub(super) enum Unanswered {
    /// The request didn't leave this node.
    NotSent,
    /// The other side may have handled the request.
    Lost,
}

impl Peers {
    pub(super) fn scheme(&self) -> &'static str {
        if self.https { "https" } else { "http" }
    }

    /// Sends a request to this address. Waits for its response until the deadline.
    pub(super) async fn send(&self, addr: &str, outgoing: &Outgoing) -> Result<Response<Bytes>, Unanswered> {
        let mut request = self.request(addr, outgoing).ok_or(Unanswered::NotSent)?;
        let connection = capture_connection(&mut request);
        let client = self.credentials.borrow().others.clone();
        let deadline = outgoing.deadline + GRACE;
        let Ok(Ok(_)) = timeout_at(deadline, raft_host::resolve(addr)).await else {
            return Err(Unanswered::NotSent);
        };
        let response = match timeout_at(deadline, client.request(request)).await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) if !was_sent(&error) => return Err(Unanswered::NotSent),
            // Without a connection, nothing was sent.
            _ if connection.connection_metadata().is_none() => return Err(Unanswered::NotSent),
            _ => return Err(Unanswered::Lost),
        };
        let (mut parts, body) = response.into_parts();
        parts.headers.remove(TRANSFER_ENCODING);
        parts.headers.remove(CONNECTION);
        match timeout_at(deadline, to_bytes(Body::new(body), raft_host::MAX_COMMAND)).await {
            Ok(Ok(bytes)) => Ok(Response::from_parts(parts, bytes)),
            _ => Err(Unanswered::Lost),
        }
    }

    fn request(&self, addr: &str, outgoing: &Outgoing) -> Option<Request<Full<Bytes>>> {
        let Outgoing { method, target, headers, body, deadline } = outgoing;
        let left = deadline.saturating_duration_since(Instant::now()).as_millis();
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}://{addr}{target}", self.scheme()))
            .header(FORWARDED, self.own.get())
            .header(TIMEOUT, u64::try_from(left).unwrap_or(u64::MAX).max(1));
        request.headers_mut()?.extend(headers.clone());
        request.body(Full::new(body.clone())).ok()
    }
}
