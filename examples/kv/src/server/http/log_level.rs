//! Reading and changing the level of this node's log.

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use slog::warn;

use super::api::Shared;
use super::request::Head;
use crate::options::LogLevel;
use crate::web::failure::{Failure, json};

/// The largest accepted body.
const MAX_BODY: u64 = 64;

fn current(level: LogLevel) -> Response {
    json(StatusCode::OK, &serde_json::json!({ "level": level.name() }))
}

/// Handles `GET /log-level`.
pub(super) async fn get(State(api): Shared) -> Response {
    current(LogLevel::of_slog(api.level.get()))
}

/// Handles `PUT /log-level`. The body is the name of the level.
pub(super) async fn put(State(api): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    let body = api.body(body, MAX_BODY, &head).await?;
    let name = String::from_utf8_lossy(&body.bytes);
    let level = LogLevel::named(name.trim()).ok_or_else(|| {
        Failure::bad_request("the body must be the new level: error, warn, info, debug or trace")
    })?;
    api.level.set(level.to_slog());
    // At level `error` this isn't written, as asked for.
    warn!(api.service.settings.log, "log level changed"; "to" => level.name());
    Ok(current(level))
}
