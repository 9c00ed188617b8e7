//! Fault injection: see [`crate::faults`].

use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use raft_kv::view::{Event, EventKind};
use serde_json::json;
use tokio::time::Instant;

use super::api::{Api, Shared};
use super::request::Head;
use crate::faults::{Action, Links};
use crate::server::peers::{Outgoing, Unanswered};
use crate::web::failure::{Failure, check_json, json};
use crate::web::orders::{MAX_BODY, in_force, order};

/// The time that the slowest order can take: a new node must catch up.
const SLOWEST: Duration = Duration::from_secs(60);

/// Handles `GET /faults`.
pub(super) async fn list(State(api): Shared, head: Head) -> Result<Response, Failure> {
    if api.supervisor.is_some() {
        return ask_supervisor(&api, &head, Bytes::new()).await;
    }
    let faults = Links::from_host(&api.service.node.link_faults()).list();
    Ok(in_force(api.service.settings.credentials.borrow().tokens.is_some(), &faults))
}

/// Handles `POST /faults`. Without a supervisor, this node can break only its own links, and only for
/// administrators.
pub(super) async fn inject(State(api): Shared, head: Head, body: Body) -> Result<Response, Failure> {
    if api.supervisor.is_some() {
        check_json(head.content_type.as_ref())?;
        let body = api.body(body, MAX_BODY, &head).await?;
        return ask_supervisor(&api, &head, body.bytes.clone()).await;
    }
    if api.service.settings.credentials.borrow().tokens.is_none() {
        return Err(Failure::forbidden(
            "this server injects no faults: use `raft-kv cluster`, or start it with --tokens and send an admin token",
        ));
    }
    let order = order(head.content_type.as_ref(), body).await?;
    let (node, own) = (&api.service.node, api.service.settings.id.get());
    let happened = match order.action {
        Action::Timeout if order.node.is_none_or(|node| node == own) => {
            node.campaign().await.map_err(Failure::conflict)?;
            "let the election timeout pass".to_owned()
        }
        Action::Cut | Action::Heal | Action::Delay => {
            let mut links = Links::from_host(&node.link_faults());
            let nodes: Vec<u64> = node.links().iter().map(|link| link.id).chain([own]).collect();
            let happened = links.apply(&order, &nodes).map_err(Failure::bad_request)?;
            node.set_link_faults(links.to_host());
            happened
        }
        _ => {
            let why = "this server can only break its own links and let its own election timeout pass; \
                       `raft-kv cluster` injects other faults";
            return Err(Failure::forbidden(why));
        }
    };
    // Fails if there are no watchers.
    let event = Event { at: 0.0, node: Some(own), kind: EventKind::Fault, text: happened.clone() };
    let _ = api.news.send(event);
    Ok(json(StatusCode::OK, &json!({ "happened": happened })))
}

/// Passes a request on to the process that started this server.
async fn ask_supervisor(api: &Api, head: &Head, body: Bytes) -> Result<Response, Failure> {
    let addr = api.supervisor.map(|addr| addr.to_string()).unwrap_or_default();
    let request = Outgoing { deadline: Instant::now() + SLOWEST, ..head.outgoing(body) };
    match api.service.peers.send(&addr, &request).await {
        Ok(response) => Ok(response.map(Body::from)),
        Err(Unanswered::NotSent) => Err(Failure::unavailable(format!(
            "nothing was done: the process that started this server can't be reached at {addr}"
        ))),
        Err(Unanswered::Lost) => Err(Failure::change_unknown(format!(
            "the process that started this server, at {addr}, didn't respond"
        ))),
    }
}
