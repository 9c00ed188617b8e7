//! The leader's part in leases: it knows how much time they have left, and ends them.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use raft_core::RoleKind;
use raft_etcd::Error;
use raft_etcd::lessor::Lessor;
use raft_etcd::messages::{LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest, Write};
use raft_etcd::wire::{Reply, Requests, reply};
use raft_host::{Host, Term};
use raft_kv::command::etcd;
use raft_kv::machine::Machine;
use slog::info;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use super::calls::decode;
use super::{Api, Caller};

/// The interval at which the leader looks for expired leases.
const CHECK: Duration = Duration::from_millis(500);

/// The time that each lease has left. Used on the leader only.
pub(crate) struct Leases {
    start: Instant,
    /// The term for which the times hold. A new leader begins again.
    lessor: Mutex<(Term, Lessor)>,
}

impl Default for Leases {
    fn default() -> Leases {
        Leases { start: Instant::now(), lessor: Mutex::default() }
    }
}

impl Leases {
    fn with<T>(&self, term: Term, run: impl FnOnce(&mut Lessor, Duration) -> T) -> T {
        let mut of_term = self.lessor.lock().unwrap_or_else(PoisonError::into_inner);
        if of_term.0 != term {
            *of_term = (term, Lessor::default());
        }
        run(&mut of_term.1, self.start.elapsed())
    }

    /// Returns the time until a lease expires, or `None` if it doesn't exist or has expired. With `renew`, it
    /// first gets its full time again.
    pub(crate) fn left(&self, node: &Host<Machine>, id: i64, renew: bool) -> Option<Duration> {
        let (granted, ttl) = node.read_stale(|machine| {
            let lease = machine.view()?.leases().get(&id)?;
            Some((lease.granted.get(), lease.ttl))
        })?;
        self.with(node.view().term, |lessor, now| lessor.left((id, granted), ttl, renew, now))
    }
}

/// Ends the leases that have expired, whenever this node leads.
pub(super) async fn expire(api: &Api) {
    let server = &api.server;
    let mut checks = interval(CHECK);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        checks.tick().await;
        let view = server.app.node.view();
        if view.role != RoleKind::Leader {
            continue;
        }
        let expired = api.view(|of_store| {
            let leases = of_store.leases().iter().map(|(id, lease)| ((*id, lease.granted.get()), lease.ttl));
            server.leases.with(view.term, |lessor, now| lessor.expired(leases, now))
        });
        for id in expired.unwrap_or_default() {
            // Another leader gives the leases more time, so it mustn't get this command. If proposing it
            // fails, the next check tries again.
            let node = &server.app.node;
            let Ok(command) = etcd::encode(Write::LeaseRevoke(LeaseRevokeRequest { id })) else { continue };
            let deadline = Instant::now() + server.app.request_timeout;
            if node.view() != view
                || node.write_by(deadline.into(), node.next_write(), command).await.is_err()
            {
                break;
            }
            info!(server.app.log, "lease expired"; "lease" => format!("{id:x}"));
        }
    }
}

/// Gives leases their full time again, as long as the client asks for it.
pub(super) async fn keep_alive(
    api: Arc<Api>,
    caller: Caller,
    mut requests: Requests,
    replies: mpsc::Sender<Reply>,
) {
    loop {
        let request = tokio::select! {
            request = requests.next() => request,
            () = replies.closed() => return,
            () = api.stopped() => Some(Err(Error::STOPPED)),
        };
        let Some(request) = request else { return };
        let answer = async {
            let LeaseKeepAliveRequest { id } = decode(request?)?;
            let ttl = seconds(api.server.lease(id, true, caller.authorization.clone()).await?);
            Ok(reply(&LeaseKeepAliveResponse { header: api.header(), id, ttl }))
        };
        let answer = answer.await;
        let failed = answer.is_err();
        if replies.send(answer).await.is_err() || failed {
            return;
        }
    }
}

/// Returns the seconds that a lease has left, or 0 if it doesn't exist.
pub(super) fn seconds(left: Option<Duration>) -> i64 {
    let seconds = left.map_or(0, |left| left.as_millis().div_ceil(1_000));
    i64::try_from(seconds).unwrap_or(i64::MAX)
}
