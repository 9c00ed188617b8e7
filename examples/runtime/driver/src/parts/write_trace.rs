//! Log lines that trace each write.
//!
//! At level `debug`, every node logs what it does with an entry. The messages are fixed strings, so the logs
//! of all nodes, merged by `ts`, show the path of a write:
//!
//! | `msg` | where | keys |
//! |---|---|---|
//! | `write received` | the server that the client contacted | `write`, `op`, `key`, `bytes` |
//! | `write forwarded` | the same server, if it doesn't lead | `write`, `leader` |
//! | `write appended` | leader | `write`, `term`, `index` |
//! | `entries sent` | leader | `peer`, `term`, `first`, `last`, `commit` |
//! | `entries received` | follower | `peer`, `term`, `first`, `last`, `commit` |
//! | `entries durable` | all nodes | `first`, `last`, `term` |
//! | `peer acknowledged` | leader | `peer`, `match` |
//! | `peer rejected` | leader | `peer`, `at`, `hint` |
//! | `commit index advanced` | all nodes | `commit`, `term` |
//! | `entry applied` | all nodes | `term`, `index`, `bytes` |
//! | `write answered` | the node that took the write | `write`, `index`, `result` |
//! | `commit index sent` | leader | `peer`, `commit` |
//! | `commit index received` | follower | `peer`, `commit` |
//! | `reply sent` | the server that the client contacted | `write`, `status` |

use std::collections::BTreeMap;

use raft_proto::{AppendEntriesReply, Body, Entry, Index, Message, NodeId, Term};
use slog::{Drain, Logger, debug};

use crate::parts::part::{Moment, Part};

/// Traces writes on this node.
pub(crate) struct WriteTrace {
    log: Logger,
    /// The highest commit index sent to each peer.
    sent: BTreeMap<NodeId, Index>,
    received: Index,
    commit: Index,
}

impl WriteTrace {
    /// Creates a tracer. `commit` is the commit index at the start.
    pub(crate) fn new(log: Logger, commit: Index) -> WriteTrace {
        WriteTrace { log, sent: BTreeMap::new(), received: commit, commit }
    }

    pub(crate) fn appended(&self, number: u64, term: Term, index: Index) {
        debug!(self.log, "write appended"; "write" => number, "term" => term.get(), "index" => index.get());
    }

    pub(crate) fn sending(&mut self, messages: &[Message]) {
        // Messages needn't be inspected if the result isn't logged.
        if self.log.is_debug_enabled() {
            for message in messages {
                self.send(message);
            }
        }
    }

    fn send(&mut self, message: &Message) {
        let commit = match &message.body {
            Body::AppendEntries(append) => {
                if let (Some(first), Some(last)) = (append.entries.first(), append.entries.last()) {
                    debug!(self.log, "entries sent"; "peer" => message.to.get(), "term" => message.term.get(),
                        "first" => first.index.get(), "last" => last.index.get(),
                        "commit" => append.commit.get());
                }
                append.commit
            }
            Body::Heartbeat(heartbeat) => heartbeat.commit,
            _ => return,
        };
        let sent = self.sent.entry(message.to).or_default();
        if commit > *sent {
            *sent = commit;
            debug!(self.log, "commit index sent"; "peer" => message.to.get(), "commit" => commit.get());
        }
    }

    pub(crate) fn receiving(&mut self, message: &Message) {
        if !self.log.is_debug_enabled() {
            return;
        }
        let peer = message.from.get();
        match &message.body {
            Body::AppendEntries(append) => {
                if let (Some(first), Some(last)) = (append.entries.first(), append.entries.last()) {
                    debug!(self.log, "entries received"; "peer" => peer, "term" => message.term.get(),
                        "first" => first.index.get(), "last" => last.index.get(),
                        "commit" => append.commit.get());
                }
                self.receive_commit(peer, append.commit);
            }
            Body::Heartbeat(heartbeat) => self.receive_commit(peer, heartbeat.commit),
            Body::AppendEntriesReply(AppendEntriesReply::Accepted { index }) => {
                debug!(self.log, "peer acknowledged"; "peer" => peer, "match" => index.get());
            }
            Body::AppendEntriesReply(AppendEntriesReply::Rejected { rejected, hint }) => {
                debug!(self.log, "peer rejected"; "peer" => peer, "at" => rejected.get(), "hint" => %hint);
            }
            _ => {}
        }
    }

    fn receive_commit(&mut self, peer: u64, commit: Index) {
        if commit > self.received {
            self.received = commit;
            debug!(self.log, "commit index received"; "peer" => peer, "commit" => commit.get());
        }
    }

    pub(crate) fn committed(&mut self, commit: Index, term: Term) {
        if commit > self.commit {
            self.commit = commit;
            debug!(self.log, "commit index advanced"; "commit" => commit.get(), "term" => term.get());
        }
    }

    pub(crate) fn applied(&self, entry: &Entry) {
        debug!(self.log, "entry applied"; "term" => entry.term.get(), "index" => entry.index.get(),
            "bytes" => entry.payload.len());
    }

    pub(crate) fn answered(&self, number: u64, index: Index, result: &str) {
        debug!(self.log, "write answered"; "write" => number, "index" => index.get(), "result" => result);
    }
}

impl Part for WriteTrace {
    fn needs_ticks(&self, _: &Moment) -> bool {
        false
    }
}
