//! Tests the connections with real sockets and a small protocol.

use std::convert::Infallible;
use std::future::pending;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use axum_core::body::Body;
use axum_core::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use h2::client::{ResponseFuture, SendRequest};
use http_body_util::BodyExt;
use hyper::http::{Request, StatusCode};
use slog::{Discard, Logger, o};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Semaphore, oneshot};

use super::*;

const LONG: Duration = Duration::from_secs(60);

struct Toy {
    /// `/held` reads its request only when it gets a permit.
    permits: Semaphore,
    /// The number of bytes that `/endless` has produced.
    produced: AtomicUsize,
}

impl Toy {
    fn new() -> Arc<Toy> {
        Arc::new(Toy { permits: Semaphore::new(0), produced: AtomicUsize::new(0) })
    }
}

impl Protocol for Toy {
    type Client = ();
    const HTTP2: bool = true;

    fn is_vital(&self, request: &Request<Body>) -> bool {
        request.uri().path() == "/probe"
    }

    fn refuse(&self, _: &Request<Body>) -> Response {
        StatusCode::SERVICE_UNAVAILABLE.into_response()
    }

    async fn answer(self: Arc<Self>, (): &(), request: Request<Body>) -> Response {
        match request.uri().path() {
            path @ ("/held" | "/count") => {
                if path == "/held" {
                    self.permits.acquire().await.unwrap().forget();
                }
                request.collect().await.unwrap().to_bytes().len().to_string().into_response()
            }
            "/quiet" => Response::new(Body::from_stream(stream::pending::<Result<Bytes, Infallible>>())),
            "/endless" => Response::new(Body::from_stream(stream::repeat(()).map(move |()| {
                self.produced.fetch_add(16 << 10, Ordering::Relaxed);
                Ok::<_, Infallible>(vec![0; 16 << 10])
            }))),
            "/grpc" => ([("content-type", "application/grpc")], vec![0; 500]).into_response(),
            _ => "served".into_response(),
        }
    }
}

fn pool(clients: usize, streams: usize) -> Arc<Pool> {
    Pool::with_limits([clients, 2], streams, 2 << 20, Logger::root(Discard, o!()))
}

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    (listener, addr)
}

async fn start(pool: &Arc<Pool>) -> (SocketAddr, Arc<Toy>) {
    let ((listener, addr), toy) = (listen().await, Toy::new());
    tokio::spawn(serve(listener, toy.clone(), pool.clone(), pending()));
    (addr, toy)
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    timeout(LONG, future).await.expect("timed out")
}

async fn until(is_met: impl Fn() -> bool) {
    soon(async {
        while !is_met() {
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

/// Sends an HTTP/1.1 request, and reads the status.
async fn request(addr: SocketAddr, path: &str) -> (TcpStream, String) {
    let mut client = TcpStream::connect(addr).await.unwrap();
    client.write_all(format!("GET {path} HTTP/1.1\r\nhost: a\r\n\r\n").as_bytes()).await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(soon(client.read_u8()).await.unwrap());
    }
    (client, String::from_utf8_lossy(&head[9..12]).into_owned())
}

async fn connect(addr: SocketAddr) -> SendRequest<Bytes> {
    let stream = TcpStream::connect(addr).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let mut builder = h2::client::Builder::new();
    let (client, connection) =
        builder.initial_connection_window_size(1 << 20).handshake(stream).await.unwrap();
    tokio::spawn(connection);
    client
}

fn head(path: &str) -> Request<()> {
    Request::post(format!("http://a{path}")).body(()).unwrap()
}

fn call(client: &SendRequest<Bytes>, path: &str) -> ResponseFuture {
    client.clone().send_request(head(path), true).unwrap().0
}

async fn status(client: &SendRequest<Bytes>, path: &str) -> StatusCode {
    soon(call(client, path)).await.unwrap().status()
}

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn preface() -> Vec<u8> {
    [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[])].concat()
}

/// Returns a whole request for `/grpc`.
fn raw_call(stream: u32) -> Vec<u8> {
    frame(HEADERS, 5, stream, b"\x83\x86\x04\x05/grpc\x01\x01a")
}

/// Returns the kind and the stream of the next frame.
async fn next_frame(from: &mut (impl AsyncRead + Unpin)) -> (u8, u32) {
    let start = soon(from.read_u32()).await.unwrap();
    let (_flags, stream) = (from.read_u8().await.unwrap(), from.read_u32().await.unwrap());
    from.read_exact(&mut vec![0; start as usize >> 8]).await.unwrap();
    (start.to_be_bytes()[3], stream)
}

#[tokio::test]
async fn a_server_that_stops_answers_the_requests_that_clients_have_sent() {
    let (listener, addr) = listen().await;
    let mut clients = Vec::new();
    for _ in 0..20 {
        let mut client = TcpStream::connect(addr).await.unwrap();
        client.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
        clients.push(client);
    }
    serve(listener, Toy::new(), pool(20, 0), async {}).await;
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
    let (listener, addr) = listen().await;
    let mut client = TcpStream::connect(addr).await.unwrap();
    let (stream, _) = listener.accept().await.unwrap();
    socket::configure(&stream);
    let (options, limit) = (socket2::SockRef::from(&stream), Duration::from_secs(30));
    assert_eq!((options.keepalive().unwrap(), options.tcp_keepalive_time().unwrap()), (true, limit));
    assert_eq!(options.tcp_user_timeout().unwrap(), Some(limit));
    options.set_tcp_user_timeout(Some(Duration::from_millis(100))).unwrap();
    client.write_all(b"GET /endless HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
    soon(serve_connection(stream, &Toy::new(), &pool(1, 0).enter(0).await)).await.unwrap_err();
}

#[tokio::test]
async fn a_client_that_leaves_during_a_quiet_response_frees_its_slot() {
    let pool = pool(2, 0);
    let (addr, _) = start(&pool).await;
    let (_stays, _) = request(addr, "/quiet").await;
    let (mut leaves, _) = request(addr, "/quiet").await;
    // A client of TLS sends an alert before it closes.
    leaves.write_all(b"bye").await.unwrap();
    drop(leaves);
    until(|| pool.stats().open == 1).await;
}

#[tokio::test]
async fn clients_beyond_the_limit_are_refused_and_probes_are_served() {
    let pool = pool(2, 10);
    let ((first, _), (second, _)) = (start(&pool).await, start(&pool).await);
    let (_watcher, _) = request(first, "/quiet").await;
    let client = connect(first).await;
    assert_eq!(status(&client, "/").await, 200);
    for (path, expected) in [("/", "503"), ("/probe", "200")].repeat(3) {
        assert_eq!(request(second, path).await.1, expected);
        assert_eq!(status(&connect(second).await, path).await.as_str(), expected);
    }
    // The connection of HTTP/2 has made no call meanwhile, and has kept its slot.
    assert_eq!(status(&client, "/").await, 200);
    until(|| pool.stats() == Stats { open: 2, limit: 2, refused: 6 }).await;
    drop(client);
    until(|| pool.stats().open == 1).await;
    assert_eq!(request(second, "/").await.1, "200");
}

#[tokio::test]
async fn the_streams_of_all_connections_have_one_limit() {
    let pool = pool(2, 3);
    let (addr, _) = start(&pool).await;
    let clients = [connect(addr).await, connect(addr).await];
    let mut open = Vec::new();
    for client in [0, 0, 1] {
        open.push(soon(call(&clients[client], "/quiet")).await.unwrap());
    }
    assert!(open.iter().all(|response| response.status() == 200));
    for client in &clients {
        assert_eq!([status(client, "/").await, status(client, "/probe").await], [503, 200]);
    }
    open.remove(0);
    soon(async { while status(&clients[1], "/").await != 200 {} }).await;
}

#[tokio::test]
async fn an_unused_connection_gets_goaway_and_does_not_delay_the_stop() {
    let ((listener, addr), (stop, stopped)) = (listen().await, oneshot::channel::<()>());
    let server = tokio::spawn(serve(listener, Toy::new(), pool(1, 1), async { drop(stopped.await) }));
    let mut client = TcpStream::connect(addr).await.unwrap();
    client.write_all(&preface()).await.unwrap();
    assert_eq!(next_frame(&mut client).await.0, SETTINGS);
    drop(stop);
    while next_frame(&mut client).await.0 != GOAWAY {}
    soon(server).await.unwrap();
}

#[tokio::test]
async fn a_call_in_flight_is_finished_after_the_stop() {
    let ((listener, addr), (stop, stopped), toy) = (listen().await, oneshot::channel::<()>(), Toy::new());
    let server = tokio::spawn(serve(listener, toy.clone(), pool(1, 9), async { drop(stopped.await) }));
    let mut client = connect(addr).await;
    let held = call(&client, "/held");
    assert_eq!(status(&client, "/").await, 200);
    drop(stop);
    soon(async {
        while let Ok((response, _)) = client.send_request(head("/"), true) {
            let _ = response.await;
        }
    })
    .await;
    toy.permits.add_permits(1);
    assert_eq!(soon(held).await.unwrap().status(), 200);
    soon(server).await.unwrap();
}

#[tokio::test]
async fn a_burst_on_a_stream_that_is_not_read_slows_down_only_that_stream() {
    const MESSAGES: usize = 100_000;
    let (addr, toy) = start(&pool(1, 10)).await;
    let mut client = connect(addr).await;
    let mut send = |path, messages, message: &'static [u8]| {
        let (response, mut body) = client.send_request(head(path), false).unwrap();
        (0..messages).for_each(|_| body.send_data(Bytes::from_static(message), false).unwrap());
        body.send_data(Bytes::new(), true).unwrap();
        response
    };
    let response = send("/held", MESSAGES, &[0; 5]);
    // The client alternates between the streams, so the burst has filled its window before this one ends.
    soon(send("/count", 55_000, &[0; 5])).await.unwrap();
    toy.permits.add_permits(1);
    let length = soon(response).await.unwrap().into_body().data().await.unwrap().unwrap();
    assert_eq!(length, (5 * MESSAGES).to_string());
}

#[tokio::test]
async fn a_response_that_is_not_read_occupies_little_memory_and_blocks_no_other() {
    let (addr, toy) = start(&pool(1, 10)).await;
    let client = connect(addr).await;
    let mut unread = soon(call(&client, "/endless")).await.unwrap().into_body();
    for _ in 0..20 {
        assert_eq!(status(&client, "/").await, 200);
    }
    // The client's window holds 64 KiB.
    assert!(toy.produced.load(Ordering::Relaxed) <= (64 + 48) << 10);
    while toy.produced.load(Ordering::Relaxed) < 1 << 20 {
        let bytes = soon(unread.data()).await.unwrap().unwrap();
        unread.flow_control().release_capacity(bytes.len()).unwrap();
    }
}

#[tokio::test]
async fn unread_responses_beyond_their_limit_are_dropped() {
    let (addr, _) = start(&pool(2, 1_000)).await;
    let stream = TcpStream::connect(addr).await.unwrap();
    let handshake = h2::client::Builder::new().initial_window_size(0).handshake(stream);
    let (client, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    let mut calls: Vec<_> = (0..200).map(|_| call(&client, "/endless")).collect();
    // Each call holds two chunks, so 64 of them reach the limit of 2 MiB.
    for dropped in calls.split_off(65) {
        if let Ok(response) = soon(dropped).await {
            assert!(soon(response.into_body().data()).await.unwrap().unwrap_err().is_reset());
        }
    }
    let mut other = soon(call(&connect(addr).await, "/")).await.unwrap().into_body();
    assert_eq!(soon(other.data()).await.unwrap().unwrap(), "served");
}

#[tokio::test]
async fn only_responses_other_than_grpc_get_the_headers_of_http() {
    let client = connect(start(&pool(1, 10)).await.0).await;
    for (path, expected) in [
        ("/grpc", &["content-type"][..]),
        ("/", &["cache-control", "content-length", "content-type", "date"]),
    ] {
        let response = soon(call(&client, path)).await.unwrap();
        let mut names: Vec<&str> = response.headers().keys().map(|name| name.as_str()).collect();
        names.sort_unstable();
        assert_eq!(names, expected);
    }
}

/// Serves HTTP/2 on bytes that have all arrived already.
fn serve_arrived(bytes: Vec<u8>, output: impl tokio::io::AsyncWrite + Send + 'static) {
    // The second half keeps the connection open.
    let (silent, open) = tokio::io::duplex(1);
    let transport = Transport::new(tokio::io::join(io::Cursor::new(bytes).chain(silent), output));
    tokio::spawn(async move {
        let (connection, _open) = (pool(1, 100_000).enter(0).await, open);
        http2::serve(transport, &Toy::new(), &(), &connection).await
    });
}

#[tokio::test]
async fn any_number_of_cancelled_calls_leaves_the_connection_open() {
    let cancelled = (1..30_000).step_by(2).flat_map(|id| [raw_call(id), frame(RESET, 0, id, &[0, 0, 0, 8])]);
    let bytes = [preface()].into_iter().chain(cancelled).chain([raw_call(30_001)]).flatten().collect();
    let (output, mut client) = tokio::io::duplex(1 << 20);
    serve_arrived(bytes, output);
    while next_frame(&mut client).await != (DATA, 30_001) {}
}

/// Sends each write as one message.
struct Writes(mpsc::UnboundedSender<Vec<u8>>);

impl tokio::io::AsyncWrite for Writes {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(self.0.send(bytes.to_vec()).map(|()| bytes.len()).map_err(io::Error::other))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[tokio::test]
async fn responses_that_are_ready_together_leave_in_one_write() {
    let (sender, mut writes) = mpsc::unbounded_channel();
    serve_arrived(
        [preface()].into_iter().chain((1..100).step_by(2).map(raw_call)).flatten().collect(),
        Writes(sender),
    );
    let first = soon(writes.recv()).await.unwrap();
    let (mut rest, mut responses) = (&first[..], 0);
    while !rest.is_empty() {
        responses += usize::from(next_frame(&mut rest).await.0 == DATA);
    }
    assert_eq!(responses, 50);
}
