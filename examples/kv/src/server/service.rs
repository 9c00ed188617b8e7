//! The store as a typed service. Both protocols translate to it, and it calls [`raft_host`].
//!
//! * [`state`]: its settings and parts
//! * [`condition`]: whether this node is a member and has a leader
//! * [`replicated`]: writes and the confirmation of reads, retried while that is safe
//! * [`keys`]: reads and writes with revisions
//! * [`leases`]: renewals, and the leader's clock
//! * [`watches`]: streams of events
//! * [`memory`]: the budgets of responses and events

mod condition;
mod keys;
mod leases;
mod memory;
mod replicated;
mod state;
mod watches;

pub(super) use memory::Charged;
pub(super) use replicated::{AGAIN, Proposal};
pub(super) use state::{Service, Settings};
pub(super) use watches::WatchStream;

impl Service {
    /// Does the service's own work until the node ends. A node without an address for etcd's clients does it
    /// too, because only the leader can end leases.
    pub(super) async fn run(self: std::sync::Arc<Service>) {
        tokio::select! {
            () = condition::follow(&self.node, self.settings.id, &self.condition) => {}
            () = self.run_lease_clock() => {}
            () = self.dispatch_changes() => {}
        }
    }
}
