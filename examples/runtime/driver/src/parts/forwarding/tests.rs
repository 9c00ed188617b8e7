//! A follower's batches, with replies that the tests choose.

use raft_core::MemoryStorage;
use raft_proto::Entry;

use super::*;
use crate::fixtures::id;
use crate::write::{Applied, Write};

const TERM: Term = Term::new(1);

fn part() -> Forwarding {
    Forwarding::new(0, OutputType::of::<()>(), OutputMemory::default())
}

/// Forwards each byte as a command to node 2, in one batch.
fn forward(
    part: &mut Forwarding,
    commands: &[u8],
) -> Vec<oneshot::Receiver<Result<Applied<()>, WriteError>>> {
    let write = |command: &u8| {
        let (answer, outcome) = oneshot::channel();
        (AnyWrite::from(Write { number: 0, command: vec![*command].into(), answer }), outcome)
    };
    let (writes, outcomes) = commands.iter().map(write).unzip();
    part.forward(id(2), TERM, Index::ZERO, writes, &mut Outbox::new());
    outcomes
}

#[test]
fn a_reply_places_the_accepted_writes_and_ends_the_earlier_batches_of_a_restarted_leader() {
    let (mut part, mut placed) = (part(), Vec::new());
    let [mut earlier, mut answered, _later] = [b"abc", b"def", b"ghi"].map(|it| forward(&mut part, it));
    part.on_refused(id(3), 2, Refusal::DiskFull);
    assert_eq!((part.len(), part.progress()), (9, (0, 3)), "node 3 wasn't asked");
    part.on_restarted(id(2));
    let (first, refused) = (Index::new(5), vec![(1, String::new())]);
    part.on_appended(id(2), 2, first, refused, first, |at, it| placed.push((at.index, it.command[0])));
    assert!(matches!(earlier[0].try_recv(), Ok(Some(Err(WriteError::Unknown(_))))));
    assert!(matches!(answered[0].try_recv(), Ok(Some(Err(WriteError::Unknown(_))))), "it is applied already");
    assert!(matches!(answered[1].try_recv(), Ok(Some(Err(WriteError::Refused(_))))));
    assert_eq!((placed, part.progress(), part.unanswered_bytes), (vec![(first.next(), b'f')], (2, 3), 3));
}

#[test]
fn a_late_reply_claims_its_own_outputs_among_those_of_equal_commands() {
    let mut part = part();
    let mut outcomes = forward(&mut part, b"ab");
    let log = (1..).map(Index::new).zip(["b", "a", "b", "a", "b", "b"].map(Bytes::from));
    let kept = log.filter_map(|(at, it)| Some((at, part.keep_output(LogPosition::new(TERM, at), &it)?)));
    let kept = Vec::from_iter(kept);
    assert!(kept.iter().map(|it| it.0.get()).eq(2..=5));
    repeated(&mut part, 1);
    part.on_appended(id(2), 1, Index::new(4), Vec::new(), Index::new(6), |at, _| panic!("{at:?}"));
    for (index, answer) in kept {
        answer.send(Ok(Applied { term: TERM, index, output: () }));
        part.pass_on_outputs();
    }
    assert!(outcomes.iter_mut().map(|it| it.try_recv().unwrap().unwrap().unwrap().index.get()).eq([4, 5]));
    repeated(&mut part, 1);
    assert!(part.outputs.is_empty());
}

#[test]
fn a_later_term_supersedes_only_the_commands_that_the_log_lacks() {
    let (mut part, mut log) = (part(), MemoryStorage::new_cluster([id(1)]));
    let mut outcomes = forward(&mut part, b"ab");
    log.append(&vec![Entry::normal(TERM, Index::new(1), Bytes::from("a"))].into()).unwrap();
    for (term, waiting) in [(1, 2), (2, 0)] {
        part.outdated(LogPosition::new(Term::new(term), Index::new(2)), &log);
        assert_eq!(part.len(), waiting);
    }
    assert!(matches!(outcomes[0].try_recv(), Ok(Some(Err(WriteError::Unknown(_))))));
    assert!(matches!(outcomes[1].try_recv(), Ok(Some(Err(WriteError::Superseded { .. })))));
}

#[test]
fn a_refusal_ends_its_batch_with_the_reason() {
    let mut part = part();
    let mut outcomes = forward(&mut part, b"a");
    part.on_refused(id(2), 1, Refusal::DiskFull);
    assert!(matches!(outcomes[0].try_recv(), Ok(Some(Err(WriteError::DiskFull)))));
}

#[test]
fn a_follower_awaits_each_commit_up_to_that_of_its_last_write() {
    let mut part = part();
    part.on_proposed(id(2), Index::new(5));
    assert_eq!([4, 5, 6].map(|commit| part.awaits_commit(id(2), commit.into())), [true, true, false]);
}

fn peers() -> Peers {
    let mut peers = Peers::default();
    peers.set_connected(id(2));
    peers
}

/// Returns the ids that are repeated within these ticks.
fn repeated(part: &mut Forwarding, ticks: u64) -> Vec<u64> {
    let mut out = Outbox::new();
    (0..ticks).for_each(|_| part.tick(10, &peers(), &mut out));
    out.iter().filter_map(|(_, relay)| relay.repeatable()).collect()
}

#[test]
fn only_the_last_batch_and_the_overtaken_ones_are_repeated_and_none_while_replies_arrive() {
    let mut part = part();
    let _outcomes = [b"a"; 9].map(|it| forward(&mut part, it));
    for answered in 1..=6 {
        part.on_refused(id(2), answered, Refusal::DiskFull);
        assert!(repeated(&mut part, 1).is_empty());
    }
    assert_eq!(repeated(&mut part, 30), [9; 2], "the replies took five ticks, so the pauses are 10 and 20");
    part.on_refused(id(2), 9, Refusal::DiskFull);
    assert_eq!(repeated(&mut part, 1), [7, 8]);
    repeated(&mut part, 1_000);
    assert_eq!(part.len(), 0);
}

#[test]
fn the_fate_of_a_copy_says_nothing_about_the_first_one() {
    let mut part = part();
    let _outcomes = forward(&mut part, b"a");
    assert_eq!(repeated(&mut part, 2), [1]);
    part.on_unsent(id(2), &part.unanswered[&1].relay(1));
    part.on_restarted(id(2));
    part.on_refused(id(2), 1, Refusal::NotLeader);
    assert_eq!((repeated(&mut part, 50), part.len()), (vec![], 1));
}

#[test]
fn a_large_batch_is_repeated_rarely() {
    let mut backoff = Backoff::new(1 << 20);
    assert_eq!(Vec::from_iter((1..=200).filter(|_| backoff.tick(true))), [18, 52, 118]);
}

/// Returns the id and the number of commands of each request within these ticks.
fn sent(part: &mut Forwarding, ticks: u64) -> Vec<(u64, usize)> {
    let mut out = Outbox::new();
    (0..ticks).for_each(|_| part.tick(10, &peers(), &mut out));
    let request = |(_, relay)| match relay {
        Relay::Propose { id, commands, .. } => (id, commands.len()),
        other => panic!("{other:?}"),
    };
    out.into_iter().map(request).collect()
}

#[test]
fn each_copy_of_a_batch_needs_the_reply_to_a_probe_that_was_sent_after_the_last() {
    const COMMANDS: usize = SMALL_BATCH + 1;
    let mut part = part();
    let _outcomes = forward(&mut part, &[0; COMMANDS]);
    assert_eq!(sent(&mut part, 2 + 4 + 8), [(2, 0), (3, 0), (4, 0)]);
    part.on_unsent(id(2), &Relay::Propose { id: 4, term: TERM, commands: Vec::new() });
    part.on_refused(id(2), 99, Refusal::NotLeader);
    assert_eq!(sent(&mut part, 16), [(5, 0)], "neither is a reply to this process");
    part.on_refused(id(2), 2, Refusal::NotLeader);
    assert_eq!(sent(&mut part, 1), [(1, COMMANDS)]);
    part.on_refused(id(2), 5, Refusal::NotLeader);
    assert_eq!(sent(&mut part, 33), [(6, 0)], "the copy may be queued behind these probes");
    part.on_refused(id(2), 6, Refusal::NotLeader);
    assert_eq!((sent(&mut part, 1), part.len()), (vec![(1, COMMANDS)], COMMANDS));
}
