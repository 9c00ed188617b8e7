//! The routes for keys.

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use raft_kv::command::Operation;

use super::api::Shared;
use super::data;
use super::request::{self, Head};
use super::response::Page;
use crate::web::failure::Failure;
use crate::web::{origin, text};

pub(super) async fn put(State(api): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    let key = request::key_of_path(&head.uri)?;
    let body = api.body(body, api.service.settings.max_body, &head).await?;
    let operation = request::operation(&head.uri, key, Some(body.bytes.clone()))?;
    // Keep a reference to the body until the response, so that it counts towards the budget.
    data::write(&api, &head, operation, body.bytes.clone()).await
}

pub(super) async fn delete(State(api): Shared, head: Head) -> Result<Response, Failure> {
    let key = request::key_of_path(&head.uri)?;
    let operation = request::operation(&head.uri, key, None)?;
    data::write(&api, &head, operation, Bytes::new()).await
}

pub(super) async fn get(State(api): Shared, head: Head) -> Result<Response, Failure> {
    let key = request::key_of_path(&head.uri)?;
    let [consistency] = text::query(head.uri.query(), ["consistency"]).map_err(Failure::bad_request)?;
    let consistency = request::consistency(consistency.as_deref())?;
    data::read(&api, &head, consistency, &key).await
}

pub(super) async fn list(State(api): Shared, head: Head) -> Result<Response, Failure> {
    let [prefix, after, limit, consistency] =
        text::query(head.uri.query(), ["prefix", "after", "limit", "consistency"])
            .map_err(Failure::bad_request)?;
    let (prefix, limit) = (prefix.unwrap_or_default(), request::limit(limit.as_deref())?);
    let consistency = request::consistency(consistency.as_deref())?;
    api.service.confirm_as(consistency, head.deadline).await.map_err(Failure::read_refused)?;
    let memory = api.service.reserve(Page::MEMORY, head.deadline).await.map_err(Failure::read_refused)?;
    let page = api.service.local(|machine| Page::read(machine, &prefix, after.as_deref(), limit)).await;
    Ok(page.map_err(Failure::read_refused)?.into_response(memory))
}

pub(super) async fn demo_set(
    State(api): Shared,
    headers: HeaderMap,
    head: Result<Head, Failure>,
) -> Response {
    let set = async {
        if !api.browser_writes {
            return Err(Failure::forbidden(
                "writing with GET is disabled: use PUT /kv/{key}, or --browser-writes",
            ));
        }
        origin::check_writing_get(&headers, api.service.settings.https)?;
        let head = head?;
        let [key, value] = text::query(head.uri.query(), ["key", "value"]).map_err(Failure::bad_request)?;
        let (Some(key), Some(value)) = (key, value) else {
            return Err(Failure::bad_request(
                "expected /set?key=KEY&value=VALUE; in a shell, put the URL in quotes, because `&` ends the command",
            ));
        };
        let (key, value) = (request::some_key(key)?, Bytes::from(value));
        if value.len() as u64 > api.service.settings.max_body {
            return Err(Failure::too_large(api.service.settings.max_body));
        }
        data::write(&api, &head, Operation::Put { key, value }, Bytes::new()).await
    };
    match set.await {
        Ok(done) if done.status() == StatusCode::NO_CONTENT => {
            let (parts, _) = done.into_parts();
            (StatusCode::OK, parts.headers, "ok\n").into_response()
        }
        Ok(other) => other,
        Err(failure) => failure.into_text(),
    }
}

pub(super) async fn demo_get(State(api): Shared, head: Result<Head, Failure>) -> Response {
    let found = async {
        let head = head?;
        let [key, consistency] =
            text::query(head.uri.query(), ["key", "consistency"]).map_err(Failure::bad_request)?;
        let consistency = request::consistency(consistency.as_deref())?;
        let Some(key) = key else { return Err(Failure::bad_request("expected /get?key=KEY")) };
        let key = request::some_key(key)?;
        data::read(&api, &head, consistency, &key).await
    };
    match found.await {
        Ok(found) if found.status() == StatusCode::NOT_FOUND => {
            Failure::not_found("there is no such key").into_text()
        }
        Ok(found) => found,
        Err(failure) => failure.into_text(),
    }
}
