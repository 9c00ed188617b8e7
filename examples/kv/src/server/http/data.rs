//! Writes and reads of the replicated map.

use axum::http::Method;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use raft_host::{Applied, Consistency, WriteOptions, Written};
use raft_kv::command::{Operation, Session, Stamp, import};
use raft_kv::machine::{Answer, Outcome};
use slog::debug;

use super::api::Api;
use super::request::conditions::{self, Change, Conditions, Current, TaggedChange, Unchanged};
use super::request::{self, Head};
use super::response;
use crate::server::error::Error;
use crate::server::service::growth_of_put;
use crate::web::failure::{Failure, INDEX, NODE};
use crate::web::text;

/// Makes a change. `body` is that of the request.
pub(super) async fn write(
    api: &Api,
    head: &Head,
    change: impl Into<Change>,
    body: Bytes,
) -> Result<Response, Failure> {
    let (change, settings) = (change.into(), &api.service.settings);
    if head.method == Method::GET && head.conditions != Conditions::default() {
        return Err(Failure::bad_request("only /kv/{key} supports if-match and if-none-match"));
    }
    let number = api.service.node.next_write();
    debug!(settings.log, "write received"; "write" => number, "op" => name(&change),
        "key" => text::printable(key(&change)), "bytes" => body.len(),
        "serial" => head.session.as_ref().map(|session| session.serial));
    if head.session.is_some() {
        // A node that has just started doesn't know its cluster's version, and would leave out the stamp.
        let known = api.service.await_version(import::SINCE, head.deadline).await;
        known.map_err(|error| Failure::of_unserved_write(error, true))?;
    }
    let session = head.session.clone().map(|session| {
        let stamp = session.stamp.filter(|_| api.service.node.command_version() >= Stamp::SINCE);
        Session { stamp: stamp.map(|stamp| Stamp { fingerprint: change.fingerprint(), ..stamp }), ..session }
    });
    let unserved = |error| Failure::of_unserved_write(error, head.session.is_some());
    let growth = new_value(&change).map_or(0, |value| growth_of_put(key(&change), value));
    let _admitted = api.service.admit(growth, session.as_ref(), head.deadline).await.map_err(unserved)?;
    let served = match change {
        Change::Plain(operation) => {
            let command = request::encode(session, operation)?;
            commit(api, head, number, command).await.map(|(_, response)| response)
        }
        Change::Tagged(change) => commit_tagged(api, head, session, number, &change).await,
    };
    let mut result = served.map_err(unserved);
    if let Ok(response) = &mut result {
        if head.method == Method::PUT && response.status().is_success() {
            response.extensions_mut().insert(Current(Some(body)));
        }
        conditions::tag(response);
    }
    let status = result.as_ref().map_or_else(Failure::status, Response::status);
    debug!(settings.log, "reply sent"; "write" => number, "status" => status.as_u16());
    result
}

/// Replicates a command. Returns its outcome, and the response that reports it.
async fn commit(api: &Api, head: &Head, number: u64, command: Bytes) -> Result<(Outcome, Response), Error> {
    let options =
        WriteOptions::new().deadline(head.deadline).number(number).idempotent(head.session.is_some());
    let Written { term, index, output, leader, .. } = api.service.commit(command, options).await?;
    let Answer::Plain(output) = output else { return Err(Error::mismatch()) };
    let applied = Applied { term, index, output };
    let mut response = response::of_write(&applied);
    response.headers_mut().extend(leader.map(|leader| (NODE, response::number(leader.get()))));
    Ok((applied.output, response))
}

/// Makes a change that depends on the tag of the current value.
async fn commit_tagged(
    api: &Api,
    head: &Head,
    session: Option<Session>,
    number: u64,
    change: &TaggedChange,
) -> Result<Response, Error> {
    api.service.confirm(head.deadline).await?;
    let mut current =
        api.service.local(|machine| machine.get(&change.key).map(|found| found.value.clone())).await?;
    loop {
        let command = match request::encode(session.clone(), change.operation(current)) {
            Ok(command) => command,
            Err(failure) => return Ok(failure.into_response()),
        };
        let (outcome, refused) = commit(api, head, number, command).await?;
        let Outcome::NotSwapped { current: now } = outcome else { return Ok(refused) };
        let failure = match change.unchanged(now.as_ref()) {
            Unchanged::ConditionFailed => return Ok(refused),
            Unchanged::NoSuchKey => Failure::not_found("there is no such key"),
            // The session's serial is used up.
            Unchanged::Overtaken if head.session.is_some() => Failure::conflict(
                "nothing was done: another client changed the key at the same time; try again with the next X-Serial",
            ),
            Unchanged::Overtaken => {
                current = now;
                continue;
            }
        };
        let mut response = failure.into_response();
        for name in [INDEX, response::TERM] {
            if let Some(number) = refused.headers().get(&name) {
                response.headers_mut().insert(name, number.clone());
            }
        }
        return Ok(response);
    }
}

/// Responds with the value of a key.
pub(super) async fn read(
    api: &Api,
    head: &Head,
    consistency: Consistency,
    key: &[u8],
) -> Result<Response, Failure> {
    api.service.confirm_as(consistency, head.deadline).await.map_err(Failure::read_refused)?;
    let read = api.service.local(|machine| response::of_read(machine, key));
    let mut response = read.await.map_err(Failure::read_refused)?;
    conditions::tag(&mut response);
    if head.uri.path() == "/get" {
        response::show_as_text(&mut response);
    }
    Ok(head.conditions.decide(response))
}

/// Returns the name of a change for the log.
fn name(change: &Change) -> &'static str {
    match change {
        Change::Plain(Operation::Put { .. }) => "put",
        Change::Plain(Operation::Delete { .. }) => "delete",
        Change::Plain(Operation::CompareAndSet { .. }) | Change::Tagged(_) => "compare-and-set",
    }
}

/// Returns the value that a change may set.
fn new_value(change: &Change) -> Option<&Bytes> {
    match change {
        Change::Plain(Operation::Put { value, .. }) => Some(value),
        Change::Plain(Operation::Delete { .. }) => None,
        Change::Plain(Operation::CompareAndSet { new, .. }) | Change::Tagged(TaggedChange { new, .. }) => {
            new.as_ref()
        }
    }
}

fn key(change: &Change) -> &Bytes {
    match change {
        Change::Plain(operation) => operation.key(),
        Change::Tagged(change) => &change.key,
    }
}
