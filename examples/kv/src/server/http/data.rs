//! Writes and reads of the replicated map.

use std::time::Instant;

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use raft_core::{ReadError, ReadMode};
use raft_kv::attempts::Attempt;
use raft_kv::command::Operation;
use raft_kv::machine::Machine;
use slog::debug;

use super::leader::{Kind, Tried, no_leader};
use super::request::conditions::{self, Change, Conditions, Current, TaggedChange, Unchanged};
use super::request::{self, Consistency, Head};
use super::{Failure, Server, response, text};

impl Server {
    pub(super) async fn write(
        &self,
        head: &Head,
        change: impl Into<Change>,
        body: Bytes,
    ) -> Result<Response, Failure> {
        let change = change.into();
        // Only `/set` writes with GET, which the image or link of any page can do.
        if head.method == Method::GET && !(self.app.https || head.traceable) {
            return Err(Failure::forbidden(
                "/set works only with HTTPS or a loopback address: otherwise, pages of other sites could use it",
            ));
        }
        if head.method == Method::GET && head.conditions != Conditions::default() {
            return Err(Failure::bad_request("only /kv/{key} supports if-match and if-none-match"));
        }
        let number = self.app.node.next_write();
        let log = &self.app.log;
        debug!(log, "write received"; "write" => number, "op" => name(&change),
            "key" => text::printable(key(&change)), "bytes" => body.len(), "forwarded" => head.forwarded,
            "serial" => head.session.as_ref().map(|session| session.serial));
        let kind = Kind::Write { number, with_session: head.session.is_some() };
        let mut result = match change {
            Change::Plain(operation) => {
                let command = request::encode(head, operation)?;
                self.insist(head, &body, kind, || self.commit(head, number, command.clone())).await
            }
            Change::Tagged(change) => {
                let done =
                    self.insist(head, &body, kind, || self.commit_tagged(head, number, kind, &change)).await;
                match done {
                    // This node has checked the request before.
                    Ok(refused) if refused.status() == StatusCode::BAD_REQUEST => {
                        Err(Failure::write_refused(
                            "the leader has an older version, which doesn't know this condition",
                        ))
                    }
                    done => done,
                }
            }
        };
        if let Ok(response) = &mut result {
            if head.method == Method::PUT && response.status().is_success() {
                response.extensions_mut().insert(Current(Some(body)));
            }
            conditions::tag(response);
        }
        let status = match &result {
            Ok(response) => response.status(),
            Err(failure) => failure.status(),
        };
        debug!(log, "reply sent"; "write" => number, "status" => status.as_u16());
        result
    }

    /// Attempts a write on this node.
    async fn commit(&self, head: &Head, number: u64, command: Bytes) -> Tried {
        let start = Instant::now();
        match self.app.node.write_by(head.deadline, number, command).await {
            Ok(applied) => {
                self.app.monitor.committed(start.elapsed());
                Attempt::Decided(Ok(response::of_write(&applied)))
            }
            Err(error) => {
                let with_session = head.session.is_some();
                Attempt::of_write(&error, Err(Failure::of_write(&error, with_session)), with_session)
            }
        }
    }

    /// Attempts a write that depends on the tag of the current value.
    async fn commit_tagged(&self, head: &Head, number: u64, kind: Kind, change: &TaggedChange) -> Tried {
        // A new leader may not have applied everything yet.
        if let Err(error) = self.app.node.confirm_read(ReadMode::Quorum, head.deadline).await {
            return kind.not_done(error);
        }
        let mut current =
            self.app.node.read_stale(|machine| machine.get(&change.key).map(|found| found.value.clone()));
        loop {
            let command = match request::encode(head, change.operation(current)) {
                Ok(command) => command,
                Err(failure) => return Attempt::Refused(Err(failure)),
            };
            let tried = self.commit(head, number, command).await;
            let Attempt::Decided(Ok(refused)) = &tried else { return tried };
            let Some(Current(now)) = refused.extensions().get() else { return tried };
            let failure = match change.unchanged(now.as_ref()) {
                Unchanged::ConditionFailed => return tried,
                Unchanged::NoSuchKey => Failure::not_found("there is no such key"),
                // The session's serial is used up.
                Unchanged::Overtaken if head.session.is_some() => Failure::conflict(
                    "nothing was done: another client changed the key at the same time; try again with the next X-Serial",
                ),
                Unchanged::Overtaken => {
                    current = now.clone();
                    continue;
                }
            };
            let mut response = failure.into_response();
            for name in [response::INDEX, response::TERM] {
                if let Some(number) = refused.headers().get(&name) {
                    response.headers_mut().insert(name, number.clone());
                }
            }
            return Attempt::Decided(Ok(response));
        }
    }

    /// Responds with the result of `read`, once the consistency allows it.
    pub(super) async fn read(
        &self,
        head: &Head,
        consistency: Consistency,
        read: impl Fn(&Machine) -> Response,
    ) -> Result<Response, Failure> {
        let conditional = |mut response| {
            conditions::tag(&mut response);
            if head.uri.path() == "/get" {
                response::show_as_text(&mut response);
            }
            head.conditions.decide(response)
        };
        let (kind, mode) = match consistency {
            Consistency::Stale => return Ok(conditional(self.app.node.read_stale(read))),
            Consistency::Linearizable => (Kind::Read, ReadMode::Quorum),
            Consistency::Lease => (Kind::LeaseRead, ReadMode::Lease),
        };
        let here = || async {
            match self.app.node.confirm_read(mode, head.deadline).await {
                Ok(()) => Attempt::Decided(Ok(self.app.node.read_stale(&read))),
                Err(ReadError::LeasesAreOff) => Attempt::Refused(Err(Failure::read_refused(
                    "lease reads are off; they need a larger --election-ticks",
                ))),
                Err(ReadError::NoLeader) => kind.not_done(no_leader(self.app.node.view())),
                Err(error) => kind.not_done(error),
            }
        };
        self.insist(head, &Bytes::new(), kind, here).await.map(conditional)
    }
}

/// Returns the name of a change for the log.
fn name(change: &Change) -> &'static str {
    match change {
        Change::Plain(Operation::Put { .. }) => "put",
        Change::Plain(Operation::Delete { .. }) => "delete",
        Change::Plain(Operation::CompareAndSet { .. }) | Change::Tagged(_) => "compare-and-set",
    }
}

fn key(change: &Change) -> &Bytes {
    match change {
        Change::Plain(operation) => operation.key(),
        Change::Tagged(change) => &change.key,
    }
}
