//! The members of a group, as of the last applied membership change.

use raft_disk::AddressBook;
use raft_disk::internal::{Layout, Timeline, members};
use raft_proto::{ConfState, Index, LogPosition, NodeId};

use crate::parts::part::{Moment, Part};
use crate::protocol::report::VotersHash;

/// The members and the facts about them. The core's configuration may already be that of a snapshot that
/// isn't durable yet.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    conf_state: ConfState,
    book: AddressBook,
    /// Whether one of them has changed since [`take_changed`](Roster::take_changed).
    has_changed: bool,
    /// The last entry that has changed the members or their roles.
    members_since: Index,
    voters_hash: Option<VotersHash>,
}

impl Roster {
    /// Takes over the members of a snapshot at this position.
    pub(crate) fn replace(&mut self, conf_state: ConfState, mut book: AddressBook, at: LogPosition) {
        self.voters_hash = VotersHash::of(&conf_state, at.index);
        book.layout = Layout::State;
        book.timeline.resume_at(at);
        (self.conf_state, self.book, self.has_changed) = (conf_state, book, true);
    }

    pub(crate) fn bootstrap(&mut self, voters: ConfState) {
        self.voters_hash = VotersHash::of(&voters, Index::ZERO);
        (self.conf_state, self.has_changed) = (voters, true);
    }

    /// Takes over the result of a membership change, and the facts that it carries.
    pub(crate) fn on_change_applied(&mut self, index: Index, now: &ConfState, facts: AddressBook) {
        if *now != self.conf_state {
            self.members_since = index;
        }
        let new = VotersHash::of(now, index);
        if new.map(|it| it.hash) != self.voters_hash.map(|it| it.hash) {
            self.voters_hash = new;
        }
        self.book.update(facts, now);
        (self.conf_state, self.has_changed) = (now.clone(), true);
    }

    pub(crate) fn timeline_mut(&mut self) -> &mut Timeline {
        &mut self.book.timeline
    }

    pub(crate) fn take_changed(&mut self) -> Option<(&ConfState, &AddressBook)> {
        std::mem::take(&mut self.has_changed).then_some((&self.conf_state, &self.book))
    }

    pub(crate) fn conf_state(&self) -> &ConfState {
        &self.conf_state
    }

    pub(crate) fn book(&self) -> &AddressBook {
        &self.book
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = NodeId> {
        members(&self.conf_state)
    }

    pub(crate) fn members_since(&self) -> Index {
        self.members_since
    }

    pub(crate) fn voters_hash(&self) -> Option<VotersHash> {
        self.voters_hash
    }

    pub(crate) fn contains(&self, id: NodeId) -> bool {
        self.members().any(|member| member == id)
    }
}

impl Part for Roster {
    fn needs_ticks(&self, _: &Moment) -> bool {
        false
    }
}
