//! Opens connections to names that have several addresses, of which some may not answer.

mod names;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use raft_driver::internal::needs_open_files;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

use names::{Found, SYSTEM};

/// The time after which the next address is tried as well. RFC 8305 recommends this value.
const NEXT: Duration = Duration::from_millis(250);

/// Connects to `address`, which has the form `HOST:PORT`.
///
/// If the host has several addresses, IPv6 and IPv4 take turns, as RFC 8305 describes. The next address is
/// tried when an attempt fails, or after 250 ms (less if `limit` is too short to try all of them). The first
/// connection that opens wins. It sends small messages without delay (`TCP_NODELAY`).
///
/// Looking up the name has a limit of its own, 15 s. If this process has found the name before, and the
/// lookup fails or takes longer than 100 ms, the last addresses are used.
///
/// Nothing is sent before this returns a connection, so a request is safe to repeat after an error. The
/// future is `Send` and needs a tokio runtime, so that it can be the connector of an HTTP client.
///
/// # Errors
/// Returns an error if the name has no address, if all addresses fail, or if none answers within `limit`.
pub async fn connect(address: &str, limit: Duration) -> io::Result<TcpStream> {
    connect_from(0, address, limit).await
}

/// Returns the addresses of `HOST:PORT` that this process has found last, and looks the name up only if there
/// are none. After that, a slow lookup no longer delays [`connect`], so call this before a request's timeout
/// starts.
///
/// # Errors
/// Returns an error if the name has no address, or if the lookup takes longer than 15 s.
pub async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    Ok(SYSTEM.find(address, false).await?.addresses)
}

/// Connects like [`connect`], but begins with the host's address number `first`, modulo their number. Use the
/// next one if the wrong program answered.
pub(crate) async fn connect_from(first: usize, address: &str, limit: Duration) -> io::Result<TcpStream> {
    let Found { addresses, outdated } = SYSTEM.find(address, true).await?;
    let late = |_| Err(io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {limit:?}")));
    let connected = timeout(limit, race(&Plan::new(addresses, first, limit))).await.unwrap_or_else(late);
    connected.map_err(|error| match outdated {
        Some(why) if !needs_open_files(&error) => {
            io::Error::new(error.kind(), format!("{error}, at the last known address; {why}"))
        }
        _ => error,
    })
}

/// The order in which to try the addresses of a host, and the time between two attempts.
#[derive(Debug, PartialEq, Eq)]
struct Plan {
    addresses: Vec<SocketAddr>,
    pause: Duration,
}

impl Plan {
    /// Begins with address number `first`, modulo their number. The address families take turns.
    fn new(mut found: Vec<SocketAddr>, first: usize, limit: Duration) -> Plan {
        let first = first.checked_rem(found.len()).unwrap_or(0);
        found.rotate_left(first);
        let first_is_v6 = found.first().is_some_and(SocketAddr::is_ipv6);
        let (mut turn, mut other): (VecDeque<_>, VecDeque<_>) =
            found.into_iter().partition(|address| address.is_ipv6() == first_is_v6);
        let mut addresses = Vec::with_capacity(turn.len() + other.len());
        while let Some(address) = turn.pop_front() {
            addresses.push(address);
            if !other.is_empty() {
                std::mem::swap(&mut turn, &mut other);
            }
        }
        // Leave time for the last address, too.
        let attempts = u32::try_from(addresses.len()).unwrap_or(u32::MAX).saturating_add(1);
        Plan { addresses, pause: NEXT.min(limit / attempts) }
    }
}

/// Returns the first connection that opens. Dropping the future ends all attempts.
async fn race(plan: &Plan) -> io::Result<TcpStream> {
    let (mut waiting, mut attempts) = (plan.addresses.iter().copied(), JoinSet::new());
    let mut reason = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    loop {
        if let Some(address) = waiting.next() {
            attempts.spawn(TcpStream::connect(address));
        }
        match timeout(plan.pause, attempts.join_next()).await {
            Ok(Some(Ok(Ok(stream)))) => {
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            // The host itself refuses a connection. That says more than a missing route to another address.
            Ok(Some(Ok(Err(error)))) if reason.kind() != io::ErrorKind::ConnectionRefused => reason = error,
            Ok(None) => return Err(reason),
            Ok(Some(_)) | Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(all: &[&str]) -> Vec<SocketAddr> {
        all.iter().map(|address| address.parse().unwrap()).collect()
    }

    #[test]
    fn address_families_take_turns() {
        let order = |found: &[&str]| Plan::new(addresses(found), 0, Duration::from_secs(9)).addresses;
        assert_eq!(
            order(&["[::1]:1", "[::2]:1", "[::3]:1", "1.1.1.1:1"]),
            addresses(&["[::1]:1", "1.1.1.1:1", "[::2]:1", "[::3]:1"])
        );
        assert_eq!(
            order(&["1.1.1.1:1", "[::1]:1", "1.1.1.2:1", "[::2]:1"]),
            addresses(&["1.1.1.1:1", "[::1]:1", "1.1.1.2:1", "[::2]:1"])
        );
        assert_eq!(order(&[]), []);
    }

    #[test]
    fn each_address_can_be_the_first() {
        let found = addresses(&["[::1]:1", "[::2]:1", "1.1.1.1:1"]);
        let first = |first| Plan::new(found.clone(), first, Duration::from_secs(9)).addresses[0];
        assert_eq!([0, 1, 2, 3].map(first), [found[0], found[1], found[2], found[0]]);
    }

    #[test]
    fn each_address_gets_its_time_within_the_limit() {
        let pause = |count: usize, millis| {
            Plan::new(vec![SocketAddr::from(([1, 1, 1, 1], 1)); count], 0, Duration::from_millis(millis))
                .pause
                .as_millis()
        };
        assert_eq!((pause(1, 1000), pause(2, 1000), pause(9, 1000), pause(0, 1000)), (250, 250, 100, 250));
    }
}

/// Other systems enlarge a queue of length 0, or refuse what exceeds it.
#[cfg(test)]
#[cfg(target_os = "linux")]
mod with_sockets {
    use std::net::{IpAddr, TcpListener};

    use super::*;

    /// A listener whose queue is full. The kernel drops what else arrives, like a firewall or a dead machine.
    struct Deaf {
        address: SocketAddr,
        _listener: socket2::Socket,
        _queue: Vec<socket2::Socket>,
    }

    fn deaf(ip: &str) -> Deaf {
        let socket = || socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        let listener = socket();
        listener.bind(&SocketAddr::new(ip.parse().unwrap(), 0).into()).unwrap();
        listener.listen(0).unwrap();
        let address = listener.local_addr().unwrap().as_socket().unwrap();
        let connect = |_| {
            let client = socket();
            client.set_nonblocking(true).unwrap();
            // This begins to connect, and returns at once.
            let _ = client.connect(&address.into());
            client
        };
        Deaf { address, _listener: listener, _queue: (0..4).map(connect).collect() }
    }

    fn listen(ip: &str) -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind((ip.parse::<IpAddr>().unwrap(), 0)).unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    #[tokio::test]
    async fn an_address_that_does_not_answer_delays_the_next_one_only_a_moment() {
        let limit = Duration::from_secs(30);
        let (silent, (_listener, good)) = (deaf("127.0.0.1"), listen("127.0.0.1"));
        let stream =
            timeout(limit, race(&Plan::new(vec![silent.address, good], 0, limit))).await.unwrap().unwrap();
        assert_eq!(stream.peer_addr().unwrap(), good);
        assert!(stream.nodelay().unwrap());
    }

    #[tokio::test]
    async fn a_silent_host_and_a_refusal_are_told_apart() {
        let silent = deaf("127.0.0.1");
        let late = connect(&silent.address.to_string(), Duration::from_millis(50)).await.unwrap_err();
        assert_eq!(
            (late.kind(), late.to_string().as_str()),
            (io::ErrorKind::TimedOut, "no answer within 50ms")
        );
        let closed = listen("127.0.0.1").1;
        let refused = connect(&closed.to_string(), Duration::from_secs(30)).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    }
}
