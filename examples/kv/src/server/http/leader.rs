//! Finds the leader for requests that only it can carry out: this node or another one.

use std::time::Duration;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use raft_core::RoleKind;
use raft_host::View;
use raft_host::driver::role_name;
use raft_kv::attempts::{Attempt, Attempts};
use raft_proto::NodeId;
use slog::debug;

use super::forward::Forwarded;
use super::request::Head;
use super::{Failure, Server, response};

/// Pause before the next attempt. It ends early if role, term or leader change.
pub(super) const AGAIN: Duration = Duration::from_millis(50);

/// The result of an attempt, with the response for the client.
pub(super) type Tried = Attempt<Result<Response, Failure>>;

/// The kind of a request. It decides what a missing answer means, and how failures are worded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A read that every node can confirm by asking the others.
    Read,
    /// A read that only the leader can confirm.
    LeaseRead,
    /// A write with this number in the log lines. With a session it is applied once, however often it is
    /// sent.
    Write { number: u64, with_session: bool },
    /// A write of etcd's protocol with this number in the log lines. Its clients prefer an early error to a
    /// late answer.
    Etcd { number: u64 },
    /// A membership change or a transfer.
    Change,
}

impl Kind {
    /// Returns whether the request can be sent again after a missing answer.
    fn is_repeatable(self) -> bool {
        match self {
            Kind::Read | Kind::LeaseRead => true,
            Kind::Write { with_session, .. } => with_session,
            Kind::Etcd { .. } | Kind::Change => false,
        }
    }

    /// Returns whether to stop waiting for a leader once there is another one.
    fn is_abandoned(self) -> bool {
        self.is_repeatable() || matches!(self, Kind::Etcd { .. })
    }

    /// Reports that an attempt did nothing.
    pub(super) fn not_done(self, reason: impl ToString) -> Tried {
        Attempt::NotDone(Err(match self {
            Kind::Read | Kind::LeaseRead => Failure::read_refused(reason),
            Kind::Write { .. } | Kind::Etcd { .. } => Failure::write_refused(reason),
            Kind::Change => Failure::unavailable(format!("nothing was done: {}", reason.to_string())),
        }))
    }

    /// Reports that the outcome of an attempt is unknown.
    pub(super) fn unknown(self, reason: impl ToString) -> Tried {
        let failure = match self {
            // A read has no effect.
            Kind::Read | Kind::LeaseRead => return self.not_done(reason),
            Kind::Write { with_session, .. } => Failure::write_unknown(reason, with_session),
            Kind::Etcd { .. } => Failure::write_unknown(reason, false),
            Kind::Change => Failure::change_unknown(reason),
        };
        Attempt::Unknown { answer: Err(failure), repeatable: self.is_repeatable() }
    }

    /// Returns what the leader's response says about the request.
    fn answered(self, response: Response) -> Tried {
        let status = response.status();
        if status.is_success() || response.headers().contains_key(response::INDEX) {
            // A response with an index comes from the state machine.
            Attempt::Decided(Ok(response))
        } else if response.headers().get(response::OUTCOME).is_some_and(|outcome| outcome == "none") {
            Attempt::Refused(Ok(response))
        } else if !response.headers().contains_key(response::NODE) {
            // The leader didn't write this, but a proxy between the nodes.
            self.unknown(format!("the leader can't be reached, only a proxy that answers {status}"))
        } else if status == StatusCode::GATEWAY_TIMEOUT {
            Attempt::Unknown { answer: Ok(response), repeatable: self.is_repeatable() }
        } else {
            Attempt::Refused(Ok(response))
        }
    }
}

/// Explains why a request couldn't be served.
pub(super) fn no_leader(view: View) -> String {
    match view.leader {
        Some(leader) => format!("the leader, node {leader}, can't be reached from this node"),
        None => format!("no leader is known; this node is a {} in term {}", role_name(view.role), view.term),
    }
}

impl Server {
    /// Returns the leader's HTTP address if another node leads and this request may be forwarded.
    fn leader_elsewhere(&self, head: &Head, view: View) -> Option<String> {
        let leader = view.leader.filter(|leader| *leader != self.app.id && !head.forwarded)?;
        if self.app.node.is_cut_off(leader) {
            return None;
        }
        self.app.node.service_addr(leader)
    }

    /// Returns the response to another node that took this one for the leader.
    fn not_leader(view: View) -> Response {
        let mut response = Failure::write_refused(no_leader(view)).into_response();
        response.headers_mut().insert(response::NOT_LEADER, response::number(1));
        response
    }

    /// Carries out a request where the leader is, and tries again until the outcome is known or the deadline
    /// has come. `here` is an attempt on this node.
    pub(super) async fn insist<F: Future<Output = Tried>>(
        &self,
        head: &Head,
        body: &Bytes,
        kind: Kind,
        here: impl Fn() -> F,
    ) -> Result<Response, Failure> {
        let mut attempts = Attempts::default();
        let is_here = |view: View| kind == Kind::Read || view.role == RoleKind::Leader;
        loop {
            let view = self.app.node.view();
            let mut tried = if is_here(view) {
                here().await
            } else if let Some(addr) = self.leader_elsewhere(head, view) {
                self.forward(&addr, head, body.clone(), view, kind).await
            } else {
                kind.not_done(no_leader(view))
            };
            // A forwarded request isn't forwarded again. The other node must find the new leader.
            let moved = head.forwarded && !is_here(self.app.node.view());
            if moved && matches!(tried, Attempt::NotDone(_)) {
                tried = Attempt::NotDone(Ok(Server::not_leader(view)));
            }
            if let Some(answer) = attempts.after(tried, moved || head.left() <= AGAIN) {
                return answer;
            }
            self.app.node.changed_from(view, AGAIN).await;
        }
    }

    /// Forwards a request to the leader. Some requests are abandoned when another node becomes leader,
    /// because the old leader may hang and would delay them until their deadline.
    async fn forward(&self, addr: &str, head: &Head, body: Bytes, view: View, kind: Kind) -> Tried {
        if let Kind::Write { number, .. } | Kind::Etcd { number } = kind {
            debug!(self.app.log, "write forwarded"; "write" => number, "leader" => view.leader.map(NodeId::get));
        }
        let changed = async {
            if !kind.is_abandoned() {
                std::future::pending::<()>().await;
            }
            self.app.node.leader_other_than(view.leader).await;
            // After a transfer, the old leader is about to say that it did nothing.
            tokio::time::sleep(AGAIN).await;
        };
        match self.forwarder.forward(addr, head, body, changed).await {
            Forwarded::Answered(response) => kind.answered(response),
            Forwarded::NothingDone(why) => kind.not_done(why),
            Forwarded::Unknown(why) => kind.unknown(why),
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderName;

    use super::*;

    /// Returns what a response with these headers says about a write without a session.
    fn said(status: u16, headers: &[&str]) -> &'static str {
        let mut response = StatusCode::from_u16(status).unwrap().into_response();
        for name in headers {
            response.headers_mut().insert(name.parse::<HeaderName>().unwrap(), response::number(1));
        }
        match (Kind::Write { number: 1, with_session: false }).answered(response) {
            Attempt::Decided(_) => "decided",
            Attempt::Refused(_) => "refused",
            Attempt::NotDone(_) => "not done",
            Attempt::Unknown { repeatable, .. } => {
                assert!(!repeatable);
                "unknown"
            }
        }
    }

    #[test]
    fn only_the_leader_knows_the_outcome() {
        let (leader, applied) = (&["x-raft-node"][..], &["x-raft-node", "x-raft-index"][..]);
        assert_eq!([204, 404, 412].map(|status| said(status, applied)), ["decided"; 3]);
        assert_eq!([401, 413, 503, 507].map(|status| said(status, leader)), ["refused"; 4]);
        assert_eq!(said(504, leader), "unknown");
        // Too many clients are connected, so the request didn't reach the part that names the node.
        let busy = Failure::too_many_clients().into_response();
        let write = Kind::Write { number: 1, with_session: false };
        assert!(matches!(write.answered(busy), Attempt::Refused(_)));
        // A proxy may have passed the write on before it failed.
        assert_eq!([502, 503, 504].map(|status| said(status, &[])), ["unknown"; 3]);
    }
}
