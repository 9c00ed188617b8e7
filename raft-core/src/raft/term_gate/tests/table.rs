//! Compares the verdict on each kind of message, in each term and role, with a table written by hand.

use std::collections::BTreeSet;
use std::vec::Vec;

use bytes::Bytes;
use raft_proto::{
    AppendEntries, AppendEntriesReply, Body, Entry, Heartbeat, HeartbeatReply, Index, InstallSnapshot,
    LogPosition, Propose, ReadIndex, ReadIndexReply, Receipt, RequestVote, Term, Ticket, TransferLeader,
    VoteReply,
};

use super::{id, message};
use crate::raft::common::Timer;
use crate::raft::term_gate::{Dropped, Verdict, View, judge};
use crate::report::RoleKind;

/// The expected verdicts.
///
/// The roles are F(ollower), P(re-candidate), C(andidate) and L(eader). The columns are:
///
/// * a lower term, on a node that doesn't reply to those, and on one that does
/// * the same term, by role
/// * a higher term, by role, first without and then with an active leader
///
/// ```text
/// D  delivered                          f  follow the sender in the message's term
/// x  dropped: lower term                s  step down, with a new timeout
/// l  dropped: a leader is active        k  step down, the timer keeps running
/// a  reply: accepted up to zero         r  reply: pre-vote refused
/// o  dropped: wrong term                n  delivered if of the next term, else o
/// p  delivered in a campaign, else x        e  step down, and campaign with the next tick
/// ```
const TABLE: &str = "
    Propose             D D    DDDD    DDDD    DDDD
    ReadIndex           D D    DDDD    DDDD    DDDD
    AppendEntries       x a    DffD    ffff    ffff
    Heartbeat           x a    DffD    ffff    ffff
    InstallSnapshot     x x    DffD    ffff    ffff
    RequestVote         x x    DDDD    ksss    llll
    RequestVote!        x x    DDDD    ksss    ksss
    PreVote             r r    DDDD    DDDD    llll
    PreVote!            r r    DDDD    DDDD    DDDD
    PreVoteReply+       o o    oooo    nnnn    nnnn
    PreVoteReply-       p p    DDDD    sess    sess
    RequestVoteReply+   x x    DDDD    sses    sses
    RequestVoteReply-   x x    DDDD    sses    sses
    AppendEntriesReply+ x x    DDDD    ssss    ssss
    AppendEntriesReply- x x    DDDD    ssss    ssss
    HeartbeatReply      x x    DDDD    ssss    ssss
    TransferLeader      x x    DDDD    ssss    ssss
    TimeoutNow          x x    DDDD    ssss    ssss
    ReadIndexReply      x x    DDDD    ssss    ssss
    Ticket              x x    DDDD    ssss    ssss
    Receipt             D D    DDDD    ssss    ssss
";

const ROLES: [RoleKind; 4] =
    [RoleKind::Follower, RoleKind::PreCandidate, RoleKind::Candidate, RoleKind::Leader];

/// Returns the message of a row. `!` means by transfer, `+` a positive reply, `-` a refusal.
fn body(row: &str) -> Body {
    let position = LogPosition::new(Term::new(3), Index::new(9));
    let vote = |by_transfer| RequestVote { last: position, by_transfer, priority: 0 };
    match row {
        "Propose" => Body::Propose(Propose { entries: [Entry::default()].into_iter().collect() }),
        "ReadIndex" => Body::ReadIndex(ReadIndex { id: 1, context: Bytes::new(), lease: false }),
        "AppendEntries" => Body::AppendEntries(AppendEntries { prev: position, ..AppendEntries::default() }),
        "Heartbeat" => Body::Heartbeat(Heartbeat::default()),
        "InstallSnapshot" => Body::InstallSnapshot(InstallSnapshot::default().into()),
        "RequestVote" => Body::RequestVote(vote(false)),
        "RequestVote!" => Body::RequestVote(vote(true)),
        "PreVote" => Body::PreVote(vote(false)),
        "PreVote!" => Body::PreVote(vote(true)),
        "PreVoteReply+" => Body::PreVoteReply(VoteReply::Granted),
        "PreVoteReply-" => Body::PreVoteReply(VoteReply::REFUSED),
        "RequestVoteReply+" => Body::RequestVoteReply(VoteReply::Granted),
        "RequestVoteReply-" => Body::RequestVoteReply(VoteReply::REFUSED),
        "AppendEntriesReply+" => {
            Body::AppendEntriesReply(AppendEntriesReply::Accepted { index: position.index })
        }
        "AppendEntriesReply-" => Body::AppendEntriesReply(AppendEntriesReply::Rejected {
            rejected: position.index,
            hint: position,
        }),
        "HeartbeatReply" => Body::HeartbeatReply(HeartbeatReply::default()),
        "TransferLeader" => Body::TransferLeader(TransferLeader { transferee: id(3) }),
        "TimeoutNow" => Body::TimeoutNow,
        "ReadIndexReply" => Body::ReadIndexReply(ReadIndexReply::default()),
        "Ticket" => Body::Ticket(Ticket::default()),
        "Receipt" => Body::Receipt(Receipt::default()),
        other => panic!("no message {other}"),
    }
}

/// Returns the verdict for a letter of the table. The message is from node 2.
fn verdict(cell: char, term: Term) -> Verdict {
    let follow = |leader, timer| Verdict::Follow { term, leader, timer };
    match cell {
        'D' => Verdict::Deliver,
        'x' => Verdict::Drop(Dropped::LowerTerm),
        'l' => Verdict::Drop(Dropped::InLease),
        'n' if term == Term::new(6) => Verdict::Deliver,
        'o' | 'n' => Verdict::Drop(Dropped::OtherTerm),
        'a' => Verdict::Answer(Body::AppendEntriesReply(AppendEntriesReply::Accepted { index: Index::ZERO })),
        'r' => Verdict::Answer(Body::PreVoteReply(VoteReply::REFUSED)),
        'f' => follow(Some(id(2)), Timer::Restart),
        's' => follow(None, Timer::Restart),
        'k' => follow(None, Timer::Keep),
        'e' => follow(None, Timer::End),
        other => panic!("no verdict {other}"),
    }
}

/// Returns the cell for a message of this term. The node's term is 5.
fn cell(columns: &[&str], view: &View, term: u64) -> char {
    let role = ROLES.iter().position(|role| *role == view.role).unwrap();
    let (column, at) = match term {
        ..5 => (usize::from(view.answers_lower_terms), 0),
        5 => (2, role),
        6.. => (3 + usize::from(view.in_lease), role),
    };
    match columns[column].chars().nth(at).unwrap() {
        'p' if matches!(view.role, RoleKind::PreCandidate | RoleKind::Candidate) => 'D',
        'p' => 'x',
        cell => cell,
    }
}

#[test]
fn every_verdict_matches_the_table() {
    let mut judged = 0;
    for row in TABLE.trim().lines() {
        let (name, columns) = row.trim().split_once(' ').unwrap();
        let columns: Vec<&str> = columns.split_whitespace().collect();
        assert_eq!(columns.len(), 5, "{row}");
        for (role, in_lease, answers_lower_terms) in ROLES.iter().flat_map(|role| {
            [(false, false), (false, true), (true, false), (true, true)]
                .map(|(in_lease, answers)| (*role, in_lease, answers))
        }) {
            let view = View {
                asks_again: false,
                reaches_sender: true,
                term: Term::new(5),
                role,
                in_lease,
                answers_lower_terms,
            };
            for term in [0, 1, 4, 5, 6, 9, u64::MAX] {
                let message = message(Term::new(term), body(name));
                let expected = verdict(cell(&columns, &view, term), message.term);
                assert_eq!(judge(&view, &message), expected, "{name} of term {term} at {view:?}");
                judged += 1;
            }
        }
    }
    assert_eq!(judged, 21 * 4 * 4 * 7);
}

#[test]
fn the_table_has_a_row_for_every_kind_of_message() {
    let names: BTreeSet<&str> = TABLE
        .trim()
        .lines()
        .map(|row| body(row.split_whitespace().next().unwrap()))
        .map(|body| match body {
            // If you add a kind of message, this fails to compile: add a row for it.
            Body::Propose(_)
            | Body::AppendEntries(_)
            | Body::AppendEntriesReply(_)
            | Body::RequestVote(_)
            | Body::RequestVoteReply(_)
            | Body::PreVote(_)
            | Body::PreVoteReply(_)
            | Body::InstallSnapshot(_)
            | Body::Heartbeat(_)
            | Body::HeartbeatReply(_)
            | Body::TransferLeader(_)
            | Body::TimeoutNow
            | Body::ReadIndex(_)
            | Body::ReadIndexReply(_)
            | Body::Ticket(_)
            | Body::Receipt(_) => body.name(),
        })
        .collect();
    assert_eq!(names.len(), 16);
}

#[test]
fn a_candidate_outside_the_configuration_is_told_the_term() {
    // Found by simulation (seed 106026). This node's own campaigns never tell the sender its term, and the
    // sender may need this vote.
    for answers_lower_terms in [false, true] {
        let (role, in_lease) = (RoleKind::Candidate, false);
        let view = View {
            asks_again: false,
            term: Term::new(5),
            role,
            in_lease,
            answers_lower_terms,
            reaches_sender: false,
        };
        let request = |term| message(Term::new(term), body("RequestVote"));
        let refusal = Verdict::Answer(Body::RequestVoteReply(VoteReply::REFUSED));
        assert_eq!(judge(&view, &request(4)), refusal);
        assert_eq!(judge(&view, &request(5)), Verdict::Deliver);
    }
}
