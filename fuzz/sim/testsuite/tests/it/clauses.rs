//! Breaks each clause of the proof's invariant with forged observations, to show that its check can fail.

mod forge;

use std::collections::BTreeSet;

use bytes::Bytes;
use raft_core::ConfChangeKind::{AddVoter, Remove};
use raft_core::RoleKind::{Candidate, Follower, Leader};
use raft_core::{
    AppendEntries, AppendEntriesReply, Body, Heartbeat, HeartbeatReply, Index, InstallSnapshot, LogPosition,
    ReadIndex, RequestVote, Term, VoteReply,
};
use raft_sim::oracle::proof::Memory;
use raft_sim::violation::Check;

use forge::{Forge, at, id, words};

/// A clause, and steps that break it in the cluster of [`Forge::new`] with three voters. Some clauses follow
/// from others, so their steps ignore an earlier violation.
type Case = (&'static str, fn(&mut Forge) -> Check);

const DISKS: &[Case] = &[
    ("log", |f| f.copy(2, 1, at(1, 3))),
    ("stored", |f| f.write(1, |disk| disk.hard.commit = Index::new(2))),
    ("sound", |f| f.wipe(2).and(f.copy(2, 1, at(1, 2))).and(f.write(2, |it| it.hard.catching_up = false))),
    ("keeps its fence", |f| {
        f.wipe(3).and(f.append(1)).and(f.copy(2, 1, at(1, 3))).and(f.copy(3, 1, at(1, 3)))?;
        f.write(3, |disk| disk.hard.catching_up = false)?;
        f.copy(3, 1, at(1, 2))
    }),
    ("keeps its entries", |f| f.copy(1, 1, at(1, 1))),
    ("keeps its vote", |f| f.campaign(2, 2).and(f.campaign(3, 2)).and(f.pledge(2, 3))),
    ("LEADERS HAVE WHAT IS COMMITTED", |f| f.elect(2, 2, 3).and(f.copy(3, 1, at(1, 2)))),
    ("ONE HISTORY", |f| {
        f.elect(2, 2, 3).and(f.append(2)).and(f.copy(3, 2, at(2, 2)))?;
        f.copy(3, 1, at(1, 2))
    }),
    ("voters outlast their leader", |f| {
        f.elect(2, 2, 3).and(f.wipe(2)).and(f.append(1))?;
        f.copy(3, 1, at(1, 3))
    }),
];

const ROLES: &[Case] = &[
    ("NODES APPLY THE HISTORY", |f| f.copy(4, 1, at(1, 2)).and(f.run(4, Follower, 2))),
    ("LEADERS APPLY THE HISTORY", |f| f.run(1, Leader, 2)),
    ("completed", |f| f.copy(2, 1, at(1, 2)).and(f.run(2, Follower, 2))),
    ("begun", |f| f.campaign(3, 1)),
    ("live", |f| f.wipe(2).and(f.campaign(2, 2))),
    ("one campaign", |f| f.wipe(1).and(f.campaign(1, 1))),
    ("pledged", |f| f.write(3, |disk| disk.hard.vote = Some(id(2)))),
    ("running", |f| f.wipe(2).and(f.run(2, Candidate, 0))),
    ("candidate", |f| f.run(2, Candidate, 0)),
    ("leader", |f| f.copy(2, 1, at(1, 2)).and(f.campaign(3, 2)).and(f.run(3, Leader, 0))),
    ("won", |f| f.elect(2, 2, 4)),
    ("voters", |f| f.campaign(2, 2).and(f.pledge(3, 2)).and(f.run(2, Leader, 0))),
    ("not on both sides", |f| f.elect(2, 2, 1)),
    ("holders refuse", |f| f.copy(2, 1, at(1, 2)).and(f.elect(3, 2, 2))),
    ("votes once", |f| {
        f.campaign(2, 2)?;
        f.elect(3, 2, 2).unwrap_err();
        f.elect(3, 2, 2)
    }),
];

const CHANGES: &[Case] = &[
    ("changes", |f| f.change(3, AddVoter, 4).and(f.change(4, Remove, 3))),
    ("leader's configuration", |f| add_fourth_voter(f).and(f.change(4, Remove, 3))),
    ("one change at a time", |f| append_two_changes(f).and(f.copy(3, 1, at(1, 4)))),
    ("one change at a time", |f| {
        tear_with_two_changes(f).unwrap();
        for node in [2, 4] {
            f.write(node, |disk| {
                (disk.hard.term, disk.hard.commit, disk.log) = (Term::new(1), Index::new(3), at(1, 5))
            })
            .unwrap();
        }
        f.copy(3, 1, at(1, 5)).unwrap();
        f.write(3, |disk| disk.hard.catching_up = false)
    }),
    ("one change in memory", |f| {
        tear_with_two_changes(f).and(f.run(3, Follower, 0)).unwrap();
        f.copy(3, 1, at(1, 5)).and(f.run(3, Follower, 0))
    }),
    ("a pair votes", |f| f.change(3, Remove, 3).and(f.copy(1, 1, at(1, 3))).and(f.elect(1, 2, 3))),
    ("held growth", store_growth_late),
    ("inherited growth", |f| {
        store_growth_late(f).and(f.campaign(1, 3)).unwrap_err();
        f.elect(1, 3, 2)
    }),
];

const MESSAGES: &[Case] = &[
    ("RequestVote", |f| f.campaign(2, 2).and(f.send(2, 3, Body::RequestVote(RequestVote::default())))),
    ("vote", |f| f.send(3, 1, Body::RequestVoteReply(VoteReply::Provisional))),
    ("full vote", |f| f.wipe(3).and(f.elect(2, 2, 3))),
    ("Call", |f| f.campaign(2, 2).and(f.send(2, 3, heartbeat(0, at(0, 0), note(0x10))))),
    ("Confirmation", |f| f.send(2, 1, reply(note(0x20)))),
    ("Commit", |f| f.send(2, 3, reply(note(0x30)))),
    ("Refused", |f| f.send(1, 2, Body::PreVoteReply(VoteReply::Refused { commit: at(1, 2) }))),
    ("AppendEntries", |f| f.send(1, 2, append(at(1, 3), 1))),
    ("commit index", |f| f.send(1, 2, append(at(1, 2), 2))),
    ("commit index", |f| append_two_changes(f).and(f.send(1, 2, append(at(1, 4), 2)))),
    ("InstallSnapshot", |f| {
        let mut install = Box::<InstallSnapshot>::default();
        let metadata = &mut install.snapshot.metadata;
        LogPosition { term: metadata.term, index: metadata.index } = at(1, 2);
        f.send(1, 2, Body::InstallSnapshot(install))
    }),
    ("acceptance", |f| f.send(2, 1, accepted(3))),
    ("accepted is held", |f| f.send(2, 1, accepted(2))),
    ("Accepted", |f| f.wipe(2).and(f.copy(2, 1, at(1, 2))).and(f.send(2, 1, accepted(2)))),
    ("Heartbeat", |f| f.send(1, 4, heartbeat(1, at(0, 0), Bytes::new()))),
    ("counted is held", |f| f.send(1, 2, heartbeat(1, at(1, 2), Bytes::new()))),
    ("precommitted", |f| f.send(1, 2, precommit(3))),
    ("Precommit", |f| f.change(3, AddVoter, 4).and(f.copy(1, 1, at(1, 3))).and(f.send(1, 2, precommit(3)))),
    ("backers", |f| f.send(1, 4, precommit(2))),
    ("HeartbeatReply", |f| f.send(2, 1, reply(words(&[1])))),
    ("the heir's voters refuse", |f| {
        f.elect(2, 2, 3).and(f.send(1, 3, heartbeat(1, at(1, 1), words(&[1]))))?;
        f.send_in(1, 3, 1, reply(words(&[1])))
    }),
    ("the heir's voters name its term", |f| {
        let request = ReadIndex { id: 7, context: words(&[!7, 1]), lease: false };
        f.elect(2, 2, 3).and(f.send_in(0, 3, 1, Body::ReadIndex(request)))
    }),
    ("ReadIndex", |f| f.ask(true)),
    ("read index", |f| {
        let reply = raft_core::ReadIndexReply { id: 7, context: words(&[!7, 1]), index: Index::new(3) };
        f.append(1).and(f.send(1, 2, Body::ReadIndexReply(reply)))
    }),
    ("read index", |f| {
        let context = [&words(&[!7, 1])[..], &[3]].concat().into();
        let reply = raft_core::ReadIndexReply { id: 7, context, index: Index::new(2) };
        f.send(1, 2, Body::ReadIndexReply(reply))
    }),
    ("seed", |f| f.ask(false).and(f.ask(false))),
    ("fence", |f| f.ask(false).and(f.answer(1))),
    ("ReadIndexReply", |f| f.ask(false).and(f.append(1)).and(f.answer(3))),
];

/// Commits the promotion of the learner as entry 3.
fn add_fourth_voter(f: &mut Forge) -> Check {
    f.change(3, AddVoter, 4).and(f.copy(1, 1, at(1, 3))).and(f.copy(2, 1, at(1, 3)))
}

/// Lets the leader apply that promotion.
fn apply_fourth_voter(f: &mut Forge) -> Check {
    add_fourth_voter(f)?;
    f.members.voters = f.members.voters.with(id(4));
    f.run(1, Leader, 3).and(f.write(1, |disk| disk.hard.commit = Index::new(3)))
}

fn append_two_changes(f: &mut Forge) -> Check {
    apply_fourth_voter(f).and(f.change(4, Remove, 3))
}

/// Lets node 3 restart with two changes, but without its commit index. The leader then appends entry 5.
fn tear_with_two_changes(f: &mut Forge) -> Check {
    append_two_changes(f).and(f.copy(1, 1, at(1, 4)))?;
    f.proof.on_torn(id(3), false);
    f.write(3, |disk| (disk.hard.catching_up, disk.log) = (true, at(1, 4)))?;
    f.proof.on_start(id(3));
    f.append(1)
}

/// Lets a single voter store the addition of a second one only in the next term.
fn store_growth_late(f: &mut Forge) -> Check {
    *f = Forge::new(1)?;
    f.change(3, AddVoter, 2).and(f.copy(1, 2, at(1, 3)))
}

/// Returns a note that names entry 2 of term 1.
fn note(kind: u64) -> Bytes {
    words(&[u64::MAX, kind, 1, 0, 1, 2])
}

fn heartbeat(commit: u64, match_position: LogPosition, context: Bytes) -> Body {
    Body::Heartbeat(Heartbeat { commit: Index::new(commit), match_position, context })
}

fn precommit(index: u64) -> Body {
    heartbeat(0, at(0, 0), words(&[u64::from_be_bytes(*b"\xffRAFTPRE"), index]))
}

fn reply(context: Bytes) -> Body {
    Body::HeartbeatReply(HeartbeatReply { context })
}

fn append(prev: LogPosition, commit: u64) -> Body {
    Body::AppendEntries(AppendEntries { prev, commit: Index::new(commit), ..AppendEntries::default() })
}

fn accepted(index: u64) -> Body {
    Body::AppendEntriesReply(AppendEntriesReply::Accepted { index: Index::new(index) })
}

#[test]
fn each_clause_that_is_listed_as_checked_can_fail() {
    let cases = [DISKS, ROLES, CHANGES, MESSAGES].concat();
    for (clause, steps) in &cases {
        let violation = steps(&mut Forge::new(3).unwrap()).expect_err(clause);
        assert!(violation.what.ends_with(&format!("(`{clause}` in the proof)")), "{clause}: {violation}");
    }
    let list = include_str!("../../../../proof/simulated.txt").lines();
    let listed = list.filter_map(|line| line.strip_prefix("checked: ")).flat_map(|names| names.split(", "));
    assert_eq!(listed.collect::<BTreeSet<_>>(), cases.iter().map(|(clause, _)| *clause).collect());
}

#[test]
fn a_node_applies_only_entries_that_are_committed_by_its_durable_term() -> Check {
    let mut f = Forge::new(3)?;
    f.copy(4, 1, at(1, 2)).and(f.elect(1, 2, 2)).and(f.append(1)).and(f.copy(2, 2, at(2, 3)))?;
    assert!(f.proof.on_applied(id(4), at(1, 2)).is_err());
    f.copy(4, 2, at(1, 2)).and(f.proof.on_applied(id(4), at(1, 2)))
}

#[test]
fn a_follower_completes_a_precommit_only_once_its_disk_holds_the_entry() -> Check {
    let mut f = Forge::new(3)?;
    f.send(1, 2, precommit(2))?;
    let hard = raft_core::HardState { term: Term::new(1), commit: Index::new(2), ..Default::default() };
    let ahead = Memory { hard, log: at(1, 2), role: Follower, is_full: true, members: None };
    assert!(f.proof.on_call(id(2), ahead).is_err());
    f.copy(2, 1, at(1, 2)).and(f.run(2, Follower, 2))
}

#[test]
fn a_repeated_voter_does_not_become_the_newest_one() -> Check {
    // Node 1 and the holder are a fallback quorum for entry 5 unless the holder is the newest voter.
    for (holder, counts) in [(2, true), (4, false)] {
        let mut f = Forge::new(3)?;
        apply_fourth_voter(&mut f).and(f.change(4, AddVoter, 2))?;
        f.copy(1, 1, at(1, 4)).and(f.append(1))?;
        f.copy(holder, 1, at(1, 5))?;
        assert_eq!(f.run(1, Leader, 5).is_ok(), counts, "holder {holder}");
    }
    Ok(())
}

#[test]
fn a_note_that_only_affects_progress_is_ignored() -> Check {
    Forge::new(3)?.send_in(9, 1, 2, reply(words(&[0, 0x50, 3, 0, 0, 0])))
}
