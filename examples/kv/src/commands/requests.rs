//! The requests of the client commands.
//!
//! Several servers can be named, of which some may be down, frozen or cut off. A read goes to one after the
//! other, [a moment apart](search). A change goes to one that has just responded, and isn't repeated if its
//! outcome is unknown.

mod default;
mod search;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use axum::body::{Body, to_bytes};
use axum::http::response::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method, Response, StatusCode, Uri};
use bytes::Bytes;
use hyper::body::Incoming;
use raft_kv_client::client::{Ask, Client, Trouble, bearer};
use serde_json::Value;
use tokio::time::timeout;

use crate::access::Tokens;
use crate::options::Urls;
use crate::{Exit, cluster, options};
use search::{MOMENT, search};

pub(crate) use raft_kv_client::run;

/// The path for the health of a node alone. A full store is a matter of the whole cluster, and must not hold
/// up a script that waits for a node.
pub(crate) const OWN_HEALTH: &str = "/health?exclude=NOSPACE";
/// The header with the id of the node that responds. A proxy has none.
const NODE: &str = "x-raft-node";
/// The header with the outcome of a failed change.
const OUTCOME: &str = "x-raft-outcome";

/// Timeout for a server to say whether it works.
const SOON: Duration = Duration::from_secs(5);

/// The largest accepted response: the largest value, or a list of keys.
const MAX_RESPONSE: usize = 16 << 20;

/// How this process reaches servers.
struct Access {
    client: Client,
    /// Whether secrets may leave this machine without encryption.
    plain_token: bool,
    /// The server that served the last request, and when.
    last: Mutex<Option<(String, Instant)>>,
}

impl Access {
    /// Notes the server that served a request, or that the last one no longer does.
    fn prefer(&self, host: Option<String>) {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = host.map(|host| (host, Instant::now()));
    }

    /// Returns the server that has just served a request. It needn't be asked whether it works.
    fn preferred(&self) -> Option<String> {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        last.as_ref().filter(|(_, since)| since.elapsed() < MOMENT).map(|(host, _)| host.clone())
    }
}

/// Set once, before the first request.
static ACCESS: OnceLock<Access> = OnceLock::new();

/// Prepares for requests with these options.
///
/// # Errors
/// Returns an error if a file can't be used.
pub(crate) fn set_access(options: &options::Access) -> Result<(), Exit> {
    let token = |path: &PathBuf| {
        let token = bearer(&Tokens::load_own(path).map_err(Exit::Usage)?);
        token.ok_or_else(|| Exit::usage(format!("{}: it isn't a token", path.display())))
    };
    let token = options.token_file.as_ref().map(token).transpose()?;
    let client = Client::new(options.ca.as_deref(), token).map_err(Exit::Usage)?;
    // Fails only if it was set before.
    let _ = ACCESS.set(Access { client, plain_token: options.plain_token, last: Mutex::default() });
    Ok(())
}

/// Returns the client that commands use.
///
/// # Errors
/// Returns an error before [`set_access`] was called.
pub(crate) fn client() -> Result<Client, Exit> {
    let access = ACCESS.get().ok_or_else(|| Exit::failed("the client isn't set up"))?;
    Ok(access.client.clone())
}

/// Returns the URL at which this command reaches a server.
pub(crate) fn url(addr: &str) -> String {
    format!("{}://{addr}", ACCESS.get().map_or("http", |access| access.client.scheme()))
}

/// Returns the servers that a command asks, in this order. See [`default`] for commands without `--url`.
///
/// # Errors
/// Returns an error if they or the token need HTTPS, and there is no authority to trust.
pub(crate) fn hosts(urls: &Urls) -> Result<Vec<String>, Exit> {
    let unencrypted = ACCESS.get().map(|access| &access.client).filter(|client| client.scheme() == "http");
    if urls.https && unencrypted.is_some() {
        return Err(Exit::usage(
            "https needs --ca FILE, the certificate of the authority that signed the servers'",
        ));
    }
    if unencrypted.is_some_and(Client::has_token) {
        urls.hosts.iter().try_for_each(|server| check_unencrypted("your token", server, "--ca"))?;
    }
    if !urls.hosts.is_empty() {
        return Ok(urls.hosts.clone());
    }
    Ok(default::servers(cluster::running().map(|cluster| cluster.nodes)))
}

/// Checks that a secret may go to a server, given as `HOST` or `HOST:PORT`, without encryption. The option
/// `ca` would encrypt it.
///
/// # Errors
/// Returns an error if the server may be on another machine, unless the user has allowed that.
pub(crate) fn check_unencrypted(secret: &str, server: &str, ca: &str) -> Result<(), Exit> {
    let is_local = server.parse::<Authority>().is_ok_and(|server| options::is_local(server.host()));
    if is_local || ACCESS.get().is_some_and(|access| access.plain_token) {
        return Ok(());
    }
    Err(Exit::usage(format!(
        "{secret} would reach {server} without encryption: add {ca} FILE, or --plain-token if you trust the \
         network"
    )))
}

impl Access {
    /// Asks one server after the other until one can answer. That is safe because nothing changes.
    async fn read(&self, ask: &Ask, hosts: &[String]) -> Result<Response<Incoming>, Exit> {
        // These describe the server that is asked, so another one has no better answer.
        let is_about_server = [OWN_HEALTH, "/ready"].contains(&&*ask.target);
        let settles = |response: &Response<Incoming>| is_about_server || !is_temporary(response.status());
        let found = search(hosts, MOMENT, |host| self.client.begin(host, ask), settles).await;
        let (host, response) = found.map_err(|failures| unavailable(&failures))?;
        self.prefer(settles(&response).then_some(host));
        Ok(response)
    }

    /// Sends a request that changes something to a server that works, and only there. Asks another one only
    /// if nothing was done, and nothing will be.
    async fn write(&self, ask: &Ask, mut hosts: Vec<String>) -> Result<Response<Incoming>, Exit> {
        let (start, mut refusal) = (Instant::now(), None);
        loop {
            let host = match self.preferred().filter(|host| hosts.contains(host)) {
                Some(host) => host,
                None => match self.find(ask, &hosts).await {
                    Ok(host) => host,
                    // The server that refused tells more than those that can't be reached.
                    Err(exit) => return refusal.unwrap_or(Err(exit)),
                },
            };
            hosts.retain(|other| *other != host);
            let answer = self.client.begin(&host, ask).await;
            let is_served = answer.as_ref().is_ok_and(|response| !is_temporary(response.status()));
            self.prefer(is_served.then(|| host.clone()));
            let nothing_done = match answer {
                Ok(response) if did_nothing(&response) => Ok(response),
                Ok(response) => return Ok(response),
                Err(why @ Trouble::Unsent(_)) => Err(unavailable(&[(host, why)])),
                Err(trouble) => {
                    let why = trouble.why();
                    return Err(Exit::Unknown(format!(
                        "{host} {why}. The request was sent: it may have taken effect, or still may"
                    )));
                }
            };
            if hosts.is_empty() || start.elapsed() >= ask.timeout {
                return nothing_done;
            }
            refusal = Some(nothing_done);
        }
    }

    /// Returns a server that responds, if possible a healthy one.
    async fn find(&self, ask: &Ask, hosts: &[String]) -> Result<String, Exit> {
        let is_fault = ask.target == "/faults";
        // The page of `raft-kv cluster` answers `/faults` itself.
        let target = if is_fault { "/faults" } else { OWN_HEALTH };
        let question = Ask { timeout: ask.timeout.min(SOON), ..Ask::get(target) };
        let respond = |host: &str| {
            let response = self.client.begin(host, &question);
            async move {
                let (head, body) = response.await?.into_parts();
                // Reads all of it, so that the connection can be used again.
                let _ = to_bytes(Body::new(body), MAX_RESPONSE).await;
                Ok(head)
            }
        };
        // A node that gets the order to stop itself can't respond.
        let order: Value = serde_json::from_slice(&ask.body).unwrap_or_default();
        let stops = number(&order, "node").filter(|_| is_fault).map(|id| id.to_string());
        let settles = |head: &Parts| {
            let node = head.headers.get(NODE).and_then(|node| node.to_str().ok());
            head.status.is_success() && (stops.is_none() || node != stops.as_deref())
        };
        let found = search(hosts, MOMENT, respond, settles).await;
        found.map(|(host, _)| host).map_err(|failures| unavailable(&failures))
    }
}

/// Returns whether another server may be able to answer. 502 comes from a proxy whose node is down.
fn is_temporary(status: StatusCode) -> bool {
    matches!(status, StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT)
}

/// Returns whether a node says that a change has no effect and never will, but that another node may be able
/// to carry it out. If a proxy answers for a node, the outcome is unknown.
fn did_nothing<B>(response: &Response<B>) -> bool {
    // A node with too many clients doesn't say its id, but sends the outcome.
    let headers = response.headers();
    let is_known =
        headers.contains_key(NODE) || headers.get(OUTCOME).is_some_and(|outcome| outcome == "none");
    response.status() == StatusCode::SERVICE_UNAVAILABLE && is_known
}

/// Returns the error for a request that no server has seen, or that changes nothing.
fn unavailable(failures: &[(String, Trouble)]) -> Exit {
    let mut reasons: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (host, trouble) in failures {
        reasons.entry(trouble.why()).or_default().push(host);
    }
    let reasons: Vec<String> =
        reasons.iter().map(|(why, hosts)| format!("{} {why}", hosts.join(", "))).collect();
    let advice = match failures {
        [(host, Trouble::Unsent(_))] if host == default::USUAL => {
            "Start a cluster with `raft-kv cluster`, or choose a running node with --url"
        }
        [(_, Trouble::Broken(_)), ..] => "Is this the HTTP address of a node, and does it need --ca?",
        _ => "Choose a running node with --url",
    };
    Exit::Unavailable(format!("{}. {advice}", reasons.join("; ")))
}

/// Sends a request to a server that can serve it. Returns the response as soon as it begins.
///
/// # Errors
/// Returns an error if the path is too long, if no server responds, or if it is unknown whether a change
/// takes effect.
pub(crate) async fn send(
    urls: &Urls,
    method: Method,
    path: &str,
    body: Bytes,
    limit: Duration,
) -> Result<Response<Incoming>, Exit> {
    let access = ACCESS.get().ok_or_else(|| Exit::failed("the client isn't set up"))?;
    let mut hosts = hosts(urls)?;
    if path.parse::<Uri>().is_err() {
        return Err(Exit::usage("the key or the expected value is too long for a request (limit 64 KiB)"));
    }
    let ask = Ask { method, body, timeout: limit, ..Ask::get(path) };
    if urls.hosts.is_empty() && path == "/faults" {
        // Works whichever nodes are down.
        let cluster = cluster::running().filter(|cluster| cluster.nodes == hosts);
        hosts.splice(0..0, cluster.and_then(|cluster| cluster.page));
    }
    if let Some(last) = access.preferred()
        && let Some(place) = hosts.iter().position(|host| *host == last)
    {
        hosts.swap(0, place);
    }
    if ask.method == Method::GET { access.read(&ask, &hosts).await } else { access.write(&ask, hosts).await }
}

/// Asks one server for its own state. Returns the status code and the JSON body of the response.
///
/// # Errors
/// Returns an error if there is no response in time, or if it isn't JSON.
pub(crate) async fn fetch(host: &str, path: &str, limit: Duration) -> Result<(StatusCode, Value), Exit> {
    let urls = Urls { hosts: vec![host.to_owned()], https: false };
    let (head, bytes) = exchange(&urls, Method::GET, path, Bytes::new(), limit).await?;
    let value = serde_json::from_slice(&bytes)
        .map_err(|_| Exit::failed(format!("{host} sent a response that isn't JSON ({})", head.status)))?;
    Ok((head.status, value))
}

/// Sends a request and returns the complete response.
///
/// # Errors
/// Returns an error if no server responds in time.
pub(crate) async fn exchange(
    urls: &Urls,
    method: Method,
    path: &str,
    body: Bytes,
    limit: Duration,
) -> Result<(Parts, Bytes), Exit> {
    let is_read = method == Method::GET;
    let (head, body) = send(urls, method, path, body, limit).await?.into_parts();
    let bytes = timeout(limit, to_bytes(Body::new(body), MAX_RESPONSE)).await;
    match bytes {
        Ok(Ok(bytes)) => Ok((head, bytes)),
        _ if is_read => Err(Exit::Unavailable("the response is incomplete. Try again".to_owned())),
        _ => {
            Err(Exit::Unknown("the response is incomplete, so the request may have taken effect".to_owned()))
        }
    }
}

/// Sends a request and returns the headers and the body of the response.
///
/// # Errors
/// Returns an error if no server responds in time, or if it refuses the request.
pub(crate) async fn answer(
    urls: &Urls,
    method: Method,
    path: &str,
    body: Bytes,
    limit: Duration,
) -> Result<(HeaderMap, Bytes), Exit> {
    let is_read = method == Method::GET;
    let (head, body) = exchange(urls, method, path, body, limit).await?;
    if head.status.is_success() {
        return Ok((head.headers, body));
    }
    Err(match refused(head.status, &body) {
        // A read has no effect that could be unknown.
        Exit::Unknown(why) if is_read => Exit::Unavailable(why),
        exit => exit,
    })
}

/// Like [`answer`], but returns only the body, as JSON.
///
/// # Errors
/// Returns the errors of [`answer`], and one if the response isn't JSON.
pub(crate) async fn ask_json(
    urls: &Urls,
    method: Method,
    path: &str,
    body: Option<&Value>,
    limit: Duration,
) -> Result<Value, Exit> {
    let body = body.map(|body| Bytes::from(body.to_string())).unwrap_or_default();
    let (_, answer) = answer(urls, method, path, body, limit).await?;
    serde_json::from_slice(&answer).map_err(|_| Exit::failed("the server sent a response that isn't JSON"))
}

/// Returns the error for an unsuccessful response.
pub(crate) fn refused(status: StatusCode, body: &[u8]) -> Exit {
    let body: Option<Value> = serde_json::from_slice(body).ok();
    let reason = body.as_ref().and_then(|body| text(body, "error"));
    let has_token = ACCESS.get().is_some_and(|access| access.client.has_token());
    match (status, reason.map(str::to_owned)) {
        (StatusCode::PRECONDITION_FAILED, _) => {
            Exit::No("nothing was changed: the key doesn't have the expected state".to_owned())
        }
        (StatusCode::UNAUTHORIZED, _) if has_token => Exit::Failed(
            "this server needs a token, and doesn't know yours (--token-file or RAFT_KV_TOKEN_FILE)"
                .to_owned(),
        ),
        (StatusCode::UNAUTHORIZED, _) => Exit::Failed(
            "this server needs a token: name its file with --token-file or RAFT_KV_TOKEN_FILE".to_owned(),
        ),
        (_, None) => {
            let why =
                format!("the answer is {status}, and comes from a proxy or another program, not from a node");
            // A proxy can lose the node's answer.
            if status.is_server_error() { Exit::Unknown(why) } else { Exit::Failed(why) }
        }
        (StatusCode::NOT_FOUND, Some(reason)) => Exit::No(reason),
        (StatusCode::SERVICE_UNAVAILABLE | StatusCode::INSUFFICIENT_STORAGE, Some(reason)) => {
            Exit::Unavailable(format!("{reason}. Try again, or look for the cause with `raft-kv status`"))
        }
        (StatusCode::GATEWAY_TIMEOUT, Some(reason)) => Exit::Unknown(reason),
        (_, Some(reason)) => Exit::Failed(reason),
    }
}

/// Returns a field that is a text.
pub(crate) fn text<'a>(value: &'a Value, name: &str) -> Option<&'a str> {
    value.get(name)?.as_str()
}

/// Returns a field that is a number.
pub(crate) fn number(value: &Value, name: &str) -> Option<u64> {
    value.get(name)?.as_u64()
}
