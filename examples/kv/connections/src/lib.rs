//! The connection layer for both of raft-kv's protocols: connection limits, TLS, timeouts, HTTP/1.1 and
//! HTTP/2.
//!
//! Implement [`Protocol`], and call [`serve`] for each listener. All listeners of a process share one
//! [`Pool`]. `fuzz/connections` has the fuzz target.
//!
//! * `files` budgets the process's file descriptors.
//! * `slots` decides which connections are served when there are too many, and `pool` shares the slots
//!   between listeners.
//! * `quota` limits the streams and the unsent bytes of all connections together.
//! * `http1` and `http2` serve one connection. `transport` detects the HTTP version.
//! * `socket` closes connections gracefully, so that the last response isn't lost.
//! * `rules` handles the headers that HTTP requires in every request and response.

#[cfg(not(unix))]
compile_error!("This program needs Linux or macOS: on Windows, run `wsl --install` and build it inside WSL.");

mod files;
mod http1;
mod http2;
mod pool;
mod protocol;
mod queues;
mod quota;
mod rules;
mod signal;
mod slots;
mod socket;
mod throttle;
mod transport;

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use slog::debug;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

pub use files::outgoing;
use pool::AGAIN;
pub use pool::{Connection, Pool, Stats};
pub use protocol::Protocol;
use socket::Socket;
use transport::Transport;

/// The interval at which the time limits of connections are checked.
const CHECK: Duration = Duration::from_secs(1);
/// The time for which connections stay open after the server stops, for requests that are already in flight.
const LAST_CHANCE: Duration = Duration::from_millis(200);

/// Accepts connections until `stop` completes, then finishes the requests in flight, also those that are
/// still on the network.
pub async fn serve<P: Protocol>(
    listener: TcpListener,
    protocol: Arc<P>,
    pool: Arc<Pool>,
    stop: impl Future<Output = ()>,
) {
    let id = pool.add_listener();
    // Each connection holds a sender, so the channel closes with the last connection.
    let (open, mut all_closed) = mpsc::channel::<()>(1);
    let accept_all = async {
        let mut stop = pin!(stop);
        loop {
            let accepted = tokio::select! {
                // Clients that wait for a connection may have sent their requests.
                biased;
                accepted = listener.accept() => accepted,
                () = &mut stop => return,
            };
            match accepted {
                Ok((stream, _)) => {
                    socket::configure(&stream);
                    let (connection, protocol, open) = (pool.enter(id).await, protocol.clone(), open.clone());
                    // With one type for all tasks, tokio's code is compiled once.
                    tokio::spawn::<Pin<Box<dyn Future<Output = ()> + Send>>>(Box::pin(async move {
                        if let Err(error) = serve_connection(stream, &protocol, &connection).await {
                            debug!(connection.pool().log(), "client connection failed"; "reason" => %error);
                        }
                        drop((connection, open));
                    }));
                }
                // The client gave up before it was accepted.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    pool.accept_failed(&error);
                    sleep(AGAIN).await;
                }
            }
        }
    };
    let check = async {
        loop {
            sleep(CHECK).await;
            pool.close_overdue();
        }
    };
    tokio::select! {
        () = accept_all => {}
        () = check => {}
    }
    drop((listener, open));
    pool.stop(id);
    let _ = timeout(LAST_CHANCE, all_closed.recv()).await;
    pool.close_all(id);
    all_closed.recv().await;
}

/// Serves a connection until it closes.
async fn serve_connection<P: Protocol>(
    stream: TcpStream,
    protocol: &Arc<P>,
    connection: &Arc<Connection>,
) -> io::Result<()> {
    let address = stream.peer_addr().ok();
    let socket = Socket::new(stream, connection.clone());
    let Some(tls) = protocol.tls() else {
        return serve_stream(socket, protocol, &P::Client::default(), connection).await;
    };
    let handshake = async {
        let failed = |error: &_| connection.pool().handshake_failed(address, error, P::explain);
        let stream = tls.accept(socket).await.inspect_err(failed)?;
        connection.set_sending(false);
        connection.become_idle();
        let (client, checked) = protocol.identify(stream.get_ref().1.peer_certificates().unwrap_or_default());
        checked.unwrap_or_else(|why| connection.pool().refuse_certificate(address, &why));
        io::Result::Ok((Box::new(stream), client))
    };
    let (stream, client) = tokio::select! {
        biased;
        // The boxes keep each connection from paying for the memory of steps that it isn't in.
        opened = Box::pin(handshake) => opened?,
        () = connection.signal().closed() => return Ok(()),
    };
    serve_stream(stream, protocol, &client, connection).await
}

/// Serves HTTP on a stream until it closes or fails. The stream must call [`Connection::receive`].
pub async fn serve_stream<P: Protocol>(
    stream: impl AsyncRead + AsyncWrite + Send + 'static,
    protocol: &Arc<P>,
    client: &P::Client,
    connection: &Arc<Connection>,
) -> io::Result<()> {
    let mut transport = Transport::new(stream);
    let is_http2 = P::HTTP2
        && tokio::select! {
            biased;
            is_http2 = transport.is_http2() => is_http2?,
            () = connection.signal().closed() => return Ok(()),
        };
    // The constant lets the compiler omit the code for HTTP/2.
    if P::HTTP2 && is_http2 {
        Box::pin(http2::serve(transport, protocol, client, connection)).await.map_err(io::Error::other)
    } else {
        Box::pin(http1::serve(transport, protocol, client, connection)).await.map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests;
