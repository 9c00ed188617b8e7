//! etcd's protocol, version 3, on the same data as the [HTTP API](crate::server::http).
//!
//! Every node answers every call. Followers confirm reads with the leader, and send it the writes.
//!
//! * [`listener`]: connections, with HTTP/2 and HTTP/1.1
//! * [`gateway`]: the same calls as JSON
//! * [`calls`]: the calls with one response
//! * [`watch`]: streams of events
//! * [`leases`]: the leader's part in leases
//! * [`cluster`]: members, status and backups

mod calls;
mod cluster;
mod gateway;
pub(crate) mod leases;
mod listener;
mod watch;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Request, StatusCode, Version, header};
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use raft_etcd::messages::ResponseHeader;
use raft_etcd::wire::{Form, Replies, Reply, Requests};
use raft_etcd::{Code, Error};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use crate::access::{Right, Tokens};
use crate::server::http::Server;
use crate::task::spawn;

/// The version of etcd whose protocol this is. Clients test it for features.
const VERSION: &str = "3.5.13";
/// The smallest limit on the size of a request, which is etcd's: Kubernetes relies on it.
const MIN_LIMIT: usize = 3 << 19;
/// The pause before a read is tried again. It ends early if role, term or leader change.
const AGAIN: Duration = Duration::from_millis(50);
/// The call that gets a token, and so needs none.
const AUTHENTICATE: &str = "Auth/Authenticate";
/// The number of messages that wait for a client that reads slowly.
const WAITING: usize = 4;

/// Answers calls.
pub(crate) struct Api {
    server: Arc<Server>,
    cluster_id: u64,
}

/// A client that has the right to make its call.
struct Caller {
    /// The token for asking other nodes.
    authorization: Option<HeaderValue>,
}

/// Returns the right that a call needs.
fn needed(method: &str) -> Right {
    match method {
        "KV/Range"
        | "Watch/Watch"
        | "Lease/LeaseTimeToLive"
        | "Lease/LeaseLeases"
        | "Cluster/MemberList"
        | "Maintenance/Status"
        // It changes nothing: the only alarm ends by itself.
        | "Maintenance/Alarm"
        | "Maintenance/Snapshot" => Right::Read,
        "KV/Put"
        | "KV/DeleteRange"
        | "KV/Txn"
        | "KV/Compact"
        | "Lease/LeaseGrant"
        | "Lease/LeaseRevoke"
        | "Lease/LeaseKeepAlive" => Right::Write,
        _ => Right::Admin,
    }
}

/// Returns whether a call can have several responses.
fn is_stream(method: &str) -> bool {
    matches!(method, "Watch/Watch" | "Lease/LeaseKeepAlive" | "Maintenance/Snapshot")
}

/// Serves clients until the server stops. Ends leases even if this node has no address for clients, because
/// only the leader can do that.
pub(crate) async fn serve(api: Arc<Api>, listener: Option<TcpListener>) {
    let clients = async {
        match listener {
            Some(listener) => listener::serve(&api, listener).await,
            None => api.stopped().await,
        }
    };
    tokio::select! {
        () = clients => {}
        () = leases::expire(&api) => {}
    }
}

impl Api {
    /// Creates the API. `cluster` is the name of the cluster.
    pub(crate) fn new(server: Arc<Server>, cluster: &str) -> Arc<Api> {
        let cluster_id = xxhash_rust::xxh3::xxh3_64(cluster.as_bytes());
        Arc::new(Api { server, cluster_id })
    }

    /// Waits until the server stops.
    async fn stopped(&self) {
        let mut stopping = self.server.app.stopping.clone();
        // Fails if the server has stopped.
        let _ = stopping.wait_for(|stopping| *stopping).await;
    }

    /// Returns the maximum size of a request.
    fn limit(&self) -> usize {
        usize::try_from(self.server.app.max_body).unwrap_or(usize::MAX).max(MIN_LIMIT)
    }

    /// Adds the node and its term to the header of a response. Without a header, the revision is 0.
    fn complete(&self, header: &mut Option<ResponseHeader>) {
        let header = header.get_or_insert_default();
        header.cluster_id = self.cluster_id;
        header.member_id = self.server.app.id.get();
        header.raft_term = self.server.app.node.view().term.get();
    }

    /// Answers a request of any kind. `right` is that of the client's certificate.
    async fn answer(
        self: Arc<Api>,
        right: Option<Right>,
        request: Request<Incoming>,
    ) -> Result<Response, Infallible> {
        let (head, body) = request.into_parts();
        let Some(method) = head.uri.path().strip_prefix("/etcdserverpb.") else {
            return Ok(gateway::answer(&self, right, &head, Body::new(body)).await);
        };
        let is_grpc = |kind: &HeaderValue| kind.as_bytes().starts_with(b"application/grpc");
        // Web pages can't speak HTTP/2 without encryption, and so can't use a name that leads here.
        let is_grpc = head.headers.get(header::CONTENT_TYPE).is_some_and(is_grpc);
        if !is_grpc || head.version != Version::HTTP_2 {
            return Ok(StatusCode::UNSUPPORTED_MEDIA_TYPE.into_response());
        }
        let requests = Requests::new(Body::new(body), self.limit(), self.server.memory());
        let replies = self.call(method, right, &head.headers, requests).await;
        let kind = (header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        Ok(([kind], Body::new(Replies::new(replies, Form::Grpc))).into_response())
    }

    /// Starts a call. `method` is the name of the service and that of the method: `KV/Range`.
    async fn call(
        self: &Arc<Api>,
        method: &str,
        right: Option<Right>,
        headers: &HeaderMap,
        mut requests: Requests,
    ) -> mpsc::Receiver<Reply> {
        let (sender, replies) = mpsc::channel(WAITING);
        let admitted = match self.admit(method, right, headers) {
            // This call is for everybody, so it changes nothing.
            Ok(caller) if method == AUTHENTICATE => Ok(caller),
            Ok(caller) => self.enable().await.map(|()| caller),
            Err(error) => Err(error),
        };
        let caller = match admitted {
            Ok(caller) => caller,
            Err(error) => {
                let _ = sender.try_send(Err(error));
                return replies;
            }
        };
        match method {
            "Watch/Watch" => {
                let needs_leader = headers.contains_key("hasleader");
                spawn(watch::run(self.clone(), requests, sender, needs_leader));
            }
            "Lease/LeaseKeepAlive" => {
                spawn(leases::keep_alive(self.clone(), caller, requests, sender));
            }
            "Maintenance/Snapshot" => cluster::snapshot(self, sender),
            _ => {
                let deadline = Instant::now() + self.server.app.request_timeout;
                let reply = match timeout_at(deadline, requests.next()).await {
                    Ok(Some(Ok(request))) => self.unary(method, &caller, request).await,
                    Ok(Some(Err(error))) => Err(error),
                    Ok(None) => Err(Error::new(Code::InvalidArgument, "the request has no message")),
                    Err(_) => Err(Error::TIMEOUT),
                };
                // The channel is empty.
                let _ = sender.try_send(reply);
            }
        }
        replies
    }

    /// Returns the rights with which this node itself writes, for example to end a lease.
    fn own(&self) -> Caller {
        let credentials = self.server.app.credentials.borrow().clone();
        let token = credentials.tokens.as_ref().and_then(|tokens| tokens.with_right(Right::Write));
        Caller { authorization: token.and_then(bearer) }
    }

    /// Checks that a client has the right to make a call, by its token or its certificate.
    fn admit(&self, method: &str, certified: Option<Right>, headers: &HeaderMap) -> Result<Caller, Error> {
        if method == AUTHENTICATE {
            return Ok(Caller { authorization: None });
        }
        let credentials = self.server.app.credentials.borrow().clone();
        // etcd's clients send the token alone, as they got it.
        let sent = headers.get("token").or_else(|| headers.get(header::AUTHORIZATION));
        let sent = sent.map(|sent| sent.as_bytes().strip_prefix(b"Bearer ").unwrap_or(sent.as_bytes()));
        let token = authorise(credentials.tokens.as_ref(), needed(method), sent, certified)?;
        Ok(Caller { authorization: token.and_then(bearer) })
    }
}

/// Checks that a client has a right, by the token that it sent or by its certificate. Returns the token with
/// which this node asks others on the client's behalf.
///
/// Servers without tokens give all rights to clients without a certificate.
fn authorise<'a>(
    tokens: Option<&'a Tokens>,
    needed: Right,
    sent: Option<&'a [u8]>,
    certified: Option<Right>,
) -> Result<Option<&'a [u8]>, Error> {
    let by_token = sent.zip(tokens).and_then(|(sent, tokens)| tokens.right_of(sent));
    if by_token >= Some(needed) {
        Ok(sent)
    } else if certified >= Some(needed) {
        Ok(tokens.and_then(|tokens| tokens.with_right(needed)))
    } else if by_token.or(certified).is_some() {
        Err(Error::PERMISSION_DENIED)
    } else if tokens.is_some() {
        Err(Error::INVALID_AUTH_TOKEN)
    } else {
        Ok(None)
    }
}

/// Returns the header with a token.
fn bearer(token: &[u8]) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_bytes(&[b"Bearer ", token].concat()).ok()?;
    value.set_sensitive(true);
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_calls_do_with_less_than_all_rights() {
        assert_eq!(needed("KV/Range"), Right::Read);
        assert_eq!(needed("KV/Txn"), Right::Write);
        for method in ["Cluster/MemberRemove", "KV/Other", ""] {
            assert_eq!(needed(method), Right::Admin, "{method}");
        }
    }

    #[test]
    fn tokens_and_certificates_give_the_same_rights() {
        use Right::{Admin, Read, Write};
        let tokens = Tokens::parse("read rrrrrrrrrrrrrrrr\nadmin aaaaaaaaaaaaaaaa").ok();
        let (read, admin): (&[u8], &[u8]) = (b"rrrrrrrrrrrrrrrr", b"aaaaaaaaaaaaaaaa");
        let (denied, unknown) = (Err(Error::PERMISSION_DENIED), Err(Error::INVALID_AUTH_TOKEN));
        for (tokens, needed, sent, certified, expected) in [
            (&tokens, Read, Some(read), None, Ok(Some(read))),
            (&tokens, Write, Some(read), None, denied.clone()),
            (&tokens, Write, Some(read), Some(Write), Ok(Some(admin))),
            (&tokens, Write, None, Some(Write), Ok(Some(admin))),
            (&tokens, Write, None, Some(Read), denied.clone()),
            (&tokens, Read, None, None, unknown.clone()),
            (&tokens, Read, Some(b"x"), None, unknown),
            (&None, Write, None, Some(Read), denied),
            (&None, Write, None, Some(Write), Ok(None)),
            (&None, Admin, None, None, Ok(None)),
        ] {
            let admitted = authorise(tokens.as_ref(), needed, sent, certified);
            assert_eq!(admitted, expected, "{needed:?}, {sent:?}, {certified:?}");
        }
    }
}
