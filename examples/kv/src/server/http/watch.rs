//! `GET /watch`: see [`crate::web::watch`].

use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::Response;
use raft_lab::collector::Watched;

use super::Shared;
use crate::web::watch::{self, Source};

/// Handles `GET /watch`.
pub(super) async fn cluster(State(server): Shared, headers: HeaderMap) -> Response {
    let watched = server.clone();
    let nodes = move || {
        let own = Watched { id: watched.app.id.get(), ..Watched::default() };
        let links = watched.app.node.links().into_iter().filter(|link| link.member || link.connected);
        let others = links.map(|link| Watched { id: link.id, addr: link.service_addr, state: None });
        others.chain([own]).collect()
    };
    watch::events(Source {
        start: server.app.monitor.start(),
        nodes: Box::new(nodes),
        own: Some(server.app.monitor.clone()),
        news: server.news.subscribe(),
        client: server.app.credentials.borrow().watched.clone(),
        scheme: server.forwarder.scheme(),
        token: headers.get(header::AUTHORIZATION).cloned(),
        stopping: server.app.stopping.clone(),
    })
}

/// Handles `GET /watch/node`, from which other nodes get this one's part.
pub(super) async fn node(State(server): Shared) -> Response {
    watch::reports(&server.app.monitor, server.app.stopping.clone())
}
