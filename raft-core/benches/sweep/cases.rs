//! The cases of the sweep. Each takes its size, does its counted work, checks the result, and returns the
//! number of units.

use std::collections::VecDeque;
use std::hint::black_box;

use bytes::Bytes;
use raft_core::{
    CatchUp, ConfChangeKind, ConfChangeProposal, ConfChangeSingle, ConfChangeV2, Config, Entries, Entry,
    Index, Message, Payload, Pending, ReadMode, Storage, Term,
};
use workloads::harness::valgrind::counted;
use workloads::harness::{Replica, Setup};

use crate::member::{Member, Net, Shape, THREE, converge, id, leader};

pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) unit: &'static str,
    pub(crate) sizes: [u64; 3],
    pub(crate) run: fn(u64) -> u64,
}

const fn case(name: &'static str, unit: &'static str, sizes: [u64; 3], run: fn(u64) -> u64) -> Case {
    Case { name, unit, sizes, run }
}

const REQUESTS: [u64; 3] = [50, 500, 5_000];
const ENTRIES: [u64; 3] = [500, 5_000, 50_000];
const LEARNERS: [u64; 3] = [2, 20, 200];
const VOTERS: [u64; 3] = [3, 7, 25];
const WINDOW: [u64; 3] = [25, 256, 2_560];

const PRECOMMITS: Shape = Shape { builder: |builder| builder.commit_on_followers(true), ..THREE };
const ZONES: Shape = Shape {
    voters: 5,
    builder: |builder| builder.commit_on_followers(true).commit_groups((1..=5).map(|n| (id(n), 1 + n % 3))),
    ..THREE
};
const SMALL_PAGES: Shape = Shape {
    config: |config| (config.max_message_bytes, config.max_committed_bytes) = (64 << 10, 64 << 10),
    ..THREE
};

pub(crate) const CASES: &[Case] = &[
    // Many requests at once.
    case("proposals", "call", REQUESTS, |size| proposals(size, false)),
    case("status_and_proposals", "pair of calls", REQUESTS, |size| proposals(size, true)),
    case("forwarded_writes", "write", REQUESTS, forwarded_writes),
    case("reads_on_leader", "read", REQUESTS, |size| reads(size, 0)),
    case("reads_on_follower", "read", REQUESTS, |size| reads(size, 1)),
    case("hung_disk", "write", REQUESTS, hung_disk),
    // Long logs and large batches.
    case("large_batch", "entry", ENTRIES, large_batch),
    case("long_log", "write", ENTRIES, long_log),
    case("stored_entry", "call", [200, 2_000, 20_000], stored_entry),
    case("compaction", "call", ENTRIES, compaction),
    case("replay", "entry", ENTRIES, |size| replay(&log(size, |_| 1))),
    case("replay_changes", "change", REQUESTS, replay_changes),
    case("catch_up", "entry", REQUESTS, catch_up),
    case("diverged_term", "entry", [300, 3_000, 30_000], |size| diverged(size, size)),
    case("diverged_terms", "entry", [30, 300, 3_000], |size| diverged(size, 20)),
    // Many members.
    case("learners", "write·peer", LEARNERS, |learners| writes(Shape { learners, ..THREE })),
    case("learners_precommits", "write·peer", LEARNERS, |learners| writes(Shape { learners, ..PRECOMMITS })),
    case("learners_zones", "write·peer", LEARNERS, |learners| writes(Shape { learners, ..ZONES })),
    case("voters", "write·peer", VOTERS, |voters| writes(Shape { voters, ..THREE })),
    case("voters_precommits", "write·peer", VOTERS, |voters| writes(Shape { voters, ..PRECOMMITS })),
    case("election", "voter", VOTERS, election),
    case("joint_changes", "change·member", LEARNERS, joint_changes),
    case("status", "member", LEARNERS, status),
    // Many groups.
    case("empty_machine", "group", [10, 100, 1_000], empty_machine),
    // Many appends in flight.
    case("first_lost", "append", WINDOW, |size| mishap(size, |appends| _ = appends.remove(0))),
    case("half_lost", "append", WINDOW, |size| {
        mishap(size, |appends| *appends = appends.drain(..).skip(1).step_by(2).collect())
    }),
    case("shuffled", "append", WINDOW, |size| {
        mishap(size, |appends| fastrand::Rng::with_seed(1).shuffle(appends))
    }),
];

const SHORT: Bytes = Bytes::from_static(&[1; 16]);
const LONG: Bytes = Bytes::from_static(&[1; 256]);

/// Returns a log of short commands. `term` gets the index of each.
fn log(entries: u64, term: impl Fn(u64) -> u64) -> Entries {
    (1..=entries).map(|index| Entry::normal(Term::new(term(index)), Index::new(index), SHORT)).collect()
}

/// Returns a change that adds these learners in even rounds, and removes them in odd ones.
fn toggle(round: u64, learners: &[u64]) -> ConfChangeV2 {
    let kind = if round.is_multiple_of(2) { ConfChangeKind::AddLearner } else { ConfChangeKind::Remove };
    let mut change = ConfChangeV2::default();
    change.changes.extend(learners.iter().map(|n| ConfChangeSingle { kind, node: Some(id(*n)) }));
    change
}

fn elect(net: &mut Net) {
    net.elect();
    converge(net);
}

/// The leader gets all proposals before its next `Ready`.
fn proposals(size: u64, with_status: bool) -> u64 {
    let mut net = THREE.elected();
    counted(|| {
        for _ in 0..size {
            if with_status {
                black_box(leader(&mut net).inspect().basic_status());
            }
            leader(&mut net).propose(SHORT).unwrap();
        }
        converge(&mut net);
    });
    size
}

/// The clients of a follower all write before the first receipt arrives.
fn forwarded_writes(size: u64) -> u64 {
    let mut net = Shape { config: |config| config.forward_proposals = true, ..THREE }.elected();
    counted(|| {
        let Member { node, clients, .. } = &mut net.nodes[1];
        (0..size).for_each(|_| clients.get_or_insert_with(Pending::new).propose(node, SHORT, ()));
        converge(&mut net);
    });
    assert_eq!(net.nodes[1].tally().count, size);
    size
}

/// Each read has a `Ready` of its own, and all wait at once.
fn reads(size: u64, at: usize) -> u64 {
    let mut net = THREE.elected();
    counted(|| {
        for number in 0..size {
            let context = Bytes::copy_from_slice(&number.to_be_bytes());
            net.nodes[at].node.read_index(context, ReadMode::Quorum).unwrap();
            net.turn(at);
        }
        net.pump();
    });
    assert_eq!(net.nodes[at].tally().count, size);
    size
}

/// The followers commit while the leader's disk hangs. Then its writes finish one by one.
fn hung_disk(size: u64) -> u64 {
    let mut net = THREE.elected();
    net.nodes[0].unsynced = Some(VecDeque::new());
    counted(|| {
        for _ in 0..size {
            leader(&mut net).propose(SHORT).unwrap();
            net.pump();
        }
        for (number, messages) in net.nodes[0].unsynced.take().unwrap() {
            assert!(messages.is_empty());
            leader(&mut net).on_persisted(number).unwrap();
            net.turn(0);
        }
        converge(&mut net);
    });
    size
}

fn large_batch(size: u64) -> u64 {
    let mut net = Shape { config: |config| config.max_message_bytes = 64 << 10, ..THREE }.elected();
    net.nodes.iter_mut().for_each(|member| member.trickles = true);
    let commands = vec![LONG; size as usize];
    counted(|| {
        leader(&mut net).propose_batch(commands).unwrap();
        converge(&mut net);
    });
    size
}

/// Commits single writes, each after the last.
fn commit(net: &mut Net, writes: u64) {
    for _ in 0..writes {
        leader(net).propose(SHORT).unwrap();
        net.pump();
    }
}

fn long_log(size: u64) -> u64 {
    let mut net = THREE.elected();
    for _ in 0..size / 10 {
        leader(&mut net).propose_batch([SHORT; 10]).unwrap();
        net.pump();
    }
    counted(|| commit(&mut net, 200));
    converge(&mut net);
    200
}

/// Reads single entries from one large batch.
fn stored_entry(size: u64) -> u64 {
    let storage = THREE.storage(&log(size, |_| 1), 0);
    counted(|| {
        for index in (0..200).map(|n| Index::new(1 + n * size / 200)) {
            assert_eq!(storage.entries(index..index.next(), u64::MAX).unwrap()[0].index, index);
        }
    });
    200
}

/// Removes single entries from one large batch.
fn compaction(size: u64) -> u64 {
    let mut storage = THREE.storage(&log(size, |_| 1), 0);
    counted(|| (1..=200).for_each(|index| storage.compact(Index::new(index)).unwrap()));
    200
}

/// A node starts, and applies its whole log.
fn replay(entries: &Entries) -> u64 {
    let size = entries.len() as u64;
    let storage = SMALL_PAGES.storage(entries, size);
    let member = counted(|| {
        let mut member = SMALL_PAGES.start(1, storage);
        while member.turn(drop) {}
        member
    });
    assert_eq!(member.node.applied_index().get(), size);
    size
}

fn replay_changes(size: u64) -> u64 {
    let entry = |round| {
        let payload = Payload::ConfChangeV2(toggle(round, &[9]).into());
        Entry { term: Term::new(1), index: Index::new(round + 1), payload }
    };
    replay(&(0..size).map(entry).collect())
}

/// A follower has missed single writes.
fn catch_up(size: u64) -> u64 {
    let mut net = THREE.elected();
    net.connected = 2;
    commit(&mut net, size);
    net.connected = 3;
    counted(|| converge(&mut net));
    size
}

/// The log of node 3 differs after its first entry. In both logs, the term changes after `run` entries.
fn diverged(size: u64, run: u64) -> u64 {
    let mut net = THREE.cluster(|n| {
        let term = |index| if index == 1 { 1 } else { 2 + 2 * (index / run) + u64::from(n < 3) };
        THREE.storage(&log(size, term), 0)
    });
    counted(|| elect(&mut net));
    size
}

fn writes(shape: Shape) -> u64 {
    let mut net = shape.elected();
    let peers = shape.voters + shape.learners - 1;
    let writes = 2_000_u64.div_ceil(peers);
    counted(|| commit(&mut net, writes));
    converge(&mut net);
    writes * peers
}

fn election(voters: u64) -> u64 {
    let mut net = Net::start(&Setup::of(voters));
    counted(|| elect(&mut net));
    voters
}

/// Two learners join and leave, twice.
fn joint_changes(learners: u64) -> u64 {
    let mut net = Shape { learners, ..THREE }.elected();
    counted(|| {
        for round in 0..4 {
            let proposal = leader(&mut net).propose_conf_change(toggle(round, &[998, 999])).unwrap();
            assert!(matches!(proposal, ConfChangeProposal::Appended { .. }));
            converge(&mut net);
        }
    });
    assert_eq!(leader(&mut net).applied_index().get(), 9);
    4 * net.nodes.len() as u64
}

fn status(learners: u64) -> u64 {
    let mut net = Shape { learners, ..THREE }.elected();
    counted(|| (0..100).map(|_| black_box(leader(&mut net).status()).progress.len() as u64).sum())
}

/// Node 3 has none of the entries of any group, and gets them two groups at a time.
fn empty_machine(groups: u64) -> u64 {
    let group = |_| {
        let mut net = Net::start(&Setup::of(3));
        net.connected = 2;
        elect(&mut net);
        net.connected = 3;
        net
    };
    let mut nets = Vec::from_iter((0..groups).map(group));
    let mut catch_up = CatchUp::begin(id(3), nets.iter_mut().map(leader).enumerate());
    for net in &mut nets {
        leader(net).tick();
        net.pump();
    }
    counted(|| {
        let mut turns = VecDeque::new();
        (0..nets.len()).for_each(|group| catch_up.on_elected(group));
        for _ in 0..groups {
            while let Some(group) = catch_up.resume_next(0, &mut nets, |all, at| Some(leader(&mut all[at]))) {
                turns.push_back(group);
            }
            assert!(turns.len() <= 2);
            converge(&mut nets[turns.pop_front().unwrap()]);
        }
    });
    groups
}

/// The leader has sent one append for each write to node 3. `befall` loses or reorders them.
fn mishap(size: u64, befall: fn(&mut Vec<Message>)) -> u64 {
    let config = |config: &mut Config| config.max_message_bytes = 4 << 10;
    let mut net = Shape { config, ..THREE }.elected();
    for member in &mut net.nodes {
        member.node.reconfigure(|config| config.max_inflight_messages = 2 * size as u32).unwrap();
    }
    for _ in 0..size {
        leader(&mut net).propose(LONG).unwrap();
        net.turn(0);
    }
    assert_eq!(net.inboxes[2].len() as u64, size);
    befall(&mut net.inboxes[2]);
    net.nodes.iter_mut().for_each(|member| member.trickles = true);
    counted(|| converge(&mut net));
    size
}
