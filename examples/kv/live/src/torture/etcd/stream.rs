//! A stream with one watch, by gRPC or in its JSON form.

use std::net::SocketAddr;

use raft_etcd::messages::{
    RequestUnion, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use raft_etcd::wire;
use raft_kv_client::client::Client;
use raft_kv_client::grpc::{Failure, Link, Responses, parse, within};
use raft_kv_client::json_lines::JsonLines;

use super::calls::{Answer, GRPC_TIMEOUT, ask, read, read_first};

/// The responses of a watch.
pub(in crate::torture) enum Stream {
    Grpc(Responses),
    Json {
        lines: JsonLines,
        /// The HTTP status, until the first response is read.
        status: Option<u16>,
    },
}

impl Stream {
    /// Creates a watch and asks for its progress. Returns `None` if the server doesn't respond.
    pub(super) async fn open(
        http: &Client,
        server: SocketAddr,
        create: WatchCreateRequest,
        by_grpc: bool,
    ) -> Result<Option<Stream>, String> {
        let requests =
            [RequestUnion::CreateRequest(create), RequestUnion::ProgressRequest(WatchProgressRequest {})]
                .map(|request| WatchRequest { request_union: Some(request) });
        if by_grpc {
            let requests = requests.map(|request| wire::reply(&request)).concat().into();
            let begin = async { Link::like(http, server).await?.begin("Watch/Watch", requests).await };
            return within(GRPC_TIMEOUT, begin).await.map(|it| Some(Stream::Grpc(it))).or_else(ended);
        }
        let response = http.begin(&server.to_string(), &ask("watch", &requests)?).await.ok();
        Ok(response.map(|response| Stream::Json {
            status: Some(response.status().as_u16()),
            lines: JsonLines::new(response.into_body()),
        }))
    }

    /// Returns the next response, or `None` if the stream broke or the server is unavailable.
    ///
    /// # Errors
    /// Returns a response that no server should give.
    pub(super) async fn next(&mut self) -> Result<Option<WatchResponse>, String> {
        let (lines, status) = match self {
            Stream::Grpc(responses) => {
                return responses.next().await.and_then(|next| next.map(parse).transpose()).or_else(ended);
            }
            Stream::Json { lines, status } => (lines, status),
        };
        // The body of a refusal may lack the end of its line, so only the status is certain.
        if let Some(status) = status.filter(|status| ![200, 503].contains(status)) {
            return Err(format!("a watch was refused with HTTP {status}"));
        }
        let Some(line) = lines.next().await else { return Ok(None) };
        let line = line.map_err(|error| format!("a response isn't JSON: {error}"))?;
        let answer = match status.take() {
            Some(status) => read_first("watch", status, &line),
            None => read("watch", &line),
        };
        match answer.map_err(|why| format!("a watch got {line}: {why}"))? {
            Answer::Done(response) => Ok(Some(response)),
            Answer::Refused(error) => Err(format!("a watch ended: {error}")),
            Answer::Unknown => Ok(None),
        }
    }
}

/// Accepts only an unavailable server as the reason for a failure.
fn ended<T>(failure: Failure) -> Result<Option<T>, String> {
    match failure {
        Failure::Unavailable(_) => Ok(None),
        failure => Err(format!("a watch ended: {failure:?}")),
    }
}
