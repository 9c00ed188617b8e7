//! Clients of etcd's protocol: transactions, watches and leases, on the same servers and faults.
//!
//! Each transaction changes or reads a pair of keys, which always have the same value. Revisions say in which
//! order the transactions took effect, and watches tell all changes.
//!
//! * `calls`: requests and responses
//! * `transactions`: clients that change and read the pairs
//! * `history`: the check of their answers
//! * `watch`: clients that watch the pairs, and the check of the events
//! * `lease`: clients that hold leases, and the check of the time at which they end

mod calls;
mod history;
mod lease;
mod transactions;
mod watch;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fastrand::Rng;
use raft_etcd::messages::{PutRequest, PutResponse};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::PATIENCE;
use super::load::Load;
use calls::{Caller, revision};
use history::{Call, Event, Outcome, States, check};

/// The port on which the servers speak etcd's protocol.
pub(super) const PORT: u16 = 2379;
/// The numbers of clients of each kind.
const WRITERS: usize = 3;
const WATCHERS: usize = 2;
const HOLDERS: usize = 2;
/// The number of earlier revisions that are read at the end of a round.
const REVISIONS: usize = 5;
/// The pause of a client between two calls.
const BETWEEN: Duration = Duration::from_millis(5);

/// Counts of everything that was checked.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) transactions: usize,
    pub(super) events: usize,
    pub(super) leases: usize,
}

/// The clients of a round.
pub(super) struct Clients {
    /// The start of all keys that transactions change.
    prefix: String,
    main: Caller,
    writers: JoinSet<Result<Vec<Call>, String>>,
    watchers: JoinSet<Result<Vec<Event>, String>>,
    holders: JoinSet<Result<usize, String>>,
    renew: Arc<AtomicBool>,
}

impl Clients {
    /// Starts the clients of a round, which use keys that start with `prefix`.
    ///
    /// # Errors
    /// Returns an answer that no server should give.
    pub(super) async fn start(load: &Arc<Load>, prefix: &str, random: &mut Rng) -> Result<Clients, String> {
        let mut caller = || Caller { load: Arc::clone(load), random: random.fork() };
        let (mut main, pairs) = (caller(), format!("{prefix}pair-"));
        let listed = timeout(PATIENCE, main.list(&pairs, 0)).await;
        let first = revision(listed.map_err(|_| "no server answers by etcd's protocol")??.header) + 1;
        let renew = Arc::new(AtomicBool::new(true));
        let (mut writers, mut watchers, mut holders) = (JoinSet::new(), JoinSet::new(), JoinSet::new());
        for _ in 0..WRITERS {
            writers.spawn(transactions::run(caller(), pairs.clone()));
        }
        for _ in 0..WATCHERS {
            watchers.spawn(watch::run(caller(), pairs.clone(), end_of(&pairs), first));
        }
        for _ in 0..HOLDERS {
            holders.spawn(lease::hold(caller(), format!("{prefix}lease-"), Arc::clone(&renew)));
        }
        Ok(Clients { prefix: pairs, main, writers, watchers, holders, renew })
    }

    /// Lets the leases expire.
    pub(super) fn end_leases(&self) {
        self.renew.store(false, Ordering::Relaxed);
    }

    /// Waits for the clients, which `load` has told to stop, and checks everything that they saw.
    ///
    /// # Errors
    /// Returns the first contradiction, or the kind of client that doesn't end.
    pub(super) async fn finish(mut self, counts: &mut Counts) -> Result<(), String> {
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
        counts.leases += joined("the leases", self.holders).await?.iter().sum::<usize>();
        counts.transactions += calls.iter().filter(|call| call.outcome != Outcome::Unknown).count();
        counts.events += watches.iter().map(Vec::len).sum::<usize>();
        Ok(())
    }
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
