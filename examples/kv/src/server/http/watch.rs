//! `GET /watch`: see [`crate::web::watch`].

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::Response;
use futures_util::StreamExt;
use raft_page::collector::Watched;

use super::api::Shared;
use super::rights;
use crate::access::Right;
use crate::server::service::Service;
use crate::web::watch::{self, Source};

/// Handles `GET /watch`.
pub(super) async fn cluster(State(api): Shared, headers: HeaderMap) -> Response {
    let watched = api.service.clone();
    let nodes = move || {
        let own = Watched { id: watched.settings.id.get(), ..Watched::default() };
        let links = watched.node.links().into_iter().filter(|link| link.member || link.connected);
        let others = links.map(|link| Watched { id: link.id, addr: link.service_addr, ..Watched::default() });
        others.chain([own]).collect()
    };
    let response = watch::events(Source {
        start: api.service.settings.monitor.start(),
        nodes: Box::new(nodes),
        own: Some(api.service.settings.monitor.clone()),
        news: api.news.subscribe(),
        client: api.service.settings.credentials.borrow().watched.clone(),
        scheme: api.service.peers.scheme(),
        token: headers.get(header::AUTHORIZATION).cloned(),
        stopping: api.service.settings.stopping.clone(),
    });
    while_allowed(api.service.clone(), headers, response)
}

/// Handles `GET /watch/node`, from which other nodes get this one's part.
pub(super) async fn node(State(api): Shared, headers: HeaderMap) -> Response {
    let response = watch::reports(&api.service.settings.monitor, api.service.settings.stopping.clone());
    while_allowed(api.service.clone(), headers, response)
}

/// Ends a response when the client's token is withdrawn.
fn while_allowed(service: Arc<Service>, headers: HeaderMap, response: Response) -> Response {
    let withdrawn = async move {
        service.withdrawn(|now| rights::right(now.tokens.as_ref(), &headers), Right::Read).await
    };
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(withdrawn)))
}
