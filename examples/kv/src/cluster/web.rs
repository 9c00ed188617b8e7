//! The page of the whole cluster, which works whichever nodes are down.
//!
//! This process answers `/watch` and `/faults`. `/node/{id}/…` goes to that node, and everything else to any
//! node that runs.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::Response;
use axum::routing::{any, get};
use http_body_util::Full;
use raft_kv_client::connect::{Connector, HttpClient, was_sent};
use serde_json::json;
use slog::{Discard, Logger, o};
use tokio::net::TcpListener;
use tokio::sync::watch as latest;

use super::supervisor::{Refused, Supervisor};
use crate::Exit;
use crate::task::spawn;
use crate::web::connections::{self, Pool};
use crate::web::failure::{Failure, json as json_response};
use crate::web::handler::{bind, guard};
use crate::web::orders;
use crate::web::origin::Hosts;
use crate::web::page;
use crate::web::routes::Routes;
use crate::web::watch::{self, Source};

/// The maximum size of a request's body.
const MAX_BODY: usize = raft_kv::command::MAX_VALUE + (64 << 10);

#[derive(Clone)]
struct Web {
    supervisor: Arc<Supervisor>,
    client: HttpClient,
    stopping: latest::Receiver<bool>,
}

/// Serves the page until `stopping` becomes true.
///
/// # Errors
/// Returns an error if the listener can't be used.
pub(super) fn start(
    supervisor: Arc<Supervisor>,
    listener: std::net::TcpListener,
    stopping: latest::Receiver<bool>,
) -> Result<(), Exit> {
    let addr = supervisor.page();
    let listener = listener.set_nonblocking(true).and_then(|()| TcpListener::from_std(listener));
    let listener = listener.map_err(|error| Exit::failed(format!("can't listen on {addr}: {error}")))?;
    let connector = Connector::new(None).map_err(Exit::Failed)?;
    let client = connector.client();
    let hosts = Hosts::new(&addr.to_string(), &[]);
    let web = Web { supervisor, client, stopping: stopping.clone() };
    let router = Router::new()
        .route("/watch", get(bind(&web, frames)))
        .route("/faults", get(bind(&web, list)).post(bind(&web, inject)))
        .route("/node/{id}/{*path}", any(bind(&web, to_node)))
        .fallback(bind(&web, to_any));
    let router = guard(router, move |request| hosts.check(request.uri().path(), request.headers()))
        .merge(page::router(if cfg!(feature = "tools") { "live lab" } else { "live" }));
    #[cfg(feature = "tools")]
    let router = router.merge(crate::web::lab::router());
    let mut stop = stopping;
    let until = async move { drop(stop.wait_for(|stopping| *stopping).await) };
    let pool = Pool::new(Logger::root(Discard, o!()));
    spawn(connections::serve(listener, Routes::new(router, || None), pool, until));
    Ok(())
}

async fn frames(State(web): State<Web>) -> Response {
    let supervisor = web.supervisor.clone();
    watch::events(Source {
        start: web.supervisor.start,
        nodes: Box::new(move || supervisor.watched()),
        own: None,
        news: web.supervisor.news(),
        client: web.client,
        scheme: "http",
        token: None,
        stopping: web.stopping,
    })
}

async fn list(State(web): State<Web>) -> Response {
    orders::in_force(true, &web.supervisor.faults())
}

async fn inject(State(web): State<Web>, headers: HeaderMap, body: Body) -> Result<Response, Failure> {
    let order = orders::order(headers.get(header::CONTENT_TYPE), body).await?;
    // The order is carried out completely even if the client doesn't wait.
    let supervisor = web.supervisor.clone();
    let happened = spawn(async move { supervisor.obey(&order).await }).await;
    match happened.map_err(Failure::unavailable)? {
        Ok(happened) => Ok(json_response(StatusCode::OK, &json!({ "happened": happened }))),
        Err(Refused::Invalid(why)) => Err(Failure::bad_request(why)),
        Err(Refused::Failed(why)) => Err(Failure::conflict(why)),
    }
}

async fn to_node(
    State(web): State<Web>,
    Path((id, _)): Path<(u64, String)>,
    request: Request,
) -> Result<Response, Failure> {
    let addr = web.supervisor.addr(id);
    let addr = addr.ok_or_else(|| Failure::bad_request(format!("there is no node {id}")))?;
    let target = request.uri().path_and_query().map(ToString::to_string).unwrap_or_default();
    let target = target.strip_prefix(&format!("/node/{id}")).unwrap_or_default().to_owned();
    web.forward(&[addr], &target, request).await
}

async fn to_any(State(web): State<Web>, request: Request) -> Result<Response, Failure> {
    let target = request.uri().path_and_query().map(ToString::to_string).unwrap_or_default();
    web.forward(&web.supervisor.reachable(), &target, request).await
}

impl Web {
    /// Sends the request to the first of these nodes that accepts a connection.
    async fn forward(
        &self,
        addrs: &[SocketAddr],
        target: &str,
        request: Request,
    ) -> Result<Response, Failure> {
        let (mut parts, body) = request.into_parts();
        let body = to_bytes(body, MAX_BODY).await.map_err(Failure::bad_request)?;
        // They were checked here, and don't match the node's own address.
        for name in [header::HOST, header::ORIGIN, header::CONNECTION, header::TRANSFER_ENCODING] {
            parts.headers.remove(name);
        }
        parts.headers.remove("sec-fetch-site");
        for addr in addrs {
            let uri: Uri = format!("http://{addr}{target}").parse().map_err(Failure::bad_request)?;
            let mut request = Request::builder().method(parts.method.clone()).uri(uri);
            if let Some(headers) = request.headers_mut() {
                headers.clone_from(&parts.headers);
            }
            let request = request.body(Full::from(body.clone())).map_err(Failure::bad_request)?;
            match self.client.request(request).await {
                Ok(response) => return Ok(response.map(Body::new)),
                Err(error) if !was_sent(&error) => {}
                Err(_) => return Err(Failure::proxy_unknown(addr)),
            }
        }
        Err(Failure::unavailable("nothing was done: no node accepts connections"))
    }
}
