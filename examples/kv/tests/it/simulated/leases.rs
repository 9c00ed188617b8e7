//! Checks that a lease never ends early, and soon after its time, whichever nodes measure that time.

use std::time::Duration;

use raft_core::RoleKind;
use raft_etcd::messages::{LeaseGrantRequest, LeaseRevokeRequest, Write, Written};
use raft_host::driver::oneshot::error::TryRecvError;
use raft_host::{Index, Term};
use raft_kv::command::leases::LeaseCommand;
use raft_kv::machine::{Answer, Machine};
use raft_kv_store::ticker::{INTERVAL, Made, Ticker};

use super::timed::{Cluster, Pending, STEP, encode};

/// The time after a fault in which the cluster elects a leader, and old requests end.
const RECOVERY: Duration = Duration::from_secs(8);

/// The task of a node that advances the clock.
#[derive(Default)]
struct Clock {
    /// The start of the node and the term in which it leads.
    leadership: Option<(u64, Term)>,
    ticker: Ticker,
    due: Duration,
    /// The tick in flight, with the time at which the node gives up on it.
    proposed: Option<(Made, Pending, Duration)>,
}

impl Clock {
    fn step(&mut self, cluster: &mut Cluster, at: usize) {
        let (node, now) = (&cluster.nodes[at], cluster.now);
        let view = node.driver.view();
        let leadership = (view.role == RoleKind::Leader).then_some((node.starts, view.term));
        if leadership != self.leadership {
            *self = Clock { leadership, ..Clock::default() };
        }
        if let Some((made, pending, until)) = &mut self.proposed {
            match pending.try_recv() {
                Ok(Ok(applied)) if matches!(applied.output, Answer::Ticked(Some(_))) => {
                    self.ticker.on_ticked(*made)
                }
                Err(TryRecvError::Empty) if now < *until => return,
                _ => {}
            }
            self.proposed = None;
        }
        if leadership.is_some() && now >= self.due {
            self.due = now + INTERVAL;
            // The nodes' clocks show different times.
            let shown = now + Duration::from_secs(1_000 * at as u64);
            if let Some(made) = node.read(|machine| self.ticker.tick(machine, shown)) {
                // Some ticks are given up early, and overtaken by the next.
                let patience = if cluster.rng.u32(0..40) == 0 { STEP } else { Duration::from_secs(5) };
                let pending = cluster.propose(at, LeaseCommand::Tick(made.tick).encode());
                self.proposed = Some((made, pending, now + patience));
            }
        }
    }
}

/// A client that grants a lease, renews it for a while, and then revokes or abandons it. It always uses the
/// same id.
struct Owner {
    id: i64,
    /// Its request in flight, with the time at which it was sent.
    request: Option<(Duration, Pending)>,
    /// The lease exists until this time, on nodes that have applied this index.
    promise: Option<(Duration, Index)>,
    /// The time at which its last request ended.
    answered: Duration,
    /// The time that the lease has certainly had since then, less what each fault may have cost.
    used: Duration,
    abandons: bool,
    expired: u64,
}

impl Owner {
    fn ttl(&self) -> Duration {
        Duration::from_secs(2 + self.id.unsigned_abs())
    }

    fn step(&mut self, cluster: &mut Cluster) {
        let (id, now) = (self.id, cluster.now);
        let exists = |machine: &Machine| machine.time_left(id).is_some();
        if let Some((until, index)) = self.promise.filter(|(until, _)| now < *until) {
            for node in &cluster.nodes {
                let is_kept = node.read(|machine| machine.applied() < index || exists(machine));
                assert!(is_kept, "lease {id} has ended {:?} early", until - now);
            }
        }
        let exists = cluster.latest().read(exists);
        if let Some((sent, pending)) = &mut self.request {
            let sent = *sent;
            match pending.try_recv().map(|result| result.map(|applied| (applied.index, applied.output))) {
                Err(TryRecvError::Empty) if now < sent + 2 * RECOVERY => return,
                Ok(Ok((index, Answer::Etcd(Ok(Written::LeaseGrant(_)))))) => {
                    self.promise = Some((sent + self.ttl(), index));
                }
                Ok(Ok((index, Answer::Renewed(renewed)))) if renewed.ttls != [0] => {
                    self.promise = Some((sent + self.ttl(), index));
                }
                _ => {}
            }
            (self.request, self.answered, self.used) = (None, now, Duration::ZERO);
        }
        if self.abandons && exists {
            return self.wait_for_the_end(cluster);
        }
        self.expired += u64::from(std::mem::take(&mut self.abandons));
        // Renewals come up to the last moment, and after it.
        if cluster.rng.u32(0..60 * (2 + id as u32)) > 0 {
            return;
        }
        let command = match cluster.rng.u32(0..8) {
            _ if !exists => encode(Write::LeaseGrant(LeaseGrantRequest { id, ttl: 2 + id })),
            0 | 1 => return self.abandons = true,
            2 if now > cluster.disturbed + RECOVERY => {
                self.promise = None;
                encode(Write::LeaseRevoke(LeaseRevokeRequest { id }))
            }
            _ => LeaseCommand::Renew(vec![id]).encode(),
        };
        let at = cluster.rng.usize(0..3);
        self.request = Some((now, cluster.propose(at, command)));
    }

    fn wait_for_the_end(&mut self, cluster: &Cluster) {
        if cluster.disturbed + STEP == cluster.now {
            self.used = self.used.saturating_sub(2 * INTERVAL);
        }
        // A request whose outcome is unknown can take effect until the cluster has recovered.
        if cluster.now > cluster.disturbed + RECOVERY {
            self.used += STEP;
        }
        let late = self.used.saturating_sub(self.ttl());
        assert!(late < Duration::from_secs(2), "lease {} from {:?} is overdue", self.id, self.answered);
    }
}

#[test]
fn a_lease_never_ends_early_and_within_two_seconds_of_its_time() {
    let mut expired = 0;
    for seed in 1..=cases::of(12) {
        let (mut cluster, mut clocks) = (Cluster::new(seed), [(); 3].map(|()| Clock::default()));
        let (answered, used) = Default::default();
        let owner =
            |id| Owner { id, request: None, promise: None, answered, used, abandons: false, expired: 0 };
        let mut owners: Vec<Owner> = (1..=6).map(owner).collect();
        for _ in 0..10_000 {
            cluster.step(if seed % 2 == 0 { 300 } else { 2_500 });
            for (at, clock) in clocks.iter_mut().enumerate() {
                if cluster.runs(at) {
                    clock.step(&mut cluster, at);
                }
            }
            owners.iter_mut().for_each(|owner| owner.step(&mut cluster));
        }
        expired += owners.iter().map(|owner| owner.expired).sum::<u64>();
        cluster.latest().read(|machine| assert!(machine.ticks() > 50));
    }
    assert!(expired > cases::of(100), "{expired}");
}
