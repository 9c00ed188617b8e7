//! A client for etcd's calls that have one request and one response. It retries, so they must be repeatable.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Uri;
use bytes::Bytes;
use prost::Message;
use raft_etcd::messages::{AuthenticateRequest, AuthenticateResponse};
use raft_etcd::{Error, wire};
use raft_host::files::{explain_tls_error, read_certificates, read_private_key, read_text};
use raft_kv_client::connect::Stream;
use raft_kv_client::grpc::{Failure, Link, parse, within};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use tokio_rustls::TlsConnector;

use crate::Exit;
use crate::commands::requests::check_unencrypted;
use crate::options::EtcdOptions;

/// Timeout for connecting.
const CONNECT: Duration = Duration::from_secs(5);
/// Timeout for an attempt.
const ATTEMPT: Duration = Duration::from_secs(30);
/// Timeout for a call, with all attempts.
const PATIENCE: Duration = Duration::from_secs(60);
/// Pause before the next attempt.
const AGAIN: Duration = Duration::from_millis(200);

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
        let members: Vec<Uri> =
            options.etcd.iter().map(|url| member(url, tls.is_some())).collect::<Result<_, _>>()?;
        let mut user = None;
        if let (Some(name), Some(file)) = (&options.etcd_user, &options.etcd_password_file) {
            for member in members.iter().filter_map(Uri::authority).filter(|_| tls.is_none()) {
                check_unencrypted("etcd's password", member.as_str(), "--etcd-ca")?;
            }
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
        let advice = match (&options.etcd_ca, &options.etcd_cert) {
            (None, _) => ". Check the URL, and whether etcd needs --etcd-ca, --etcd-cert and --etcd-key",
            (_, None) => ". Also check the URL, and whether etcd needs --etcd-cert and --etcd-key",
            _ => "",
        };
        Err(Failure::Unavailable(format!("{}{advice}", reasons.join("; "))).into())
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
                let stream = tls.connect(name, stream).await;
                Box::new(stream.map_err(|error| Failure::broken(explain_tls_error(&error)))?)
            }
            None => Box::new(stream),
        };
        let mut link = Link::open(stream, member.to_string()).await?;
        if let Some(user) = &self.user {
            let log_in = async |user| link.clone().exchange("Auth/Authenticate", wire::reply(user)).await;
            // Spaces at the end of the file may or may not belong to the password.
            let trimmed = AuthenticateRequest { password: user.password.trim_end().into(), ..user.clone() };
            let mut response = log_in(user).await;
            if trimmed != *user && response.is_err() {
                response = log_in(&trimmed).await;
            }
            match response {
                Err(failure) if failure.is(&Error::AUTH_NOT_ENABLED) => {}
                response => link.token = Some(parse::<AuthenticateResponse>(response?)?.token),
            }
        }
        Ok(link)
    }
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
            .map_err(|error| explain_tls_error(&error))
            .map_err(|error| format!("{} can't be used with {}: {error}", key.display(), cert.display()))?,
        _ => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Some(Arc::new(config).into()))
}
