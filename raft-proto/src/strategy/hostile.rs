//! Inputs for a running node of a young cluster with the ids 1 to 5.
//!
//! Most values are close to such a node's state, so that they reach its handlers. Others break the protocol
//! or can't be encoded. Use them to test that no message makes your program panic.

use alloc::vec;
use core::ops::Range;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_oneof};

use crate::{
    AppendEntries, AppendEntriesReply, Body, ConfState, Entries, Entry, Heartbeat, HeartbeatReply, Index,
    InstallSnapshot, LogPosition, NodeId, Payload, Propose, ReadIndex, ReadIndexReply, Receipt, RequestVote,
    Snapshot, Term, Ticket, TransferLeader, VoteReply,
};

/// Generates a term or an index: usually below 12, sometimes around the limits.
pub fn number() -> impl Strategy<Value = u64> {
    let limit = Term::LIMIT.get();
    prop_oneof![
        20 => 0..12_u64,
        1 => Just(limit.saturating_sub(1)),
        1 => Just(limit),
        1 => Just(limit.saturating_add(1)),
        1 => Just(u64::MAX - 1),
        1 => Just(u64::MAX),
    ]
}

/// Generates a node id, usually from 1 to 5.
pub fn node_id() -> impl Strategy<Value = NodeId> {
    prop_oneof![12 => 1..=5_u64, 1 => Just(9_u64), 1 => Just(u64::MAX)]
        .prop_filter_map("zero is no node", NodeId::new)
}

fn position() -> impl Strategy<Value = LogPosition> {
    (number(), number()).prop_map(|(t, i)| LogPosition::new(Term::new(t), Index::new(i)))
}

fn payload() -> impl Strategy<Value = Payload> {
    prop_oneof![
        4 => (0..40_usize).prop_map(|len| Payload::Normal(vec![7; len].into())),
        1 => Just(Payload::ConfChange(Default::default())),
        1 => Just(Payload::ConfChangeV2(Default::default())),
    ]
}

/// Generates entries that continue after `prev`.
pub(super) fn consecutive(
    prev: LogPosition,
    payload: impl Strategy<Value = Payload>,
    length: Range<usize>,
) -> impl Strategy<Value = Entries> {
    vec((0..3_u64, payload), length).prop_map(move |steps| {
        let mut last = prev;
        let next = |(increment, payload)| {
            last = LogPosition::new(last.term.plus(increment), last.index.next());
            Entry { term: last.term, index: last.index, payload }
        };
        steps.into_iter().map(next).collect()
    })
}

/// Generates entries that usually continue after `prev`.
fn entries_after(prev: LogPosition) -> impl Strategy<Value = Entries> {
    let follow = consecutive(prev, payload(), 0..5);
    let wild = vec((position(), payload()), 0..4).prop_map(|made| {
        let entry = |(at, payload): (LogPosition, Payload)| Entry { term: at.term, index: at.index, payload };
        made.into_iter().map(entry).collect::<Entries>()
    });
    prop_oneof![6 => follow, 1 => wild]
}

/// Generates proposed entries, of which some have a position.
fn proposals() -> impl Strategy<Value = Entries> {
    let entry = |(at, payload): (LogPosition, Payload)| match at.term.get() % 4 {
        0 => Entry { term: at.term, index: at.index, payload },
        _ => Entry { payload, ..Entry::default() },
    };
    vec((position(), payload()), 0..3).prop_map(move |made| made.into_iter().map(entry).collect())
}

fn any_conf_state() -> impl Strategy<Value = ConfState> {
    let list = || vec(node_id(), 0..4);
    let wild = (list(), list(), list(), list(), any::<bool>()).prop_map(
        |(voters, learners, voters_outgoing, learners_next, auto_leave)| ConfState {
            voters,
            learners,
            voters_outgoing,
            learners_next,
            auto_leave,
        },
    );
    let voters = |count| ConfState::of_voters((1..=count).filter_map(NodeId::new));
    let with_learner = ConfState { learners: NodeId::new(5).into_iter().collect(), ..voters(4) };
    prop_oneof![3 => Just(with_learner), 1 => Just(voters(2)), 2 => wild]
}

/// Generates the context of a heartbeat or a read, often the number of an early round.
pub fn context() -> impl Strategy<Value = Bytes> {
    let round = (0..8_u64).prop_map(|round| Bytes::copy_from_slice(&round.to_be_bytes()));
    prop_oneof![round, vec(any::<u8>(), 0..12).prop_map(Bytes::from)]
}

/// Generates the body of a message of any type.
pub fn body() -> impl Strategy<Value = Body> {
    let vote = || {
        (position(), any::<bool>()).prop_map(|(last, by_transfer)| RequestVote {
            last,
            by_transfer,
            priority: 0,
        })
    };
    let reply = || prop_oneof![Just(VoteReply::Granted), Just(VoteReply::REFUSED)];
    let append = position().prop_flat_map(|prev| (Just(prev), entries_after(prev), number()));
    prop_oneof![
        2 => proposals().prop_map(|entries| Body::Propose(Propose { entries })),
        1 => (number(), number(), number(), proposals()).prop_map(|(incarnation, number, floor, entries)| {
            Body::Ticket(Ticket { incarnation, number, floor, entries })
        }),
        1 => (number(), number(), number(), number()).prop_map(|(incarnation, number, refusal, value)| {
            Body::Receipt(Receipt { incarnation, number, refusal, value })
        }),
        8 => append.prop_map(|(prev, entries, commit)| {
            Body::AppendEntries(AppendEntries { prev, entries, commit: Index::new(commit) })
        }),
        4 => number().prop_map(|i| {
            Body::AppendEntriesReply(AppendEntriesReply::Accepted { index: Index::new(i) })
        }),
        4 => (number(), position()).prop_map(|(i, hint)| {
            Body::AppendEntriesReply(AppendEntriesReply::Rejected { rejected: Index::new(i), hint })
        }),
        2 => vote().prop_map(Body::RequestVote),
        2 => vote().prop_map(Body::PreVote),
        3 => reply().prop_map(Body::RequestVoteReply),
        3 => reply().prop_map(Body::PreVoteReply),
        2 => (position(), any_conf_state()).prop_map(|(at, conf_state)| {
            let snapshot = Snapshot::new(at, conf_state, Bytes::new());
            Body::InstallSnapshot(InstallSnapshot { snapshot }.into())
        }),
        3 => (number(), context()).prop_map(|(commit, context)| {
            Body::Heartbeat(Heartbeat { commit: commit.into(), match_position: LogPosition::ZERO, context })
        }),
        3 => context().prop_map(|context| Body::HeartbeatReply(HeartbeatReply { context })),
        1 => node_id().prop_map(|transferee| Body::TransferLeader(TransferLeader { transferee })),
        1 => Just(Body::TimeoutNow),
        1 => (number(), context(), any::<bool>()).prop_map(|(id, context, lease)| {
            Body::ReadIndex(ReadIndex { id, context, lease })
        }),
        1 => (number(), context(), number()).prop_map(|(id, context, i)| {
            Body::ReadIndexReply(ReadIndexReply { id, context, index: Index::new(i) })
        }),
    ]
}
