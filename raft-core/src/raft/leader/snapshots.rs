//! Sending snapshots (§7), and repeating them with a growing pause.

use raft_proto::{Body, Index, InstallSnapshot, NodeId, Snapshot, SnapshotMetadata};

use super::Leader;
use crate::config::Config;
use crate::membership::Configuration;
use crate::progress::{LogReads, Progress};
use crate::raft::common::{Common, NoSnapshot};
use crate::report::SnapshotStatus;
use crate::storage::{Inconsistency, Storage, StorageError};
use crate::trace::{debug, info};

/// The longest wait after a failed snapshot, in election timeouts.
const MAX_SNAPSHOT_BACKOFF: u32 = 4;

/// Returns the number of ticks after which a peer may be sent another snapshot.
pub(super) fn snapshot_interval(config: &Config, peer: &Progress) -> u32 {
    match peer.snapshot_end() {
        None => config.snapshot_retry_ticks,
        // The peer repeated its request until the snapshot arrived.
        Some(SnapshotStatus::Finished) => config.election_ticks,
        Some(SnapshotStatus::Failed) => {
            let doubled = 2_u32.saturating_pow(peer.snapshot_failures.into()) / 4;
            doubled.min(config.election_ticks.saturating_mul(MAX_SNAPSHOT_BACKOFF))
        }
    }
}

/// Sends a peer a snapshot (§7) if the peer was recently active. For an unreachable one, the work would be
/// wasted.
#[cold]
pub(super) fn send_snapshot<S: Storage>(common: &mut Common<S>, to: NodeId, peer: &mut Progress) -> bool {
    if common.is_paused(to) {
        return false;
    }
    if !peer.recently_active {
        debug!(common.trace, "no snapshot for an inactive peer", "to" => to);
        return false;
    }
    if peer.awaits_snapshot() && peer.snapshot_end() == Some(SnapshotStatus::Failed) {
        return false;
    }
    if !common.rules().doubts_peers {
        // Reads may need its heartbeat replies long before it accepts the snapshot.
        peer.trust();
    }
    let at_least = if peer.log_reads == LogReads::Reported { peer.next_index() } else { Index::ZERO };
    let snapshot = match read_snapshot(common, to, peer, at_least) {
        Ok(snapshot) => snapshot,
        Err(error) => {
            common.storage_failed(&error);
            return false;
        }
    };
    info!(common.trace, "snapshot sent", "to" => to, "position" => snapshot.position(),
        "match" => peer.match_index(), "next" => peer.next_index());
    peer.become_snapshot(snapshot.metadata.index, common.clock.now());
    common.send(to, Body::InstallSnapshot(InstallSnapshot { snapshot }.into()));
    true
}

/// Reads a snapshot for a peer from the storage. The log must continue where the snapshot ends, and its
/// configuration must be the one at its index and include the peer. The peer would refuse any other snapshot,
/// and would be sent it again forever.
fn read_snapshot<S: Storage>(
    common: &mut Common<S>,
    to: NodeId,
    peer: &mut Progress,
    at_least: Index,
) -> Result<Snapshot, StorageError> {
    let needed = common.log.first_index()?.prev().max(at_least);
    let at_least = needed.max(common.membership.changed_at());
    let snapshot = match common.log.storage().snapshot(at_least, to) {
        Err(error @ StorageError::SnapshotTemporarilyUnavailable) => {
            peer.on_snapshot_lacking();
            common.outbox.events().snapshot_needed = Some(at_least);
            common.on_snapshot_asked(to, Some(NoSnapshot::Missing { at_least }));
            return Err(error);
        }
        answer => answer?,
    };
    common.on_snapshot_asked(to, None);
    let SnapshotMetadata { conf_state, index, term } = &snapshot.metadata;
    let wrong = if index.is_zero() {
        Inconsistency::EmptySnapshot
    } else if *index > Index::LIMIT || *term > common.term() {
        Inconsistency::OutOfRange
    } else if *index < at_least {
        // The peer gets the later changes with the log.
        let has_peer = Configuration::from_conf_state(conf_state).is_ok_and(|members| members.contains(to));
        if has_peer && *index >= needed {
            return Ok(snapshot);
        }
        Inconsistency::SnapshotTooOld
    } else {
        match Configuration::from_conf_state(conf_state) {
            // Since the last change, which the snapshot covers, the members have stayed the same.
            Ok(members) if *index <= common.log.applied() && members != *common.membership => {
                Inconsistency::SnapshotOfOtherMembers
            }
            Ok(members) if members.contains(to) => return Ok(snapshot),
            Ok(_) => Inconsistency::SnapshotForOthers,
            Err(_) => Inconsistency::SnapshotConfState,
        }
    };
    if wrong == Inconsistency::SnapshotOfOtherMembers {
        // The next one may be right.
        common.outbox.events().snapshot_needed = Some(at_least);
    }
    common.on_snapshot_asked(to, Some(NoSnapshot::Refused(wrong)));
    Err(StorageError::Inconsistent(wrong))
}

/// Handles the end of a snapshot transfer, or a transfer that took too long.
#[cold]
pub(super) fn on_snapshot_ended<S: Storage>(
    common: &Common<S>,
    peer: NodeId,
    progress: &mut Progress,
    status: SnapshotStatus,
) {
    progress.on_snapshot_ended();
    if !progress.is_snapshot() {
        return;
    }
    info!(common.trace, "snapshot transfer ended", "peer" => peer, "finished" => status == SnapshotStatus::Finished);
    if status == SnapshotStatus::Failed {
        progress.forget_snapshot();
    }
    progress.become_probe();
    progress.pause();
}

impl Leader {
    /// Sends a snapshot that the peer's state machine requested. The peer repeats the request until it has
    /// one, so only one is in flight at a time.
    #[inline(never)]
    pub(crate) fn on_snapshot_wanted<S: Storage>(
        &mut self,
        common: &mut Common<S>,
        from: NodeId,
        at_least: Index,
    ) {
        let Some(peer) = self.progress.get_mut(from) else { return };
        peer.mark_active(common.clock.now());
        if peer.awaits_snapshot() || common.is_paused(from) {
            return;
        }
        match read_snapshot(common, from, peer, at_least) {
            Ok(snapshot) => {
                info!(common.trace, "snapshot sent", "to" => from, "position" => snapshot.position(),
                    "wanted" => at_least);
                peer.on_snapshot_sent(common.clock.now());
                common.send(from, Body::InstallSnapshot(InstallSnapshot { snapshot }.into()));
            }
            Err(error) => common.storage_failed(&error),
        }
    }

    /// Handles the reported end of a snapshot transfer. The peer must respond before more is sent, whatever
    /// the result was.
    pub(crate) fn on_snapshot_reported<S: Storage>(
        &mut self,
        common: &Common<S>,
        peer: NodeId,
        status: SnapshotStatus,
    ) {
        let Some(progress) = self.progress.get_mut(peer).filter(|it| it.awaits_snapshot()) else { return };
        // The peer repeats its request with each heartbeat, which a tick or a read causes.
        let is_repeated = progress.is_snapshot_overdue(common.clock.now(), 0) || self.reads.had_rounds();
        let is_requested = !progress.is_snapshot();
        let has_failed_again = status == SnapshotStatus::Failed && progress.snapshot_failures > 0;
        on_snapshot_ended(common, peer, progress, status);
        let rules = common.rules();
        if (rules.retransmits && has_failed_again) || (rules.saves_messages && is_requested && is_repeated) {
            progress.hold_snapshot_requests(common.clock.now(), status);
        }
        match status {
            SnapshotStatus::Failed => {
                progress.snapshot_failures = progress.snapshot_failures.saturating_add(1);
                progress.snapshots_sent = progress.snapshots_sent.saturating_sub(1);
            }
            SnapshotStatus::Finished => self.end_snapshot_pauses(),
        }
    }

    /// Notes that a snapshot has arrived. Others may have failed only because the transport was busy with it.
    #[cold]
    pub(super) fn end_snapshot_pauses(&mut self) {
        self.progress.iter_mut().for_each(|(_, peer)| peer.snapshot_failures = 0);
    }
}
