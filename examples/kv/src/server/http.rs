//! The HTTP API for clients. Every node accepts every request.
//!
//! The section "HTTP API" of this crate's `README.md` is the reference for routes, headers and statuses.
//! [`router`] maps the routes to their handlers, and [`etcd`] has those that nodes use among themselves.
//!
//! A node that doesn't lead forwards writes and lease reads to the leader, once (`X-Raft-Forwarded-By`). If
//! no leader is known, it waits for one until the request's deadline: see [`leader`].

mod backup;
mod budget;
mod data;
mod etcd;
mod faults;
mod forward;
mod leader;
mod log_level;
mod members;
mod monitoring;
mod request;
mod response;
mod watch;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{FromRequestParts, Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, delete, get, post};
use bytes::Bytes;
use raft_host::Host;
use raft_kv::command::Operation;
use raft_kv::machine::Machine;
use raft_lab::view::Event;
use raft_proto::NodeId;
use slog::Logger;
use tokio::sync::{broadcast, watch as latest};

use crate::server::etcd::leases::Leases;
use crate::server::live::Credentials;
use crate::server::logging::LevelSwitch;

use crate::web::origin::Hosts;
use crate::web::text;
use budget::Budget;
pub(crate) use budget::Held;
use forward::Forwarder;
use request::Head;
use response::Failure;

use crate::web::page;
use crate::web::watch::Monitor;

/// The parts of the server that the HTTP API uses.
pub(crate) struct App {
    pub(crate) id: NodeId,
    /// The address at which other nodes reach this one.
    pub(crate) raft_addr: String,
    pub(crate) node: Host<Machine>,
    pub(crate) max_body: u64,
    pub(crate) request_timeout: Duration,
    /// The host names that clients may use, in addition to this node's own.
    pub(crate) allowed_hosts: Vec<String>,
    /// Whether `GET /set` may write.
    pub(crate) browser_writes: bool,
    /// The URL at which clients of etcd's protocol reach this node.
    pub(crate) etcd_url: Option<String>,
    /// Whether the nodes serve clients with HTTPS.
    pub(crate) https: bool,
    /// The current certificates and tokens.
    pub(crate) credentials: latest::Receiver<Arc<Credentials>>,
    pub(crate) level: LevelSwitch,
    /// The address of the process that started this server and can inject faults.
    pub(crate) supervisor: Option<SocketAddr>,
    pub(crate) monitor: Arc<Monitor>,
    /// Becomes true when the server stops, so that endless responses must end.
    pub(crate) stopping: latest::Receiver<bool>,
    pub(crate) log: Logger,
}

/// The parts that all requests share.
pub(crate) struct Server {
    pub(crate) app: App,
    hosts: Hosts,
    forwarder: Forwarder,
    budget: Budget,
    /// The faults that clients inject, for those who watch.
    news: broadcast::Sender<Event>,
    /// The time that leases have left, for clients of etcd's protocol.
    pub(crate) leases: Leases,
}

impl Server {
    pub(crate) fn new(app: App) -> Arc<Server> {
        // A transaction can read many keys.
        let limit = raft_host::MAX_COMMAND;
        let forwarder =
            Forwarder { own: app.id, credentials: app.credentials.clone(), https: app.https, limit };
        let hosts = Hosts::new(&app.node.service_addr(app.id).unwrap_or_default(), &app.allowed_hosts);
        let (budget, news, leases) = (Budget::default(), broadcast::Sender::new(64), Leases::default());
        Arc::new(Server { app, hosts, forwarder, budget, news, leases })
    }
}

/// Returns the server's routes.
pub(crate) fn router(server: Arc<Server>) -> Router {
    Router::new()
        .route("/kv/{*key}", get(kv_get).put(kv_put).delete(kv_delete))
        .route("/kv/", any(no_key))
        .route("/kv", get(kv_list).fallback(no_key))
        // Elsewhere a HEAD request is handled as a GET. Here that would write.
        .route("/set", get(demo_set).head(no_method))
        .route("/get", get(demo_get))
        .route("/status", get(monitoring::status))
        .route("/health", get(monitoring::health))
        .route("/ready", get(monitoring::ready))
        .route("/metrics", get(monitoring::metrics))
        .route("/backup", get(backup::download))
        .route("/watch", get(watch::cluster))
        .route("/watch/node", get(watch::node))
        .route("/faults", get(faults::list).post(faults::inject))
        .route("/members", get(members::list).post(members::add))
        .route("/members/{id}", delete(members::remove))
        .route("/transfer", post(members::transfer))
        .route("/log-level", get(log_level::get).put(log_level::put))
        .route("/etcd/command", post(etcd::command))
        .route("/etcd/lease/{id}", get(etcd::lease).post(etcd::lease))
        .route("/etcd/url", get(etcd::url))
        .fallback(no_path)
        .method_not_allowed_fallback(no_method)
        .layer(from_fn_with_state(server.clone(), check_access))
        // A link from any site may lead to the page.
        .merge(page::router("live"))
        .layer(from_fn_with_state(server.clone(), name_node))
        .with_state(server)
}

type Shared = State<Arc<Server>>;

/// Adds the id of the responding node, unless the response was forwarded and already has one.
async fn name_node(State(server): Shared, request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    response.headers_mut().entry(response::NODE).or_insert_with(|| response::number(server.app.id.get()));
    response
}

/// Refuses requests that web pages of other origins make, and those without the necessary token.
async fn check_access(State(server): Shared, request: Request, next: Next) -> Result<Response, Failure> {
    server.hosts.check(request.headers())?;
    let credentials = server.app.credentials.borrow().clone();
    if let Some(tokens) = &credentials.tokens {
        tokens.check(request.method(), request.uri().path(), request.headers())?;
    }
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

async fn kv_put(State(server): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    let key = request::key_of_path(&head.uri)?;
    let body = request::body(body, server.app.max_body, &server.budget, &head).await?;
    let operation = request::operation(&head.uri, key, Some(body.bytes.clone()))?;
    // Keep a reference to the body until the response, so that it counts towards the budget.
    server.write(&head, operation, body.bytes.clone()).await
}

async fn kv_delete(State(server): Shared, head: Head) -> Result<Response, Failure> {
    let key = request::key_of_path(&head.uri)?;
    let operation = request::operation(&head.uri, key, None)?;
    server.write(&head, operation, Bytes::new()).await
}

async fn kv_get(State(server): Shared, head: Head) -> Result<Response, Failure> {
    let key = request::key_of_path(&head.uri)?;
    let [consistency] = text::query(head.uri.query(), ["consistency"]).map_err(Failure::bad_request)?;
    let consistency = request::consistency(consistency.as_deref())?;
    server.read(&head, consistency, |machine| response::of_read(machine, &key)).await
}

async fn kv_list(State(server): Shared, head: Head) -> Result<Response, Failure> {
    let [prefix, after, limit, consistency] =
        text::query(head.uri.query(), ["prefix", "after", "limit", "consistency"])
            .map_err(Failure::bad_request)?;
    let (prefix, limit) = (prefix.unwrap_or_default(), request::limit(limit.as_deref())?);
    let consistency = request::consistency(consistency.as_deref())?;
    let list = |machine: &Machine| response::of_list(machine, &prefix, after.as_deref(), limit);
    server.read(&head, consistency, list).await
}

async fn demo_set(State(server): Shared, head: Result<Head, Failure>) -> Response {
    let set = async {
        if !server.app.browser_writes {
            return Err(Failure::forbidden(
                "writing with GET is disabled: use PUT /kv/{key}, or --browser-writes",
            ));
        }
        let head = head?;
        let [key, value] = text::query(head.uri.query(), ["key", "value"]).map_err(Failure::bad_request)?;
        let (Some(key), Some(value)) = (key, value) else {
            return Err(Failure::bad_request("expected /set?key=KEY&value=VALUE"));
        };
        let (key, value) = (request::some_key(key)?, Bytes::from(value));
        if value.len() as u64 > server.app.max_body {
            return Err(Failure::too_large(server.app.max_body));
        }
        server.write(&head, Operation::Put { key, value }, Bytes::new()).await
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

async fn demo_get(State(server): Shared, head: Result<Head, Failure>) -> Response {
    let found = async {
        let head = head?;
        let [key, consistency] =
            text::query(head.uri.query(), ["key", "consistency"]).map_err(Failure::bad_request)?;
        let consistency = request::consistency(consistency.as_deref())?;
        let Some(key) = key else { return Err(Failure::bad_request("expected /get?key=KEY")) };
        let key = request::some_key(key)?;
        server.read(&head, consistency, |machine| response::of_read(machine, &key)).await
    };
    match found.await {
        Ok(found) if found.status() == StatusCode::NOT_FOUND => {
            Failure::not_found("there is no such key").into_text()
        }
        Ok(found) => found,
        Err(failure) => failure.into_text(),
    }
}

impl FromRequestParts<Arc<Server>> for Head {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, server: &Arc<Server>) -> Result<Head, Failure> {
        Head::read(parts.method.clone(), parts.uri.clone(), &parts.headers, server.app.request_timeout)
    }
}
