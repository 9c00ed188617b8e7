//! Forwarding of requests to the leader.

use std::error::Error as _;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::{HeaderValue, Request, StatusCode, Uri};
use axum::response::Response;
use bytes::Bytes;
use http_body_util::Full;
use hyper_util::client::legacy::Error;
use hyper_util::client::legacy::connect::capture_connection;
use raft_kv_client::connect::was_sent;
use raft_proto::NodeId;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::request::{CLIENT_ID, Head, SERIAL, TIMEOUT};
use super::response::NOT_LEADER;
use crate::server::live::Credentials;
use crate::web::origin::FORWARDED;

/// An HTTP client for other nodes.
#[derive(Clone)]
pub(super) struct Forwarder {
    pub(super) own: NodeId,
    pub(super) credentials: watch::Receiver<Arc<Credentials>>,
    pub(super) https: bool,
    /// The largest accepted response: a value and its headers.
    pub(super) limit: usize,
}

/// The result of forwarding a request.
pub(super) enum Forwarded {
    /// The leader's response, for the client.
    Answered(Response),
    /// The other node did nothing, because it can't be reached or no longer leads.
    NothingDone(String),
    /// The other node may have handled the request, but its response is missing or incomplete.
    Unknown(String),
}

impl Forwarder {
    pub(super) fn scheme(&self) -> &'static str {
        if self.https { "https" } else { "http" }
    }

    /// Sends the request to the node with this HTTP address. Waits for its response until the deadline, or
    /// until `abandon` completes.
    pub(super) async fn forward(
        &self,
        addr: &str,
        head: &Head,
        body: Bytes,
        abandon: impl Future<Output = ()>,
    ) -> Forwarded {
        let Some(mut request) = self.request(addr, head, body) else {
            return Forwarded::NothingDone(format!("the leader's address {addr} is invalid"));
        };
        let connection = capture_connection(&mut request);
        let client = self.credentials.borrow().others.clone();
        let response = tokio::select! {
            response = client.request(request) => response.map_err(|error| (was_sent(&error), cause(&error))),
            // The leader responds at the deadline, so allow a moment for the response to arrive.
            () = sleep(head.left() + GRACE) => Err((true, "it didn't respond in time".to_owned())),
            () = abandon => Err((true, "the leader changed before it responded".to_owned())),
        };
        let response = match response {
            Ok(response) => response,
            // Without a connection, nothing was sent.
            Err((was_sent, why)) if was_sent && connection.connection_metadata().is_some() => {
                return Forwarded::Unknown(format!("the leader at {addr} gave no answer: {why}"));
            }
            Err((_, why)) => {
                return Forwarded::NothingDone(format!("the leader at {addr} can't be reached: {why}"));
            }
        };
        let (mut parts, body) = response.into_parts();
        if parts.headers.remove(NOT_LEADER).is_some() {
            return Forwarded::NothingDone(format!("the node at {addr} no longer leads"));
        }
        match timeout(head.left() + GRACE, to_bytes(Body::new(body), self.limit)).await {
            Ok(Ok(bytes)) => {
                parts.headers.remove(axum::http::header::TRANSFER_ENCODING);
                parts.headers.remove(axum::http::header::CONNECTION);
                Forwarded::Answered(Response::from_parts(parts, Body::from(bytes)))
            }
            // The status code alone tells the outcome. Only the body is missing.
            Ok(Err(_)) | Err(_) if parts.status == StatusCode::NO_CONTENT => {
                Forwarded::Answered(Response::from_parts(parts, Body::empty()))
            }
            Ok(Err(_)) | Err(_) => {
                Forwarded::Unknown(format!("the response of the leader at {addr} is incomplete"))
            }
        }
    }

    fn request(&self, addr: &str, head: &Head, body: Bytes) -> Option<Request<Full<Bytes>>> {
        let target = head.uri.path_and_query()?;
        let uri: Uri = format!("{}://{addr}{target}", self.scheme()).parse().ok()?;
        let left = u64::try_from(head.left().as_millis()).unwrap_or(u64::MAX).max(1);
        let mut request = Request::builder()
            .method(head.method.clone())
            .uri(uri)
            .header(FORWARDED, HeaderValue::from(self.own.get()))
            .header(TIMEOUT, HeaderValue::from(left));
        if let Some(kind) = &head.content_type {
            request = request.header(CONTENT_TYPE, kind.clone());
        }
        if let Some(token) = &head.authorization {
            request = request.header(AUTHORIZATION, token.clone());
        }
        if let Some(session) = &head.session {
            let client = HeaderValue::from_bytes(session.client.as_bytes()).ok()?;
            request = request.header(CLIENT_ID, client).header(SERIAL, HeaderValue::from(session.serial));
        }
        request.body(Full::new(body)).ok()
    }
}

fn cause(error: &Error) -> String {
    error.source().map_or_else(|| error.to_string(), ToString::to_string)
}

/// How much longer than the leader this node waits.
const GRACE: std::time::Duration = std::time::Duration::from_millis(250);
