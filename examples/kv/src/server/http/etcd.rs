//! Requests that nodes send to each other for clients of etcd's protocol: see [`crate::server::etcd`].
//!
//! | request | response |
//! |---|---|
//! | `POST /etcd/command` with an encoded command | its outcome, once it is applied |
//! | `GET /etcd/lease/{id}` | the milliseconds until the lease expires, or nothing if it doesn't exist |
//! | `POST /etcd/lease/{id}` | the same, after the lease got its full time again |
//! | `GET /etcd/url` | the node's URL for clients, or nothing if it has none |
//!
//! Only the leader can answer the first three. Other nodes forward them.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use raft_core::{ReadMode, RoleKind};
use raft_etcd::messages::{Write, WriteOutcome, Written};
use raft_etcd::{Code, Error, check};
use raft_host::MAX_COMMAND;
use raft_kv::attempts::Attempt;
use raft_kv::command::etcd;
use raft_proto::NodeId;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::budget::{Held, Unread};
use super::forward::Forwarded;
use super::leader::{Kind, Tried};
use super::request::conditions::Conditions;
use super::request::{self, Head};
use super::{Failure, Server, Shared, response};

/// The time in which a node that no longer leads can still learn whether a write was committed.
const GRACE: Duration = Duration::from_millis(300);
/// The time limit for asking a node for its URL.
const URL: Duration = Duration::from_millis(500);

/// Handles `POST /etcd/command`.
pub(super) async fn command(State(server): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    let body = request::body(body, MAX_COMMAND as u64, &server.budget, &head).await?;
    // Nodes stop at a committed command that they don't know.
    let invalid = || Failure::bad_request("the body isn't a write of etcd's protocol");
    let write = etcd::decode(&body.bytes).and_then(Result::ok).ok_or_else(invalid)?;
    check::write(&write).map_err(|_| invalid())?;
    let version = server.app.node.command_version();
    if version < etcd::SINCE {
        return Err(Failure::write_refused("not all nodes know etcd's protocol yet: update all of them"));
    }
    let command = match write {
        // The sender may assume another version than the one that all nodes know.
        Write::Txn(_) => etcd::encode_for(write, version).map_err(|_| invalid())?,
        _ => body.bytes.clone(),
    };
    server.replicate(&head, command).await
}

/// Handles `GET /etcd/lease/{id}` and `POST /etcd/lease/{id}`.
pub(super) async fn lease(
    State(server): Shared,
    Path(id): Path<i64>,
    head: Head,
) -> Result<Response, Failure> {
    server.ask_for_lease(&head, id).await
}

/// Handles `GET /etcd/url`.
pub(super) async fn url(State(server): Shared) -> String {
    server.app.etcd_url.clone().unwrap_or_default()
}

impl Server {
    /// Returns the head of a request that this node makes for a client.
    fn head(&self, method: Method, path: &str, authorization: Option<HeaderValue>) -> Head {
        Head {
            method,
            // The paths are valid.
            uri: path.parse::<Uri>().unwrap_or_default(),
            session: None,
            content_type: None,
            authorization,
            deadline: Instant::now() + self.app.request_timeout,
            forwarded: false,
            traceable: false,
            conditions: Conditions::default(),
        }
    }

    /// Applies an encoded write wherever the leader is.
    ///
    /// # Errors
    /// Returns the error of the state machine, or the reason why the write wasn't applied or may not have
    /// been.
    pub(crate) async fn apply(
        &self,
        command: Bytes,
        authorization: Option<HeaderValue>,
    ) -> Result<Written, Error> {
        let head = self.head(Method::POST, "/etcd/command", authorization);
        let response = self.replicate(&head, command).await.unwrap_or_else(IntoResponse::into_response);
        let answer = WriteOutcome::answer(content(response).await?);
        answer.unwrap_or_else(|| Err(Error::new(Code::Internal, "the leader's response is invalid")))
    }

    async fn replicate(&self, head: &Head, command: Bytes) -> Result<Response, Failure> {
        let number = self.app.node.next_write();
        self.insist(head, &command, Kind::Etcd { number }, || self.propose(head, number, command.clone()))
            .await
    }

    /// Attempts a write on this node. Gives up soon after the node has stopped leading, because the fate of
    /// the write may stay unknown for long.
    async fn propose(&self, head: &Head, number: u64, command: Bytes) -> Tried {
        let node = &self.app.node;
        let stepped_down = async {
            while node.view().role == RoleKind::Leader {
                node.changed_from(node.view(), head.left()).await;
            }
            sleep(GRACE).await;
        };
        let applied = tokio::select! {
            applied = node.write_by(head.deadline, number, command) => applied,
            () = stepped_down => {
                let reason = "the leader lost its majority before the write was committed";
                return Kind::Etcd { number }.unknown(reason);
            }
        };
        match applied {
            Ok(applied) => Attempt::Decided(Ok(response::of_write(&applied))),
            Err(error) => Attempt::of_write(&error, Err(Failure::of_write(&error, false)), false),
        }
    }

    /// Returns the time until a lease expires, or `None` if it doesn't exist. With `renew`, it first gets its
    /// full time again.
    ///
    /// # Errors
    /// Returns the reason why the leader doesn't answer.
    pub(crate) async fn lease(
        &self,
        id: i64,
        renew: bool,
        authorization: Option<HeaderValue>,
    ) -> Result<Option<Duration>, Error> {
        let method = if renew { Method::POST } else { Method::GET };
        let head = self.head(method, &format!("/etcd/lease/{id}"), authorization);
        let response = self.ask_for_lease(&head, id).await.unwrap_or_else(IntoResponse::into_response);
        let left = content(response).await?;
        Ok(std::str::from_utf8(&left).ok().and_then(|left| left.parse().ok()).map(Duration::from_millis))
    }

    async fn ask_for_lease(&self, head: &Head, id: i64) -> Result<Response, Failure> {
        let renew = head.method == Method::POST;
        // This can be repeated like a read, because renewing a lease twice does no harm.
        let kind = Kind::LeaseRead;
        let here = || async {
            match self.app.node.confirm_read(ReadMode::Quorum, head.deadline).await {
                Ok(()) => {
                    let left = self.leases.left(&self.app.node, id, renew);
                    let left = left.map(|left| left.as_millis().to_string()).unwrap_or_default();
                    Attempt::Decided(Ok(left.into_response()))
                }
                Err(error) => kind.not_done(error),
            }
        };
        self.insist(head, &Bytes::new(), kind, here).await
    }

    /// Returns the memory for all requests, with a permit for each byte.
    pub(crate) fn memory(&self) -> Arc<Semaphore> {
        self.budget.memory.clone()
    }

    /// Reads a body of at most `limit` bytes.
    ///
    /// # Errors
    /// Returns an error if the body is larger or incomplete, or all requests together need too much memory.
    pub(crate) async fn receive(&self, body: Body, limit: usize) -> Result<Held, Error> {
        // In HTTP/2, a request that waits for its turn would hold up the others of its connection.
        self.budget.read(body, limit as u64, None).await.map_err(|unread| match unread {
            Unread::TooLarge => Error::REQUEST_TOO_LARGE,
            Unread::OverBudget => Error::TOO_MANY_REQUESTS,
            Unread::BrokeOff => Error::new(Code::Cancelled, "the request is incomplete"),
        })
    }

    /// Checks that no web page of another origin makes this request.
    ///
    /// # Errors
    /// Returns the response for one that does.
    pub(crate) fn check_origin(&self, headers: &HeaderMap) -> Result<(), Failure> {
        self.hosts.check(headers)
    }

    /// Returns the URL at which clients of etcd's protocol reach a node, if it has one and responds.
    pub(crate) async fn etcd_url(&self, id: NodeId, authorization: Option<HeaderValue>) -> Option<String> {
        if id == self.app.id {
            return self.app.etcd_url.clone();
        }
        let addr = self.app.node.service_addr(id)?;
        let head = self.head(Method::GET, "/etcd/url", authorization);
        let head = Head { deadline: Instant::now() + URL, ..head };
        let answer = self.forwarder.forward(&addr, &head, Bytes::new(), std::future::pending()).await;
        let Forwarded::Answered(response) = answer else { return None };
        let url = String::from_utf8(content(response).await.ok()?.into()).ok()?;
        Some(url).filter(|url| !url.is_empty())
    }
}

/// Returns the body of a response that has an answer, or etcd's error for another one.
async fn content(response: Response) -> Result<Bytes, Error> {
    match response.status() {
        // The state machine's answers look like the current value after a failed compare-and-set.
        status if status.is_success() || status == StatusCode::PRECONDITION_FAILED => {
            // The body is in memory already.
            to_bytes(response.into_body(), usize::MAX).await.map_err(|_| Error::TIMEOUT_CONNECTION_LOST)
        }
        StatusCode::GATEWAY_TIMEOUT => Err(Error::TIMEOUT_LEADER_FAILED),
        StatusCode::SERVICE_UNAVAILABLE => Err(Error::NO_LEADER),
        StatusCode::INSUFFICIENT_STORAGE => Err(Error::NO_SPACE),
        StatusCode::PAYLOAD_TOO_LARGE | StatusCode::URI_TOO_LONG => Err(Error::REQUEST_TOO_LARGE),
        StatusCode::UNAUTHORIZED => Err(Error::INVALID_AUTH_TOKEN),
        StatusCode::FORBIDDEN => Err(Error::PERMISSION_DENIED),
        status => Err(Error::new(Code::Internal, format!("the leader answers {status}"))),
    }
}
