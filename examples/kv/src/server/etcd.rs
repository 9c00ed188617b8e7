//! etcd's protocol, version 3, as a translation to the [service](super::service).
//!
//! * [`api`]: the caller's rights, the headers of responses, and etcd's errors
//! * [`calls`]: starts any call
//! * [`unary`]: the calls with one response
//! * [`timeout`]: the client's deadline
//! * [`streams`]: watches and renewals of leases
//! * [`range_stream`]: a range in parts
//! * [`locks`], [`queue`]: locks and elections
//! * [`health`]: gRPC's health service
//! * [`members`]: the list of members, and changes to it
//! * [`cluster`]: status, alarms and backups
//! * [`probes`]: health checks and metrics
//! * [`outlet`]: encodes responses, and sends them in parts
//! * [`gateway`]: the same calls as JSON

mod api;
mod calls;
mod cluster;
mod gateway;
mod health;
mod locks;
mod members;
mod outlet;
mod probes;
mod queue;
mod range_stream;
mod streams;
mod timeout;
mod unary;

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderValue, Request, StatusCode, Version, header};
use axum::response::{IntoResponse, Response};
use raft_etcd::wire::{Form, Replies, Requests};
use raft_etcd::{Code, Error};
use rustls::pki_types::CertificateDer;
use tokio_rustls::TlsAcceptor;

use crate::access::Certificate;
use crate::web::connections::Protocol;
use crate::web::failure::Failure;
pub(super) use api::Api;
use api::Caller;

fn is_grpc(request: &Request<Body>) -> bool {
    let kind = request.headers().get(header::CONTENT_TYPE);
    // Web pages can't speak HTTP/2 without encryption, and so can't use a name that leads here.
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
        && request.version() == Version::HTTP_2
}

fn grpc(replies: Replies) -> Response {
    let mut response = Response::new(Body::new(replies));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

impl Protocol for Api {
    type Client = Option<Arc<Certificate>>;
    const HTTP2: bool = true;

    fn tls(&self) -> Option<TlsAcceptor> {
        self.service.settings.credentials.borrow().etcd_tls.clone()
    }

    fn identify(&self, chain: &[CertificateDer<'static>]) -> (Self::Client, Result<(), String>) {
        let Some(cert) = Certificate::new(chain).map(Arc::new) else { return (None, Ok(())) };
        (Some(cert.clone()), self.service.settings.credentials.borrow().check(&cert))
    }

    fn explain(error: &std::io::Error) -> String {
        raft_host::files::explain_tls_error(error)
    }

    fn is_vital(&self, request: &Request<Body>) -> bool {
        let path = request.uri().path();
        probes::Probe::of(path).is_some()
            || matches!(path, "/version" | "/v3/maintenance/status" | "/etcdserverpb.Maintenance/Status")
            || calls::method(path) == Some("Health/Check")
    }

    fn waits_long(&self, request: &Request<Body>) -> bool {
        gateway::find(request.uri().path()).is_some_and(|(_, method)| calls::is_wait(method))
    }

    fn reject(why: &'static str) -> Response {
        Failure::bad_request(why).into_response()
    }

    fn refuse(&self, request: &Request<Body>) -> Response {
        let error = Error::new(Code::Unavailable, "the server has too many clients; try again later");
        if is_grpc(request) { grpc(Replies::failed(error)) } else { gateway::refuse(&error) }
    }

    async fn answer(self: Arc<Api>, client: &Self::Client, request: Request<Body>) -> Response {
        let (is_grpc, (head, body)) = (is_grpc(&request), request.into_parts());
        let caller = Caller::new(&self.service, client.clone(), &head.headers);
        let method = calls::method(head.uri.path());
        if is_grpc {
            let memory = calls::budget(&self.service, head.uri.path()).memory.clone();
            let requests = Requests::new(body, self.service.request_limit(), memory);
            let method = method.unwrap_or(head.uri.path());
            let started = calls::start(&self, method, caller, requests, Form::Grpc).await;
            grpc(started.unwrap_or_else(Replies::failed))
        } else if method.is_some() {
            StatusCode::UNSUPPORTED_MEDIA_TYPE.into_response()
        } else {
            Box::pin(gateway::answer(&self, caller, &head, body)).await
        }
    }
}
