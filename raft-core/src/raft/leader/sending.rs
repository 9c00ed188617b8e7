//! Sending the log to one peer (§5.3; pipelining: thesis §10.2.2): appends, probes and retransmissions.

use core::ops::Range;

use raft_proto::{AppendEntries, Body, Entries, Index, LogPosition, NodeId};

use super::snapshots::send_snapshot;
use crate::progress::{LogReads, Progress, Promises};
use crate::raft::common::Common;
use crate::storage::{Storage, StorageError};
use crate::trace::debug;

/// The limit on the entries of a small probe, in bytes.
pub(super) const SMALL_PROBE_BYTES: u64 = 1024;

/// Whether an append without entries may be sent, for the commit index or to find out where the logs agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Empty {
    Allowed,
    NotAllowed,
}

/// The entries that were read last. In a broadcast, peers with the same next index share them.
#[derive(Debug, Default)]
pub(super) struct ReadCache {
    first: Index,
    entries: Entries,
}

impl ReadCache {
    /// Returns entries from `first` on, up to the size limit of a message.
    fn from<S: Storage>(&mut self, common: &mut Common<S>, first: Index) -> Result<Entries, StorageError> {
        if first > common.log.last().index {
            return Ok(Entries::default());
        }
        if let Some(batch) = common.log.new_batch(first, common.config.max_message_bytes) {
            return Ok(batch.clone());
        }
        if self.entries.is_empty() || self.first != first {
            self.entries = next_entries(common, first)?;
            self.first = first;
        }
        Ok(self.entries.clone())
    }
}

/// Reads the entries of the append that begins at `first`.
pub(super) fn next_entries<S: Storage>(
    common: &mut Common<S>,
    first: Index,
) -> Result<Entries, StorageError> {
    if common.rules().retransmits {
        common.log.joined(first..common.log.last().index.next(), common.config.max_message_bytes)
    } else {
        common.log.batch_from(first, common.config.max_message_bytes)
    }
}

/// The result of an attempt to send an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sent {
    Yes,
    No,
    /// The next entries for the peer are compacted away, or can't be read.
    NeedsSnapshot,
}

/// Sends a peer the next entries, or a snapshot if they are compacted away. Returns whether anything was
/// sent.
pub(super) fn send_append<S: Storage>(
    common: &mut Common<S>,
    to: NodeId,
    peer: &mut Progress,
    empty: Empty,
    cache: &mut ReadCache,
) -> bool {
    match send_log(common, to, peer, empty, cache) {
        Sent::Yes => true,
        Sent::No => false,
        Sent::NeedsSnapshot => send_snapshot(common, to, peer),
    }
}

/// Sends a peer as many entries as its window allows. With `sends_commit`, first sends the commit index if
/// the peer lacks it, even without entries.
#[cfg_attr(not(target_os = "none"), inline(always))]
pub(super) fn send_next<S: Storage>(
    common: &mut Common<S>,
    to: NodeId,
    peer: &mut Progress,
    sends_commit: bool,
    cache: &mut ReadCache,
) {
    if peer.waits_for_more(common.log.last().index) && common.config.batch_messages {
        return;
    }
    if sends_commit && peer.lacks_commit(common.log.committed()) {
        let (prev, commit) = (common.log.last(), common.log.committed());
        if peer.next_index().prev() == prev.index && !peer.is_paused() {
            // The peer was sent the whole log, so nothing has to be read.
            peer.on_sent(0, prev.index, 0, commit);
            let entries = Entries::default();
            return common.send(to, Body::AppendEntries(AppendEntries { prev, entries, commit }));
        }
        send_append(common, to, peer, Empty::Allowed, cache);
    }
    while peer.next_index() <= common.log.last().index
        && send_append(common, to, peer, Empty::NotAllowed, cache)
    {}
}

/// Sends a peer the next entries if the log still holds them.
pub(super) fn send_log<S: Storage>(
    common: &mut Common<S>,
    to: NodeId,
    peer: &mut Progress,
    empty: Empty,
    cache: &mut ReadCache,
) -> Sent {
    if peer.is_paused() {
        return Sent::No;
    }
    if common.is_paused(to) {
        return send_to_paused(common, to, peer, empty);
    }
    // A full window still allows an empty append. Its reply restarts the pipeline if all appends in flight,
    // or their replies, were lost.
    let is_full = peer.is_full();
    if is_full && empty == Empty::NotAllowed {
        return Sent::No;
    }
    let prev = peer.next_index().prev();
    let read = common.log.term(prev).and_then(|term| {
        let entries = if is_full { Entries::default() } else { cache.from(common, peer.next_index())? };
        Ok((term, entries))
    });
    let (term, entries) = match read {
        Ok(read) => read,
        Err(error) if error.is_gone() => return Sent::NeedsSnapshot,
        Err(error) => return on_read_failed(common, to, peer, &error),
    };
    if entries.is_empty() && empty == Empty::NotAllowed {
        return Sent::No;
    }
    let commit = common.log.committed();
    let last = entries.last().map_or(prev, |entry| entry.index);
    peer.on_sent(entries.len(), last, entries.payload_len(), commit);
    let prev = LogPosition::new(term, prev);
    common.send(to, Body::AppendEntries(AppendEntries { prev, entries, commit }));
    Sent::Yes
}

/// Sends an empty append to a peer that the caller has paused, unless the leader knows all about the peer's
/// log. So the entries can leave as soon as the pause ends.
#[cold]
fn send_to_paused<S: Storage>(common: &mut Common<S>, to: NodeId, peer: &mut Progress, empty: Empty) -> Sent {
    let prev = peer.next_index().prev();
    let is_known = !peer.is_probe() && prev == peer.match_index() && peer.promises() == Promises::Full;
    // An acceptance of index zero would say that the peer has lost its log.
    if empty == Empty::NotAllowed || is_known || prev.is_zero() {
        return Sent::No;
    }
    let Ok(term) = common.log.term(prev) else { return Sent::No };
    let commit = common.log.committed();
    peer.on_sent(0, prev, 0, commit);
    // `on_sent` pauses only after a probe with entries.
    if peer.is_probe() {
        peer.pause();
    }
    let prev = LogPosition::new(term, prev);
    common.send(to, Body::AppendEntries(AppendEntries { prev, entries: Entries::default(), commit }));
    Sent::Yes
}

/// Repeats the appends that are lost. If their entries can't be read, a probe deals with that.
#[cfg_attr(not(target_os = "none"), inline(always))]
pub(super) fn retransmit<S: Storage>(common: &mut Common<S>, to: NodeId, peer: &mut Progress) {
    if common.is_paused(to) {
        return;
    }
    while let Some(range) = peer.next_retransmission(common.config.max_message_bytes, common.clock.now()) {
        if send_range(common, to, range).is_err() {
            peer.become_probe();
            send_append(common, to, peer, Empty::Allowed, &mut ReadCache::default());
        }
    }
}

#[cold]
fn send_range<S: Storage>(
    common: &mut Common<S>,
    to: NodeId,
    mut range: Range<Index>,
) -> Result<(), StorageError> {
    debug!(common.trace, "entries repeated", "to" => to, "first" => range.start, "last" => range.end.prev());
    while !range.is_empty() {
        let prev = LogPosition::new(common.log.term(range.start.prev())?, range.start.prev());
        let entries = common.log.joined(range.clone(), common.config.max_message_bytes)?;
        range.start = entries.last().map_or(range.end, |entry| entry.index.next());
        common.send(to, Body::AppendEntries(AppendEntries { prev, entries, commit: common.log.committed() }));
    }
    Ok(())
}

/// Handles a failed read of the entries that a peer needs. If the failure lasts for an election timeout,
/// tells the caller, and replaces the entries by a snapshot if one can cover them.
#[cold]
fn on_read_failed<S: Storage>(
    common: &mut Common<S>,
    to: NodeId,
    peer: &mut Progress,
    error: &StorageError,
) -> Sent {
    common.storage_failed(error);
    if matches!(error, StorageError::Fetching) {
        common.log.defer_read();
        return Sent::No;
    }
    let next = peer.next_index();
    peer.log_reads = match peer.log_reads {
        _ if !common.rules().replaces_unreadable => return Sent::No,
        LogReads::Succeed => LogReads::Fail,
        LogReads::Broken => {
            let description = alloc::format!("node {to} needs the entries from index {next} on, but {error}");
            common.outbox.events().unreadable = Some(description.into());
            LogReads::Reported
        }
        same @ (LogReads::Fail | LogReads::StillFail | LogReads::Reported) => same,
    };
    if peer.log_reads == LogReads::Reported && next <= common.log.applied() {
        Sent::NeedsSnapshot
    } else {
        Sent::No
    }
}

/// Repeats an append that may have been lost. An unanswered probe is repeated with few entries or none,
/// because the first one may still be in flight.
#[inline(never)]
pub(super) fn retry_append<S: Storage>(common: &mut Common<S>, to: NodeId, peer: &mut Progress) {
    if peer.is_probe_lost() && !peer.match_index().is_zero() && peer.next_index() == peer.match_index().next()
    {
        // The peer is back, and its reply has confirmed the match index, as a probe would.
        peer.become_replicate();
        let mut cache = ReadCache::default();
        if send_log(common, to, peer, Empty::Allowed, &mut cache) == Sent::Yes {
            return send_next(common, to, peer, false, &mut cache);
        }
        peer.become_probe();
    }
    if peer.is_probe() && peer.is_paused() && send_small_probe(common, to, peer) {
        return;
    }
    peer.resume();
    send_append(common, to, peer, Empty::Allowed, &mut ReadCache::default());
}

/// Sends a probe with few entries or none. Returns false if the peer needs an ordinary one.
pub(super) fn send_small_probe<S: Storage>(common: &mut Common<S>, to: NodeId, peer: &mut Progress) -> bool {
    if !common.rules().saves_messages || peer.is_probe_lost() || common.is_paused(to) {
        return false;
    }
    let Ok(probe) = small_probe(common, peer) else { return false };
    peer.pause();
    common.send(to, Body::AppendEntries(probe));
    true
}

/// Returns a small append that finds out whether the logs agree before the peer's next index.
fn small_probe<S: Storage>(
    common: &mut Common<S>,
    peer: &mut Progress,
) -> Result<AppendEntries, StorageError> {
    let next = peer.next_index();
    let prev = LogPosition::new(common.log.term(next.prev())?, next.prev());
    let mut entries = common.log.batch_from(next, SMALL_PROBE_BYTES.min(common.config.max_message_bytes))?;
    if entries.payload_len() > SMALL_PROBE_BYTES || !peer.reserve_for_probe(entries.payload_len()) {
        // Entry 1 is always sent: an acceptance of index zero would say that the peer has lost its log.
        entries = if prev.index.is_zero() { common.log.batch_from(next, 0)? } else { Entries::default() };
    }
    Ok(AppendEntries { prev, entries, commit: common.log.committed() })
}
