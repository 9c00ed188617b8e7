//! Delays the installation of a snapshot until all functions that write the earlier state have ended.
//!
//! A machine's `install` may wait for that. In a host, other threads end those functions meanwhile. The
//! simulation has only one, so it must not call `install` earlier.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::applier::{Mailbox, SnapshotJob};

/// Knows whether an applier's next task would wait for a frozen state.
#[derive(Default)]
pub(super) struct InstallGate {
    /// Each frozen state holds a clone.
    frozen: Arc<()>,
    is_install_next: Arc<AtomicBool>,
    /// Whether the state is frozen for a digest.
    pub(super) has_digest: bool,
}

impl InstallGate {
    /// Notes that the next task in the mailbox will be an installation.
    pub(super) fn announce<T>(&self, mailbox: &Mailbox<T>) {
        let is_next = self.is_install_next.clone();
        mailbox.push_run(move || is_next.store(true, Ordering::Relaxed));
    }

    /// Returns whether the applier must wait.
    pub(super) fn is_closed(&self) -> bool {
        self.is_install_next.load(Ordering::Relaxed)
            && (self.has_digest || Arc::strong_count(&self.frozen) > 1)
    }

    /// Runs a task, and keeps track of the state that it freezes for a peer.
    pub(super) fn pass<T>(&self, mailbox: &Mailbox<T>, task: impl FnOnce()) {
        self.is_install_next.store(false, Ordering::Relaxed);
        task();
        let track = |SnapshotJob { metadata, book, write }| {
            let frozen = self.frozen.clone();
            SnapshotJob { metadata, book, write: Box::new(move |to| write(to).map(|()| drop(frozen))) }
        };
        mailbox.reports(|reports| reports.offer = reports.offer.take().map(|offer| offer.map(track)));
    }
}
