//! The clients. They keep using new keys, leases, watches and connections, but a constant number at a time.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use raft_etcd::messages::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest,
    LeaseRevokeRequest, PutRequest, RangeRequest, RangeResponse, RequestUnion, WatchCancelRequest,
    WatchCreateRequest, WatchRequest, WatchResponse,
};
use raft_etcd::wire::reply;
use raft_kv_client::Exit;
use raft_kv_client::client::{Ask, Client};
use raft_kv_client::grpc::{Failure, Link, Responses, parse, within};
use raft_live::cluster::Node;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The number of keys that each writer keeps.
const KEYS: u64 = 40;
/// Large enough to fill a log file about once a minute.
const VALUE: &[u8] = &[b'v'; 10_000];
const LEASE_SECONDS: i64 = 3;
/// The number of client ids that the store remembers, and of the connections that fill that table.
const SESSIONS: usize = 10_000;
const FILLERS: usize = 16;

/// The task of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    Writes,
    Leases,
    CancelledWatches,
    AbandonedWatches,
    Http,
    Compactions,
}

/// The jobs, and the milliseconds from the start of one round to that of the next.
const JOBS: [(Job, u64); 6] = [
    (Job::Writes, 125),
    (Job::Leases, 1_000),
    (Job::CancelledWatches, 500),
    (Job::AbandonedWatches, 2_000),
    (Job::Http, 500),
    (Job::Compactions, 3_000),
];

/// The results of a client in one cycle.
#[derive(Default)]
struct Tally {
    rounds: u32,
    failures: u32,
    last_failure: Option<Failure>,
    latencies: Vec<Duration>,
}

/// The results of all clients, by node and job.
#[derive(Clone, Default)]
pub(crate) struct Load(Arc<Mutex<BTreeMap<(u64, Job), Tally>>>);

impl Load {
    /// Starts the clients, which run until the runtime ends.
    pub(crate) fn start(http: &Client, nodes: &[Node]) -> Load {
        let load = Load::default();
        for node in nodes {
            for (job, millis) in JOBS.into_iter().filter(|(job, _)| *job != Job::Compactions || node.id == 1)
            {
                let worker = Worker {
                    load: load.clone(),
                    client: http.clone(),
                    node: node.id,
                    http: node.http,
                    etcd: node.etcd,
                    job,
                    pace: Duration::from_millis(millis),
                    began: Instant::now(),
                    round: 0,
                };
                tokio::spawn(worker.run());
            }
        }
        load
    }

    fn tallies(&self) -> MutexGuard<'_, BTreeMap<(u64, Job), Tally>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the node and the latency of each timed write since the last call. Fails unless most rounds of
    /// each client have succeeded, because an idle server levels off too.
    pub(crate) fn end_cycle(&self) -> Result<Vec<(u64, Duration)>, Exit> {
        let mut all = Vec::new();
        for ((node, job), tally) in self.tallies().iter_mut() {
            let Tally { rounds, failures, last_failure, latencies } = std::mem::take(tally);
            if failures * 2 >= rounds {
                let why = last_failure.map(|why| format!(", the last with {why:?}")).unwrap_or_default();
                return Err(Exit::failed(format!(
                    "{job:?} on node {node}: {failures} of {rounds} failed{why}"
                )));
            }
            all.extend(latencies.into_iter().map(|latency| (*node, latency)));
        }
        Ok(all)
    }
}

/// Fills the table of sessions, which would otherwise grow for half an hour and look like a leak.
pub(crate) async fn fill_sessions(http: &Client, server: SocketAddr) -> Result<(), Exit> {
    let mut fillers = JoinSet::new();
    for first in 0..FILLERS {
        let http = http.for_crowds(TIMEOUT);
        fillers.spawn(async move {
            let mut since = 0;
            for client in (first..SESSIONS).step_by(FILLERS) {
                let ask = Ask::put("filler", "value").session(format!("filler-{client:09}"), 1, since);
                let answer = http.send(server, &ask).await.map_err(Exit::failed)?;
                if answer.status != 204 {
                    return Err(Exit::failed(format!("{} -> {}", ask.describe(), answer.describe())));
                }
                since = answer.number("x-raft-index").unwrap_or(since);
            }
            Ok(())
        });
    }
    fillers.join_all().await.into_iter().collect()
}

/// A client of one node.
struct Worker {
    load: Load,
    client: Client,
    node: u64,
    http: SocketAddr,
    etcd: SocketAddr,
    job: Job,
    pace: Duration,
    /// The start of the current round.
    began: Instant,
    round: u64,
}

impl Worker {
    async fn run(mut self) {
        loop {
            let result = match self.job {
                Job::Writes => self.write().await,
                Job::Leases => within(TIMEOUT, self.lease()).await,
                Job::CancelledWatches | Job::AbandonedWatches => self.watch().await,
                Job::Http => self.use_http().await,
                Job::Compactions => self.compact().await,
            };
            if let Err(why) = result {
                self.tally(|tally| (tally.failures, tally.last_failure) = (tally.failures + 1, Some(why)));
            }
            self.next_round().await;
        }
    }

    fn tally(&self, change: impl FnOnce(&mut Tally)) {
        change(self.load.tallies().entry((self.node, self.job)).or_default());
    }

    async fn next_round(&mut self) {
        self.tally(|tally| tally.rounds += 1);
        sleep_until(self.began + self.pace).await;
        (self.began, self.round) = (Instant::now(), self.round + 1);
    }

    fn key(&self, round: u64) -> String {
        format!("{:?}-{}-{round:09}", self.job, self.node)
    }

    async fn connect(&self) -> Result<Link, Failure> {
        within(TIMEOUT, Link::like(&self.client, self.etcd)).await
    }

    /// Writes new keys and deletes old ones, on one connection until it fails.
    async fn write(&mut self) -> Result<(), Failure> {
        let link = self.connect().await?;
        loop {
            let (key, sent) = (Bytes::from(self.key(self.round)), Instant::now());
            let put = PutRequest { key: key.clone(), value: VALUE.into(), ..Default::default() };
            call(&link, "KV/Put", reply(&put)).await?;
            self.tally(|tally| tally.latencies.push(sent.elapsed()));
            if self.round.is_multiple_of(10) {
                call(&link, "KV/Range", reply(&RangeRequest { key, ..Default::default() })).await?;
                let [key, range_end] =
                    [0, self.round.saturating_sub(KEYS)].map(|round| self.key(round).into());
                let old = DeleteRangeRequest { key, range_end, prev_kv: false };
                call(&link, "KV/DeleteRange", reply(&old)).await?;
            }
            self.next_round().await;
        }
    }

    /// Grants a lease, attaches a key, and renews it. Half of the leases are revoked, and the others expire.
    async fn lease(&self) -> Result<(), Failure> {
        let (link, grant) = (self.connect().await?, LeaseGrantRequest { ttl: LEASE_SECONDS, id: 0 });
        let LeaseGrantResponse { id, .. } = parse(call(&link, "Lease/LeaseGrant", reply(&grant)).await?)?;
        let put = PutRequest { key: self.key(self.round).into(), lease: id, ..Default::default() };
        call(&link, "KV/Put", reply(&put)).await?;
        call(&link, "Lease/LeaseKeepAlive", reply(&LeaseKeepAliveRequest { id })).await?;
        if self.round.is_multiple_of(2) {
            call(&link, "Lease/LeaseRevoke", reply(&LeaseRevokeRequest { id })).await?;
        }
        Ok(())
    }

    /// Watches a new range until an event arrives. Then either drops the connection, or cancels the watch and
    /// continues on the same stream.
    async fn watch(&mut self) -> Result<(), Failure> {
        let (mut requests, mut responses) = self.connect().await?.start("Watch/Watch", &[])?;
        let mut send = |request| {
            let request = WatchRequest { request_union: Some(request) };
            requests.send_data(reply(&request), false).map_err(Failure::broken)
        };
        loop {
            let (key, range_end) = ("Writes-".into(), format!("Writes.{}", self.round).into());
            send(RequestUnion::CreateRequest(WatchCreateRequest { key, range_end, ..Default::default() }))?;
            let watch_id = wait_for(&mut responses, |response| !response.events.is_empty()).await?;
            if self.job == Job::AbandonedWatches {
                return Ok(());
            }
            send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }))?;
            wait_for(&mut responses, |response| response.canceled).await?;
            self.next_round().await;
        }
    }

    /// Writes under a new client id, or sometimes reads the metrics, on a new connection.
    async fn use_http(&self) -> Result<(), Failure> {
        let ask = match self.round % 25 {
            0 => Ask::get("/metrics"),
            _ => {
                let read =
                    self.client.send(self.http, &Ask::get("/kv/filler")).await.map_err(Failure::broken)?;
                let since = read.number("x-raft-index").ok_or_else(|| Failure::Refused(read.describe()))?;
                Ask::put(&self.key(0), "value").session(self.key(self.round), 1, since)
            }
        };
        let answer = self.client.send(self.http, &ask).await.map_err(Failure::broken)?;
        if answer.status < 300 { Ok(()) } else { Err(Failure::Refused(answer.describe())) }
    }

    /// Compacts the history up to the revision of the previous round, until that fails.
    async fn compact(&mut self) -> Result<(), Failure> {
        let (link, mut previous) = (self.connect().await?, None);
        loop {
            let probe = RangeRequest { key: self.key(0).into(), ..Default::default() };
            let RangeResponse { header, .. } = parse(call(&link, "KV/Range", reply(&probe)).await?)?;
            if let Some(revision) = previous.replace(header.unwrap_or_default().revision) {
                call(&link, "KV/Compact", reply(&CompactionRequest { revision, physical: false })).await?;
            }
            self.next_round().await;
        }
    }
}

async fn call(link: &Link, method: &str, request: Bytes) -> Result<Bytes, Failure> {
    within(TIMEOUT, link.clone().exchange(method, request)).await
}

/// Skips responses until one matches, and returns the id of its watch.
async fn wait_for(responses: &mut Responses, matches: fn(&WatchResponse) -> bool) -> Result<i64, Failure> {
    within(TIMEOUT, async {
        while let Some(response) = responses.next().await? {
            let response = parse(response)?;
            if matches(&response) {
                return Ok(response.watch_id);
            }
        }
        Err(Failure::broken("the stream of the watches has ended"))
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_fails_if_a_client_mostly_fails_or_does_nothing() {
        for (rounds, failures, passes) in [(60, 10, true), (60, 30, false), (0, 0, false)] {
            let load = Load::default();
            load.tallies().insert((1, Job::Leases), Tally { rounds, failures, ..Tally::default() });
            assert_eq!(load.end_cycle().is_ok(), passes);
            assert!(load.end_cycle().is_err(), "the rounds count for the next cycle too");
        }
    }
}
