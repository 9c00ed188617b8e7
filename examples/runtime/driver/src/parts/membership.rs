//! Proposes membership changes and the facts of the address book, and answers their callers.

pub(crate) mod barrier;
pub(crate) mod checks;
pub(crate) mod steps;

use futures_channel::oneshot;
use raft_core::{
    ConfChangeError, ConfChangeProposal, ConfChangeRefusal, Pending, ProposeError, RawNode, Storage,
};
use raft_disk::{AddressBook, GroupId, Uid};
use raft_proto::{
    ConfChangeKind, ConfChangeSingle, ConfChangeV2, ConfState, Index, LogPosition, NodeId, Term,
};
use raft_status::Members;
use steps::{SetMember, Unfinished};

use super::peers::Peers;
use super::raft_ext::RaftExt;
use super::roster::Roster;
use crate::parts::part::{Moment, Part};
use crate::request::admin::{AdminError, Change, Changed};
use crate::request::read::Read;

const UNCONFIRMED: &str = "the leader changed before the voters confirmed the change; keep all nodes running \
    until the next leader lists the new members";
const SUPERSEDED: &str = "the leader changed, and another entry took the change's place in the log";
const COVERED: &str = "a snapshot from the leader replaced the log at the change's index";

/// The changes in progress. Times are in ticks.
#[derive(Default)]
pub(crate) struct Membership {
    changes: Pending<oneshot::Sender<Result<Changed, AdminError>>>,
    /// Requests that take several changes.
    members: Vec<Unfinished>,
    /// The index of the last change that this node has proposed.
    proposed_at: Index,
    /// The time at which the last change was proposed or applied.
    changed_tick: u64,
    /// The term in which this leader has proposed what the address book lacks.
    completed_in: Term,
}

impl Membership {
    /// Returns whether a caller waits.
    pub(crate) fn is_waiting(&self) -> bool {
        !(self.changes.is_empty() && self.members.is_empty())
    }

    /// Returns whether this node's last change isn't applied yet, or the configuration is joint.
    pub(crate) fn is_pending(&self, roster: &Roster, applied: Index) -> bool {
        self.proposed_at > applied || !roster.conf_state().voters_outgoing.is_empty()
    }

    pub(crate) fn proposed_at(&self) -> Index {
        self.proposed_at
    }

    /// Returns the time since the last change was proposed or applied.
    pub(crate) fn stable_for(&self, now: u64) -> u64 {
        now.saturating_sub(self.changed_tick)
    }

    /// Proposes a change, if it is forced or passes the [`checks`].
    pub(crate) fn propose(
        &mut self,
        mut change: Change,
        raft: &mut RawNode<impl Storage>,
        roster: &Roster,
        peers: &Peers,
        now: u64,
    ) {
        if !change.force
            && let Some(why) = checks::objection(&change.changes, raft, roster, peers, now)
        {
            return drop(change.answer.send(Err(AdminError::Refused(why))));
        }
        // Only the identity tells a new member from a node of another cluster, so it can't come later.
        if roster.book().cluster.is_none() {
            add_identities(&mut change.book, raft.id(), roster, peers);
        }
        let context = change.book.encode();
        let entry = ConfChangeV2 { changes: change.changes, context, ..ConfChangeV2::default() };
        let error = match raft.propose_conf_change(entry) {
            Ok(ConfChangeProposal::Appended { term, index }) => {
                self.changes.add_write(raft, LogPosition::new(term, index), change.answer);
                (self.proposed_at, self.changed_tick) = (index, now);
                return;
            }
            Ok(ConfChangeProposal::Refused { reason, .. }) => refused(reason),
            // Can't happen, because forwarding is off.
            Ok(ConfChangeProposal::Forwarded { .. }) => {
                AdminError::Unknown("the change was forwarded to another node")
            }
            Err(error) => not_proposed(error),
        };
        let _ = change.answer.send(Err(error));
    }

    /// Proposes a membership change that only carries these facts.
    pub(crate) fn propose_facts(
        &mut self,
        facts: &AddressBook,
        raft: &mut RawNode<impl Storage>,
        now: u64,
    ) -> Result<ConfChangeProposal, ProposeError> {
        let own = ConfChangeSingle { kind: ConfChangeKind::Update, node: Some(raft.id()) };
        let change = ConfChangeV2 { changes: vec![own], context: facts.encode(), ..ConfChangeV2::default() };
        let proposal = raft.propose_conf_change(change)?;
        if let ConfChangeProposal::Appended { index, .. } = proposal {
            (self.proposed_at, self.changed_tick) = (index, now);
        }
        Ok(proposal)
    }

    /// Returns whether the leader of this term has nothing to add to the address book.
    pub(crate) fn is_book_complete(&self, term: Term) -> bool {
        self.completed_in == term
    }

    /// Notes that the address book may lack a fact.
    pub(crate) fn review_book(&mut self) {
        self.completed_in = Term::ZERO;
    }

    /// Proposes the facts that the address book lacks, if there are any.
    pub(crate) fn complete_book(
        &mut self,
        missing: &AddressBook,
        raft: &mut RawNode<impl Storage>,
        now: u64,
    ) {
        if *missing == AddressBook::default()
            || matches!(self.propose_facts(missing, raft, now), Ok(ConfChangeProposal::Appended { .. }))
        {
            self.completed_in = raft.term();
        }
    }

    /// Begins a request that may take several changes. Returns the read that must precede them.
    pub(crate) fn set_member(&mut self, request: SetMember, now: u64) -> Read {
        let (request, read) = Unfinished::new(request, now);
        self.members.push(request);
        read
    }

    /// Takes the [`steps`] that are possible now.
    pub(crate) fn advance(
        &mut self,
        group: GroupId,
        applied: Index,
        raft: &mut RawNode<impl Storage>,
        roster: &Roster,
        peers: &Peers,
        now: u64,
    ) {
        let mut all = std::mem::take(&mut self.members);
        while let Some(mut request) = all.pop() {
            let situation = steps::Situation {
                group,
                leads: raft.leads(),
                tick: now,
                state: roster.conf_state(),
                book: roster.book(),
                applied,
                commit: raft.commit_index(),
                peer: raft.inspect().peer(request.id()),
            };
            match request.step(&situation) {
                steps::Step::Wait => self.members.push(request),
                steps::Step::End(outcome) => drop(request.answer.send(outcome)),
                steps::Step::Propose(changes) => {
                    self.propose(request.change(changes), raft, roster, peers, now);
                    // The change may have been refused already.
                    all.push(request);
                }
            }
        }
    }

    /// Notes that an entry has changed the members or the address book.
    pub(crate) fn on_changed(&mut self, now: u64) {
        self.changed_tick = now;
    }

    /// Handles an applied entry. `changed` is the result of a membership change.
    #[inline]
    pub(crate) fn applied(
        &mut self,
        entry: LogPosition,
        changed: Option<Result<ConfState, ConfChangeError>>,
    ) {
        if self.changes.write_count() == 0 {
            return;
        }
        if let Some((answer, changed)) = self.changes.on_entry(entry).zip(changed) {
            let changed = changed.map_err(|reason| AdminError::Refused(reason.to_string()));
            let _ = answer.send(changed.map(|now| Changed { index: entry.index, now }));
        }
        self.answer_failed();
    }

    fn answer_failed(&mut self) {
        while let Some((answer, failure)) = self.changes.next_failed_write() {
            let _ = answer.send(Err(if failure.can_retry() {
                AdminError::NotDone(SUPERSEDED.to_owned())
            } else {
                AdminError::Unknown(COVERED)
            }));
        }
    }

    /// Handles that this node no longer leads when it applies a change of the voters, and so can't tell
    /// whether enough of them have stored it.
    pub(crate) fn unconfirmed(&mut self, entry: LogPosition) {
        let change = self.changes.on_entry(entry);
        for answer in change.into_iter().chain(self.members.drain(..).map(|request| request.answer)) {
            let _ = answer.send(Err(AdminError::Unknown(UNCONFIRMED)));
        }
    }

    /// Handles that a snapshot up to this position replaced the state machine.
    pub(crate) fn covered(&mut self, position: LogPosition) {
        self.changes.on_snapshot(position);
        self.answer_failed();
    }

    /// Forgets requests whose clients no longer wait.
    pub(crate) fn prune(&mut self) {
        self.changes.retain_writes(|answer| !answer.is_canceled());
        self.members.retain(|request| !request.is_abandoned());
    }
}

/// Adds the identities that the address book lacks to a change.
pub(crate) fn add_identities(change: &mut AddressBook, me: NodeId, roster: &Roster, peers: &Peers) {
    let book = roster.book();
    if book.cluster.is_none() {
        // The cluster gets the identity of its first leader's data directory.
        change.cluster = peers.directory(me);
    }
    for member in roster.members() {
        let is_new = |found: &Uid| book.directory(member) != Some(*found) && !book.retired.contains(found);
        // The last directory of a node that has disconnected may be older than the recorded one.
        let may_record = member == me || peers.is_connected(member) || book.directory(member).is_none();
        if let Some(directory) = peers.directory(member).filter(|found| may_record && is_new(found)) {
            // raft-core protects the cluster from what the old one had promised.
            change.renewed.insert(member.get());
            change.directories.insert(member.get(), directory);
        }
    }
}

fn refused(reason: ConfChangeRefusal) -> AdminError {
    match reason {
        // This will pass, so a retry can succeed.
        ConfChangeRefusal::ChangePending { .. }
        | ConfChangeRefusal::JointPending
        | ConfChangeRefusal::VotersCatchingUp => AdminError::NotDone(reason.to_string()),
        _ => AdminError::Refused(reason.to_string()),
    }
}

fn not_proposed(error: ProposeError) -> AdminError {
    match error {
        ProposeError::NoLeader | ProposeError::NotLeader { .. } | ProposeError::Campaigning => {
            AdminError::NotLeader
        }
        _ => AdminError::NotDone(error.to_string()),
    }
}

/// Formats a configuration for the log.
pub(crate) fn describe(state: &ConfState) -> String {
    let Members { voters, learners, voters_outgoing, learners_next } = Members::of(state);
    let mut text = format!("voters {voters:?}");
    for (what, nodes) in
        [("learners", learners), ("outgoing", voters_outgoing), ("learners next", learners_next)]
    {
        if !nodes.is_empty() {
            text.push_str(&format!(", {what} {nodes:?}"));
        }
    }
    text
}

impl Part for Membership {
    fn needs_ticks(&self, at: &Moment) -> bool {
        self.is_waiting() || (at.leads && !self.is_book_complete(at.term))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_reported_as_not_done_only_if_another_entry_has_its_place() {
        let replace: fn(&mut Membership, LogPosition) = |part, at| part.applied(at, None);
        for (event, term, error) in [
            (replace, 2, AdminError::NotDone(SUPERSEDED.to_owned())),
            (Membership::covered, 1, AdminError::Unknown(COVERED)),
            (Membership::unconfirmed, 1, AdminError::Unknown(UNCONFIRMED)),
        ] {
            let (mut part, (answer, mut outcome)) = (Membership::default(), oneshot::channel());
            part.changes.add_write(
                &mut crate::fixtures::core(),
                LogPosition::new(Term::new(1), Index::new(5)),
                answer,
            );
            part.prune();
            assert!(part.is_waiting());
            event(&mut part, LogPosition::new(Term::new(term), Index::new(5)));
            assert_eq!((outcome.try_recv(), part.is_waiting()), (Ok(Some(Err(error))), false));
        }
    }
}
