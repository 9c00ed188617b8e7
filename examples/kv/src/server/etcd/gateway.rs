//! The same calls as JSON over HTTP/1.1, for clients without gRPC.

use std::sync::Arc;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use raft_etcd::json::{self, Call, from_json};
use raft_etcd::wire::{Form, Replies, Requests, reply_to_json};
use raft_etcd::{Code, Error};
use serde_json::{Deserializer, Value, json};
use tokio::time::{Instant, timeout_at};

use super::{Api, VERSION};
use crate::access::Right;
use crate::server::http::Held;

/// Answers a request.
pub(super) async fn answer(api: &Arc<Api>, right: Option<Right>, head: &Parts, body: Body) -> Response {
    if let Err(failure) = api.server.check_origin(&head.headers) {
        return failure.into_response();
    }
    match head.uri.path() {
        "/version" => {
            return respond(StatusCode::OK, &json!({ "etcdserver": VERSION, "etcdcluster": VERSION }));
        }
        "/health" => {
            let health = api.confirm().await.is_ok();
            let status = if health { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            return respond(status, &json!({ "health": health.to_string() }));
        }
        _ => {}
    }
    let Some(call) = json::call(head.uri.path()) else {
        return refuse(&Error::new(Code::NotFound, "there is no such path; the calls are below /v3/"));
    };
    let method = call.method.trim_start_matches("/etcdserverpb.");
    if let Err(error) = api.admit(method, right, &head.headers) {
        return refuse(&error);
    }
    // The body counts towards the memory of all requests until the response begins.
    let (requests, _body) = match read(api, call, body).await {
        Ok(read) => read,
        Err(error) => return refuse(&error),
    };
    let mut replies = api.call(method, right, &head.headers, requests).await;
    if super::is_stream(method) {
        let body = Body::new(Replies::new(replies, Form::Json(call.response)));
        return ([(header::CONTENT_TYPE, "application/json")], body).into_response();
    }
    match replies.recv().await {
        Some(Ok(reply)) => respond(StatusCode::OK, &reply_to_json(call.response, &reply)),
        Some(Err(error)) => refuse(&error),
        None => refuse(&Error::STOPPED),
    }
}

/// Reads the requests in a body: usually one, and several for a stream.
async fn read(api: &Api, call: &Call, body: Body) -> Result<(Requests, Held), Error> {
    let deadline = Instant::now() + api.server.app.request_timeout;
    // Base64 needs a third more.
    let limit = api.limit().saturating_mul(3) / 2;
    let body = timeout_at(deadline, api.server.receive(body, limit)).await.map_err(|_| Error::TIMEOUT)??;
    let invalid = |why: String| Error::new(Code::InvalidArgument, why);
    let mut messages = Vec::new();
    for value in Deserializer::from_slice(&body.bytes).into_iter::<Value>() {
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
fn refuse(error: &Error) -> Response {
    let status = match error.code {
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
    respond(status, &json!({ "error": error.text, "message": error.text, "code": error.code as i32 }))
}
