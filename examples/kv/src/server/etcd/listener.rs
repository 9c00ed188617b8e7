//! Connections of etcd's clients: HTTP/2 for gRPC and HTTP/1.1 for JSON, on the same port.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use slog::{debug, warn};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::Api;
use crate::access::Right;
use crate::access::tls::right_of;
use crate::task::spawn;
use crate::web::connections;

/// The time after which a connection without a request closes, or an idle one of HTTP/1.1.
const IDLE: Duration = Duration::from_secs(75);
/// The time limit for agreeing on encryption.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// The interval between signs of life on an HTTP/2 connection, and the time limit for the response.
const PING: Duration = Duration::from_secs(20);
/// The pause after a connection couldn't be accepted.
const AGAIN: Duration = Duration::from_millis(50);
/// The number of calls that a connection can have at once. Clients keep one open for each stream of watches.
const STREAMS: u32 = 10_000;

/// Accepts connections until the server stops, then waits for the calls in flight.
pub(super) async fn serve(api: &Arc<Api>, listener: TcpListener) {
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(IDLE);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(PING)
        .keep_alive_timeout(PING)
        .max_concurrent_streams(STREAMS);
    let [.., count] = connections::others();
    let places = Arc::new(Semaphore::new(count));
    let mut failed = false;
    loop {
        let entered = async {
            let place = places.clone().acquire_owned().await.ok()?;
            Some((place, listener.accept().await))
        };
        let (place, stream) = tokio::select! {
            Some((place, accepted)) = entered => match accepted {
                Ok((stream, _)) => {
                    failed = false;
                    (place, stream)
                }
                Err(error) => {
                    if !std::mem::replace(&mut failed, true) {
                        warn!(api.server.app.log, "can't accept a client connection"; "reason" => %error);
                    }
                    sleep(AGAIN).await;
                    continue;
                }
            },
            () = api.stopped() => break,
        };
        let (api, builder) = (api.clone(), builder.clone());
        spawn(async move {
            if let Err(reason) = converse(&api, stream, &builder).await {
                debug!(api.server.app.log, "client connection failed"; "reason" => reason);
            }
            drop(place);
        });
    }
    drop(listener);
    let _ = places.acquire_many(u32::try_from(count).unwrap_or(u32::MAX)).await;
}

async fn converse(api: &Arc<Api>, stream: TcpStream, builder: &Builder<TokioExecutor>) -> Result<(), String> {
    // Failing to set this option only costs latency.
    let _ = stream.set_nodelay(true);
    let tls = api.server.app.credentials.borrow().etcd_tls.clone();
    let Some(tls) = tls else { return respond(api, stream, None, builder).await };
    let stream = timeout(HANDSHAKE, tls.accept(stream)).await.map_err(|error| error.to_string())?;
    let stream = stream.map_err(|error| error.to_string())?;
    let right = stream.get_ref().1.peer_certificates().and_then(|chain| right_of(chain.first()?));
    respond(api, stream, right, builder).await
}

/// Serves a connection until it closes. `right` is that of the client's certificate.
async fn respond(
    api: &Arc<Api>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    right: Option<Right>,
    builder: &Builder<TokioExecutor>,
) -> Result<(), String> {
    let asked = AtomicBool::new(false);
    let service = service_fn(|request| {
        asked.store(true, Ordering::Relaxed);
        api.clone().answer(right, request)
    });
    let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    let silent = async {
        sleep(IDLE).await;
        if asked.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
    };
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        // It holds a place that others could use.
        () = silent => return Err("there was no request".to_owned()),
        () = api.stopped() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    ended.map_err(|error| error.to_string())
}
