//! The limit on the size of the store.

use std::ops::RangeInclusive;

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use raft_kv::command::settings::Setting;
use serde::Deserialize;
use serde_json::json;

use super::api::{Api, Shared};
use super::request::Head;
use crate::web::failure::{Failure, check_json, json};

/// The limits that can be set, in bytes. A smaller number probably lacks its unit.
const VALID: RangeInclusive<u64> = 1 << 20..=1 << 40;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    limit: u64,
}

async fn describe(api: &Api) -> Response {
    let (space, usage) = (api.service.space(), api.service.sizes().await.usage);
    let body = json!({
        "limit": space.limit,
        "set": space.is_set,
        "used": space.data,
        "history": space.history,
        "capacity": usage.capacity,
        "alarm": space.is_alarmed,
    });
    json(StatusCode::OK, &body)
}

/// Handles `GET /limit`.
pub(super) async fn get(State(api): Shared, head: Head) -> Result<Response, Failure> {
    api.service.confirm(head.deadline).await.map_err(Failure::read_refused)?;
    Ok(describe(&api).await)
}

/// Handles `PUT /limit`.
pub(super) async fn put(State(api): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    check_json(head.content_type.as_ref())?;
    let body = api.body(body, 4096, &head).await?;
    let Change { limit } = serde_json::from_slice(&body.bytes)
        .map_err(|error| Failure::bad_request(format!("{error}; expected {{\"limit\": BYTES}}")))?;
    if !VALID.contains(&limit) {
        return Err(Failure::bad_request(format!(
            "a limit of {limit} bytes is out of range (1 MiB to 1 TiB)"
        )));
    }
    api.service.set(&Setting::Limit(limit), head.deadline).await.map_err(|error| {
        let reason = error.to_string();
        match Failure::of_unserved_write(error, false) {
            unknown if unknown.status() == StatusCode::GATEWAY_TIMEOUT => {
                let error = format!("the outcome is unknown: {reason}; repeat the request");
                Failure::new(unknown.status(), error, Some("unknown"))
            }
            failure => failure,
        }
    })?;
    Ok(describe(&api).await)
}
