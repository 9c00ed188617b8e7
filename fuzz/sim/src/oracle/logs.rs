//! Checks the logs (`LeaderAppendOnly`, `LogMatching`, `ContiguousLog`) and the entries that leaders send.

use raft_core::{AppendEntries, Entry, EntryBatches, RoleKind, Term};

use super::elections::Elections;
use super::history::{History, Known};
use super::{Check, Context, broken};
use crate::cluster::{LogModel, LogRecord, Raw};
use crate::coverage::Mark;
use crate::invariant::Invariant;
use crate::parts::Parts;

/// Checks entries that a node is about to write: they follow its log, replace no committed entry, and only
/// leaders create new ones (`LeaderAppendOnly`, `LogMatching`, `ContiguousLog`).
pub(super) fn on_entries<P: Parts>(
    cx: &Context<P>,
    raw: &Raw<P>,
    entries: &EntryBatches,
    elections: &Elections,
    history: &mut History,
    log: &mut LogModel,
) -> Check {
    let Some(first) = entries.first() else { return Ok(()) };
    let (id, last) = (cx.node().id, log.last_index());
    if first.index > last.next() || first.index <= log.before() {
        return broken(
            Invariant::ContiguousLog,
            format!(
                "node {id} writes entries from {} onwards, but its log spans {} to {last}",
                first.index,
                log.before()
            ),
        );
    }
    if first.index <= last {
        if raw.role() == RoleKind::Leader {
            return broken(
                Invariant::LeaderAppendOnly,
                format!("leader {id} replaces entry {}", first.index),
            );
        }
        let replaced = log.record(first.index);
        // A node that lags behind may still receive replacements from a leader older than the one that
        // committed the entry.
        let committed = history.committed(first.index).filter(|committed| committed.by <= raw.term());
        if replaced.is_some() && replaced == committed.map(|committed| committed.record) {
            return broken(
                Invariant::LogMatching,
                format!("node {id} replaces the committed entry {}", first.index),
            );
        }
        cx.hit(Mark::TailReplaced);
        cx.coverage.hit_if(replaced.is_some_and(|record| record.payload > 0), Mark::ProposalLost);
        cx.coverage.hit_if(first.index > cx.node().disk.last(), Mark::WriteVoided);
        log.cut(first.index);
    }
    let mut before = log.record(log.last_index()).unwrap_or_default();
    for entry in entries {
        if entry.index != log.last_index().next() || entry.term < before.term {
            return broken(
                Invariant::LogMatching,
                format!("node {id} writes {} after {}", entry.position(), log.last()),
            );
        }
        let record = LogRecord::of(before, entry);
        match history.enter(entry.index, record) {
            Known::Same => {}
            Known::Other => {
                return broken(
                    Invariant::LogMatching,
                    format!("two different logs end at {}", entry.position()),
                );
            }
            Known::New { others } => {
                cx.coverage.hit_if(others == 2, Mark::ThreeVersions);
                if elections.leader_of(entry.term) != Some(cx.at) {
                    return broken(
                        Invariant::LogMatching,
                        format!("node {id} writes entry {}, which no leader created", entry.position()),
                    );
                }
            }
        }
        log.push(record);
        before = record;
    }
    Ok(())
}

/// Checks that the entries handed out so far are exactly the core's log (`ContiguousLog`).
pub(super) fn check_end<P: Parts>(cx: &Context<P>, raw: &Raw<P>, log: &LogModel) -> Check {
    if raw.inspect().last_position() != log.last() {
        let (id, last) = (cx.node().id, raw.inspect().last_position());
        return broken(
            Invariant::ContiguousLog,
            format!("the log of node {id} ends at {last}, but was handed out up to {}", log.last()),
        );
    }
    Ok(())
}

/// Checks that a leader sends entries of its own log, within the size limit of a message.
pub(super) fn on_append_sent<P: Parts>(
    cx: &Context<P>,
    raw: &Raw<P>,
    term: Term,
    append: &AppendEntries,
    elections: &Elections,
    history: &History,
) -> Check {
    let id = cx.node().id;
    if elections.leader_of(term) != Some(cx.at) {
        return broken(
            Invariant::AppendContents,
            format!("node {id} sends entries in term {term}, which it never led"),
        );
    }
    let ends = [Some(append.prev), append.entries.last().map(Entry::position)];
    for position in ends.into_iter().flatten().filter(|position| !position.index.is_zero()) {
        let held = elections.term_in_log_of(term, position.index, history);
        if held.is_some_and(|held| held != position.term) {
            return broken(
                Invariant::AppendContents,
                format!(
                    "leader {id} of term {term} sends {position}, but its own entry there has term {held:?}"
                ),
            );
        }
    }
    if append.entries.len() > 1 {
        let bytes: u64 = append.entries.iter().map(Entry::encoded_len).sum();
        if bytes > raw.inspect().config().max_message_bytes {
            return broken(
                Invariant::AppendContents,
                format!("leader {id} sends {bytes} bytes in one message"),
            );
        }
    }
    if append.commit > history.last_committed() {
        return broken(
            Invariant::LeadersCommit,
            format!("leader {id} announces commit index {}, which isn't committed", append.commit),
        );
    }
    Ok(())
}
