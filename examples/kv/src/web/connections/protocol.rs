//! The interface between connections and the protocols that they carry.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Request;
use axum::response::Response;
use tokio_rustls::TlsAcceptor;

use crate::access::Certificate;

/// Responds to the requests that arrive at one listener.
pub(crate) trait Protocol: Send + Sync + 'static {
    /// Whether clients may use HTTP/2 besides HTTP/1.1.
    const HTTP2: bool;

    /// Returns the encryption for a new connection, if it is encrypted.
    fn tls(&self) -> Option<TlsAcceptor>;

    /// Checks that a valid certificate gives a right. If not, the reason is logged, and the connection stays,
    /// because the client may have a token.
    fn check(&self, _: &Certificate) -> Result<(), String> {
        Ok(())
    }

    /// Returns whether the request is served although clients hold all slots (probes, operators). Its
    /// response must end soon, because only a few slots are reserved.
    fn is_vital(&self, request: &Request<Body>) -> bool;

    /// Returns whether the response may take any time to begin. In HTTP/1.1, a client that has closed its
    /// side then counts as gone after a moment.
    fn waits_long(&self, _request: &Request<Body>) -> bool {
        false
    }

    /// Returns the response for a request that gets no slot.
    fn refuse(&self, request: &Request<Body>) -> Response;

    /// Responds to a request.
    ///
    /// All requests of a connection share one task, so this future and the response's body must not compute
    /// for long without yielding. Either is dropped if the client cancels the request.
    fn answer(
        self: Arc<Self>,
        client: &Client,
        request: Request<Body>,
    ) -> impl Future<Output = Response> + Send;
}

/// The client of a connection.
pub(crate) struct Client {
    /// The client's certificate, which the TLS handshake has verified.
    pub(crate) certified: Option<Arc<Certificate>>,
}
