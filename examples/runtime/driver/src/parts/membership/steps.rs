//! Adds nodes and changes their roles, one safe step after the other.
//!
//! ```text
//! new ──► learner ──► has caught up ──► voter, in the same change that removes the one it replaces
//! ```
//!
//! A new voter counts at once, so commits could have to wait for it. That is why it is a learner first.
//!
//! Each step follows from the configuration. So a repeated request continues where the last one stopped, even
//! on another leader. A new or deposed leader may have an outdated configuration, so each request begins with
//! a linearizable read.

use futures_channel::oneshot;
use raft_core::{PeerState, PeerStatus, ReadError, ReadMode};
use raft_disk::internal::members;
use raft_disk::{AddressBook, GroupId};
use raft_proto::{ConfChangeKind, ConfChangeSingle, ConfState, Index, NodeId};
use serde::{Deserialize, Serialize};

use crate::request::admin::{AdminError, Change, Changed};
use crate::request::read::Read;

/// A member as it should be: see `Host::set_member_with`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Member {
    /// The node's id.
    pub id: NodeId,
    /// The address at which the others reach it, as `HOST:PORT`. `None` keeps the present one. Groups other
    /// than the first don't use it.
    pub addr: Option<String>,
    /// Whether it votes. Otherwise it is a learner, which only receives the data.
    pub votes: bool,
    /// The voter that it replaces, in one joint change.
    pub replaces: Option<NodeId>,
    /// Whether to add it as a learner even if it doesn't respond, because it will be started later. Default
    /// false.
    #[serde(default)]
    pub may_be_down: bool,
}

impl Member {
    /// Returns a voter or a learner. Set the address of a new one.
    pub fn new(id: NodeId, votes: bool) -> Member {
        Member { id, addr: None, votes, replaces: None, may_be_down: false }
    }

    /// Checks that other nodes can use the address.
    pub(crate) fn check_addr(&self) -> Result<(), String> {
        self.addr.as_deref().map_or(Ok(()), check_addr)
    }
}

/// A request to add a member or to change it.
#[derive(Debug)]
pub(crate) struct SetMember {
    /// The member as it should be.
    pub member: Member,
    /// The number of ticks after which to give up.
    pub ticks: u64,
    /// Receives the outcome.
    pub answer: oneshot::Sender<Result<Changed, AdminError>>,
}

/// A request that isn't finished.
#[derive(Debug)]
pub(super) struct Unfinished {
    member: Member,
    /// The tick at which to give up.
    until: u64,
    /// Receives the confirmation that the configuration is current. `None` once it has arrived.
    confirmed: Option<oneshot::Receiver<Result<(), ReadError>>>,
    /// Receives the outcome of the proposed change.
    proposed: Option<oneshot::Receiver<Result<Changed, AdminError>>>,
    /// The index of the last change that this request has made.
    changed: Option<Index>,
    /// The tick at which a change couldn't be proposed, and the reason.
    delayed: Option<(u64, String)>,
    /// The index that a learner must have before it becomes a voter.
    goal: Option<Index>,
    pub(super) answer: oneshot::Sender<Result<Changed, AdminError>>,
}

/// The leader's knowledge that decides about the next step.
pub(super) struct Situation<'a> {
    pub(super) group: GroupId,
    pub(super) leads: bool,
    pub(super) tick: u64,
    pub(super) state: &'a ConfState,
    pub(super) book: &'a AddressBook,
    pub(super) applied: Index,
    pub(super) commit: Index,
    pub(super) peer: Option<PeerStatus>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    Propose(Vec<ConfChangeSingle>),
    End(Result<Changed, AdminError>),
}

/// The next step until a member is as it should be.
enum Left {
    Nothing,
    /// It can't vote before it has caught up.
    CatchUp,
    Change(Vec<ConfChangeSingle>),
}

impl Member {
    /// Checks a request before its first step.
    fn check(&self, state: &ConfState, group: GroupId) -> Result<(), String> {
        let (id, votes) = (self.id, state.voters.contains(&self.id));
        if let Some(old) = self.replaces {
            if !self.votes || old == id {
                return Err("only a voter can replace a node, and not itself".to_owned());
            }
            // If this node votes, an earlier request may have replaced the other one.
            if !votes && !state.voters.contains(&old) {
                return Err(format!("node {old} is not a voter"));
            }
        }
        match &self.addr {
            Some(_) => self.check_addr(),
            None if votes || state.learners.contains(&id) || group != GroupId::FIRST => Ok(()),
            None => Err(format!("node {id} is new, so its address is required")),
        }
    }

    /// Returns what is left to do.
    fn left(&self, state: &ConfState, book: &AddressBook, caught_up: bool) -> Left {
        let single = |kind, node| ConfChangeSingle { kind, node: Some(node) };
        let change = |kind| Left::Change(vec![single(kind, self.id)]);
        let (votes, learns) = (state.voters.contains(&self.id), state.learners.contains(&self.id));
        let moves = self.addr.as_deref().is_some_and(|addr| book.addr(self.id) != Some(addr));
        let replaced = self.replaces.filter(|old| state.voters.contains(old));
        let replaced = replaced.map(|old| single(ConfChangeKind::Remove, old));
        // This also lets a voter become a learner.
        let becomes_learner = if self.votes { !votes && !learns } else { !learns };
        if becomes_learner {
            change(ConfChangeKind::AddLearner)
        } else if votes && replaced.is_some() {
            Left::Change(replaced.into_iter().collect())
        } else if moves {
            // A learner needs its new address to catch up.
            change(ConfChangeKind::Update)
        } else if votes == self.votes {
            Left::Nothing
        } else if caught_up {
            let add = single(ConfChangeKind::AddVoter, self.id);
            Left::Change([add].into_iter().chain(replaced).collect())
        } else {
            Left::CatchUp
        }
    }
}

/// Checks that other nodes can use this address.
fn check_addr(addr: &str) -> Result<(), String> {
    let (host, port) = addr.rsplit_once(':').unwrap_or((addr, ""));
    // An IPv6 address may name its interface.
    let ip =
        host.trim_matches(['[', ']']).split('%').next().and_then(|ip| ip.parse::<std::net::IpAddr>().ok());
    let signs = if ip.is_some() { ".-_:[]%" } else { ".-_" };
    let addr = addr.escape_debug();
    if !host.chars().all(|char| char.is_ascii_alphanumeric() || signs.contains(char)) {
        Err(format!("`{addr}` is not of the form HOST:PORT"))
    } else if host.is_empty() || ip.is_some_and(|ip| ip.is_unspecified()) {
        Err(format!("{addr} isn't an address at which other nodes can reach a node: name its host"))
    } else if !port.parse().is_ok_and(|port: u16| port > 0) {
        Err(format!("{addr} has no valid port: expected HOST:PORT with a port from 1 to 65535"))
    } else {
        Ok(())
    }
}

impl Unfinished {
    /// Returns the request, and the read that must be confirmed before its first step.
    pub(super) fn new(SetMember { member, ticks, answer }: SetMember, tick: u64) -> (Unfinished, Read) {
        let (confirm, confirmed) = oneshot::channel();
        let request = Unfinished {
            member,
            until: tick.saturating_add(ticks),
            confirmed: Some(confirmed),
            proposed: None,
            changed: None,
            delayed: None,
            goal: None,
            answer,
        };
        (request, Read { mode: ReadMode::Quorum, answer: confirm })
    }

    /// Returns whether the caller no longer waits.
    pub(super) fn is_abandoned(&self) -> bool {
        self.answer.is_canceled()
    }

    pub(super) fn id(&self) -> NodeId {
        self.member.id
    }

    /// Returns the change for a [`Step::Propose`]. The next step waits for its outcome.
    pub(super) fn change(&mut self, changes: Vec<ConfChangeSingle>) -> Change {
        let (answer, proposed) = oneshot::channel();
        self.proposed = Some(proposed);
        let book = AddressBook::new(self.member.addr.clone().map(|addr| (self.member.id, addr)));
        Change { changes, book, force: false, answer }
    }

    /// Returns the next step.
    pub(super) fn step(&mut self, now: &Situation) -> Step {
        let late = now.tick >= self.until;
        if let Some(confirmed) = &mut self.confirmed {
            let checked = match confirmed.try_recv() {
                Ok(Some(Ok(()))) => self.member.check(now.state, now.group).map_err(AdminError::Refused),
                Ok(None) if !late => return Step::Wait,
                _ if !now.leads => Err(AdminError::NotLeader),
                _ => Err(AdminError::NotDone("no majority confirmed this leader in time".to_owned())),
            };
            self.confirmed = None;
            if let Err(error) = checked {
                return Step::End(Err(error));
            }
        }
        if let Some(proposed) = &mut self.proposed {
            let outcome = match proposed.try_recv() {
                Ok(Some(outcome)) => outcome,
                Ok(None) if !late => return Step::Wait,
                _ => Err(AdminError::Unknown("the change did not finish in time")),
            };
            self.proposed = None;
            match outcome {
                Ok(changed) => (self.changed, self.delayed) = (Some(changed.index), None),
                // This will pass.
                Err(AdminError::NotDone(why)) => self.delayed = Some((now.tick, why)),
                Err(error) => return Step::End(Err(self.stopped(error, now))),
            }
        }
        let is_joint = !now.state.voters_outgoing.is_empty();
        if self.changed.is_some() && !members(now.state).any(|member| member == self.member.id) {
            let why = format!("node {} was removed in the meantime", self.member.id);
            return Step::End(Err(AdminError::Refused(why)));
        }
        let caught_up = now.peer.as_ref().is_some_and(|peer| {
            let goal = *self.goal.get_or_insert(now.commit);
            peer.state == PeerState::Replicate && peer.caught_up && peer.match_index >= goal
        });
        let left = self.member.left(now.state, now.book, caught_up);
        if matches!(left, Left::Nothing) && !is_joint {
            let index = self.changed.unwrap_or(now.applied);
            return Step::End(Ok(Changed { index, now: now.state.clone() }));
        }
        if !now.leads {
            return Step::End(Err(self.stopped(AdminError::NotLeader, now)));
        }
        if late {
            let why = self.delayed.take().map(|(_, why)| why);
            let why = why.unwrap_or_else(|| "it did not finish in time".to_owned());
            return Step::End(Err(self.stopped(AdminError::NotDone(why), now)));
        }
        let is_delayed = self.delayed.as_ref().is_some_and(|(tick, _)| *tick == now.tick);
        match left {
            Left::Change(changes) if !is_joint && !is_delayed => Step::Propose(changes),
            _ => Step::Wait,
        }
    }

    /// Returns the reason why the request ends early. Says what it leaves behind.
    fn stopped(&self, error: AdminError, now: &Situation) -> AdminError {
        let (id, learns) = (self.member.id, now.state.learners.contains(&self.member.id));
        let responds = now.peer.as_ref().is_some_and(|peer| peer.recently_active);
        match error {
            AdminError::Refused(why) if learns && self.changed.is_some() => {
                let changed = Changed { index: self.changed.unwrap_or(now.applied), now: now.state.clone() };
                AdminError::StillLearner { id, changed: Box::new(changed), responds, why }
            }
            AdminError::Refused(why) if learns => {
                AdminError::Refused(format!("node {id} stays a learner: {why}"))
            }
            AdminError::NotDone(delayed) if learns && self.member.votes => {
                let changed = Changed { index: self.changed.unwrap_or(now.applied), now: now.state.clone() };
                let why = match &now.peer {
                    _ if !responds => "it doesn't respond".to_owned(),
                    Some(PeerStatus { state: PeerState::Snapshot { .. }, .. }) => {
                        "it is receiving a snapshot".to_owned()
                    }
                    Some(peer) if peer.match_index < now.commit => {
                        format!("it has entry {} of {}", peer.match_index, now.commit)
                    }
                    _ => delayed,
                };
                AdminError::StillLearner { id, changed: Box::new(changed), responds, why }
            }
            AdminError::NotLeader | AdminError::NotDone(_) if self.changed.is_some() => {
                AdminError::Unknown("the leader changed, or the last change didn't finish in time")
            }
            AdminError::Refused(_) if self.changed.is_some() => {
                AdminError::Unknown("a change was made, and the next one was refused")
            }
            error => error,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::id;

    fn member(number: u64, votes: bool, replaces: Option<u64>) -> Member {
        let addr = Some("ten:1".to_owned());
        Member { addr, replaces: replaces.map(id), ..Member::new(id(number), votes) }
    }

    /// A leader with three voters and learner 5, which is in the book with this address.
    struct Leader {
        state: ConfState,
        book: AddressBook,
        /// Whether new nodes catch up.
        is_fast: bool,
        applied: u64,
    }

    impl Leader {
        fn new(is_fast: bool) -> Leader {
            let state = ConfState { learners: vec![id(5)], ..ConfState::of_voters([1, 2, 3].map(id)) };
            Leader { state, book: AddressBook::new([(id(5), "ten:1".to_owned())]), is_fast, applied: 7 }
        }

        fn apply(&mut self, changes: &[ConfChangeSingle], member: &Member) -> Changed {
            for change in changes.iter().filter(|change| change.kind != ConfChangeKind::Update) {
                let node = change.node.unwrap();
                self.state.voters.retain(|voter| *voter != node);
                self.state.learners.retain(|learner| *learner != node);
                match change.kind {
                    ConfChangeKind::AddVoter => self.state.voters.push(node),
                    ConfChangeKind::AddLearner => self.state.learners.push(node),
                    _ => {}
                }
            }
            self.book.update(AddressBook::new([(member.id, member.addr.clone().unwrap())]), &self.state);
            self.applied += 1;
            Changed { index: Index::new(self.applied), now: self.state.clone() }
        }

        /// Carries out a request. Returns its changes and its outcome.
        fn set(&mut self, member: Member) -> (String, Result<Changed, AdminError>) {
            let (answer, _answered) = oneshot::channel();
            let (mut request, read) =
                Unfinished::new(SetMember { member: member.clone(), ticks: 5, answer }, 0);
            read.answer.send(Ok(())).unwrap();
            let mut steps = Vec::new();
            let mut tick = 0;
            loop {
                tick += 1;
                let is_learner = self.state.learners.contains(&member.id);
                let matched = Index::new(if self.is_fast { self.applied } else { 2 });
                let peer = PeerStatus {
                    id: member.id,
                    state: PeerState::Replicate,
                    match_index: matched,
                    next_index: matched.next(),
                    is_learner,
                    caught_up: true,
                    recently_active: true,
                    paused: false,
                    inflight_messages: 0,
                    inflight_bytes: 0,
                    window_full: false,
                };
                let step = request.step(&Situation {
                    group: GroupId::FIRST,
                    leads: true,
                    tick,
                    state: &self.state,
                    book: &self.book,
                    applied: Index::new(self.applied),
                    commit: Index::new(self.applied),
                    peer: is_learner.then_some(peer),
                });
                match step {
                    Step::Wait => {}
                    Step::End(outcome) => return (steps.join(", "), outcome),
                    Step::Propose(changes) => {
                        let named = changes
                            .iter()
                            .map(|change| format!("{:?} {}", change.kind, change.node.unwrap()));
                        steps.push(named.collect::<Vec<_>>().join(" + "));
                        let (answer, proposed) = oneshot::channel();
                        answer.send(Ok(self.apply(&changes, &member))).unwrap();
                        request.proposed = Some(proposed);
                    }
                }
            }
        }
    }

    #[test]
    fn a_new_voter_is_a_learner_first() {
        for (member, steps) in [
            (member(4, true, None), "AddLearner 4, AddVoter 4"),
            (member(4, true, Some(3)), "AddLearner 4, AddVoter 4 + Remove 3"),
            (member(4, false, None), "AddLearner 4"),
            (member(5, true, None), "AddVoter 5"),
            (member(5, false, None), ""),
            (member(2, true, None), "Update 2"),
            (member(2, true, Some(3)), "Remove 3"),
            (member(2, false, None), "AddLearner 2"),
        ] {
            let mut leader = Leader::new(true);
            let (taken, outcome) = leader.set(member.clone());
            assert_eq!((taken.as_str(), outcome.unwrap().now), (steps, leader.state.clone()), "{member:?}");
            assert_eq!(leader.set(member).0, "", "a repeated request has nothing left to do");
        }
    }

    #[test]
    fn a_learner_that_does_not_catch_up_gets_no_vote() {
        let mut leader = Leader::new(false);
        let (taken, outcome) = leader.set(member(4, true, Some(3)));
        assert_eq!(taken, "AddLearner 4");
        let text = outcome.unwrap_err().to_string();
        assert!(
            text.starts_with("node 4 is a learner and hasn't caught up yet (it has entry 2 of 8)"),
            "{text}"
        );
        // A learner at another address can't catch up without it.
        let moved = Member { addr: Some("new:1".to_owned()), ..member(4, true, None) };
        assert_eq!(leader.set(moved).0, "Update 4");
        leader.is_fast = true;
        assert_eq!(leader.set(member(4, true, Some(3))).0, "Update 4, AddVoter 4 + Remove 3");
    }

    #[test]
    fn a_request_that_makes_no_sense_is_refused() {
        let state = Leader::new(true).state;
        let check = |member: &Member| member.check(&state, GroupId::FIRST).unwrap_err();
        assert_eq!(check(&member(4, true, Some(9))), "node 9 is not a voter");
        assert_eq!(check(&member(4, false, Some(3))), "only a voter can replace a node, and not itself");
        assert_eq!(check(&Member::new(id(4), true)), "node 4 is new, so its address is required");
        assert_eq!(Member::new(id(5), true).check(&state, GroupId::FIRST), Ok(()));
    }

    #[test]
    fn an_address_has_only_a_host_and_a_port() {
        for addr in ["10.0.0.1:1", "kv_1.a-b.example.:1", "[::1]:1", "[fe80::1%2]:1"] {
            assert_eq!(check_addr(addr), Ok(()));
        }
        for addr in ["http://a:1", " a:1", "a\nb:1", "\x1b[2Ja:1", "a@b:1", "a:1:1", "a:1\n", "[::1%\n]:1"] {
            assert!(!check_addr(addr).unwrap_err().contains(char::is_control), "{addr}");
        }
    }
}
