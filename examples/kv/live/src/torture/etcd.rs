//! Clients of etcd's protocol: transactions, watches and leases, on the same servers and faults.
//!
//! Each transaction changes or reads a pair of keys, which always have the same value. Revisions say in which
//! order the transactions took effect, and watches tell all changes.
//!
//! * `calls`: requests and responses
//! * `stream`: the responses of a watch
//! * `transactions`: clients that change and read the pairs
//! * `history`: the check of their answers
//! * `watch`: clients that watch the pairs, and the check of the events
//! * `own_writes`: a client that reads its writes on the node that acknowledged them
//! * `uptime`: the time in which these writes worked
//! * `lease`: clients that hold leases
//! * `lifetime`: the check of the time at which a lease ends
//! * `removal`: the check of the watches on a removed node

mod calls;
mod history;
mod lease;
mod lifetime;
mod own_writes;
pub(super) mod removal;
mod stream;
mod transactions;
mod uptime;
mod watch;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fastrand::Rng;
use raft_etcd::messages::{PutRequest, PutResponse};
use raft_kv_client::grpc::Links;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::PATIENCE;
use super::load::Load;
use calls::{Caller, revision};
use history::{Call, Event, Outcome, States, check};
use lease::Lease;
use uptime::{Uptime, Write};

/// The numbers of clients of each kind.
const WRITERS: usize = 3;
const WATCHERS: usize = 3;
const HOLDERS: usize = 3;
/// The duration in seconds of the lease that lasts through all rounds.
const LONG_TTL: i64 = 1_000_000_000;
/// The number of earlier revisions that are read at the end of a round.
const REVISIONS: usize = 5;
/// The longest time to wait for a connection.
const CONNECT: Duration = Duration::from_secs(2);
/// The pause of a client between two calls.
const BETWEEN: Duration = Duration::from_millis(5);

/// The state that outlasts a round, with counts of everything that was checked.
#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) transactions: usize,
    pub(super) events: usize,
    pub(super) leases: usize,
    pub(super) own_writes: usize,
    uptime: Uptime,
    /// A lease that is never renewed, so no fault may give it more time.
    long_lease: Option<Lease>,
}

/// The clients of a round.
pub(super) struct Clients {
    /// The start of all keys that transactions change.
    prefix: String,
    main: Caller,
    writers: JoinSet<Result<Vec<Call>, String>>,
    watchers: JoinSet<Result<Vec<Event>, String>>,
    holders: JoinSet<Result<Vec<Lease>, String>>,
    own_writer: JoinSet<Result<Vec<Write>, String>>,
    renew: Arc<AtomicBool>,
    /// Whether a lease of this round may still exist, so that uptime must be measured.
    has_leases: Arc<AtomicBool>,
}

impl Clients {
    /// Starts the clients of a round, which use keys that start with `prefix`.
    ///
    /// # Errors
    /// Returns an answer that no server should give.
    pub(super) async fn start(load: &Arc<Load>, prefix: &str, random: &mut Rng) -> Result<Clients, String> {
        let mut caller = || Caller {
            load: Arc::clone(load),
            http: load.http.clone(),
            grpc: Links::new(&load.http),
            random: random.fork(),
        };
        let (mut main, pairs) = (caller(), format!("{prefix}pair-"));
        let listed = timeout(PATIENCE, main.list(&pairs, 0)).await;
        let first = revision(listed.map_err(|_| "no server answers by etcd's protocol")??.header) + 1;
        let renew = Arc::new(AtomicBool::new(true));
        let (mut writers, mut watchers, mut holders) = (JoinSet::new(), JoinSet::new(), JoinSet::new());
        for _ in 0..WRITERS {
            writers.spawn(transactions::run(caller(), pairs.clone()));
        }
        for number in 0..WATCHERS {
            watchers.spawn(watch::run(caller(), pairs.clone(), end_of(&pairs), first, number > 0));
        }
        // These clients keep their connections, because a handshake between two calls would hide a short lag.
        let mut connected = || Caller { http: load.http.for_crowds(CONNECT), ..caller() };
        for _ in 0..HOLDERS {
            holders.spawn(lease::hold(connected(), format!("{prefix}lease-"), Arc::clone(&renew)));
        }
        let (mut own_writer, has_leases) = (JoinSet::new(), Arc::new(AtomicBool::new(true)));
        own_writer.spawn(own_writes::run(connected(), format!("{prefix}own"), Arc::clone(&has_leases)));
        Ok(Clients { prefix: pairs, main, writers, watchers, holders, own_writer, renew, has_leases })
    }

    /// Lets the leases expire.
    pub(super) fn end_leases(&self) {
        self.renew.store(false, Ordering::Relaxed);
    }

    /// Waits for the clients, which `load` has told to stop, and checks everything that they saw.
    ///
    /// # Errors
    /// Returns the first contradiction, or the kind of client that doesn't end.
    pub(super) async fn finish(mut self, record: &mut Record) -> Result<(), String> {
        let calls = joined("the transactions", self.writers).await?.concat();
        // The watches end with this event.
        let end = PutRequest { key: end_of(&self.prefix).into(), value: "0".into(), ..PutRequest::default() };
        let ended = timeout(PATIENCE, self.main.insist::<PutResponse>("kv/put", &end)).await;
        ended.map_err(|_| "no write succeeds by etcd's protocol")??;
        let watches = joined("the watches", self.watchers).await?;
        let events = watches.first().map(Vec::as_slice).unwrap_or_default();
        for other in &watches {
            if let Some(at) = (0..events.len().max(other.len())).find(|at| events.get(*at) != other.get(*at))
            {
                let (one, other) = (events.get(at), other.get(at));
                return Err(format!("two watches differ at event {at}: {one:?}, {other:?}"));
            }
        }
        check(&calls, events)?;
        let states = States::new(events);
        for _ in 0..REVISIONS {
            let Some(Event { revision, .. }) = self.main.random.choice(events) else { break };
            let found = timeout(PATIENCE, self.main.list(&self.prefix, *revision)).await;
            let found = calls::pairs(&found.map_err(|_| "an earlier revision can't be read")??.kvs)?;
            let expected = states.all_at(*revision);
            if found != expected {
                return Err(format!("revision {revision} is {found:?}, but it was {expected:?}"));
            }
        }
        record.transactions += calls.iter().filter(|call| call.outcome != Outcome::Unknown).count();
        record.events += watches.iter().map(Vec::len).sum::<usize>();

        let leases = joined("the leases", self.holders).await?;
        self.has_leases.store(false, Ordering::Relaxed);
        let writes = joined("the reads of own writes", self.own_writer).await?.concat();
        record.own_writes += writes.len();
        record.uptime.add(&writes);
        for lease in leases.iter().flatten() {
            lease.check(&record.uptime)?;
            record.leases += 1;
        }
        let checked = timeout(PATIENCE, check_long_lease(&mut self.main, record)).await;
        checked.map_err(|_| "no server answers calls about a lease")?
    }
}

/// Checks the remaining time of the lease that lasts through all rounds. The first call grants it.
async fn check_long_lease(caller: &mut Caller, record: &mut Record) -> Result<(), String> {
    let lease = match &mut record.long_lease {
        Some(lease) => lease,
        none => none.insert(Lease::grant(caller, LONG_TTL).await?),
    };
    while !lease.ask(caller).await? {}
    lease.check(&record.uptime)?;
    lease.keep_only_grant();
    Ok(())
}

async fn joined<T: 'static>(what: &str, mut clients: JoinSet<Result<T, String>>) -> Result<Vec<T>, String> {
    let mut all = Vec::new();
    let ended = timeout(PATIENCE, async {
        while let Some(ended) = clients.join_next().await {
            all.push(ended.map_err(|error| error.to_string())??);
        }
        Ok::<_, String>(())
    });
    ended.await.map_err(|_| format!("{what} haven't ended after {} s", PATIENCE.as_secs()))??;
    Ok(all)
}

/// Returns the key whose event is the last one of a round.
fn end_of(prefix: &str) -> String {
    format!("{prefix}end")
}
