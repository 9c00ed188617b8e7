//! The members of a group, as of the last applied membership change.

use raft_proto::{ConfState, Index, LogPosition, Term};

use crate::address_book::AddressBook;

/// The members and the facts about them. The core's configuration may already be that of a snapshot that
/// isn't durable yet.
#[derive(Debug, Default)]
pub(super) struct Roster {
    pub(super) conf_state: ConfState,
    pub(super) book: AddressBook,
    /// Whether one of them has changed since [`changed_members`](super::Driver::changed_members).
    pub(super) has_changed: bool,
    /// The term in which this leader has proposed what the address book lacks.
    pub(super) completed_in: Term,
    /// The index of the last membership change that this node has proposed.
    pub(super) proposed_at: Index,
    /// The tick at which the last membership change was proposed or applied.
    pub(super) changed_tick: u64,
    /// The [barrier](super::barrier) for the next membership change.
    pub(super) barrier: Option<LogPosition>,
}

impl Roster {
    /// Takes over the members of a snapshot at this position.
    pub(super) fn replace(&mut self, conf_state: ConfState, mut book: AddressBook, at: LogPosition) {
        book.timeline.resume_at(at);
        (self.conf_state, self.book, self.has_changed) = (conf_state, book, true);
    }

    pub(super) fn on_change_proposed(&mut self, index: Index, tick: u64) {
        (self.proposed_at, self.changed_tick) = (index, tick);
    }

    /// Takes over the result of a membership change, and the facts that it carries.
    pub(super) fn on_change_applied(&mut self, now: &ConfState, facts: AddressBook, tick: u64) {
        self.book.update(facts, now);
        self.conf_state = now.clone();
        self.barrier = None;
        (self.has_changed, self.completed_in, self.changed_tick) = (true, Term::ZERO, tick);
    }
}
