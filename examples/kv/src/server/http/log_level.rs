//! Reading and changing the level of this node's log.

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use slog::warn;

use super::response::{self, Failure};
use super::{Head, Shared, request};
use crate::options::LogLevel;

/// The largest accepted body.
const MAX_BODY: u64 = 64;

fn current(level: LogLevel) -> Response {
    response::json(StatusCode::OK, &serde_json::json!({ "level": level.name() }))
}

/// Handles `GET /log-level`.
pub(super) async fn get(State(server): Shared) -> Response {
    current(LogLevel::of_slog(server.app.level.get()))
}

/// Handles `PUT /log-level`. The body is the name of the level.
pub(super) async fn put(State(server): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    let body = request::body(body, MAX_BODY, &server.budget, &head).await?;
    let name = String::from_utf8_lossy(&body.bytes);
    let level = LogLevel::named(name.trim()).ok_or_else(|| {
        Failure::bad_request("the body must be the new level: error, warn, info, debug or trace")
    })?;
    server.app.level.set(level.to_slog());
    // At level `error` this isn't written, as asked for.
    warn!(server.app.log, "log level changed"; "to" => level.name());
    Ok(current(level))
}
