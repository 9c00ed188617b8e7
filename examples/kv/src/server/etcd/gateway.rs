//! The same calls as JSON over HTTP/1.1, for clients without gRPC.

use std::sync::Arc;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use raft_etcd::json::{self, Call, from_json};
use raft_etcd::wire::{Form, Requests};
use raft_etcd::{Code, Error};
use serde_json::{Deserializer, Value, json};
use tokio::time::timeout_at;

use super::api::{Api, CLUSTER_VERSION, Caller, NOT_POST, VERSION};
use super::probes::Probe;
use super::{calls, unary};
use crate::server::budget::{Held, Unread};
use crate::server::service::Service;

/// Answers a request.
pub(super) async fn answer(api: &Arc<Api>, caller: Caller, head: &Parts, body: Body) -> Response {
    let service = &api.service;
    let is_encrypted = service.settings.credentials.borrow().etcd_tls.is_some();
    if let Err(failure) = service.settings.hosts.check_etcd(head, is_encrypted) {
        return failure.into_response();
    }
    if let Some(probe) = Probe::of(head.uri.path()) {
        return probe.answer(service, &caller, &head.uri).await;
    }
    match head.uri.path() {
        "/version" => {
            respond(StatusCode::OK, &json!({ "etcdserver": VERSION, "etcdcluster": CLUSTER_VERSION }))
        }
        _ => call(api, caller, head, body).await.unwrap_or_else(|error| refuse(&error)),
    }
}

/// Returns the call at a path, with its [method](calls::method). Clients of etcd 3.3 use `/v3beta/`.
pub(super) fn find(path: &str) -> Option<(&'static Call, &'static str)> {
    let call = match path.strip_prefix("/v3beta/") {
        Some(rest) => json::call(&format!("/v3/{rest}")),
        None => json::call(path),
    }?;
    Some((call, calls::method(call.method)?))
}

fn unknown(path: &str) -> Error {
    if ["/v3/auth/", "/v3/cluster/member/", "/v3/maintenance/"]
        .iter()
        .any(|service| path.starts_with(service))
    {
        return unary::unsupported(path);
    }
    Error::new(Code::NotFound, "there is no such path; the calls are below /v3/")
}

async fn call(api: &Arc<Api>, mut caller: Caller, head: &Parts, body: Body) -> Result<Response, Error> {
    let (call, method) = find(head.uri.path()).ok_or_else(|| unknown(head.uri.path()))?;
    caller.only_reads = match head.method {
        Method::POST => false,
        Method::GET | Method::HEAD => true,
        _ => return Err(NOT_POST),
    };
    // A client without the right doesn't get to use the memory for bodies.
    calls::admit(api, method, &caller)?;
    // The body counts towards the memory of all requests until the response begins.
    let most = if calls::is_stream(method) { usize::MAX } else { 1 };
    let read = read(&api.service, call, most, body).await;
    let (requests, counted) = super::timeout::conclude(caller.deadline, read).await?;
    let mut replies = calls::start(api, method, caller, requests, Form::Json(call.response)).await?;
    if calls::is_wait(method) {
        drop(counted);
        replies.begin().await?;
    } else if calls::is_stream(method) {
        // The status tells of an error in place of the first response. A watch may have no response at all.
        let patience = api.service.deadline() + api.service.settings.request_timeout;
        timeout_at(patience, replies.begin()).await.unwrap_or(Ok(()))?;
    }
    // nginx would hold back the events of a stream.
    let unbuffered = calls::is_stream(method).then_some([("x-accel-buffering", "no")]);
    Ok(([(header::CONTENT_TYPE, "application/json")], unbuffered, Body::new(replies)).into_response())
}

/// Reads the first requests in a body, at most `most`.
async fn read(service: &Service, call: &Call, most: usize, body: Body) -> Result<(Requests, Held), Error> {
    // Base64 needs a third more.
    let limit = service.request_limit() as u64 * 3 / 2;
    // In HTTP/2, a request that waits for its turn would hold up the others of its connection.
    let body =
        timeout_at(service.deadline(), calls::budget(service, call.method).read(body, limit, None)).await;
    let body = body.map_err(|_| Error::TIMEOUT)?.map_err(|unread| match unread {
        Unread::TooLarge => Error::REQUEST_TOO_LARGE,
        Unread::OverBudget => Error::TOO_MANY_REQUESTS,
        Unread::BrokeOff => Error::new(Code::Cancelled, "the request is incomplete"),
    })?;
    let invalid = |why: String| Error::new(Code::InvalidArgument, why);
    let mut messages = Vec::new();
    for value in Deserializer::from_slice(&body.bytes).into_iter::<Value>().take(most) {
        let value = value.map_err(|error| invalid(format!("the body isn't valid JSON: {error}")))?;
        messages.push(from_json(call.request, &value).map_err(invalid)?);
    }
    if messages.is_empty() {
        messages.push(Vec::new());
    }
    Ok((Requests::received(messages), body))
}

fn respond(status: StatusCode, body: &Value) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}

/// Reports an error with the status that etcd's gateway gives it.
pub(super) fn refuse(error: &Error) -> Response {
    let status = match error.code {
        _ if *error == NOT_POST => StatusCode::METHOD_NOT_ALLOWED,
        _ if *error == Error::DEADLINE_EXCEEDED => StatusCode::GATEWAY_TIMEOUT,
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => StatusCode::BAD_REQUEST,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    };
    let mut response =
        respond(status, &json!({ "error": error.text, "message": error.text, "code": error.status() }));
    if status == StatusCode::METHOD_NOT_ALLOWED {
        response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("POST"));
    }
    response
}
