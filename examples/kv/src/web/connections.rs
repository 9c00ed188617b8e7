//! Accepts clients' connections for every protocol: their number, encryption and time limits, and the rules
//! of HTTP that hold for every request.
//!
//! Implement [`Protocol`], or wrap a router in [`Routes`], and call [`serve`] for each listener. All
//! listeners of a process share one [`Pool`].
//!
//! * [`files`] divides the files that the process may open.
//! * [`slots`] decides which connections are served when there are too many, and [`pool`] shares it.
//! * [`quota`] limits the streams and the unsent bytes of all connections together.
//! * [`http1`] and [`http2`] serve one connection. [`transport`] tells them apart.
//! * [`socket`] closes connections without destroying the last response.
//! * [`rules`] are the headers that HTTP demands of every request and response.

mod files;
mod http1;
mod http2;
mod pool;
mod protocol;
mod queues;
mod quota;
mod routes;
mod rules;
mod signal;
mod slots;
mod socket;
mod throttle;
mod transport;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use slog::debug;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::access::Certificate;
use crate::task::spawn;
pub(crate) use files::outgoing;
pub(crate) use pool::Pool;
use pool::{AGAIN, Connection};
pub(crate) use protocol::{Client, Protocol};
pub(crate) use routes::Routes;
use socket::Socket;
use transport::Transport;

/// The interval at which the time limits of connections are checked.
const CHECK: Duration = Duration::from_secs(1);
/// The time for which connections stay open after the server stops, for requests that are already in flight.
const LAST_CHANCE: Duration = Duration::from_millis(200);

/// Accepts connections until `stop` completes, then finishes the requests in flight, also those that are
/// still on the network.
pub(crate) async fn serve<P: Protocol>(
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
                    spawn(async move {
                        if let Err(error) = serve_connection(stream, &protocol, &connection).await {
                            debug!(connection.pool().log(), "client connection failed"; "reason" => %error);
                        }
                        drop((connection, open));
                    });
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
    let (transport, client, is_http2) = tokio::select! {
        biased;
        // The boxes keep each connection from paying for the memory of steps that it isn't in.
        opened = Box::pin(open(stream, &**protocol, connection)) => opened?,
        () = connection.signal().closed() => return Ok(()),
    };
    if is_http2 {
        Box::pin(http2::serve(transport, protocol, &client, connection)).await.map_err(io::Error::other)
    } else {
        Box::pin(http1::serve(transport, protocol, &client, connection)).await.map_err(io::Error::other)
    }
}

/// Performs the TLS handshake, if the protocol has one. Also returns whether the client speaks HTTP/2.
async fn open<P: Protocol>(
    stream: TcpStream,
    protocol: &P,
    connection: &Arc<Connection>,
) -> io::Result<(Transport, Client, bool)> {
    let address = stream.peer_addr().ok();
    let socket = Socket::new(stream, connection.clone());
    let (mut transport, certified) = match protocol.tls() {
        None => (Transport::new(socket), None),
        Some(tls) => {
            let failed = |error: &io::Error| connection.pool().handshake_failed(address, error);
            let stream = tls.accept(socket).await.inspect_err(failed)?;
            connection.end_request();
            connection.become_idle();
            let certified = stream.get_ref().1.peer_certificates().and_then(Certificate::new);
            if let Some(Err(why)) = certified.as_ref().map(|cert| protocol.check(cert)) {
                connection.pool().refuse_certificate(address, &why);
            }
            (Transport::new(stream), certified.map(Arc::new))
        }
    };
    let is_http2 = P::HTTP2 && transport.is_http2().await?;
    Ok((transport, Client { certified }, is_http2))
}

#[cfg(test)]
mod tests;
