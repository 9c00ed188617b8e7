//! The parts that all requests share.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use raft_host::logging::json::LevelSwitch;
use raft_page::view::Event;
use tokio::sync::broadcast;

use super::request::Head;
use crate::server::budget::Held;
use crate::server::service::Service;
use crate::web::failure::Failure;

/// The service, and the settings that only the HTTP API has.
pub(in crate::server) struct Api {
    pub(in crate::server) service: Arc<Service>,
    /// Whether `GET /set` may write.
    pub(in crate::server) browser_writes: bool,
    pub(in crate::server) level: LevelSwitch,
    /// The address of the process that started this server and can inject faults.
    pub(in crate::server) supervisor: Option<SocketAddr>,
    /// The faults that clients inject, for those who watch.
    pub(in crate::server) news: broadcast::Sender<Event>,
}

pub(super) type Shared = State<Arc<Api>>;

impl Api {
    /// Reads a body of at most `limit` bytes.
    pub(super) async fn body(&self, body: Body, limit: u64, head: &Head) -> Result<Held, Failure> {
        self.service.requests.read_by(body, limit, head.deadline).await
    }
}

impl FromRequestParts<Arc<Api>> for Head {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, api: &Arc<Api>) -> Result<Head, Failure> {
        Head::read(
            parts.method.clone(),
            parts.uri.clone(),
            &parts.headers,
            api.service.settings.request_timeout,
        )
    }
}
