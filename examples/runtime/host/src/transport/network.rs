//! The transport's use of sockets and threads. Tests replace both, so that it can run in virtual time.
//!
//! Only the opening of a connection passes through here. Its messages are written to the socket itself.

#[cfg(test)]
pub(super) mod lockstep;
#[cfg(test)]
pub(super) mod memory;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use raft_driver::internal::Target;
use raft_proto::NodeId;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use super::signs;
use super::stream::{Connection, Stream};
use super::tls::{PeerCertificate, Tls};
use crate::connect::connect_from;

/// Opens connections, and runs their work that blocks.
pub(super) enum Network {
    Tcp,
    #[cfg(test)]
    Memory(memory::Memory),
}

impl Network {
    pub(super) async fn dial(&self, target: &Target, limit: Duration) -> io::Result<Socket> {
        match self {
            Network::Tcp => connect_from(target.first, &target.addr, limit).await.map(Socket::Tcp),
            #[cfg(test)]
            Network::Memory(memory) => memory.dial(&target.addr).map(Socket::Memory),
        }
    }

    /// Runs work on another thread. The work must wait for a connection's task only through its [`Waiter`].
    pub(super) fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(Waiter) -> T + Send + 'static,
    ) -> JoinHandle<T> {
        match self {
            Network::Tcp => tokio::task::spawn_blocking(|| work(Waiter::Runtime(Handle::current()))),
            #[cfg(test)]
            Network::Memory(_) => lockstep::spawn(|turns| work(Waiter::Lockstep(turns))),
        }
    }
}

/// Blocks a thread of [`Network::spawn_blocking`] until a future is complete.
pub(super) enum Waiter {
    Runtime(Handle),
    #[cfg(test)]
    Lockstep(lockstep::Turns),
}

impl Waiter {
    pub(super) fn wait<F: Future>(&mut self, future: F) -> F::Output {
        match self {
            Waiter::Runtime(runtime) => runtime.block_on(future),
            #[cfg(test)]
            Waiter::Lockstep(turns) => turns.wait(future),
        }
    }
}

/// Accepts connections.
pub(super) enum Listener {
    Tcp(TcpListener),
    #[cfg(test)]
    Memory(memory::Port),
}

impl Listener {
    pub(super) async fn accept(&mut self) -> io::Result<(Socket, SocketAddr)> {
        match self {
            Listener::Tcp(tcp) => tcp.accept().await.map(|(stream, addr)| (Socket::Tcp(stream), addr)),
            #[cfg(test)]
            Listener::Memory(port) => Ok((Socket::Memory(port.accept().await), memory::CLIENT)),
        }
    }
}

/// A connection before its handshake.
pub(super) enum Socket {
    Tcp(TcpStream),
    #[cfg(test)]
    Memory(tokio::io::DuplexStream),
}

impl Socket {
    /// Returns the stream of a connection that this node has dialled to the node `to`.
    pub(super) async fn into_client(
        self,
        tls: Option<&Tls>,
        to: NodeId,
        patience: Duration,
    ) -> io::Result<Stream> {
        match self {
            Socket::Tcp(stream) => {
                limit_silence(&stream, patience)?;
                client(stream, tls, to).await
            }
            #[cfg(test)]
            Socket::Memory(stream) => client(stream, tls, to).await,
        }
    }

    /// Returns the stream of an accepted connection, and the other side's certificate if it is encrypted.
    pub(super) async fn into_server(
        self,
        tls: Option<&Tls>,
        patience: Duration,
    ) -> io::Result<(Stream, Option<PeerCertificate>)> {
        match self {
            Socket::Tcp(stream) => {
                limit_silence(&stream, patience)?;
                server(stream, tls).await
            }
            #[cfg(test)]
            Socket::Memory(stream) => server(stream, tls).await,
        }
    }
}

/// Encrypts a connection to a node, if this one has certificates.
pub(super) async fn client(
    stream: impl Connection + 'static,
    tls: Option<&Tls>,
    to: NodeId,
) -> io::Result<Stream> {
    match tls {
        Some(tls) => tls.connect(stream, to).await,
        None => Ok(Box::new(stream)),
    }
}

/// Encrypts an accepted connection, if this node has certificates.
pub(super) async fn server(
    stream: impl Connection + 'static,
    tls: Option<&Tls>,
) -> io::Result<(Stream, Option<PeerCertificate>)> {
    match tls {
        Some(tls) => tls.accept(stream).await.map(|(stream, cert)| (stream, Some(cert))),
        None => Ok((Box::new(stream), None)),
    }
}

/// Lets the operating system close the connection when the other side hasn't acknowledged data for a few
/// times `patience`. Without a limit, it would try again at growing intervals, and reconnect up to two
/// minutes after a network failure has ended.
fn limit_silence(stream: &TcpStream, patience: Duration) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = socket2::SockRef::from(stream);
    // Detects the end of a connection on which nothing is sent. The system counts in seconds.
    let pause = Duration::from_secs(patience.as_secs().max(1));
    socket.set_tcp_keepalive(&socket2::TcpKeepalive::new().with_time(pause).with_interval(pause))?;
    // Linux ignores the number of probes if this is set. So it must leave time for several: one may get lost.
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(pause * signs::SILENCE + pause / 2))?;
    Ok(())
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use socket2::{SockFilter, SockRef};
    use tokio::time::timeout;

    use super::*;

    /// Returns the number of probes that the other end hasn't answered. `None` if the connection has ended.
    fn unanswered_probes(from: SocketAddr) -> Option<u32> {
        let SocketAddr::V4(from) = from else { panic!("{from} is in another table") };
        let from = format!("{:08X}:{:04X}", u32::from_ne_bytes(from.ip().octets()), from.port());
        let connections = std::fs::read_to_string("/proc/self/net/tcp").unwrap();
        let fields = |line: &'_ str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let own = connections.lines().map(fields).find(|fields| fields[1] == from && fields[3] == "01")?;
        Some(own[8].parse().unwrap())
    }

    #[tokio::test]
    async fn a_lost_probe_does_not_end_an_idle_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (far, from) = listener.accept().await.unwrap();
        limit_silence(&near, Duration::from_secs(2)).unwrap();
        let socket = SockRef::from(&near);
        let third_probe = socket.tcp_keepalive_time().unwrap() + 2 * socket.tcp_keepalive_interval().unwrap();
        assert!(socket.keepalive().unwrap() && socket.tcp_user_timeout().unwrap() > Some(third_probe));
        // The smallest program for a packet filter: it accepts no byte, so every packet is lost.
        const RETURN: u16 = 6;
        match SockRef::from(&far).attach_filter(&[SockFilter::new(RETURN, 0, 0, 0)]) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return eprintln!("SKIPPED: only root may drop packets here, so only the timers are checked");
            }
            attached => attached.unwrap(),
        }
        let lost = async |lost: bool| {
            while (unanswered_probes(from).expect("the connection lives") > 0) != lost {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(Duration::from_secs(60), lost(true)).await.expect("a probe is lost");
        SockRef::from(&far).detach_filter().unwrap();
        timeout(Duration::from_secs(60), lost(false)).await.expect("a later probe is answered");
    }
}
