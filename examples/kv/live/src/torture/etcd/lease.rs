//! Clients that hold leases with a key each, and record all responses about them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raft_etcd::Error;
use raft_etcd::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, PutRequest, PutResponse,
};
use tokio::time::sleep;

use super::calls::{Answer, Caller};
use super::lifetime::{self, Seen, Step};
use super::uptime::Uptime;

/// The duration of a lease in seconds.
const TTL: i64 = 2;
/// The pause between two calls about a lease.
const POLL: Duration = Duration::from_millis(100);
/// The largest number of renewals of a lease.
const RENEWALS: u32 = 3;

/// A lease, and all responses about it.
#[derive(Debug)]
pub(super) struct Lease {
    id: i64,
    ttl: i64,
    steps: Vec<Step>,
}

/// Uses one lease after the other until renewals must stop. Returns them once they have ended.
pub(super) async fn hold(
    mut caller: Caller,
    prefix: String,
    may_renew: Arc<AtomicBool>,
) -> Result<Vec<Lease>, String> {
    let mut leases = Vec::new();
    while may_renew.load(Ordering::Relaxed) || leases.is_empty() {
        let mut lease = Lease::grant(&mut caller, TTL).await?;
        // No key is a prefix of another.
        let key = format!("{prefix}{}.", lease.id);
        lease.attach(&mut caller, &key).await?;
        let mut renewals = caller.random.u32(0..=RENEWALS);
        while !lease.is_gone() {
            sleep(POLL).await;
            // Renewals are far apart, so a lost one shortens the lease noticeably.
            match caller.random.u32(0..10) {
                0 if renewals > 0 && may_renew.load(Ordering::Relaxed) => {
                    renewals -= 1;
                    lease.renew(&mut caller).await?;
                }
                0..4 => lease.read(&mut caller, &key).await?,
                _ => drop(lease.ask(&mut caller).await?),
            }
        }
        // The other calls must agree that the lease has ended.
        lease.read(&mut caller, &key).await?;
        lease.ask(&mut caller).await?;
        lease.renew(&mut caller).await?;
        leases.push(lease);
    }
    Ok(leases)
}

impl Lease {
    /// Creates a lease. Each attempt has its own id, because an earlier one may still take effect.
    pub(super) async fn grant(caller: &mut Caller, ttl: i64) -> Result<Lease, String> {
        loop {
            let (id, from) = (caller.load.next_value().cast_signed(), caller.load.now());
            match caller.call::<LeaseGrantResponse>("lease/grant", &LeaseGrantRequest { id, ttl }).await? {
                Answer::Done(granted) if (granted.id, granted.ttl) == (id, ttl) => {
                    let steps = vec![Step { seen: Seen::Renewed, from, to: caller.load.now() }];
                    return Ok(Lease { id, ttl, steps });
                }
                Answer::Unknown => {}
                answer => return Err(format!("lease {id} of {ttl} s was granted: {answer:?}")),
            }
        }
    }

    /// Checks all responses so far.
    pub(super) fn check(&self, uptime: &Uptime) -> Result<(), String> {
        let checked = lifetime::check(self.ttl.unsigned_abs(), &self.steps, uptime);
        checked.map_err(|why| format!("{why}, lease {}", self.id))
    }

    /// Forgets all responses but the grant, so that a lease without renewals can be checked for hours.
    pub(super) fn keep_only_grant(&mut self) {
        self.steps.truncate(1);
    }

    /// Asks for the remaining time. Returns whether there was a response.
    pub(super) async fn ask(&mut self, caller: &mut Caller) -> Result<bool, String> {
        let (request, from) = (LeaseTimeToLiveRequest { id: self.id, keys: false }, caller.load.now());
        let seen = match caller.call("lease/timetolive", &request).await? {
            Answer::Done(LeaseTimeToLiveResponse { ttl: -1, .. }) => Seen::Gone,
            Answer::Done(LeaseTimeToLiveResponse { ttl: ttl @ 0.., granted_ttl, .. })
                if granted_ttl == self.ttl =>
            {
                Seen::Left(ttl.unsigned_abs())
            }
            Answer::Unknown => return Ok(false),
            answer => return Err(format!("{request:?} -> {answer:?}")),
        };
        self.record(caller, seen, from);
        Ok(true)
    }

    async fn attach(&mut self, caller: &mut Caller, key: &str) -> Result<(), String> {
        let put = PutRequest { key: key.to_owned().into(), lease: self.id, ..PutRequest::default() };
        let from = caller.load.now();
        let seen = loop {
            match caller.call::<PutResponse>("kv/put", &put).await? {
                Answer::Done(_) => break Seen::Key,
                Answer::Refused(error) if error == Error::LEASE_NOT_FOUND.text => break Seen::Gone,
                Answer::Refused(error) => return Err(format!("{put:?} -> {error}")),
                Answer::Unknown => {}
            }
        };
        self.record(caller, seen, from);
        Ok(())
    }

    async fn renew(&mut self, caller: &mut Caller) -> Result<(), String> {
        let (request, from) = (LeaseKeepAliveRequest { id: self.id }, caller.load.now());
        let seen = match caller.call("lease/keepalive", &request).await? {
            Answer::Done(LeaseKeepAliveResponse { id, ttl, .. }) if (id, ttl) == (self.id, self.ttl) => {
                Seen::Renewed
            }
            Answer::Done(LeaseKeepAliveResponse { id, ttl: 0, .. }) if id == self.id => Seen::Gone,
            Answer::Unknown => Seen::MaybeRenewed,
            answer => return Err(format!("{request:?} -> {answer:?}")),
        };
        self.record(caller, seen, from);
        Ok(())
    }

    async fn read(&mut self, caller: &mut Caller, key: &str) -> Result<(), String> {
        let from = caller.load.now();
        let seen = if caller.list(key, 0).await?.kvs.is_empty() { Seen::Gone } else { Seen::Key };
        self.record(caller, seen, from);
        Ok(())
    }

    fn record(&mut self, caller: &Caller, seen: Seen, from: u64) {
        self.steps.push(Step { seen, from, to: caller.load.now() });
    }

    fn is_gone(&self) -> bool {
        self.steps.last().is_some_and(|step| step.seen == Seen::Gone)
    }
}
