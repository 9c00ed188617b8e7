//! A node that is checked after each call.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hasher};

use raft_core::{Body, ConfChangeError, ConfChangeV2, Index, RawNode, Ready, Storage};

use super::any::Near;
use super::wire::must_travel;

/// A node with the `Ready`s that aren't acknowledged yet. Checks the node after each call.
pub(super) struct Watched<S> {
    node: RawNode<S>,
    /// The `Ready`s that aren't acknowledged, oldest first.
    pub(super) out: VecDeque<Ready>,
    /// The last entry that was delivered to be applied, if it is known.
    delivered: Option<Index>,
    number: u64,
    /// The incarnation in the node's last greeting.
    incarnation: u64,
    /// The forwarded proposals that have an outcome.
    ended: BTreeSet<u64>,
    /// An acknowledged `Ready`, whose buffers can be reused.
    pub(super) done: Option<Ready>,
}

impl<S: Storage + Clone + Debug> Watched<S> {
    /// Takes over a node. `out` are the `Ready`s that aren't acknowledged yet.
    pub(super) fn new(node: RawNode<S>, out: VecDeque<Ready>) -> Watched<S> {
        let number = out.back().map_or(0, |ready| ready.number);
        let watched = Watched {
            node,
            out,
            delivered: None,
            number,
            incarnation: 0,
            ended: BTreeSet::new(),
            done: None,
        };
        watched.check();
        watched
    }

    pub(super) fn node(&self) -> &RawNode<S> {
        &self.node
    }

    pub(super) fn near(&self) -> Near {
        Near { incarnation: self.incarnation, ..Near::of(&self.node) }
    }

    /// The storage belongs to the caller, which may change it arbitrarily.
    pub(super) fn storage_mut(&mut self) -> &mut S {
        self.node.storage_mut()
    }

    /// Makes a call that may fail. A call that fails must not change the node.
    pub(super) fn try_call<T, E: Debug>(&mut self, call: impl FnOnce(&mut RawNode<S>) -> Result<T, E>) {
        let before = self.node.clone();
        if let Err(error) = call(&mut self.node) {
            self.check_unchanged(&before, &error);
        }
        self.check();
    }

    /// Applies a membership change.
    ///
    /// If no change is due, nothing may change. An invalid change counts as applied.
    pub(super) fn change_members(&mut self, change: &ConfChangeV2) {
        let before = self.node.clone();
        if let Err(error @ ConfChangeError::NotCommitted) = self.node.apply_conf_change(change) {
            self.check_unchanged(&before, &error);
        }
        self.check();
    }

    /// Makes a call that can't fail.
    pub(super) fn call<T>(&mut self, call: impl FnOnce(&mut RawNode<S>) -> T) {
        call(&mut self.node);
        self.check();
    }

    /// Takes the next `Ready`, with new buffers or those of an earlier one.
    pub(super) fn take(&mut self, reuse: bool) {
        let due = self.node.has_ready();
        let ready = if reuse {
            let mut ready = self.done.take().unwrap_or_default();
            self.node.ready_into(&mut ready);
            ready
        } else {
            self.node.ready()
        };
        assert_eq!(due, !ready.is_empty(), "has_ready() and ready() disagree");
        self.check_ready(&ready);
        self.number = ready.number;
        self.out.push_back(ready);
        self.check();
    }

    /// Checks that a failed call changed nothing.
    ///
    /// The hashes omit the random number generator, counters and caches. Text includes them, but takes far
    /// longer to compare, so only one call in 16 compares it. The hash picks that call.
    fn check_unchanged(&self, before: &RawNode<S>, error: &dyn Debug) {
        let hash = state_hash(&self.node);
        let is_same = hash == state_hash(before) && self.node.inspect().config() == before.inspect().config();
        if !is_same || hash.is_multiple_of(16) {
            let (before, mut after) = (state_text(before), state_text(&self.node));
            // The node notes a read that has to wait, and continues the read when the entries have arrived.
            if format!("{error:?}") == "Storage(Fetching)" && before.contains("has_deferred_read: false") {
                after = after.replace("has_deferred_read: true", "has_deferred_read: false");
            }
            assert_eq!(before, after, "the call failed with {error:?} and changed the node");
        }
    }

    fn check(&self) {
        if let Err(violation) = self.node.check_invariants() {
            panic!("{violation}: {:?}", self.node);
        }
        let due = self.node.has_ready();
        assert_eq!(due, !self.node.clone().ready().is_empty(), "has_ready() and ready() disagree");
    }

    /// Checks that no committed entry is repeated or skipped, that the entries to write are consecutive,
    /// that no forwarded proposal has two outcomes, and that each message can be encoded.
    fn check_ready(&mut self, ready: &Ready) {
        assert!(ready.number > self.number, "the numbers of the `Ready`s increase");
        if let Some(snapshot) = &ready.snapshot {
            self.delivered = Some(snapshot.metadata.index);
        }
        for entry in &ready.committed_entries {
            if let Some(before) = self.delivered {
                assert_eq!(entry.index, before.next(), "committed entries are delivered in order");
            }
            self.delivered = Some(entry.index);
        }
        for (entry, next) in ready.entries.iter().zip(ready.entries.iter().skip(1)) {
            assert_eq!(next.index, entry.index.next(), "entries to write are consecutive");
            assert!(next.term >= entry.term, "terms never decrease");
        }
        for outcome in &ready.forwards {
            let exists = (1..=self.node.inspect().last_forward()).contains(&outcome.number);
            assert!(exists && self.ended.insert(outcome.number), "no proposal waits for {outcome:?}");
        }
        let id = self.node.id();
        for message in ready.messages.iter().chain(&ready.persisted_messages) {
            assert!(message.to != id, "the node sends a message to itself: {message:?}");
            must_travel(message);
            if let Body::ReadIndex(read) = &message.body
                && let Some(word) = read.context.strip_prefix(b"\xffRAFTTKT").and_then(<[u8]>::first_chunk)
                && message.from == id
            {
                self.incarnation = u64::from_be_bytes(*word);
            }
        }
    }
}

/// Returns a hash of everything that determines the node's future behaviour.
pub(super) fn state_hash<S: Storage>(node: &RawNode<S>) -> u64 {
    let mut hasher = DefaultHasher::new();
    node.hash_state(&mut hasher);
    hasher.finish()
}

/// Returns the state of a node as text, without its diagnostics and caches.
fn state_text<S: Debug>(node: &RawNode<S>) -> String {
    let text = format!("{node:?}").replace("may_be_due: true", "may_be_due: false");
    let text = without(&text, "sleeps_until", "election_since");
    let text = without(&text, "diagnostics", "trace");
    // A refused campaign may have read the log's membership changes. An earlier field has the same name.
    let (start, rest) = text.split_once(" read_failed: ").expect("the fields of a node have changed");
    format!("{start} read_failed: {}", without(rest, "changes", "committed"))
}

/// Returns the text without the part from one field to the next.
fn without(text: &str, field: &str, next: &str) -> String {
    let parts = text.split_once(&format!(" {field}: "));
    let parts = parts.and_then(|(before, rest)| Some((before, rest.split_once(&format!(" {next}: "))?.1)));
    let (before, after) = parts.expect("the fields of a node have changed");
    format!("{before} {next}: {after}")
}
