//! `raft-kv lab`: serves a [simulated cluster](Lab) to watch, to break, and to take back in time.
//!
//! | request | response |
//! |---|---|
//! | `GET /lab/frames?run=RUN&from=SECONDS&to=SECONDS` | [what happens in this time](Lab::frames) |
//! | `GET /lab/node?run=RUN&at=SECONDS&node=ID` | [a node's log, its data and its latest `Ready`s](Lab::node) |
//! | `GET /lab/tours` | [runs with explanations](Lab::tours) |
//! | `GET /lab/options` | [all that a run can contain](Lab::options) |
//!
//! Invalid requests get `{"error": "..."}` with status 400. The sentence says where the problem is, and what
//! to do.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use axum::routing::get;
use raft_lab::Lab;
use serde_json::Value;
use tokio::net::TcpListener;

use super::connections::{self, Pool};
use super::failure::{Failure, json as json_response};
use super::handler::{bind, guard};
use super::origin::Hosts;
use super::routes::Routes;
use super::{page, text};
use crate::options::LabOptions;
use crate::{Exit, Signals, say};

/// Only one request at a time replays a run, so that the lab never uses more than one processor.
type Shared = Arc<Mutex<Lab>>;

/// The preferred port. Links to the lab stay valid because it rarely changes.
const PORT: u16 = 7070;

/// Returns the lab's routes.
pub(crate) fn router() -> Router {
    let lab = Shared::default();
    let routes = Router::new()
        .route("/lab/frames", get(bind(&lab, frames)))
        .route("/lab/node", get(bind(&lab, node)))
        .route("/lab/options", get(bind(&lab, async || json_response(StatusCode::OK, &Lab::options()))))
        .route("/lab/tours", get(bind(&lab, async || json_response(StatusCode::OK, &Lab::tours()))));
    let hosts = Hosts::new("localhost", &[]);
    guard(routes, move |request| hosts.check(request.uri().path(), request.headers()))
}

async fn frames(State(lab): State<Shared>, uri: Uri) -> Result<Response, Failure> {
    ask(lab, &uri, ["run", "from", "to"], |lab, [run, from, to]| lab.frames(run, from, to)).await
}

async fn node(State(lab): State<Shared>, uri: Uri) -> Result<Response, Failure> {
    ask(lab, &uri, ["run", "at", "node"], |lab, [run, at, node]| lab.node(run, at, node)).await
}

/// Answers a question with these parameters. Replays the run on a thread of its own.
async fn ask(
    lab: Shared,
    uri: &Uri,
    names: [&'static str; 3],
    answer: fn(&mut Lab, [&str; 3]) -> Result<Value, String>,
) -> Result<Response, Failure> {
    let values = text::query(uri.query(), names).map_err(Failure::bad_request)?;
    let values = values.map(|value| String::from_utf8_lossy(&value.unwrap_or_default()).into_owned());
    let work = move || {
        let mut lab = lab.lock().unwrap_or_else(PoisonError::into_inner);
        answer(&mut lab, values.each_ref().map(String::as_str))
    };
    let answer = crate::task::spawn_blocking(work).await.map_err(Failure::unavailable)?;
    Ok(json_response(StatusCode::OK, &answer.map_err(Failure::bad_request)?))
}

/// Serves the lab on this machine until Ctrl-C.
///
/// # Errors
/// Returns an error if the run is invalid or the port is in use.
pub(crate) fn run(options: &LabOptions) -> Result<(), Exit> {
    Lab::check(&options.run.run).map_err(Exit::usage)?;
    raft_kv_client::run(serve(options))
}

async fn serve(options: &LabOptions) -> Result<(), Exit> {
    let mut signals = Signals::listen()?;
    let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, options.port.unwrap_or(PORT)));
    let listener = match TcpListener::bind(addr).await {
        Err(_) if options.port.is_none() => TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await,
        listener => listener,
    };
    let listener =
        listener.map_err(|error| Exit::usage(format!("can't listen on {addr} (--port): {error}")))?;
    let addr = listener.local_addr().map_err(Exit::failed)?;
    say!("raft-kv: the lab is at http://{addr}/#lab/{}\nCtrl-C stops it.", options.run);
    let stop = async move {
        signals.next().await;
    };
    let log = slog::Logger::root(slog::Discard, slog::o!());
    let routes = Routes::new(router().merge(page::router("lab")), || None);
    connections::serve(listener, routes, Pool::new(log), stop).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use axum::body::{Body, to_bytes};
    use axum::http::Request;
    use hyper::service::Service;
    use hyper_util::service::TowerToHyperService;

    use super::*;

    async fn get(target: &str, host: &str) -> (u16, Value) {
        let request = Request::get(target).header("host", host).body(Body::empty()).unwrap();
        let response = TowerToHyperService::new(router()).call(request).await.unwrap();
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        (status, serde_json::from_slice(&body).unwrap())
    }

    #[tokio::test]
    async fn the_page_gets_answers_and_explanations() {
        let local = "127.0.0.1:7000";
        let (status, body) = get("/lab/frames?run=nodes%3D5%3B1%3Akill%3D2&from=0.5&to=1.5", local).await;
        assert_eq!((status, &body["frames"][0]["at"]), (200, &0.5.into()));
        let (status, body) = get("/lab/frames?run=nodes%3D5%3B1%3Akill%3D20&from=0&to=1", local).await;
        assert_eq!(status, 400);
        assert!(body["error"].as_str().unwrap().starts_with("character 9, `1:kill=20`: "), "{body}");
        assert_eq!(get("/lab/node?run=nodes%3D1&at=3&node=1", local).await.0, 200);
        assert_eq!(get("/lab/node?at=3&node=4", local).await.0, 400);
        assert!(get("/lab/options", local).await.1["options"].is_array());
        assert!(get("/lab/tours", local).await.1["tours"].is_array());
    }

    #[tokio::test]
    async fn other_origins_are_refused() {
        assert_eq!(get("/lab/options", "rebound.example:7000").await.0, 403);
    }
}
