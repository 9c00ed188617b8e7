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
use raft_core::NodeId;

use crate::server::service::Settings;
use crate::web::failure::{Failure, NODE};
use crate::web::handler::{bind, guard};
use crate::web::page;
pub(super) use api::Api;

/// Returns the server's routes.
pub(super) fn router(api: &Arc<Api>) -> Router {
    let routes = Router::new()
        .route(
            "/kv/{*key}",
            get(bind(api, keys::get)).put(bind(api, keys::put)).delete(bind(api, keys::delete)),
        )
        .route("/kv/", any(bind(api, no_key)))
        .route("/kv", get(bind(api, keys::list)).fallback(bind(api, no_key)))
        // Elsewhere a HEAD request is handled as a GET. Here that would write.
        .route("/set", get(bind(api, keys::demo_set)).head(bind(api, no_method)))
        .route("/get", get(bind(api, keys::demo_get)))
        .route("/status", get(bind(api, monitoring::status)))
        // HAProxy probes with OPTIONS by default.
        .route("/health", get(bind(api, monitoring::health)).options(bind(api, monitoring::health)))
        .route(
            "/cluster/health",
            get(bind(api, monitoring::cluster_health)).options(bind(api, monitoring::cluster_health)),
        )
        .route("/ready", get(bind(api, monitoring::ready)).options(bind(api, monitoring::ready)))
        .route("/metrics", get(bind(api, monitoring::metrics)))
        .route("/backup", get(bind(api, backup::download)))
        .route("/restore", get(bind(api, restore::state)).put(bind(api, restore::step)))
        .route("/watch", get(bind(api, watch::cluster)))
        .route("/watch/node", get(bind(api, watch::node)))
        .route("/faults", get(bind(api, faults::list)).post(bind(api, faults::inject)))
        .route("/members", get(bind(api, members::list)).post(bind(api, members::add)))
        .route("/members/{id}", delete(bind(api, members::remove)))
        .route("/transfer", post(bind(api, members::transfer)))
        .route("/upgrade", post(bind(api, members::upgrade)))
        .route("/snapshot", post(bind(api, members::snapshot)))
        .route("/limit", get(bind(api, limit::get)).put(bind(api, limit::put)))
        .route("/log-level", get(bind(api, log_level::get)).put(bind(api, log_level::put)))
        .route("/etcd/url", get(bind(api, members::etcd_url)))
        .fallback(bind(api, no_path))
        .method_not_allowed_fallback(bind(api, no_method));
    let service = api.service.clone();
    guard(routes, move |request| check_access(&service.settings, request))
        // A link from any site may lead to the page.
        .merge(page::router("live"))
        .layer(from_fn_with_state(api.service.settings.id, name_node))
}

/// Adds the id of the responding node, unless the response names the leader.
async fn name_node(State(id): State<NodeId>, request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    response.headers_mut().entry(NODE).or_insert_with(|| response::number(id.get()));
    response
}

/// Refuses requests that web pages of other origins make, and those without the necessary token.
fn check_access(settings: &Settings, request: &Request) -> Result<(), Failure> {
    settings.hosts.check(request.uri().path(), request.headers())?;
    rights::check(
        settings.credentials.borrow().tokens.as_ref(),
        request.method(),
        request.uri().path(),
        request.headers(),
    )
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
