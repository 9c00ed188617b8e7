//! Checks that a lease never ends early, and soon after its time, whichever nodes measure that time.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::Duration;

use fastrand::Rng;
use raft_etcd::messages::{LeaseGrantRequest, LeaseRevokeRequest, Write, Written};
use raft_host::driver::{Applied, WriteError};
use raft_host::simulation::TURN_INTERVAL;
use raft_host::{Index, NodeId};
use raft_kv_store::command::leases::LeaseCommand;
use raft_kv_store::machine::{Answer, Replica};
use raft_kv_store::ticker::{INTERVAL, Made, Ticker};

use crate::{Turn, encode, simulate};

/// The time after which a node or a client gives up on a write.
const TIMEOUT: Duration = Duration::from_secs(2);
const CALM: Duration = Duration::from_secs(20);

type Pending = Receiver<Result<Applied<Answer>, WriteError>>;

/// The task that advances the clock during one leadership.
#[derive(Default)]
struct Clock {
    ticker: Ticker,
    due: Duration,
    /// A tick that is delayed until this time, perhaps into another term.
    made: Option<(Made, Duration)>,
    /// The tick in flight, with the time at which the node gives up on it.
    proposed: Option<(Made, Pending, Duration)>,
}

impl Clock {
    fn step(&mut self, turn: &mut Turn<'_>, node: NodeId, leads: bool, rng: &mut Rng) {
        let now = turn.now();
        if let Some((made, _)) = self.made.take_if(|(_, until)| now >= *until) {
            // Some ticks are given up early, and overtaken by the next.
            let timeout = if rng.u32(0..40) == 0 { Duration::ZERO } else { TIMEOUT };
            self.proposed =
                Some((made, turn.write(node, LeaseCommand::Tick(made.tick).encode()), now + timeout));
        }
        if let Some((made, pending, until)) = &mut self.proposed {
            match pending.try_recv() {
                Ok(Ok(Applied { output: Answer::Ticked(Some(_)), .. })) => self.ticker.on_ticked(*made),
                Err(TryRecvError::Empty) if now < *until => return,
                _ => {}
            }
            self.proposed = None;
        }
        if leads && self.made.is_none() && now >= self.due {
            self.due = now + INTERVAL;
            // The nodes' clocks show different times.
            let shown = now + Duration::from_secs(1_000 * node.get());
            let is_paused = turn.calm().is_none() && rng.u32(0..5) == 0;
            let delay = if is_paused { TIMEOUT } else { TURN_INTERVAL * rng.u32(0..8) };
            self.made =
                turn.read(node, |store| self.ticker.tick(store, shown)).flatten().zip(Some(now + delay));
        }
    }
}

/// A client that grants a lease, renews it for a while, and then revokes or abandons it. It always uses the
/// same id.
#[derive(Default)]
struct Owner {
    id: i64,
    /// Its request in flight, with the time at which it was sent.
    request: Option<(Duration, Pending)>,
    /// The lease exists until this time, on nodes that have applied this index.
    promise: Option<(Duration, Index)>,
    /// The time that the lease has certainly had since its last request, less what faults may have cost.
    used: Duration,
    abandons: bool,
    expired: u64,
}

impl Owner {
    fn ttl(&self) -> Duration {
        Duration::from_secs(2 + self.id.unsigned_abs())
    }

    fn step(&mut self, turn: &mut Turn<'_>, rng: &mut Rng) {
        let (id, now) = (self.id, turn.now());
        let exists = |machine: &Replica| machine.time_left(id).is_some();
        if let Some((until, index)) = self.promise.filter(|(until, _)| now < *until) {
            for (node, _) in turn.running() {
                let is_kept = turn.read(node, |store| store.applied() < index || exists(store)).unwrap();
                assert!(is_kept, "lease {id} has ended {:?} early", until - now);
            }
        }
        let exists = turn.read_committed(exists);
        if let Some((sent, pending)) = &mut self.request {
            let sent = *sent;
            match pending.try_recv().map(|result| result.map(|applied| (applied.index, applied.output))) {
                Err(TryRecvError::Empty) if now < sent + TIMEOUT => return,
                Ok(Ok((index, Answer::Etcd(Ok(Written::LeaseGrant(_)))))) => {
                    self.promise = Some((sent + self.ttl(), index));
                }
                Ok(Ok((index, Answer::Renewed(renewed)))) if renewed.ttls != [0] => {
                    self.promise = Some((sent + self.ttl(), index));
                }
                _ => {}
            }
            (self.request, self.used) = (None, Duration::ZERO);
        }
        if self.abandons && exists {
            return self.wait_for_the_end(turn);
        }
        self.expired += u64::from(std::mem::take(&mut self.abandons));
        // Renewals come up to the last moment, and after it.
        if rng.u32(0..60 * (2 + id as u32)) > 0 {
            return;
        }
        let command = match rng.u32(0..8) {
            _ if !exists => encode(Write::LeaseGrant(LeaseGrantRequest { id, ttl: 2 + id })),
            0 | 1 => return self.abandons = true,
            // A revocation that is delayed by a fault could end the next lease.
            2 if turn.calm().is_some_and(|calm| calm + TIMEOUT < CALM) => {
                self.promise = None;
                encode(Write::LeaseRevoke(LeaseRevokeRequest { id }))
            }
            _ => LeaseCommand::Renew(vec![id]).encode(),
        };
        self.request = rng.choice(turn.running()).map(|(node, _)| (now, turn.write(node, command)));
    }

    fn wait_for_the_end(&mut self, turn: &Turn<'_>) {
        match turn.calm() {
            Some(calm) if calm < TURN_INTERVAL => self.used = self.used.saturating_sub(2 * INTERVAL),
            Some(calm) if calm > TIMEOUT => self.used += TURN_INTERVAL,
            _ => {}
        }
        assert!(self.used < self.ttl() + Duration::from_secs(2), "lease {} is overdue", self.id);
    }
}

#[test]
fn a_lease_never_ends_early_and_within_two_seconds_of_its_time() {
    let mut expired = 0;
    for seed in 1..=cases::of(12) {
        let (mut rng, mut clocks, mut ticks) = (Rng::with_seed(seed), BTreeMap::<_, Clock>::new(), 0);
        let mut owners: Vec<Owner> = (1..=6).map(|id| Owner { id, ..Owner::default() }).collect();
        simulate(seed, CALM, |turn| {
            for (node, _) in turn.running() {
                if let Some(term) = turn.leads(node) {
                    clocks.entry((node, term)).or_default();
                }
            }
            for (&(node, term), clock) in &mut clocks {
                clock.step(turn, node, turn.leads(node) == Some(term), &mut rng);
            }
            owners.iter_mut().for_each(|owner| owner.step(turn, &mut rng));
            ticks = turn.read_committed(|store| store.ticks());
        });
        expired += owners.iter().map(|owner| owner.expired).sum::<u64>();
        assert!(ticks > 50, "{ticks}");
    }
    assert!(expired > cases::of(100), "{expired}");
}
