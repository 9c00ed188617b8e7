//! The interface between connections and the protocols that they carry.

use std::io;
use std::sync::Arc;

use axum_core::body::Body;
use axum_core::response::{IntoResponse, Response};
use hyper::http::{Request, StatusCode};
use rustls::pki_types::CertificateDer;
use tokio_rustls::TlsAcceptor;

/// Responds to the requests that arrive at one listener.
pub trait Protocol: Send + Sync + 'static {
    /// The identity of a connection's client. The default is anonymous.
    type Client: Default + Send + Sync;

    /// Whether clients may use HTTP/2 besides HTTP/1.1.
    const HTTP2: bool;

    /// Returns the encryption for a new connection, if it is encrypted.
    fn tls(&self) -> Option<TlsAcceptor> {
        None
    }

    /// Returns the client with these verified certificates, and checks that they give a permission. If not,
    /// the reason is logged, and the connection stays, because the client may have a token.
    fn identify(&self, _chain: &[CertificateDer<'static>]) -> (Self::Client, Result<(), String>) {
        (Self::Client::default(), Ok(()))
    }

    /// Describes why a handshake has refused a client's certificate.
    fn explain(error: &io::Error) -> String {
        error.to_string()
    }

    /// Returns the response for a request that breaks a rule of HTTP.
    fn reject(why: &'static str) -> Response {
        (StatusCode::BAD_REQUEST, why).into_response()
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
        client: &Self::Client,
        request: Request<Body>,
    ) -> impl Future<Output = Response> + Send;
}
