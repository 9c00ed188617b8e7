//! Connections of clients: their number, their time limits, and the rules of HTTP that hold for every
//! request.
//!
//! An idle connection ends after 75 s. The head of a request must arrive within 15 s, and its body by the
//! request's deadline. A refused request is read and dropped for at most 10 s and 64 MiB. Clients get at most
//! half of the files that the server may open.
//!
//! * [`places`] decides which connections are served when there are too many.
//! * [`socket`] closes connections without destroying the last response.
//! * [`rules`] are the headers that HTTP demands of every request and response.

mod places;
mod rules;
mod socket;

use std::convert::Infallible;
use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderValue, Request, Response, header};
use axum::response::IntoResponse;
use bytes::Bytes;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use slog::{Logger, debug, warn};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::failure::Failure;
use crate::task::spawn;
use places::{Admission, Phase, Places};
use socket::Socket;

/// The number of open files that clients can't use up: for the data directory, the other nodes and snapshots.
const RESERVED: usize = 256;
/// The time after which a full server looks again for a place.
const AGAIN: Duration = Duration::from_millis(50);
/// The interval at which the time limits of connections are checked.
const CHECK: Duration = Duration::from_secs(1);
/// The time for which connections stay open after the server stops, for requests that are already in flight.
const LAST_CHANCE: Duration = Duration::from_millis(200);
/// Timeout for a client to read more of its response.
#[cfg(target_os = "linux")]
const UNREAD: Duration = Duration::from_secs(30);

/// Accepts connections until `stop` completes, then finishes the requests in flight, also those that are
/// still on the network. Each connection is encrypted if `tls` returns a certificate for it.
pub(crate) async fn serve(
    listener: TcpListener,
    router: Router,
    tls: impl Fn() -> Option<TlsAcceptor>,
    stop: impl Future<Output = ()>,
    log: Logger,
) {
    let mut builder = http1::Builder::new();
    // `places` has limits that tell idle connections from slow requests.
    builder.header_read_timeout(None);
    // A client that has sent its request can close its side before it reads the response.
    builder.half_close(true);
    let hall = Hall::new();
    let accept_all = async {
        let mut stop = pin!(stop);
        let mut failed = false;
        loop {
            let accepted = tokio::select! {
                // Clients that wait for a connection may have sent their requests.
                biased;
                accepted = accept(&listener) => accepted,
                () = &mut stop => return,
            };
            match accepted {
                Ok(stream) => {
                    failed = false;
                    let visit = hall.enter().await;
                    spawn(converse(visit, stream, tls(), builder.clone(), router.clone(), log.clone()));
                }
                Err(error) => {
                    // Most likely there are too many open files. Those of idle clients can be spared.
                    hall.places().close_one(None, Instant::now());
                    if !failed {
                        warn!(log, "can't accept a client connection"; "reason" => %error);
                    }
                    failed = true;
                    tokio::time::sleep(AGAIN).await;
                }
            }
        }
    };
    let check = async {
        loop {
            tokio::time::sleep(CHECK).await;
            hall.places().close_overdue(Instant::now());
        }
    };
    tokio::select! {
        () = accept_all => {}
        () = check => {}
    }
    drop(listener);
    hall.places().stop();
    let _ = timeout(LAST_CHANCE, hall.empty()).await;
    hall.places().close_all();
    hall.empty().await;
}

/// Returns the maximum numbers of connections to other nodes, for forwarded requests and for clients that
/// watch the cluster, and of connections of etcd's clients.
pub(crate) fn others() -> [usize; 3] {
    places::others(open_files().saturating_sub(RESERVED))
}

/// Raises the limit on open files as far as this process may, and returns it.
fn open_files() -> usize {
    let limit = getrlimit(Resource::Nofile);
    let raised = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    let current = if raised.is_ok() { limit.maximum } else { limit.current };
    current.and_then(|files| usize::try_from(files).ok()).unwrap_or(usize::MAX)
}

async fn accept(listener: &TcpListener) -> io::Result<TcpStream> {
    let (stream, _) = listener.accept().await?;
    // Failing to set this option only costs latency.
    let _ = stream.set_nodelay(true);
    // Closes the connection if the client stops reading its response, which would otherwise stay in memory.
    #[cfg(target_os = "linux")]
    rustix::net::sockopt::set_tcp_user_timeout(&stream, UNREAD.as_millis().try_into().unwrap_or(u32::MAX))?;
    Ok(stream)
}

/// The places of a server, and a notification when one becomes free.
struct Hall {
    places: Mutex<Places>,
    freed: Notify,
}

impl Hall {
    fn new() -> Arc<Hall> {
        let places = Places::of_files(open_files().saturating_sub(RESERVED));
        Arc::new(Hall { places: Mutex::new(places), freed: Notify::new() })
    }

    fn places(&self) -> MutexGuard<'_, Places> {
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until all connections are closed.
    async fn empty(&self) {
        while !self.places().is_empty() {
            let _ = timeout(AGAIN, self.freed.notified()).await;
        }
    }

    /// Waits for a place.
    async fn enter(self: &Arc<Hall>) -> Arc<Visit> {
        let close = Arc::new(Notify::new());
        loop {
            let entered = self.places().enter(&close, Instant::now());
            if let Some(id) = entered {
                let (idle, sending) = (AtomicBool::new(true), AtomicBool::new(false));
                return Arc::new(Visit { hall: self.clone(), id, close, idle, sending });
            }
            let _ = timeout(AGAIN, self.freed.notified()).await;
        }
    }
}

/// A connection that has a place.
struct Visit {
    hall: Arc<Hall>,
    id: u64,
    /// Notified when the connection must close.
    close: Arc<Notify>,
    /// Whether the connection waits for the next request.
    idle: AtomicBool,
    /// Whether the client may still be sending a request.
    sending: AtomicBool,
}

impl Drop for Visit {
    fn drop(&mut self) {
        self.hall.places().leave(self.id);
        self.hall.freed.notify_one();
    }
}

impl Visit {
    /// Notes that data arrived. If the connection was idle, a request begins.
    fn receives(&self) {
        if self.idle.swap(false, Ordering::Relaxed) {
            self.sending.store(true, Ordering::Relaxed);
            self.hall.places().enters_phase(self.id, Phase::Head, Instant::now());
        }
    }

    fn is_sending(&self) -> bool {
        self.sending.load(Ordering::Relaxed)
    }

    /// Notes that a request is complete.
    fn has_sent(&self) {
        self.sending.store(false, Ordering::Relaxed);
    }

    /// Notes that the connection waits for the next request.
    fn rests(&self) {
        self.idle.store(true, Ordering::Relaxed);
        self.hall.places().enters_phase(self.id, Phase::Idle, Instant::now());
    }

    /// Waits until a request can be served. Returns whether it is the connection's last one, or `None` if it
    /// can't be served.
    async fn admit(&self, vital: bool) -> Option<bool> {
        self.idle.store(false, Ordering::Relaxed);
        loop {
            let admission = self.hall.places().admit(self.id, vital, Instant::now());
            match admission {
                Admission::Served { last } => return Some(last),
                Admission::Refused => return None,
                Admission::Later => drop(timeout(AGAIN, self.hall.freed.notified()).await),
            }
        }
    }
}

/// Serves a connection until it closes.
async fn converse(
    visit: Arc<Visit>,
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    builder: http1::Builder,
    router: Router,
    log: Logger,
) {
    let socket = Socket::new(stream, visit.clone());
    let result = match tls {
        None => respond(&visit, socket, &builder, router).await,
        Some(tls) => {
            let stream = tokio::select! {
                stream = tls.accept(socket) => stream,
                () = visit.close.notified() => return,
            };
            let Ok(stream) = stream else { return };
            visit.has_sent();
            visit.rests();
            respond(&visit, stream, &builder, router).await
        }
    };
    if let Err(error) = result {
        debug!(log, "client connection failed"; "reason" => %error);
    }
}

async fn respond(
    visit: &Arc<Visit>,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    builder: &http1::Builder,
    router: Router,
) -> hyper::Result<()> {
    let router = TowerToHyperService::new(router);
    let service = service_fn(|request| answer(visit.clone(), router.clone(), request));
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    loop {
        tokio::select! {
            result = connection.as_mut() => return result,
            () = visit.close.notified() => {
                let phase = visit.hall.places().phase(visit.id);
                if phase == Some(Phase::Head) {
                    return Ok(());
                }
                connection.as_mut().graceful_shutdown();
            }
        }
    }
}

/// Responds to a request.
async fn answer(
    visit: Arc<Visit>,
    router: TowerToHyperService<Router>,
    request: Request<Incoming>,
) -> Result<Response<Outgoing>, Infallible> {
    let busy = Busy(visit.clone());
    let request = request.map(|body| Body::new(Arriving::new(body, visit.clone())));
    let admitted = visit.admit(rules::is_vital(&request)).await;
    let mut response = match (admitted, rules::check(&request)) {
        (None, _) => Failure::too_many_clients().into_response(),
        (Some(_), Err(failure)) => failure.into_response(),
        (Some(_), Ok(())) => router.call(request).await?,
    };
    rules::complete(&mut response);
    // The rest of a refused request is dropped, and the client's next request would be, too.
    if admitted.unwrap_or(true) || visit.is_sending() {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    Ok(response.map(|body| Outgoing { body, _busy: busy }))
}

/// Notes at the end of the response that the connection waits for the next request.
struct Busy(Arc<Visit>);

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.rests();
    }
}

/// The body of a request. Notes when it is complete.
struct Arriving {
    body: Incoming,
    visit: Arc<Visit>,
}

impl Arriving {
    fn new(body: Incoming, visit: Arc<Visit>) -> Arriving {
        let arriving = Arriving { body, visit };
        arriving.check_end();
        arriving
    }

    fn check_end(&self) {
        if hyper::body::Body::is_end_stream(&self.body) {
            self.visit.has_sent();
        }
    }
}

impl hyper::body::Body for Arriving {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if frame.is_none() {
            self.visit.has_sent();
        }
        self.check_end();
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The body of a response.
struct Outgoing {
    body: Body,
    _busy: Busy,
}

impl hyper::body::Body for Outgoing {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use slog::{Discard, o};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_server_that_stops_answers_the_requests_that_clients_have_sent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut clients = Vec::new();
        for _ in 0..20 {
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            client.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
            clients.push(client);
        }
        let router = Router::new().route("/", get(|| async { "served" }));
        serve(listener, router, || None, async {}, Logger::root(Discard, o!())).await;
        for mut client in clients {
            let mut response = String::new();
            client.read_to_string(&mut response).await.unwrap();
            assert!(response.starts_with("HTTP/1.1 200") && response.ends_with("served"), "{response:?}");
            assert!(response.contains("connection: close"), "{response:?}");
        }
    }

    /// Otherwise, its responses would stay in the server's memory.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_client_that_stops_reading_is_disconnected() {
        use rustix::net::sockopt::{set_tcp_user_timeout, tcp_user_timeout};

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let stream = accept(&listener).await.unwrap();
        assert_eq!(tcp_user_timeout(&stream), Ok(30_000));
        set_tcp_user_timeout(&stream, 100).unwrap();
        // These are more responses than the operating system buffers.
        client.write_all(&b"GET / HTTP/1.1\r\nHost: a\r\n\r\n".repeat(50)).await.unwrap();
        let router = Router::new().route("/", get(|| async { vec![0; 1 << 20] }));
        let (hall, log) = (Hall::new(), Logger::root(Discard, o!()));
        let served = converse(hall.enter().await, stream, None, http1::Builder::new(), router, log);
        timeout(UNREAD, served).await.expect("the connection stays open");
        assert!(hall.places().is_empty());
    }
}
