//! Serves an axum router over HTTP/1.1.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use axum::response::{IntoResponse, Response};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use raft_kv_connections::Protocol;
use tokio_rustls::TlsAcceptor;

use crate::web::failure::Failure;
use crate::web::origin::FORWARDED;

/// The paths that operators and health checks use.
const VITAL: [&str; 9] = [
    "/limit",
    "/status",
    "/health",
    "/cluster/health",
    "/ready",
    "/metrics",
    "/members",
    "/transfer",
    "/log-level",
];

/// The [`Protocol`] of a router.
pub(crate) struct Routes {
    router: TowerToHyperService<Router>,
    tls: Box<dyn Fn() -> Option<TlsAcceptor> + Send + Sync>,
}

impl Routes {
    /// Creates the protocol. Each connection is encrypted if `tls` returns a certificate for it.
    pub(crate) fn new(
        router: Router,
        tls: impl Fn() -> Option<TlsAcceptor> + Send + Sync + 'static,
    ) -> Arc<Routes> {
        // Without this, axum builds the layers of a route again for each request.
        let router = router.with_state(());
        Arc::new(Routes { router: TowerToHyperService::new(router), tls: Box::new(tls) })
    }
}

impl Protocol for Routes {
    type Client = ();
    const HTTP2: bool = false;

    fn tls(&self) -> Option<TlsAcceptor> {
        (self.tls)()
    }

    fn is_vital(&self, request: &Request<Body>) -> bool {
        let path = request.uri().path();
        request.headers().contains_key(FORWARDED) || VITAL.contains(&path) || path.starts_with("/members/")
    }

    fn reject(why: &'static str) -> Response {
        Failure::bad_request(why).into_response()
    }

    fn refuse(&self, _: &Request<Body>) -> Response {
        Failure::too_many_clients().into_response()
    }

    async fn answer(self: Arc<Self>, (): &(), request: Request<Body>) -> Response {
        let Ok(response) = self.router.call(request).await;
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operators_health_checks_and_other_nodes_are_vital() {
        let routes = Routes::new(Router::new(), || None);
        let vital = |path: &str, header: &str| {
            routes.is_vital(&Request::builder().uri(path).header(header, "1").body(Body::empty()).unwrap())
        };
        assert!(vital("/status", "x") && vital("/members/2?force", "x") && vital("/kv/k", FORWARDED));
        assert!(!vital("/kv/status", "x") && !vital("/", "x"));
        // A few watchers would hold the reserved slots forever.
        assert!(!vital("/watch", "x") && !vital("/watch/node", "x"));
    }
}
