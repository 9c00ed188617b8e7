//! The HTTP API, as a translation to the [service](super::service). Every node accepts every request.
//!
//! This crate's `docs/http-api.md` is the reference for routes, headers and statuses.
//! [`router`] maps the routes to their handlers.

mod api;
mod backup;
mod data;
mod faults;
mod keys;
mod limit;
mod log_level;
mod members;
mod monitoring;
mod request;
mod response;
mod restore;
mod rights;
mod watch;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::{any, delete, get, post};

use crate::web::failure::{Failure, NODE};
use crate::web::page;
pub(super) use api::Api;
use api::Shared;

/// Returns the server's routes.
pub(super) fn router(api: Arc<Api>) -> Router {
    Router::new()
        .route("/kv/{*key}", get(keys::get).put(keys::put).delete(keys::delete))
        .route("/kv/", any(no_key))
        .route("/kv", get(keys::list).fallback(no_key))
        // Elsewhere a HEAD request is handled as a GET. Here that would write.
        .route("/set", get(keys::demo_set).head(no_method))
        .route("/get", get(keys::demo_get))
        .route("/status", get(monitoring::status))
        .route("/health", get(monitoring::health))
        .route("/cluster/health", get(monitoring::cluster_health))
        .route("/ready", get(monitoring::ready))
        .route("/metrics", get(monitoring::metrics))
        .route("/backup", get(backup::download))
        .route("/restore", get(restore::state).put(restore::step))
        .route("/watch", get(watch::cluster))
        .route("/watch/node", get(watch::node))
        .route("/faults", get(faults::list).post(faults::inject))
        .route("/members", get(members::list).post(members::add))
        .route("/members/{id}", delete(members::remove))
        .route("/transfer", post(members::transfer))
        .route("/upgrade", post(members::upgrade))
        .route("/limit", get(limit::get).put(limit::put))
        .route("/log-level", get(log_level::get).put(log_level::put))
        .route("/etcd/url", get(members::etcd_url))
        .fallback(no_path)
        .method_not_allowed_fallback(no_method)
        .layer(from_fn_with_state(api.clone(), check_access))
        // A link from any site may lead to the page.
        .merge(page::router("live"))
        .layer(from_fn_with_state(api.clone(), name_node))
        .with_state(api)
}

/// Adds the id of the responding node, unless the response names the leader.
async fn name_node(State(api): Shared, request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    response.headers_mut().entry(NODE).or_insert_with(|| response::number(api.service.settings.id.get()));
    response
}

/// Refuses requests that web pages of other origins make, and those without the necessary token.
async fn check_access(State(api): Shared, request: Request, next: Next) -> Result<Response, Failure> {
    let settings = &api.service.settings;
    settings.hosts.check(request.uri().path(), request.headers())?;
    rights::check(
        settings.credentials.borrow().tokens.as_ref(),
        request.method(),
        request.uri().path(),
        request.headers(),
    )?;
    Ok(next.run(request).await)
}

async fn no_key() -> Failure {
    Failure::bad_request("the key is empty")
}

async fn no_path() -> Failure {
    Failure::not_found("there is no such path; try /kv/{key}, /status, /health, /metrics, /members")
}

async fn no_method() -> Failure {
    Failure::method_not_allowed()
}
