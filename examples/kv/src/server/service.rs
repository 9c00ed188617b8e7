//! The store as a typed service. Both protocols translate to it, and it calls [`raft_host`].
//!
//! * [`state`]: its settings and parts
//! * [`replicated`]: writes and the confirmation of reads
//! * [`store`]: local reads that a hanging state machine can't turn into a hanging server
//! * [`keys`]: reads and writes with revisions
//! * [`pages`]: reads of any number of keys, and their checksum
//! * [`leases`]: their remaining time, and the leader's clock
//! * [`renewals`]: renewals of leases, which a slow follower passes to the leader
//! * [`pacing`]: the time at which waiting renewals are written together
//! * [`claims`]: the keys of calls that wait for a lock
//! * [`watches`]: streams of events
//! * [`memory`]: the budgets of responses and events
//! * [`space`]: the limit on the store's size
//! * [`capacity`], [`room`]: the size for which the nodes have disk space and memory
//! * [`urls`]: the members' URLs for etcd's clients
//! * [`metrics`], [`counters`]: the figures for Prometheus

mod capacity;
mod claims;
mod counters;
mod keys;
mod leases;
mod memory;
mod metrics;
mod pacing;
mod pages;
mod renewals;
mod replicated;
mod room;
mod space;
mod state;
mod store;
mod urls;
mod watches;

use std::sync::Arc;

use crate::task::spawn;
pub(super) use capacity::growth_of_put;
pub(super) use counters::Counted;
pub(super) use memory::Charged;
pub(super) use metrics::METRICS_TYPE;
pub(super) use renewals::MAX_RENEWALS;
pub(super) use replicated::AGAIN;
pub(super) use state::{Service, Settings, Sink, Sizes, by_deadline};
pub(super) use watches::WatchStream;

impl Service {
    /// Starts the service's own tasks. A node without an address for etcd's clients has them too, because
    /// only the leader can end leases.
    pub(super) fn start(self: &Arc<Service>) {
        self.measure_memory();
        let [a, b, c, d, e, f, g] = [(); 7].map(|()| self.clone());
        spawn(async move { a.watch_space().await });
        spawn(async move { b.run_lease_clock().await });
        spawn(async move { c.dispatch_changes().await });
        spawn(async move { d.publish_urls().await });
        spawn(async move { e.remove_orphans().await });
        spawn(async move { f.forward_renewals().await });
        spawn(async move { g.write_renewals().await });
        spawn(self.clone().serve_renewals());
    }
}
