//! A stream with one watch, in its JSON form.

use std::net::SocketAddr;

use raft_etcd::messages::{
    RequestUnion, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use raft_kv_client::client::Client;
use raft_kv_client::json_lines::JsonLines;

use super::calls::{Answer, ask, read, read_first};

/// The responses of a watch.
pub(in crate::torture) struct Stream {
    lines: JsonLines,
    /// The HTTP status, until the first response is read.
    status: Option<u16>,
}

impl Stream {
    /// Creates a watch and asks for its progress. Returns `None` if the server doesn't respond.
    pub(super) async fn open(
        http: &Client,
        server: SocketAddr,
        create: WatchCreateRequest,
    ) -> Result<Option<Stream>, String> {
        let requests =
            [RequestUnion::CreateRequest(create), RequestUnion::ProgressRequest(WatchProgressRequest {})]
                .map(|request| WatchRequest { request_union: Some(request) });
        let response = http.begin(&server.to_string(), &ask("watch", &requests)?).await.ok();
        Ok(response.map(|response| Stream {
            status: Some(response.status().as_u16()),
            lines: JsonLines::new(response.into_body()),
        }))
    }

    /// Returns the next response, or `None` if the stream broke or the server is unavailable.
    ///
    /// # Errors
    /// Returns a response that no server should give.
    pub(super) async fn next(&mut self) -> Result<Option<WatchResponse>, String> {
        // The body of a refusal may lack the end of its line, so only the status is certain.
        if let Some(status) = self.status.filter(|status| ![200, 503].contains(status)) {
            return Err(format!("a watch was refused with HTTP {status}"));
        }
        let Some(line) = self.lines.next().await else { return Ok(None) };
        let line = line.map_err(|error| format!("a response isn't JSON: {error}"))?;
        let answer = match self.status.take() {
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
