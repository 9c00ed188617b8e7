//! A follower's request for a snapshot.
//!
//! Programs store the snapshot before the entries, so it must cover all that the node has acknowledged.
//!
//! The core doesn't campaign while it waits for a snapshot, and leaves it to its caller to give up. Programs
//! can't do that, so a cluster whose followers all wait would never elect another leader. The request is
//! therefore suspended for each campaign, and ends if the node wins.

use slog::warn;

use super::Raft;
use crate::errors::{Error, Result};
use crate::status::StateRole;
use crate::storage::Storage;

/// The state of the program's last request.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Request {
    Ended,
    /// The core has it, unless the snapshot has arrived since the last tick.
    Made,
    Suspended,
}

impl<T: Storage> Raft<T> {
    pub(crate) fn request_snapshot(&mut self) -> Result<()> {
        if self.core().leader().is_none() || self.waits_for_snapshot() {
            return Err(Error::RequestSnapshotDropped);
        }
        self.with(|core| core.request_covering_snapshot()).map_err(|_| Error::RequestSnapshotDropped)?;
        self.request = Request::Made;
        Ok(())
    }

    fn waits_for_snapshot(&self) -> bool {
        self.core().inspect().basic_status().snapshot_wanted.is_some()
    }

    /// Allows a campaign.
    #[cold]
    pub(super) fn suspend_request(&mut self) {
        if self.request == Request::Made && self.waits_for_snapshot() && self.promotable() {
            self.with(|core| core.cancel_snapshot_request());
            self.request = Request::Suspended;
        }
    }

    /// Suspends, repeats or ends the request, before a tick.
    #[cold]
    pub(super) fn review_request(&mut self) {
        let status = self.core().inspect().basic_status();
        let is_due = status.election_elapsed.saturating_add(1) >= status.election_timeout;
        match self.request {
            Request::Made if !self.waits_for_snapshot() => self.request = Request::Ended,
            Request::Made if is_due => self.suspend_request(),
            Request::Suspended if self.state == StateRole::Leader => {
                warn!(self.logger, "request for a snapshot dropped, because the node leads"; "node" => self.id);
                self.request = Request::Ended;
            }
            // This fails until there is a leader.
            Request::Suspended if !is_due => _ = self.request_snapshot(),
            Request::Ended | Request::Made | Request::Suspended => {}
        }
    }
}
