//! A client for etcd's calls that have one request and one response. It retries, so they must be repeatable.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, Request, Uri};
use bytes::{Buf, Bytes, BytesMut};
use h2::client::SendRequest;
use prost::Message;
use raft_etcd::messages::{AuthenticateRequest, AuthenticateResponse};
use raft_etcd::{Code, Error, wire};
use raft_host::files::{read_certificates, read_private_key, read_text};
use raft_kv_client::connect::Stream;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;

use crate::Exit;
use crate::options::EtcdOptions;
use crate::web::text::decode;

/// Timeout for connecting.
const CONNECT: Duration = Duration::from_secs(5);
/// Timeout for an attempt.
const ATTEMPT: Duration = Duration::from_secs(30);
/// Timeout for a call, with all attempts.
const PATIENCE: Duration = Duration::from_secs(60);
/// Pause before the next attempt.
const AGAIN: Duration = Duration::from_millis(200);
/// The window of HTTP/2, in bytes.
const WINDOW: u32 = 8 << 20;
/// The largest accepted response, in bytes.
const MAX_RESPONSE: usize = 64 << 20;

/// The reason why a call failed.
#[derive(Debug)]
pub(super) enum Failure {
    /// No member can serve the call now.
    Unavailable(String),
    /// The response is too large.
    TooLarge,
    /// etcd refuses the call with this message.
    Refused(String),
}

impl Failure {
    /// Returns whether etcd has responded with this error.
    pub(super) fn is(&self, error: &Error) -> bool {
        matches!(self, Failure::Refused(text) if *text == error.text)
    }

    fn broken(error: impl Display) -> Failure {
        Failure::Unavailable(error.to_string())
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

/// A connection to a member.
#[derive(Clone)]
struct Link {
    member: Uri,
    requests: SendRequest<Bytes>,
    token: Option<String>,
}

/// See the [module](self).
pub(super) struct Etcd {
    members: Vec<Uri>,
    tls: Option<TlsConnector>,
    user: Option<AuthenticateRequest>,
    /// The number of connections that have failed, which selects the member, and the present connection.
    link: Mutex<(usize, Option<Link>)>,
}

impl Etcd {
    /// Connects to the first member that responds.
    pub(super) async fn connect(options: &EtcdOptions) -> Result<Etcd, Exit> {
        let tls = tls(options).map_err(Exit::Usage)?;
        let members = options.etcd.iter().map(|url| member(url, tls.is_some())).collect::<Result<_, _>>()?;
        let mut user = None;
        if let (Some(name), Some(file)) = (&options.etcd_user, &options.etcd_password_file) {
            let password = read_text(file).map_err(Exit::Usage)?.trim_end_matches(['\r', '\n']).to_owned();
            user = Some(AuthenticateRequest { name: name.clone(), password });
        }
        let (etcd, mut reasons) = (Etcd { members, tls, user, link: Mutex::default() }, Vec::new());
        for member in &etcd.members {
            // A server of another protocol, or one that refuses the certificate, fails only at the first
            // call.
            match etcd.attempt("Maintenance/Status", &wire::reply(&()), CONNECT).await {
                Err(Failure::Unavailable(why)) => reasons.push(format!("{member}: {why}")),
                Err(failure) if failure.is(&Error::AUTH_FAILED) => return Err(failure.into()),
                _ => return Ok(etcd),
            }
        }
        let advice = "Check the URL, and whether etcd needs --etcd-ca, --etcd-cert and --etcd-key";
        Err(Failure::Unavailable(format!("{}. {advice}", reasons.join("; "))).into())
    }

    /// Makes a call, such as `KV/Range`.
    pub(super) async fn call<A: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> Result<A, Failure> {
        let (request, start) = (wire::reply(request), Instant::now());
        loop {
            match self.attempt(method, &request, ATTEMPT).await {
                Err(Failure::Unavailable(_)) if start.elapsed() < PATIENCE => sleep(AGAIN).await,
                response => return parse(response?),
            }
        }
    }

    async fn attempt(&self, method: &str, request: &Bytes, limit: Duration) -> Result<Bytes, Failure> {
        let mut shared = self.link.lock().await;
        let failed = shared.0;
        let link = match shared.1.clone() {
            Some(link) => Ok(link),
            None => within(CONNECT, self.open(&self.members[failed % self.members.len()])).await,
        };
        shared.1 = link.as_ref().ok().cloned();
        drop(shared);
        let response = async { within(limit, link?.exchange(method, request.clone())).await }.await;
        if let Err(Failure::Unavailable(_)) = response {
            let mut shared = self.link.lock().await;
            // Concurrent calls fail together.
            if shared.0 == failed {
                *shared = (failed + 1, None);
            }
        }
        response
    }

    async fn open(&self, member: &Uri) -> Result<Link, Failure> {
        let address = member.authority().map(ToString::to_string).unwrap_or_default();
        let stream = raft_host::connect(&address, CONNECT).await.map_err(Failure::broken)?;
        let stream: Box<dyn Stream> = match &self.tls {
            Some(tls) => {
                let host = member.host().unwrap_or_default().trim_matches(['[', ']']);
                let name = ServerName::try_from(host.to_owned()).map_err(Failure::broken)?;
                Box::new(tls.connect(name, stream).await.map_err(Failure::broken)?)
            }
            None => Box::new(stream),
        };
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(WINDOW).initial_connection_window_size(WINDOW);
        let (requests, connection) = builder.handshake(stream).await.map_err(Failure::broken)?;
        tokio::spawn(connection);
        let mut link = Link { member: member.clone(), requests, token: None };
        if let Some(user) = &self.user {
            match link.clone().exchange("Auth/Authenticate", wire::reply(user)).await {
                Err(failure) if failure.is(&Error::AUTH_NOT_ENABLED) => {}
                response => link.token = Some(parse::<AuthenticateResponse>(response?)?.token),
            }
        }
        Ok(link)
    }
}

impl Link {
    /// Sends a message with its prefix. Returns the response without one.
    async fn exchange(self, method: &str, message: Bytes) -> Result<Bytes, Failure> {
        let mut request = Request::post(format!("{}etcdserverpb.{method}", self.member))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        if let Some(token) = &self.token {
            request = request.header("token", token);
        }
        let request = request.body(()).map_err(Failure::broken)?;
        let mut requests = self.requests.ready().await.map_err(Failure::broken)?;
        let (response, mut sent) = requests.send_request(request, false).map_err(Failure::broken)?;
        // If the server has refused the call already, the response says why.
        let _ = sent.send_data(message, true);
        let (head, mut body) = response.await.map_err(Failure::broken)?.into_parts();
        if head.headers.contains_key("grpc-status") {
            check(&head.headers)?;
        }
        let mut received = BytesMut::new();
        while let Some(data) = body.data().await.transpose().map_err(Failure::broken)? {
            body.flow_control().release_capacity(data.len()).map_err(Failure::broken)?;
            received.extend_from_slice(&data);
            if received.len() > MAX_RESPONSE {
                return Err(Failure::TooLarge);
            }
        }
        check(&body.trailers().await.map_err(Failure::broken)?.unwrap_or_default())?;
        match (received.try_get_u8(), received.try_get_u32()) {
            (Ok(0), Ok(length)) if length as usize == received.len() => Ok(received.freeze()),
            _ => Err(Failure::broken("the response isn't one message")),
        }
    }
}

/// Checks the status at the end of a response.
fn check(trailers: &HeaderMap) -> Result<(), Failure> {
    let field = |name| trailers.get(name).and_then(|value| value.to_str().ok());
    let code = field("grpc-status").and_then(|code| code.parse::<i32>().ok());
    let code = code.ok_or_else(|| Failure::broken("the server doesn't speak gRPC"))?;
    let text = decode(field("grpc-message").unwrap_or_default(), false).unwrap_or_default();
    let text = String::from_utf8_lossy(&text).into_owned();
    // A new connection also gets a new token.
    let is_temporary = [Code::Unavailable, Code::Unauthenticated].iter().any(|it| *it as i32 == code);
    match code {
        0 => Ok(()),
        _ if is_temporary || text == Error::TOO_MANY_REQUESTS.text => Err(Failure::Unavailable(text)),
        _ if text.contains("trying to send message larger") => Err(Failure::TooLarge),
        _ => Err(Failure::Refused(text)),
    }
}

fn parse<A: Message + Default>(response: Bytes) -> Result<A, Failure> {
    A::decode(response).map_err(|error| Failure::Refused(format!("etcd's response is invalid: {error}")))
}

async fn within<T>(limit: Duration, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let late = |_| Err(Failure::broken(format!("no response in {} s", limit.as_secs())));
    timeout(limit, work).await.unwrap_or_else(late)
}

/// Parses the URL of a member. The result ends with a slash.
fn member(url: &str, encrypts: bool) -> Result<Uri, Exit> {
    let scheme = if encrypts { "https" } else { "http" };
    let (given, address) = url.split_once("://").unwrap_or((scheme, url));
    let parsed = format!("{scheme}://{}/", address.trim_end_matches('/')).parse::<Uri>().ok();
    match (given, parsed.filter(|uri| uri.port().is_some() && uri.path() == "/")) {
        (_, Some(uri)) if given == scheme => Ok(uri),
        ("https", Some(_)) => {
            Err(Exit::usage(format!("{url} needs --etcd-ca FILE, the authority's certificate")))
        }
        ("http", Some(_)) => {
            Err(Exit::usage(format!("{url} isn't encrypted: use https, or leave out --etcd-ca")))
        }
        _ => Err(Exit::usage(format!("`{url}` isn't a URL like {scheme}://127.0.0.1:2379"))),
    }
}

fn tls(options: &EtcdOptions) -> Result<Option<TlsConnector>, String> {
    let Some(ca) = &options.etcd_ca else { return Ok(None) };
    let mut roots = RootCertStore::empty();
    for certificate in read_certificates(ca)? {
        roots.add(certificate).map_err(|error| format!("{}: {error}", ca.display()))?;
    }
    let builder = ClientConfig::builder_with_provider(raft_host::crypto_provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots);
    let mut config = match (&options.etcd_cert, &options.etcd_key) {
        (Some(cert), Some(key)) => builder
            .with_client_auth_cert(read_certificates(cert)?, read_private_key(key)?)
            .map_err(|error| format!("{} can't be used with {}: {error}", key.display(), cert.display()))?,
        _ => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Some(Arc::new(config).into()))
}
