//! Looks up host names, which can take much longer than connecting.
//!
//! While its first name server is down, the system needs five seconds for each lookup, and a lookup can't be
//! cancelled. So each name has at most one lookup at a time, on a thread that no runtime waits for. Its
//! result is kept even if it arrives late, and the last addresses serve while the next lookup is slow or
//! fails.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The time for which a lookup may delay a connection if earlier addresses are known.
const MOMENT: Duration = Duration::from_millis(100);
/// The number of names that are remembered, and so that of the lookups at once.
const NAMES: usize = 1024;

/// The names of this process. The limit leaves time for two name servers that are down.
pub(super) static SYSTEM: Names =
    Names::new(|host| (host, 0).to_socket_addrs().map(Iterator::collect), Duration::from_secs(15));

/// The state of one name.
#[derive(Debug, Default)]
struct Name {
    /// The result of the last successful lookup.
    addresses: Vec<SocketAddr>,
    /// The start of the lookup that is running.
    running: Option<Instant>,
    /// The reason why the last lookup failed.
    error: Option<io::Error>,
}

/// The addresses of a host.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) addresses: Vec<SocketAddr>,
    /// The reason why they come from an earlier lookup.
    pub(super) outdated: Option<io::Error>,
}

/// See the [module](self).
pub(super) struct Names {
    resolver: fn(&str) -> io::Result<Vec<SocketAddr>>,
    /// The time for which a caller waits if no address is known.
    limit: Duration,
    known: Mutex<BTreeMap<String, watch::Sender<Name>>>,
}

impl Names {
    const fn new(resolver: fn(&str) -> io::Result<Vec<SocketAddr>>, limit: Duration) -> Names {
        Names { resolver, limit, known: Mutex::new(BTreeMap::new()) }
    }

    /// Returns the addresses of `HOST:PORT`. Without `refresh`, known ones need no lookup.
    pub(super) async fn find(&self, address: &str, refresh: bool) -> io::Result<Found> {
        if let Ok(address) = address.parse() {
            return Ok(Found { addresses: vec![address], outdated: None });
        }
        let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let invalid = || io::Error::new(io::ErrorKind::InvalidInput, format!("{address} isn't HOST:PORT"));
        let (host, port) = parts.ok_or_else(invalid)?;
        let mut name = self.start(host, refresh)?;
        let until = match &*name.borrow() {
            Name { addresses, .. } if addresses.is_empty() => Some(Instant::now() + self.limit),
            Name { running, .. } => running.filter(|_| refresh).map(|start| start + MOMENT),
        };
        if let Some(until) = until {
            // The state tells how the wait ended.
            let _ = timeout_at(until, name.wait_for(|name| name.running.is_none())).await;
        }
        let name = name.borrow();
        let outdated = match (name.running, &name.error) {
            (Some(start), _) => {
                // The text stays the same while the name server is down, so that it is logged once.
                let time = if start.elapsed() < self.limit { MOMENT } else { self.limit };
                let why = format!("the name lookup of {host} takes longer than {time:?}");
                Some(io::Error::new(io::ErrorKind::TimedOut, why))
            }
            // Callers recognise by the code that too many files are open.
            (None, Some(error)) => Some(error.raw_os_error().map_or_else(
                || io::Error::new(error.kind(), format!("the name lookup of {host} failed: {error}")),
                io::Error::from_raw_os_error,
            )),
            (None, None) => None,
        };
        let mut addresses = name.addresses.clone();
        addresses.iter_mut().for_each(|address| address.set_port(port));
        match outdated {
            Some(error) if addresses.is_empty() => Err(error),
            outdated => Ok(Found { addresses, outdated }),
        }
    }

    /// Starts a lookup, unless one is running or none is needed.
    fn start(&self, host: &str, refresh: bool) -> io::Result<watch::Receiver<Name>> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= NAMES && !known.contains_key(host) {
            let idle = known.iter().find(|(_, name)| name.borrow().running.is_none());
            let busy = || io::Error::other(format!("{NAMES} name lookups are unfinished"));
            let idle = idle.ok_or_else(busy)?.0.clone();
            known.remove(&idle);
        }
        let name = known.entry(host.to_owned()).or_default();
        let is_due = |name: &Name| name.running.is_none() && (refresh || name.addresses.is_empty());
        if is_due(&name.borrow()) {
            name.send_modify(|name| name.running = Some(Instant::now()));
            let (resolver, host, shared) = (self.resolver, host.to_owned(), name.clone());
            let thread = std::thread::Builder::new().name("lookup".to_owned());
            if let Err(error) = thread.spawn(move || finish(&shared, resolver(&host))) {
                finish(name, Err(error));
            }
        }
        Ok(name.subscribe())
    }
}

fn finish(name: &watch::Sender<Name>, result: io::Result<Vec<SocketAddr>>) {
    name.send_modify(|name| {
        name.running = None;
        name.error = result.map(|addresses| name.addresses = addresses).err();
    });
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::{OnceLock, mpsc};

    use super::*;

    static LOOKUPS: AtomicUsize = AtomicUsize::new(0);
    static RESULTS: OnceLock<Mutex<mpsc::Receiver<Option<&str>>>> = OnceLock::new();

    /// Blocks until the test sends an address, or a failure.
    fn slow(_: &str) -> io::Result<Vec<SocketAddr>> {
        LOOKUPS.fetch_add(1, Ordering::Relaxed);
        let result = RESULTS.get().unwrap().lock().unwrap().recv().ok().flatten();
        result.map(|address| vec![address.parse().unwrap()]).ok_or(io::Error::other("no name server"))
    }

    #[tokio::test]
    async fn late_results_are_kept_and_serve_until_the_next_one() {
        let (results, received) = mpsc::channel();
        RESULTS.set(Mutex::new(received)).unwrap();
        let names = Names::new(slow, Duration::from_millis(5));
        let finish = async |result| {
            let mut name = names.known.lock().unwrap()["peer"].subscribe();
            results.send(result).unwrap();
            name.wait_for(|name| name.running.is_none()).await.unwrap();
        };
        let find = async |address, refresh| {
            let Found { addresses, outdated } = names.find(address, refresh).await.unwrap();
            (addresses[0].to_string(), outdated.map(|why| why.to_string()).unwrap_or_default())
        };
        for _ in 0..20 {
            let error = names.find("peer:1", true).await.unwrap_err();
            assert_eq!(error.to_string(), "the name lookup of peer takes longer than 5ms");
        }
        finish(Some("10.0.0.1:0")).await;
        assert_eq!(find("peer:2", false).await, ("10.0.0.1:2".to_owned(), String::new()));
        assert_eq!(LOOKUPS.load(Ordering::Relaxed), 1);

        for _ in 0..20 {
            let (address, why) = find("peer:1", true).await;
            assert!(address == "10.0.0.1:1" && why.contains("takes longer"), "{address}: {why}");
        }
        finish(None).await;
        let failed = "the name lookup of peer failed: no name server".to_owned();
        assert_eq!(find("peer:1", false).await, ("10.0.0.1:1".to_owned(), failed));
        assert_eq!(LOOKUPS.load(Ordering::Relaxed), 2);

        find("peer:1", true).await;
        finish(Some("10.0.0.2:0")).await;
        assert_eq!(find("peer:1", false).await, ("10.0.0.2:1".to_owned(), String::new()));
    }

    #[tokio::test]
    async fn the_number_of_names_is_limited() {
        let names = Names::new(|_| Ok(vec![SocketAddr::from(([10, 0, 0, 1], 0))]), Duration::from_secs(60));
        let all = (0..NAMES).map(|number| (number.to_string(), watch::Sender::default()));
        names.known.lock().unwrap().extend(all);
        names.find("another:1", true).await.unwrap();
        assert_eq!(names.known.lock().unwrap().len(), NAMES);
    }
}
