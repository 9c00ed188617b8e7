//! Everything that a rolling update from commit c124a9a9 or earlier needs. Nothing else forwards over HTTP.
//!
//! Those versions take no requests over the connections between nodes, and keep the deadlines of leases in
//! the leader's memory. So this node sends such a leader its requests over HTTP, and serves such followers:
//!
//! | request | response |
//! |---|---|
//! | `POST /etcd/command` with an encoded command | its encoded outcome with status 412, once it is applied |
//! | `GET /etcd/lease/{id}` | the milliseconds until the lease expires, or nothing if it doesn't exist |
//! | `POST /etcd/lease/{id}` | the same, after the lease got its full time again |

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use raft_core::{ReadMode, RoleKind};
use raft_etcd::check;
use raft_etcd::lessor::Lessor;
use raft_etcd::messages::{LeaseRevokeRequest, Write, WriteOutcome, Written};
use raft_host::{Event, Host, Index, MAX_COMMAND, Term, WriteError};
use raft_kv::command::leases::LeaseCommand;
use raft_kv::command::{etcd, leases};
use raft_kv::machine::{Answer, Replica};
use raft_kv_store::ticker::INTERVAL;
use slog::{Logger, info};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::budget::Budget;
use super::error::Error;
use super::peers::{Outgoing, Peers, Unanswered};
use crate::access::Right;
use crate::web::failure::{Failure, INDEX, NODE, OUTCOME};

/// Tells a node that forwarded a request that nothing was done, and another node leads.
const NOT_LEADER: HeaderName = HeaderName::from_static("x-raft-not-leader");
/// The time for which a replaced leader can still respond.
const REPLACED: Duration = Duration::from_millis(500);
/// The number of requests about leases that are in flight at once, for each caller.
const AT_ONCE: usize = 32;

/// See the [module](self).
pub(super) struct Earlier {
    /// A handle that doesn't forward.
    node: Host<Replica>,
    peers: Peers,
    budget: Budget,
    timeout: Duration,
    start: Instant,
    /// The term for which the deadlines hold. A new leader begins again.
    lessor: Mutex<(Term, Lessor)>,
}

/// # As a follower
impl Earlier {
    pub(super) fn new(node: Host<Replica>, peers: Peers, budget: Budget, timeout: Duration) -> Arc<Earlier> {
        Arc::new(Earlier { node, peers, budget, timeout, start: Instant::now(), lessor: Mutex::default() })
    }

    /// Sends a request to the leader, once. Returns its response when this node has applied the write, if it
    /// was one. After [`Error::NoLeader`], nothing was done.
    pub(super) async fn forward(&self, request: &Outgoing) -> Result<axum::http::Response<Bytes>, Error> {
        let view = self.node.view();
        let leader = view.leader.filter(|leader| *leader != self.peers.own && !self.node.is_cut_off(*leader));
        let addr = leader.and_then(|leader| self.node.service_addr(leader)).ok_or(Error::no_leader(view))?;
        let replaced = async {
            self.node.leader_other_than(leader).await;
            sleep(REPLACED).await;
        };
        let response = self.peers.send(&addr, request, replaced).await.map_err(|error| match error {
            Unanswered::NotSent(why) => Error::NoLeader(why),
            Unanswered::Lost(why) => Error::Unknown(why),
        })?;
        let index = applied_at(&response, &addr)?;
        let mut events = self.node.events();
        let applied = async {
            while events.next().await.is_some_and(|it| !matches!(it, Event::Applied(at) if at >= index)) {}
        };
        // The write has succeeded, even if this node is too slow to show it.
        let _ = timeout_at(request.deadline, applied).await;
        Ok(response)
    }

    /// Returns the response with which this node sends a forwarded request back.
    pub(super) fn not_leader() -> Response {
        let mut response = Failure::write_refused("this node isn't the leader").into_response();
        response.headers_mut().insert(NOT_LEADER, HeaderValue::from_static("1"));
        response
    }

    /// Makes a request with this node's own token, and returns the body of its answer.
    async fn ask(
        &self,
        method: Method,
        target: String,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, Error> {
        let credentials = self.peers.credentials.borrow().clone();
        let token = credentials.tokens.as_ref().and_then(|tokens| tokens.with_right(Right::Write));
        let response =
            self.forward(&Outgoing { body, ..Outgoing::new(method, target, token, deadline) }).await?;
        match response.status() {
            StatusCode::OK | StatusCode::PRECONDITION_FAILED => Ok(response.into_body()),
            StatusCode::GATEWAY_TIMEOUT => Err(Error::Unknown("the leader timed out".to_owned())),
            StatusCode::SERVICE_UNAVAILABLE => Err(Error::no_leader(self.node.view())),
            StatusCode::INSUFFICIENT_STORAGE => Err(Error::Write(WriteError::DiskFull)),
            status => {
                let text = format!("the leader, which runs an earlier version, answers {status}");
                Err(raft_etcd::Error::new(raft_etcd::Code::Internal, text).into())
            }
        }
    }

    /// Has the leader apply a write of etcd's protocol. Makes one attempt.
    pub(super) async fn write(&self, command: Bytes, deadline: Instant) -> Result<Written, Error> {
        let outcome = self.ask(Method::POST, "/etcd/command".to_owned(), command, deadline).await?;
        Ok(WriteOutcome::answer(outcome).ok_or_else(Error::mismatch)??)
    }

    /// Returns the time that each lease has left, or `None` if it doesn't exist. With `renew`, they first get
    /// their full time again. Makes one attempt.
    pub(super) async fn leases(
        self: &Arc<Earlier>,
        ids: &[i64],
        renew: bool,
        deadline: Instant,
    ) -> Result<Vec<Option<Duration>>, Error> {
        if self.node.view().role == RoleKind::Leader {
            return self.leases_here(ids, renew, deadline).await;
        }
        let mut left = Vec::new();
        for part in ids.chunks(AT_ONCE) {
            let mut asked = JoinSet::new();
            for (at, id) in part.iter().enumerate() {
                let (earlier, target) = (self.clone(), format!("/etcd/lease/{id}"));
                let method = if renew { Method::POST } else { Method::GET };
                // A long list takes longer than one request may.
                let deadline = Instant::now() + self.timeout;
                asked.spawn(async move { (at, earlier.ask(method, target, Bytes::new(), deadline).await) });
            }
            let mut answers = asked.join_all().await;
            answers.sort_by_key(|(at, _)| *at);
            for (_, answer) in answers {
                left.push(String::from_utf8_lossy(&answer?).parse().ok().map(Duration::from_millis));
            }
        }
        Ok(left)
    }
}

/// Returns the index of the write that a response reports, or else 0.
fn applied_at<B>(response: &axum::http::Response<B>, addr: &str) -> Result<Index, Error> {
    let (status, headers) = (response.status(), response.headers());
    if headers.contains_key(NOT_LEADER) {
        return Err(Error::NoLeader(format!("the node at {addr} no longer leads")));
    }
    if !(status.is_success() || headers.contains_key(NODE) || headers.contains_key(OUTCOME)) {
        // A proxy between the nodes may have passed the request on before it failed.
        return Err(Error::Unknown(format!(
            "the leader can't be reached, only a proxy that answers {status}"
        )));
    }
    Ok(Index::new(headers.get(INDEX).and_then(|index| index.to_str().ok()?.parse().ok()).unwrap_or(0)))
}

/// # As the leader
impl Earlier {
    /// Returns the routes for followers of an earlier version.
    pub(super) fn routes<S>(self: Arc<Earlier>) -> Router<S> {
        Router::new()
            .route("/etcd/command", post(command))
            .route("/etcd/lease/{id}", get(lease).post(lease))
            .with_state(self)
    }

    /// Returns whether some member keeps the deadlines of leases in its memory when it leads.
    pub(super) fn keeps_deadlines(&self) -> bool {
        self.node.command_version() < leases::SINCE
    }

    fn with_lessor<T>(&self, term: Term, run: impl FnOnce(&mut Lessor, Duration) -> T) -> T {
        let mut of_term = self.lessor.lock().unwrap_or_else(PoisonError::into_inner);
        if of_term.0 != term {
            *of_term = (term, Lessor::default());
        }
        run(&mut of_term.1, self.start.elapsed())
    }

    async fn leases_here(
        &self,
        ids: &[i64],
        renew: bool,
        deadline: Instant,
    ) -> Result<Vec<Option<Duration>>, Error> {
        let view = self.node.view();
        let confirmed = self.node.confirm_read(ReadMode::Quorum, deadline).await;
        // A follower can confirm a read, too.
        if confirmed.is_err() || view.role != RoleKind::Leader || self.node.view() != view {
            return Err(Error::no_leader(self.node.view()));
        }
        let in_memory = |id: &i64| {
            let (granted, ttl) = self.node.read_stale(|machine| {
                machine.view()?.leases().get(id).map(|lease| (lease.granted.get(), lease.ttl))
            })?;
            self.with_lessor(view.term, |lessor, now| lessor.left((*id, granted), ttl, renew, now))
        };
        let left = ids.iter().map(in_memory).collect();
        // The replicated clock gives all leases their full time when it starts, which is after this check.
        if self.keeps_deadlines() {
            return Ok(left);
        }
        if renew {
            let command = LeaseCommand::Renew(ids.to_vec()).encode();
            let renewed = self.node.write_by(deadline, self.node.next_write(), command).await;
            renewed.map_err(|error| Error::NoLeader(error.to_string()))?;
        }
        Ok(ids.iter().map(|id| self.node.read_stale(|machine| machine.time_left(*id))).collect())
    }

    /// Ends the leases that have expired, until all members know the replicated clock.
    pub(super) async fn expire(&self, term: Term, log: &Logger) {
        while self.keeps_deadlines() {
            let leases = self.node.read_stale(|machine| {
                let leases = machine.view().into_iter().flat_map(|view| view.leases());
                leases.map(|(id, lease)| ((*id, lease.granted.get()), lease.ttl)).collect::<Vec<_>>()
            });
            let mut revoked = JoinSet::new();
            for id in self.with_lessor(term, |lessor, now| lessor.expired(leases, now)) {
                let Ok(command) = etcd::encode(Write::LeaseRevoke(LeaseRevokeRequest { id })) else {
                    continue;
                };
                let (node, log, deadline) = (self.node.clone(), log.clone(), Instant::now() + self.timeout);
                // If this fails, the next round tries again.
                revoked.spawn(async move {
                    if node.write_by(deadline, node.next_write(), command).await.is_ok() {
                        info!(log, "lease expired"; "lease" => format!("{id:x}"));
                    }
                });
            }
            revoked.join_all().await;
            sleep(INTERVAL).await;
        }
    }
}

/// Handles `POST /etcd/command`.
async fn command(State(earlier): State<Arc<Earlier>>, body: Body) -> Result<Response, Failure> {
    let (node, deadline) = (&earlier.node, Instant::now() + earlier.timeout);
    let body = earlier.budget.read_by(body, MAX_COMMAND as u64, deadline).await?;
    // Nodes stop at a committed command that they don't know.
    let invalid = || Failure::bad_request("the body isn't a write of etcd's protocol");
    let write = etcd::decode(&body.bytes).and_then(Result::ok).ok_or_else(invalid)?;
    if node.command_version() < etcd::SINCE {
        return Err(Failure::write_refused("not all nodes know etcd's protocol yet: update all of them"));
    }
    let refused = |error| (StatusCode::PRECONDITION_FAILED, WriteOutcome::of(Err(error))).into_response();
    if let Err(error) = check::write(&write) {
        return Ok(refused(error));
    }
    // The sender may assume another version than the one that all nodes know.
    let command = etcd::encode_for(write, node.command_version()).map_err(|_| invalid())?;
    match node.write_by(deadline, node.next_write(), command).await {
        Ok(applied) => {
            let Answer::Etcd(answer) = applied.output else { return Err(invalid()) };
            let index = [(INDEX, HeaderValue::from(applied.index.get()))];
            Ok((StatusCode::PRECONDITION_FAILED, index, WriteOutcome::of(answer)).into_response())
        }
        Err(WriteError::NotProposed(_) | WriteError::Superseded { .. }) => Ok(Earlier::not_leader()),
        Err(error) => Err(Failure::of_write(&error, false)),
    }
}

/// Handles `GET /etcd/lease/{id}` and `POST /etcd/lease/{id}`.
async fn lease(State(earlier): State<Arc<Earlier>>, Path(id): Path<i64>, method: Method) -> Response {
    match earlier.leases_here(&[id], method == Method::POST, Instant::now() + earlier.timeout).await {
        Ok(left) => left
            .into_iter()
            .flatten()
            .map(|it| it.as_millis().to_string())
            .collect::<String>()
            .into_response(),
        Err(_) => Earlier::not_leader(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_leader_knows_the_outcome() {
        let said = |status: u16, headers: &[HeaderName]| {
            let response =
                headers.iter().fold(Response::builder().status(status), |it, name| it.header(name, 7));
            match applied_at(&response.body(()).unwrap(), "leader:1") {
                Ok(index) => index.to_string(),
                Err(Error::NoLeader(_)) => "not done".to_owned(),
                Err(_) => "unknown".to_owned(),
            }
        };
        assert_eq!([204, 404, 412].map(|status| said(status, &[NODE, INDEX])), ["7"; 3]);
        assert_eq!([401, 503, 504, 507].map(|status| said(status, &[NODE])), ["0"; 4]);
        assert_eq!(said(503, &[NODE, NOT_LEADER]), "not done");
        // Too many clients are connected, so the request didn't reach the part that names the node.
        assert_eq!(said(503, &[OUTCOME]), "0");
        assert_eq!([502, 503, 504].map(|status| said(status, &[])), ["unknown"; 3]);
    }
}
