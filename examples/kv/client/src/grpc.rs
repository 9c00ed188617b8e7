//! A gRPC client for etcd's protocol. It never retries.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use hyper::{HeaderMap, Request};
use percent_encoding::percent_decode_str;
use prost::Message;
use raft_etcd::{Code, Error};
use tokio::time::timeout;

use crate::client::Client;
use crate::connect::Stream;
use crate::exit::Exit;

/// The length of a message's prefix: a flag for compression, and the length.
const PREFIX: usize = 5;
/// The window of HTTP/2, in bytes.
const WINDOW: u32 = 8 << 20;
/// The largest accepted response, in bytes.
const MAX_RESPONSE: usize = 64 << 20;
/// The words with which etcd refuses to send a large response.
const TOO_LARGE: &str = "trying to send message larger";

/// The status of a failed call.
#[derive(Debug, PartialEq, Eq)]
pub struct Status {
    /// The code, unless the connection or the stream broke.
    code: Option<Code>,
    text: String,
}

impl Status {
    /// Creates the status of a broken connection or stream.
    pub fn broken(error: impl Display) -> Status {
        Status { code: None, text: error.to_string() }
    }

    /// Returns whether the server has sent this code.
    pub fn is(&self, code: Code) -> bool {
        self.code == Some(code)
    }

    /// Returns whether an election or a restart explains the failure.
    pub fn is_transient(&self) -> bool {
        matches!(self.code, None | Some(Code::Unavailable))
    }

    /// Returns the server's code, or [`Code::Unknown`].
    pub fn code(&self) -> Code {
        self.code.unwrap_or(Code::Unknown)
    }

    /// Returns the text.
    pub fn message(&self) -> &str {
        &self.text
    }
}

impl Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.code(), self.message())
    }
}

/// The reason why a call failed, as far as it matters for a retry.
#[derive(Debug)]
pub enum Failure {
    /// No member can serve the call now.
    Unavailable(String),
    /// The response is too large.
    TooLarge,
    /// etcd refuses the call with this message.
    Refused(String),
}

impl Failure {
    /// Returns whether etcd has responded with this error.
    pub fn is(&self, error: &Error) -> bool {
        matches!(self, Failure::Refused(text) if *text == error.text)
    }

    /// Creates a [`Failure::Unavailable`].
    pub fn broken(error: impl Display) -> Failure {
        Failure::Unavailable(error.to_string())
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Failure {
        // A new connection also gets a new token.
        let is_temporary = status.is_transient() || status.is(Code::Unauthenticated);
        match status.text {
            text if text.contains(TOO_LARGE) => Failure::TooLarge,
            text if is_temporary || text == Error::TOO_MANY_REQUESTS.text => Failure::Unavailable(text),
            text => Failure::Refused(text),
        }
    }
}

impl From<Failure> for Exit {
    fn from(failure: Failure) -> Exit {
        let is_denied = [Error::USER_EMPTY, Error::PERMISSION_DENIED].iter().any(|error| failure.is(error));
        match failure {
            Failure::Unavailable(why) => Exit::Unavailable(format!("etcd isn't available: {why}")),
            Failure::TooLarge => {
                Exit::failed(format!("a response of etcd is too large (limit {MAX_RESPONSE} bytes)"))
            }
            Failure::Refused(why) if is_denied => {
                Exit::failed(format!("{why}; name a user who may access all keys with --etcd-user"))
            }
            Failure::Refused(why) => Exit::Failed(why),
        }
    }
}

/// A connection to a server. Clones share it.
#[derive(Clone)]
pub struct Link {
    url: String,
    requests: SendRequest<Bytes>,
    /// The token to send with each call.
    pub token: Option<String>,
}

impl Link {
    /// Starts HTTP/2 on a stream to the server with this URL, which ends with a slash.
    pub async fn open(stream: Box<dyn Stream>, url: String) -> Result<Link, Failure> {
        Ok(Link::with_windows(stream, url, WINDOW, WINDOW).await?)
    }

    /// Like [`open`](Link::open). The server may send this many unread bytes on `each` stream, and on `all`.
    pub async fn with_windows(io: Box<dyn Stream>, url: String, each: u32, all: u32) -> Result<Link, Status> {
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(each).initial_connection_window_size(all);
        let (requests, connection) = builder.handshake(io).await.map_err(Status::broken)?;
        tokio::spawn(connection);
        Ok(Link { url, requests, token: None })
    }

    /// Connects to a server with the encryption and the token of an HTTP client.
    pub async fn like(http: &Client, server: SocketAddr) -> Result<Link, Failure> {
        let url = format!("{}://{server}/", http.scheme());
        let stream = http.connector.clone().connect(url.parse().map_err(Failure::broken)?).await;
        let link = Link::open(Box::new(stream.map_err(Failure::broken)?.into_inner()), url).await?;
        let token = http.token.as_ref().and_then(|token| token.to_str().ok()).map(str::to_owned);
        Ok(Link { token, ..link })
    }

    /// Returns the number of calls that the server allows at once.
    pub fn max_streams(&self) -> usize {
        self.requests.current_max_send_streams()
    }

    /// Opens a call, such as `Watch/Watch`. Those of other packages than `etcdserverpb` are named by their
    /// path. Fails if the connection has closed.
    pub fn start(
        &self,
        method: &str,
        headers: &[(&str, &str)],
    ) -> Result<(SendStream<Bytes>, Responses), Status> {
        let (package, method) = method.strip_prefix('/').map_or(("etcdserverpb.", method), |path| ("", path));
        let mut request = Request::post(format!("{}{package}{method}", self.url));
        let (own, token) =
            ([("content-type", "application/grpc"), ("te", "trailers")], self.token.as_deref());
        for (name, value) in own.iter().chain(headers).chain(&Some("token").zip(token)) {
            request = request.header(*name, *value);
        }
        let request = request.body(()).map_err(Status::broken)?;
        let (head, requests) = self.requests.clone().send_request(request, false).map_err(Status::broken)?;
        Ok((requests, Responses { head, body: None, received: BytesMut::new() }))
    }

    /// Begins a call, and sends all of its messages, each with its prefix.
    pub async fn begin(self, method: &str, messages: Bytes) -> Result<Responses, Failure> {
        let (mut requests, mut responses) = self.start(method, &[])?;
        // If the server has refused the call already, the response says why.
        let _ = requests.send_data(messages, true);
        responses.head().await?;
        Ok(responses)
    }

    /// Sends a message with its prefix. Returns the only response without one.
    pub async fn exchange(self, method: &str, message: Bytes) -> Result<Bytes, Failure> {
        let mut responses = self.begin(method, message).await?;
        match responses.next().await? {
            Some(response) if responses.next().await?.is_none() => Ok(response),
            _ => Err(Failure::broken("the response isn't one message")),
        }
    }
}

/// The responses to a call.
pub struct Responses {
    head: ResponseFuture,
    body: Option<RecvStream>,
    received: BytesMut,
}

impl Responses {
    /// Waits until the server has accepted or refused the call.
    pub async fn head(&mut self) -> Result<(), Status> {
        if self.body.is_none() {
            let (head, body) = (&mut self.head).await.map_err(Status::broken)?.into_parts();
            self.body = Some(body);
            if head.headers.contains_key("grpc-status") || !head.status.is_success() {
                check(&head.headers)?;
            }
        }
        Ok(())
    }

    /// Waits for more bytes. Returns false if the call has ended successfully.
    pub async fn receive(&mut self) -> Result<bool, Status> {
        self.head().await?;
        let Some(body) = &mut self.body else { return Ok(false) };
        let Some(data) = body.data().await.transpose().map_err(Status::broken)? else {
            return check(&body.trailers().await.map_err(Status::broken)?.unwrap_or_default())
                .map(|()| false);
        };
        self.received.extend_from_slice(&data);
        body.flow_control().release_capacity(data.len()).map(|()| true).map_err(Status::broken)
    }

    /// Returns the next message without its prefix, or `None` if the call has ended successfully. Fails if
    /// the message exceeds `limit` bytes.
    pub async fn message(&mut self, limit: usize) -> Result<Option<Bytes>, Status> {
        while self.received.len() <= limit {
            if let Some(message) = take_message(&mut self.received) {
                return Ok(Some(message));
            }
            if !self.receive().await? {
                let is_whole = self.received.is_empty();
                return if is_whole { Ok(None) } else { Err(Status::broken("the response isn't a message")) };
            }
        }
        Err(Status::broken(format!("{TOO_LARGE} than {limit} bytes")))
    }

    /// Returns the next [`message`](Responses::message) of up to 64 MiB.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        Ok(self.message(MAX_RESPONSE).await?)
    }
}

/// Removes the first message if it is complete and not compressed.
fn take_message(received: &mut BytesMut) -> Option<Bytes> {
    let mut rest = received.strip_prefix(&[0])?;
    let length = rest.try_get_u32().ok()? as usize;
    (length <= rest.len()).then(|| received.split_to(PREFIX + length).freeze().slice(PREFIX..))
}

/// The connections of a client that makes one call at a time. Each lasts until a call on it fails.
pub struct Links {
    http: Client,
    open: BTreeMap<SocketAddr, Link>,
}

impl Links {
    /// Creates a client with the encryption and the token of an HTTP client.
    pub fn new(http: &Client) -> Links {
        Links { http: http.clone(), open: BTreeMap::new() }
    }

    /// Does a [`Link::exchange`] with a server. The time limit includes connecting.
    pub async fn exchange(
        &mut self,
        server: SocketAddr,
        method: &str,
        message: Bytes,
        limit: Duration,
    ) -> Result<Bytes, Failure> {
        let exchange = async {
            let link = match self.open.remove(&server) {
                Some(link) => link,
                None => Link::like(&self.http, server).await?,
            };
            let response = link.clone().exchange(method, message).await?;
            self.open.insert(server, link);
            Ok(response)
        };
        within(limit, exchange).await
    }
}

/// Checks the status at the end of a response.
fn check(trailers: &HeaderMap) -> Result<(), Status> {
    use Code::*;
    let field = |name| trailers.get(name).and_then(|value| value.to_str().ok());
    let code = field("grpc-status").and_then(|code| code.parse::<i32>().ok());
    let code = code.ok_or_else(|| Status::broken("the server doesn't speak gRPC"))?;
    let text = percent_decode_str(field("grpc-message").unwrap_or_default()).decode_utf8_lossy().into_owned();
    let common = [InvalidArgument, NotFound, PermissionDenied, ResourceExhausted, OutOfRange, Unavailable];
    let rare = [Cancelled, FailedPrecondition, Unimplemented, Internal, DataLoss, Unauthenticated];
    let known = common.into_iter().chain(rare).find(|known| *known as i32 == code);
    if code == 0 { Ok(()) } else { Err(Status { code: known.or(Some(Unknown)), text }) }
}

/// Decodes a response.
pub fn parse<A: Message + Default>(response: Bytes) -> Result<A, Failure> {
    A::decode(response).map_err(|error| Failure::Refused(format!("etcd's response is invalid: {error}")))
}

/// Returns the result of `work`, or [`Failure::Unavailable`] if it takes longer than `limit`.
pub async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let late = |_| Err(Failure::broken(format!("no response in {} s", limit.as_secs())));
    timeout(limit, work).await.unwrap_or_else(late)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_arrive_whole_however_the_stream_is_split() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..200 {
            let sent: Vec<Vec<u8>> = (0..5).map(|_| vec![random.u8(..3); random.usize(..20)]).collect();
            let stream: Vec<u8> = sent.iter().flat_map(raft_etcd::wire::reply).collect();
            let (mut received, mut taken) = (BytesMut::new(), Vec::new());
            for part in stream.chunks(random.usize(1..40)) {
                received.extend_from_slice(part);
                while let Some(message) = take_message(&mut received) {
                    taken.push(parse::<Vec<u8>>(message).unwrap());
                }
            }
            assert_eq!((taken, received.len()), (sent, 0));
        }
    }
}
