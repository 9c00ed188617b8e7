//! Passes the state of a group from the event loop to its handles.

use std::sync::{Arc, PoisonError};

use raft_core::RoleKind;
use raft_driver::driver::View;
use raft_driver::internal::Summary;
use raft_proto::{NodeId, Term};

use crate::host::metrics::Measured;
use crate::host::shared_group::SharedGroup;

/// Tells the handles of a group what has changed, and when the group has ended.
pub(crate) struct Publisher {
    pub(super) shared: Arc<SharedGroup>,
    /// The last known leader, and its term.
    led_by: Option<(NodeId, Term)>,
}

impl Publisher {
    pub(crate) fn new(shared: Arc<SharedGroup>) -> Publisher {
        Publisher { shared, led_by: None }
    }

    pub(super) fn publish(&mut self, summary: Summary, measured: &Measured) {
        let view = summary.view;
        let led_by = view.leader.map(|leader| (leader, view.term));
        // A node whose campaign fails knows no leader meanwhile.
        if led_by.is_some() && std::mem::replace(&mut self.led_by, led_by) != led_by {
            measured.leader_changed();
        }
        self.shared.published.send_modify(|now| now.set(summary));
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.shared.published.send_modify(|now| {
            let view = View { role: RoleKind::Follower, leader: None, ..now.summary.view };
            now.set(Summary { view, is_established: false, ..now.summary.clone() });
            now.has_ended = true;
        });
        self.shared.calls.lock().unwrap_or_else(PoisonError::into_inner).take();
        // No thread would run these tasks, and their callers would wait until their deadline.
        if self.shared.machine.mailbox.claim() {
            self.shared.machine.mailbox.close();
        }
    }
}
