//! An HTTP client for servers of raft-kv.

use std::borrow::Cow;
use std::error::Error;
use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use clap::ValueEnum;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{HeaderMap, HeaderValue};
use hyper::{Method, Request, Response};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use crate::connect::{Connector, HttpClient, was_sent};

/// The largest accepted response, in bytes.
const LARGEST: usize = 64 << 20;

/// A request.
#[derive(Clone, Debug)]
pub struct Ask {
    /// The method.
    pub method: Method,
    /// The path and the query.
    pub target: String,
    /// The body.
    pub body: Bytes,
    /// The timeout for the server.
    pub timeout: Duration,
    /// The client's id, the serial number and an earlier index, if the write must be applied only once.
    pub session: Option<(String, u64, u64)>,
}

impl Ask {
    /// Creates a request without a body.
    pub fn get(target: impl Into<String>) -> Ask {
        let timeout = Duration::from_secs(20);
        Ask { method: Method::GET, target: target.into(), body: Bytes::new(), timeout, session: None }
    }

    /// Creates a request that writes a value.
    pub fn put(key: &str, value: &str) -> Ask {
        let body = Bytes::copy_from_slice(value.as_bytes());
        Ask { method: Method::PUT, body, ..Ask::get(format!("/kv/{key}")) }
    }

    /// Sets the timeout for the server.
    pub fn within(self, millis: u64) -> Ask {
        Ask { timeout: Duration::from_millis(millis), ..self }
    }

    /// Lets the server recognise a repeated write by the client's id and this number. The index `since` was
    /// committed before the first attempt.
    pub fn session(self, client: impl Into<String>, serial: u64, since: u64) -> Ask {
        Ask { session: Some((client.into(), serial, since)), ..self }
    }

    /// Describes the request for the output.
    pub fn describe(&self) -> String {
        let body = match &*self.body {
            b"" => String::new(),
            body => format!(" = {}", String::from_utf8_lossy(body)),
        };
        let session = self.session.as_ref();
        let session = session.map(|(client, serial, _)| format!(" (client `{client}`, serial {serial})"));
        format!("{} {}{body}{}", self.method, self.target, session.unwrap_or_default())
    }
}

/// A server's response.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The status code.
    pub status: u16,
    headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

impl Answer {
    /// Returns a header that is a number.
    pub fn number(&self, header: &str) -> Option<u64> {
        self.headers.get(header)?.to_str().ok()?.parse().ok()
    }

    /// Returns the body as text.
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }

    /// Returns the body as JSON, or null if it isn't JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    fn said(&self, key: &str) -> String {
        self.json().get(key).and_then(Value::as_str).unwrap_or_default().to_string()
    }

    /// Returns the error message.
    pub fn error(&self) -> String {
        self.said("error")
    }

    /// Returns the outcome of a failed write: `none` or `unknown`.
    pub fn outcome(&self) -> String {
        self.said("outcome")
    }

    /// Describes the response for the output.
    pub fn describe(&self) -> String {
        let headers =
            [("x-raft-index", "index"), ("x-raft-term", "term"), ("x-raft-modified", "written at index")];
        let mut parts: Vec<String> = headers
            .iter()
            // Only a write has a position.
            .skip(usize::from(self.number("x-raft-term").is_none()))
            .filter_map(|(header, name)| Some(format!("{name} {}", self.number(header)?)))
            .collect();
        let (error, outcome) = (self.error(), self.outcome());
        if !error.is_empty() {
            parts.push(format!("\"{error}\""));
        } else if !self.body.is_empty() && self.body.len() < 64 {
            parts.push(format!("`{}`", self.text().escape_debug()));
        }
        if !outcome.is_empty() {
            parts.push(format!("outcome {outcome}"));
        }
        format!("HTTP {}{}{}", self.status, if parts.is_empty() { "" } else { ": " }, parts.join(", "))
    }
}

/// Why a server gave no response.
#[derive(Clone, Debug)]
pub enum Trouble {
    /// Nothing was sent.
    Unsent(String),
    /// The request may have arrived, but the connection broke.
    Broken(String),
    /// The request may have arrived, but there was no response in time.
    Silent(String),
}

impl Trouble {
    /// Returns the reason. The server is its subject.
    pub fn why(&self) -> &str {
        let (Trouble::Unsent(why) | Trouble::Broken(why) | Trouble::Silent(why)) = self;
        why
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the server {}", self.why())
    }
}

/// Returns the first cause of an error.
fn cause(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

/// An HTTP client. Clones share its connections.
#[derive(Clone)]
pub struct Client {
    pub(crate) connector: Connector,
    http: HttpClient,
    scheme: &'static str,
    pub(crate) token: Option<HeaderValue>,
    /// How much longer than the server's timeout it waits.
    grace: Duration,
}

impl Client {
    /// Creates a client. With the certificate of an authority, it uses HTTPS.
    ///
    /// # Errors
    /// Returns an error if the certificate can't be used.
    pub fn new(ca: Option<&Path>, token: Option<HeaderValue>) -> Result<Client, String> {
        let connector = Connector::new(ca)?;
        Ok(Client::with(connector.clone().client(), connector, ca.is_some(), token))
    }

    /// Creates a client for servers that are restarted in between: each request opens a connection.
    ///
    /// # Errors
    /// Returns an error if the certificate can't be used.
    pub fn for_restarts(ca: Option<&Path>, token: Option<HeaderValue>) -> Result<Client, String> {
        let connector = Connector::new(ca)?;
        Ok(Client::with(connector.clone().client_without_reuse(), connector, ca.is_some(), token))
    }

    fn with(http: HttpClient, connector: Connector, encrypts: bool, token: Option<HeaderValue>) -> Client {
        let scheme = if encrypts { "https" } else { "http" };
        Client { connector, http, scheme, token, grace: Duration::from_secs(1) }
    }

    /// Returns a client with the same rights for thousands of requests at once. They may wait this long for a
    /// connection, instead of two seconds.
    pub fn for_crowds(&self, limit: Duration) -> Client {
        let connector = self.connector.clone().within(limit);
        Client { http: connector.clone().client(), connector, ..self.clone() }
    }

    /// Sets how much longer than the server's timeout it waits. The default is a second.
    pub fn with_grace(self, grace: Duration) -> Client {
        Client { grace, ..self }
    }

    /// Returns `http` or `https`.
    pub fn scheme(&self) -> &'static str {
        self.scheme
    }

    /// Returns whether it sends a token.
    pub fn has_token(&self) -> bool {
        self.token.is_some()
    }

    /// Sends a request to a server, given as `HOST` or `HOST:PORT`. Returns the response once it begins.
    ///
    /// # Errors
    /// Returns the reason if there is no response.
    pub fn begin(
        &self,
        server: &str,
        ask: &Ask,
    ) -> impl Future<Output = Result<Response<Incoming>, Trouble>> + Send + use<> {
        // A server accepts no longer timeout. A request that may take longer has none on the server.
        let millis = ask.timeout.as_millis().min(60_000);
        let mut request = Request::builder()
            .method(ask.method.clone())
            .uri(format!("{}://{server}{}", self.scheme, ask.target))
            .header("content-type", "application/json")
            .header("x-raft-timeout-ms", millis.to_string());
        if let Some((client, serial, since)) = &ask.session {
            request =
                request.header("x-client-id", client).header("x-serial", *serial).header("x-since", *since);
        }
        if let Some(token) = &self.token {
            request = request.header("authorization", token.clone());
        }
        let response = request.body(Full::new(ask.body.clone())).map(|request| {
            (format!("{}:0", request.uri().host().unwrap_or_default()), self.http.request(request))
        });
        let limit = ask.timeout + self.grace;
        async move {
            let (host, response) = response.map_err(|error| Trouble::Unsent(error.to_string()))?;
            // A slow name lookup must not look like a request that may have arrived.
            let found = raft_host::resolve(&host).await;
            found.map_err(|error| Trouble::Unsent(format!("can't be reached: {error}")))?;
            match timeout(limit, response).await {
                Ok(Ok(response)) => Ok(response),
                Ok(Err(error)) if !was_sent(&error) => {
                    Err(Trouble::Unsent(format!("can't be reached: {}", cause(&error))))
                }
                Ok(Err(error)) => Err(Trouble::Broken(format!("gave no HTTP response: {}", cause(&error)))),
                Err(_) => Err(Trouble::Silent(format!("didn't respond in {} s", limit.as_secs_f64()))),
            }
        }
    }

    /// Sends a request to a server, and waits for the complete response.
    ///
    /// # Errors
    /// Returns the reason if the response is missing or incomplete.
    pub async fn send(&self, server: impl fmt::Display, ask: &Ask) -> Result<Answer, Trouble> {
        self.complete(server.to_string(), ask).await
    }

    async fn complete(&self, server: String, ask: &Ask) -> Result<Answer, Trouble> {
        let (head, body) = self.begin(&server, ask).await?.into_parts();
        let body = timeout(ask.timeout + self.grace, Limited::new(body, LARGEST).collect()).await;
        let incomplete = || Trouble::Broken("sent an incomplete response".to_owned());
        let body = body.ok().and_then(Result::ok).ok_or_else(incomplete)?.to_bytes();
        Ok(Answer { status: head.status.as_u16(), headers: head.headers, body })
    }

    /// Sends a request of an operator to one of these servers after the other, until it is carried out. It
    /// may have to wait for an election or for another change.
    ///
    /// # Errors
    /// Returns the last reason if it isn't carried out in time.
    pub async fn insist(
        &self,
        servers: impl Fn() -> Vec<SocketAddr>,
        method: Method,
        target: &str,
        body: &str,
        patience: Duration,
    ) -> Result<Answer, String> {
        let body = Bytes::copy_from_slice(body.as_bytes());
        let ask = Ask { method, body, ..Ask::get(target) }.within(5_000);
        let until = Instant::now() + patience;
        let mut last = "no server runs".to_owned();
        while Instant::now() < until {
            for server in servers() {
                match self.send(server, &ask).await {
                    Ok(answer) if answer.status == 200 || answer.error().contains("already") => {
                        return Ok(answer);
                    }
                    Ok(answer) if answer.error().is_empty() => last = answer.describe(),
                    Ok(answer) => last = answer.error(),
                    Err(why) => last = why.to_string(),
                }
            }
            sleep(Duration::from_millis(100)).await;
        }
        Err(last)
    }
}

/// Returns the value of the header `authorization` for this token, or `None` if it isn't one.
pub fn bearer(token: &str) -> Option<HeaderValue> {
    let mut value: HeaderValue = format!("Bearer {token}").parse().ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ReadConsistency {
    /// Sees every write that was acknowledged before. The leader confirms its leadership with a majority.
    Linearizable,
    /// Like `linearizable`, but the leader relies on its lease instead. Needs clocks that run at nearly the
    /// same speed.
    Lease,
    /// Returns the node's local data, which may be out of date.
    Stale,
}

impl ReadConsistency {
    /// Returns the value of the parameter `consistency`.
    pub fn name(self) -> &'static str {
        match self {
            ReadConsistency::Linearizable => "linearizable",
            ReadConsistency::Lease => "lease",
            ReadConsistency::Stale => "stale",
        }
    }
}
