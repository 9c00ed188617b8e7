//! Connections of HTTP clients to servers.
//!
//! Opening a connection has a time limit of its own, much shorter than that of a request. So a machine that
//! is down delays a request only for a moment. The request was never sent, and can go to another server.

use std::error::Error as _;
use std::io;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Uri;
use hyper::http::uri::Scheme;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::client::legacy::{Client, Error};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use raft_host::crypto_provider;
use raft_host::files::read_certificates;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tower_service::Service;

/// The name that the certificates of all nodes contain, so clients and forwarding nodes needn't know which
/// node they reach.
pub const NAME: &str = "cluster.raft";

/// An HTTP client that opens its connections with a [`Connector`].
pub type HttpClient = Client<Connector, Full<Bytes>>;

/// Time limit for connecting, unless [`Connector::within`] sets another one.
const LIMIT: Duration = Duration::from_secs(2);

/// The time after which an idle connection closes. Servers keep idle connections for longer, so that none
/// closes just when a request is sent.
const IDLE: Duration = Duration::from_secs(10);

/// The number of connections that are opened at the same time. If a thousand requests opened one each, the
/// encryption would keep the processors busy until all of them were too late. Most requests soon get a
/// connection that another one has finished with.
const OPENING: usize = 32;

fn permits(count: usize) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(count))
}

/// Opens the connections of an HTTP client. Clones share the limit on their number.
#[derive(Clone)]
pub struct Connector {
    tls: TlsConnector,
    name: ServerName<'static>,
    limit: Duration,
    connections: usize,
    places: Arc<Semaphore>,
    opening: Arc<Semaphore>,
}

impl Connector {
    /// Creates a connector that trusts the servers of this authority. Without one, it can't encrypt.
    ///
    /// # Errors
    /// Returns the file that can't be used, and the reason.
    pub fn new(ca: Option<&Path>) -> Result<Connector, String> {
        let (mut roots, provider) = (RootCertStore::empty(), crypto_provider());
        if let Some(ca) = ca {
            // aws-lc seeds its random generator on first use, which takes ten times as much CPU time as the
            // rest of a command. That must not count against the time limit of the first connection.
            provider.secure_random.fill(&mut [0]).map_err(|_| "the system provides no random numbers")?;
            for cert in read_certificates(ca)? {
                roots.add(cert).map_err(|error| format!("{}: {error}", ca.display()))?;
            }
        }
        let tls = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let name = ServerName::try_from(NAME).map_err(|error| error.to_string())?;
        let connections = Semaphore::MAX_PERMITS;
        let (places, opening) = (permits(connections), permits(OPENING));
        Ok(Connector { tls: Arc::new(tls).into(), name, limit: LIMIT, connections, places, opening })
    }

    /// Sets the time limit for connecting, and that for the encryption. Name lookups have their own.
    pub fn within(self, limit: Duration) -> Connector {
        Connector { limit, ..self }
    }

    /// Sets the maximum number of open connections. More have to wait until one closes.
    pub fn at_most(self, connections: usize) -> Connector {
        Connector { connections, places: permits(connections), opening: permits(OPENING), ..self }
    }

    /// Creates the HTTP client.
    pub fn client(self) -> HttpClient {
        // Leaves places for connections to another server.
        let idle_connections = self.connections / 4;
        self.client_with(IDLE, idle_connections)
    }

    /// Creates an HTTP client that opens a connection for each request.
    pub fn client_without_reuse(self) -> HttpClient {
        self.client_with(IDLE, 0)
    }

    fn client_with(self, idle: Duration, idle_connections: usize) -> HttpClient {
        Client::builder(TokioExecutor::new())
            // Without the timer, idle connections never close.
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(idle)
            .pool_max_idle_per_host(idle_connections)
            .build(self)
    }

    pub(crate) async fn connect(self, server: Uri) -> io::Result<TokioIo<Pin<Open>>> {
        let late = |why| io::Error::new(io::ErrorKind::TimedOut, why);
        let permitted = async {
            let opening = self.opening.acquire_owned().await.map_err(io::Error::other)?;
            Ok::<_, io::Error>((opening, self.places.acquire_owned().await.map_err(io::Error::other)?))
        };
        let permitted = timeout(self.limit, permitted).await;
        let (_opening, place) =
            permitted.map_err(|_| late("too many connections are open or being opened"))??;
        let encrypted = server.scheme() == Some(&Scheme::HTTPS);
        let port = server.port_u16().unwrap_or(if encrypted { 443 } else { 80 });
        let addr = format!("{}:{port}", server.host().unwrap_or_default());
        let stream = raft_host::connect(&addr, self.limit).await?;
        let stream: Box<dyn Stream> = if encrypted {
            let agreed = timeout(self.limit, self.tls.connect(self.name, stream)).await;
            Box::new(agreed.map_err(|_| late("the server didn't agree on encryption in time"))??)
        } else {
            Box::new(stream)
        };
        Ok(TokioIo::new(Pin::new(Open { stream, _place: place })))
    }
}

/// Returns whether a request may have left before this error. If not, nothing was done, and another server
/// can be asked.
pub fn was_sent(error: &Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<hyper::Error>());
    !error.is_connect() && !cause.is_some_and(hyper::Error::is_canceled)
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Pin<Open>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<Pin<Open>>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        Box::pin(self.clone().connect(server))
    }
}

/// A connection of any kind.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// An open connection, encrypted or not. [`Pin`] reads and writes through the dereferenced stream.
pub struct Open {
    stream: Box<dyn Stream>,
    _place: OwnedSemaphorePermit,
}

impl Deref for Open {
    type Target = Box<dyn Stream>;

    fn deref(&self) -> &Box<dyn Stream> {
        &self.stream
    }
}

impl DerefMut for Open {
    fn deref_mut(&mut self) -> &mut Box<dyn Stream> {
        &mut self.stream
    }
}

impl Connection for Pin<Open> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_server_that_agrees_on_no_encryption_costs_only_the_time_to_connect() {
        // The kernel accepts the connection. The process behind it may be stopped.
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server: Uri = format!("https://{}", listener.local_addr().unwrap()).parse().unwrap();
        let connector = Connector::new(None).unwrap().within(Duration::from_millis(50));
        let error = connector.connect(server).await.err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert!(error.to_string().contains("encryption"), "{error}");
    }

    #[tokio::test]
    async fn idle_connections_close() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server: Uri = format!("http://{}/", listener.local_addr().unwrap()).parse().unwrap();
        let closed = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
            let request = stream.read(&mut [0; 4096]).unwrap();
            stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").unwrap();
            (request > 0, stream.read(&mut [0; 4096]).unwrap())
        });
        let client = Connector::new(None).unwrap().client_with(Duration::from_millis(50), 1);
        assert_eq!(client.get(server).await.unwrap().status(), 204);
        let closed = tokio::task::spawn_blocking(|| closed.join().unwrap()).await.unwrap();
        assert_eq!(closed, (true, 0));
    }

    #[tokio::test]
    async fn few_connections_are_opened_at_the_same_time() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server: Uri = format!("https://{}", listener.local_addr().unwrap()).parse().unwrap();
        let connector = Connector::new(None).unwrap().at_most(200).within(Duration::from_secs(60));
        let mut connecting = tokio::task::JoinSet::new();
        for _ in 0..200 {
            connecting.spawn(connector.clone().connect(server.clone()));
        }
        let accept = move || (0..OPENING).map(|_| listener.accept().unwrap().0).collect::<Vec<_>>();
        let accepted = tokio::task::spawn_blocking(accept).await.unwrap();
        assert_eq!(200 - connector.places.available_permits(), accepted.len());
    }

    #[tokio::test]
    async fn the_number_of_open_connections_is_limited() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server: Uri = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let connector = Connector::new(None).unwrap().at_most(2).within(Duration::from_secs(60));
        let connect = || connector.clone().connect(server.clone());
        let open = (connect().await.unwrap(), connect().await.unwrap());
        let hasty = connector.clone().within(Duration::from_millis(50));
        let error = hasty.connect(server.clone()).await.err().unwrap();
        assert!(error.to_string().contains("too many connections"), "{error}");
        drop(open.0);
        connect().await.unwrap();
    }
}
