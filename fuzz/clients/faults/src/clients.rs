//! The load: each node has one gRPC client, which writes new keys at a steady pace.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use raft_etcd::messages::{PutRequest, RangeRequest, RangeResponse, StatusResponse};
use raft_etcd::wire;
use raft_kv_client::client::Client;
use raft_kv_client::grpc::{Links, parse};
use raft_live::machines::{ETCD_PORT, ip};
use tokio::time::{Instant, sleep_until};

pub(crate) const NODES: [u64; 3] = [1, 2, 3];
/// The shortest time from the start of one write to that of the next.
const PACE: Duration = Duration::from_millis(200);
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for reading all keys.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The length of a value, which needs a large packet.
const VALUE_BYTES: usize = 2_000;

/// An acknowledged write.
#[derive(Clone)]
pub(crate) struct Write {
    pub(crate) key: String,
    node: u64,
    sent: Instant,
    acknowledged: Instant,
}

pub(crate) struct Clients {
    http: Client,
    writes: Mutex<Vec<Write>>,
}

impl Clients {
    /// Starts the clients, which run until the runtime ends.
    pub(crate) fn start(http: &Client) -> Arc<Clients> {
        let clients = Arc::new(Clients { http: http.clone(), writes: Mutex::default() });
        for node in NODES {
            tokio::spawn(Arc::clone(&clients).write(node));
        }
        clients
    }

    async fn write(self: Arc<Clients>, node: u64) {
        let mut links = Links::new(&self.http);
        for serial in 0_u64.. {
            let (key, sent) = (format!("key-{node}-{serial:06}"), Instant::now());
            let put = PutRequest { value: value(&key), key: key.clone().into(), ..PutRequest::default() };
            if call(&mut links, node, "KV/Put", wire::reply(&put), WRITE_TIMEOUT).await.is_some() {
                self.writes().push(Write { key, node, sent, acknowledged: Instant::now() });
            }
            sleep_until(sent + PACE).await;
        }
    }

    /// Writes 20 MB within 8 s, which is more than the 16 MiB that both systems allocate in advance.
    pub(crate) async fn use_up_reserves(self: Arc<Clients>, node: u64) {
        let (mut links, value) = (Links::new(&self.http), Bytes::from(vec![1; 500_000]));
        let put = wire::reply(&PutRequest { key: "bulk".into(), value, ..PutRequest::default() });
        for _ in 0..40 {
            let sent = Instant::now();
            call(&mut links, node, "KV/Put", put.clone(), WRITE_TIMEOUT).await;
            sleep_until(sent + PACE).await;
        }
    }

    fn writes(&self) -> MutexGuard<'_, Vec<Write>> {
        self.writes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the writes that were sent to a node since this time, and acknowledged.
    pub(crate) fn since(&self, node: u64, time: Instant) -> Vec<Write> {
        self.writes().iter().filter(|write| write.node == node && write.sent >= time).cloned().collect()
    }

    /// Returns the longest part of a period in which a node acknowledged nothing.
    pub(crate) fn pause(&self, node: u64, period: &Range<Instant>) -> Duration {
        let writes = self.writes();
        longest_gap(writes.iter().filter(|write| write.node == node).map(|write| write.acknowledged), period)
    }

    /// Returns the acknowledged keys that a linearizable read on a node lacks, or shows with another value.
    /// Returns `None` if the read fails.
    pub(crate) async fn lost(&self, node: u64) -> Option<BTreeSet<String>> {
        let mut lost: BTreeSet<String> = self.writes().iter().map(|write| write.key.clone()).collect();
        let all = RangeRequest { key: "key-".into(), range_end: "key.".into(), ..RangeRequest::default() };
        let found =
            call(&mut Links::new(&self.http), node, "KV/Range", wire::reply(&all), READ_TIMEOUT).await?;
        for kv in parse::<RangeResponse>(found).ok()?.kvs {
            let key = String::from_utf8_lossy(&kv.key);
            if kv.value == value(&key) {
                lost.remove(&*key);
            }
        }
        Some(lost)
    }

    /// Returns the first of these nodes that says that it leads.
    pub(crate) async fn leader(&self, nodes: &[u64]) -> Option<u64> {
        let mut links = Links::new(&self.http);
        for &node in nodes {
            let status = call(&mut links, node, "Maintenance/Status", wire::reply(&()), WRITE_TIMEOUT).await;
            if let Some(Ok(StatusResponse { header: Some(header), leader, .. })) = status.map(parse)
                && leader == header.member_id
            {
                return Some(node);
            }
        }
        None
    }
}

async fn call(links: &mut Links, node: u64, method: &str, request: Bytes, limit: Duration) -> Option<Bytes> {
    links.exchange(SocketAddr::new(ip(node).parse().ok()?, ETCD_PORT), method, request, limit).await.ok()
}

fn value(key: &str) -> Bytes {
    format!("{key:.<VALUE_BYTES$}").into()
}

fn longest_gap(times: impl Iterator<Item = Instant>, period: &Range<Instant>) -> Duration {
    let mut last = period.start;
    let times = times.filter(|time| period.contains(time)).chain([period.end]);
    times.map(|time| time - std::mem::replace(&mut last, time)).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_counts_at_both_ends_of_the_period_but_not_outside() {
        let start = Instant::now();
        let at = |seconds: &u64| start + Duration::from_secs(*seconds);
        for (times, gap) in [(&[][..], 10), (&[0, 17, 19], 7), (&[11, 12, 40], 8), (&[12, 18], 6)] {
            assert_eq!(longest_gap(times.iter().map(at), &(at(&10)..at(&20))).as_secs(), gap);
        }
    }
}
