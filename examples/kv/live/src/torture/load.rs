//! Clients that send requests of all kinds to all servers and record the answers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use fastrand::Rng;
use hyper::Method;
use raft_kv_client::client::{Answer, Ask, Client};
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::ReadBackup;
use super::history::{Call, Operation, Outcome};

/// The number of keys in each round.
pub(super) const KEYS: u64 = 6;
/// The number of clients. Each sends one request at a time.
const CLIENTS: u64 = 5;
/// The servers' timeout for a request.
const TIMEOUT: u64 = 700;

/// Pause between two lists or backups.
const BETWEEN: Duration = Duration::from_millis(50);

/// The calls to each key.
pub(super) type Histories = BTreeMap<String, Vec<Call>>;

/// The state that all clients share.
pub(super) struct Load {
    pub(super) servers: Vec<SocketAddr>,
    pub(super) http: Client,
    starts: Arc<AtomicU64>,
    read_backup: ReadBackup,
    clock: Instant,
    /// The last value that any client wrote. Values are unique.
    values: AtomicU64,
    /// The number of requests that were answered.
    answered: AtomicU64,
    /// The number of complete backups.
    backups: AtomicU64,
    /// The number of successful calls by gRPC.
    pub(super) grpc_calls: AtomicU64,
    /// Whether clients make lease reads only in one second of four. Followers don't commit while the leader
    /// has a lease.
    pub(super) pauses_lease_reads: bool,
    expects_full_disk: AtomicBool,
    stop: AtomicBool,
}

impl Load {
    pub(super) fn new(
        servers: Vec<SocketAddr>,
        http: Client,
        starts: Arc<AtomicU64>,
        read_backup: ReadBackup,
    ) -> Load {
        Load {
            servers,
            http,
            starts,
            read_backup,
            clock: Instant::now(),
            values: AtomicU64::new(0),
            answered: AtomicU64::new(0),
            backups: AtomicU64::new(0),
            grpc_calls: AtomicU64::new(0),
            pauses_lease_reads: false,
            expects_full_disk: AtomicBool::new(false),
            stop: AtomicBool::new(false),
        }
    }

    /// Returns the time in microseconds.
    pub(super) fn now(&self) -> u64 {
        u64::try_from(self.clock.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Returns how often a server was started. Two responses from one address are from the same process if
    /// this number is the same before and after them.
    pub(super) fn starts(&self) -> u64 {
        self.starts.load(Ordering::SeqCst)
    }

    pub(super) fn answered(&self) -> u64 {
        self.answered.load(Ordering::Relaxed)
    }

    pub(super) fn backups(&self) -> u64 {
        self.backups.load(Ordering::Relaxed)
    }

    /// Returns a new value.
    pub(super) fn next_value(&self) -> u64 {
        self.values.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Sets whether this round fills a disk. Only then may a write be refused for lack of space, which a full
    /// leader does until another node can take over.
    pub(super) fn expect_full_disk(&self, expects: bool) {
        self.expects_full_disk.store(expects, Ordering::Relaxed);
    }

    pub(super) fn expects_full_disk(&self) -> bool {
        self.expects_full_disk.load(Ordering::Relaxed)
    }

    fn allows_lease_reads(&self) -> bool {
        !self.pauses_lease_reads || self.clock.elapsed().as_secs() % 4 == 3
    }

    /// Returns whether the round ends.
    pub(super) fn stops(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Starts the clients of a round, which use keys that start with `prefix`.
    pub(super) fn start(
        self: &Arc<Load>,
        prefix: &str,
        random: &mut Rng,
    ) -> JoinSet<Result<Histories, String>> {
        self.stop.store(false, Ordering::Relaxed);
        let mut clients = JoinSet::new();
        for number in 0..CLIENTS {
            let client = LoadClient {
                load: Arc::clone(self),
                prefix: prefix.to_owned(),
                name: format!("{prefix}client-{number}"),
                serial: 0,
                random: random.fork(),
                histories: Histories::new(),
            };
            clients.spawn(client.run());
        }
        clients.spawn(Arc::clone(self).list_and_back_up(prefix.to_owned(), random.fork()));
        clients
    }

    /// Makes lists and backups until the round ends. Each is a read of all keys at the same moment.
    async fn list_and_back_up(self: Arc<Load>, prefix: String, mut random: Rng) -> Result<Histories, String> {
        let mut histories = Histories::new();
        while !self.stops() {
            sleep(BETWEEN).await;
            let lists = random.bool();
            let target = if lists { format!("/kv?prefix={prefix}") } else { "/backup".to_owned() };
            let Some(server) = random.choice(&self.servers) else { break };
            let from = self.now();
            let Ok(answer) = self.http.send(*server, &Ask::get(&*target).within(TIMEOUT)).await else {
                continue;
            };
            let to = self.now();
            match answer.status {
                200 => {}
                503 | 504 => continue,
                _ => return Err(format!("GET {target} -> {}", answer.describe())),
            }
            let keys: Vec<String> = (0..KEYS).map(|key| format!("{prefix}{key}")).collect();
            let outcomes = if lists {
                listed(&answer, &keys)
            } else {
                saved((self.read_backup)(answer.body, &keys)?, &keys)?
            };
            self.backups.fetch_add(u64::from(!lists), Ordering::Relaxed);
            for (key, (operation, outcome)) in keys.into_iter().zip(outcomes) {
                histories.entry(key).or_default().push(Call { operation, outcome, from, to });
            }
        }
        Ok(histories)
    }

    /// Ends the clients of a round, and returns their calls.
    ///
    /// # Errors
    /// Returns an answer that no server should give.
    pub(super) async fn finish(
        &self,
        mut clients: JoinSet<Result<Histories, String>>,
    ) -> Result<Histories, String> {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = Histories::new();
        while let Some(ended) = clients.join_next().await {
            for (key, calls) in ended.map_err(|error| error.to_string())?? {
                all.entry(key).or_default().extend(calls);
            }
        }
        Ok(all)
    }
}

struct LoadClient {
    load: Arc<Load>,
    prefix: String,
    name: String,
    serial: u64,
    random: Rng,
    histories: Histories,
}

impl LoadClient {
    async fn run(mut self) -> Result<Histories, String> {
        while !self.load.stops() {
            self.call().await?;
        }
        Ok(self.histories)
    }

    async fn call(&mut self) -> Result<(), String> {
        let key = format!("{}{}", self.prefix, self.random.u64(0..KEYS));
        let new = self.load.next_value();
        let known = self.histories.get(&key).and_then(|calls| {
            calls.iter().rev().find_map(|call| match call.outcome {
                Outcome::Value(value) | Outcome::Found(value) => Some(value),
                Outcome::Exists(_) | Outcome::Done | Outcome::Unknown => None,
            })
        });
        let operation = match self.random.u32(0..10) {
            0..=3 => Operation::Get,
            4..=6 => Operation::Put(new),
            7 => Operation::Delete,
            _ => Operation::Swap(known.flatten(), new),
        };
        let from = self.load.now();
        let outcome = self.send(&key, operation).await?;
        let to = self.load.now();
        if outcome == Outcome::Unknown {
            // The server is probably down, so don't retry at once.
            sleep(Duration::from_millis(10)).await;
        } else {
            self.load.answered.fetch_add(1, Ordering::Relaxed);
        }
        self.histories.entry(key).or_default().push(Call { operation, outcome, from, to });
        Ok(())
    }

    async fn send(&mut self, key: &str, operation: Operation) -> Result<Outcome, String> {
        self.serial += 1;
        let lease = self.random.bool() && self.load.allows_lease_reads();
        let mut ask = request(key, operation, lease).within(TIMEOUT);
        // Half of the requests have a client id and a serial number, so they can be retried safely.
        let attempts = if self.random.bool() {
            ask = ask.session(self.name.clone(), self.serial, 0);
            2
        } else {
            1
        };
        for _ in 0..attempts {
            let Some(server) = self.random.choice(&self.load.servers) else { break };
            let Ok(answer) = self.load.http.send(*server, &ask).await else { continue };
            match outcome(operation, &answer) {
                Some(Outcome::Unknown) => {}
                Some(outcome) => return Ok(outcome),
                None if answer.status == 507
                    && ask.method != Method::GET
                    && self.load.expects_full_disk() => {}
                None => return Err(format!("{} -> {}", ask.describe(), answer.describe())),
            }
        }
        Ok(Outcome::Unknown)
    }
}

/// Returns what a list says about the keys.
fn listed(answer: &Answer, keys: &[String]) -> Vec<(Operation, Outcome)> {
    let list = answer.json();
    let listed = list.get("keys").and_then(Value::as_array).into_iter().flatten();
    let listed: BTreeSet<&str> = listed.filter_map(|entry| entry.get("key")?.as_str()).collect();
    keys.iter().map(|key| (Operation::Exists, Outcome::Exists(listed.contains(&**key)))).collect()
}

/// Returns what a backup says about the keys.
fn saved(values: Vec<Option<String>>, keys: &[String]) -> Result<Vec<(Operation, Outcome)>, String> {
    let value = |(key, value): (&String, Option<String>)| {
        let value = value.map(|value| value.parse().map_err(|_| format!("key {key} is `{value}`")));
        Ok((Operation::Get, Outcome::Value(value.transpose()?)))
    };
    keys.iter().zip(values).map(value).collect()
}

fn request(key: &str, operation: Operation, lease: bool) -> Ask {
    let consistency = if lease { "lease" } else { "linearizable" };
    let put = |query: String, value: u64| Ask {
        target: format!("/kv/{key}{query}"),
        ..Ask::put(key, &value.to_string())
    };
    match operation {
        Operation::Get | Operation::Exists => Ask::get(format!("/kv/{key}?consistency={consistency}")),
        Operation::Delete => Ask { method: Method::DELETE, ..Ask::get(format!("/kv/{key}")) },
        Operation::Put(value) => put(String::new(), value),
        Operation::Swap(None, value) => put("?expect-absent".to_owned(), value),
        Operation::Swap(Some(old), value) => put(format!("?expect={old}"), value),
    }
}

/// Returns the outcome that an answer tells, or `None` if no server should give it.
pub(super) fn outcome(operation: Operation, answer: &Answer) -> Option<Outcome> {
    let value = answer.text().parse().ok();
    match (answer.status, operation) {
        (200, Operation::Get) => value.map(|value| Outcome::Value(Some(value))),
        (404, Operation::Get) => Some(Outcome::Value(None)),
        // If the key to delete doesn't exist, the delete is done.
        (204, _) | (404, Operation::Delete) => Some(Outcome::Done),
        (412, _) => Some(Outcome::Found(value)),
        // The request failed, or its outcome is unknown.
        (503 | 504, _) => Some(Outcome::Unknown),
        _ => None,
    }
}
