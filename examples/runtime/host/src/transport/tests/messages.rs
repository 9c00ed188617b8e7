//! Messages on connections that are slow, stall or break.

use raft_proto::{AppendEntries, Entry, LogPosition};

use super::*;
use crate::transport::lane::WRITE;

/// Returns a message from node 1 to node 2 with one entry of this size.
fn append(index: u64, bytes: usize) -> Message {
    let entries = vec![Entry::normal(Term::new(1), Index::new(index), content(bytes).into())].into();
    message(
        1,
        2,
        Body::AppendEntries(AppendEntries { prev: LogPosition::ZERO, entries, commit: Index::ZERO }),
    )
}

async fn send_a_large_command_slowly((network, [leader, mut follower]): (Memory, [Node; 2])) {
    let (opened, start) = (network.counts().opened, Instant::now());
    network.limit(SLOW);
    let (large, small) = (append(1, 500_000), append(2, 10));
    leader.send([large.clone(), small.clone()]);
    for _ in 0..50 {
        let sent = Instant::now();
        leader.send([heartbeat(1, 2)]);
        assert!(follower.receive().await == heartbeat(1, 2) && sent.elapsed() < PATIENCE / 10);
        sleep(PATIENCE).await;
    }
    assert!([follower.receive().await, follower.receive().await] == [large, small]);
    assert!(start.elapsed() > 6 * WRITE);
    assert_eq!(network.counts().opened, opened);
}

#[tokio::test(start_paused = true)]
async fn a_large_command_crosses_a_slow_link_and_delays_no_heartbeat() {
    send_a_large_command_slowly(cluster().await).await;
}

#[cfg(feature = "certificates")]
#[tokio::test(start_paused = true)]
async fn a_large_command_crosses_a_slow_encrypted_link() {
    send_a_large_command_slowly(encrypted_pair().await).await;
}

#[tokio::test(start_paused = true)]
async fn a_short_stall_at_any_byte_of_a_frame_loses_nothing() {
    let (network, [leader, mut follower]) = cluster().await;
    let opened = network.counts().opened;
    for offset in 0..frame_length(&append(1, 10)) {
        network.plan(Purpose::Appends, offset, Fault::Stall(2 * PATIENCE));
        let (messages, start) = ([append(1, 10), append(2, 10)], Instant::now());
        leader.send(messages.clone());
        assert_eq!([follower.receive().await, follower.receive().await], messages);
        assert!(start.elapsed() >= 2 * PATIENCE);
    }
    assert_eq!(network.counts().opened, opened);
}

fn frame_length(message: &Message) -> usize {
    frame(|out| Packet::Message(GroupId::FIRST, message.clone()).encode(out)).len()
}

#[tokio::test(start_paused = true)]
async fn a_frame_that_is_cut_at_any_byte_is_reported_and_never_delivered() {
    let (network, [mut leader, mut follower]) = cluster().await;
    for fault in [Fault::Break, Fault::Silence, Fault::Stall(LIMIT)] {
        for offset in 0..frame_length(&append(1, 10)) {
            network.plan(Purpose::Appends, offset, fault);
            let start = Instant::now();
            leader.send([append(1, 10)]);
            leader.loses(2).await;
            until(|| leader.is_connected()).await;
            leader.send([append(2, 10)]);
            assert_eq!(follower.receive().await, append(2, 10), "{fault:?} at byte {offset}");
            assert!(start.elapsed() < SILENCE + PATIENCE / 10, "{fault:?} at byte {offset}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn queued_entries_of_an_old_term_are_dropped() {
    let (network, [leader, mut follower]) = cluster().await;
    network.plan(Purpose::Appends, 1_000, Fault::Stall(PATIENCE));
    let (begun, current) = (append(1, 200_000), Message { term: Term::new(2), ..append(3, 10) });
    for message in [begun.clone(), append(2, 10), current.clone()] {
        leader.send([message]);
    }
    assert!([follower.receive().await, follower.receive().await] == [begun, current]);
}

/// Node 2 takes no events, as if its loop hung, but still sends keepalives.
#[tokio::test(start_paused = true)]
async fn a_peer_that_stops_reading_is_reported_and_delays_no_other() {
    let (_network, [mut leader, _stuck, mut third]) = cluster().await;
    let start = Instant::now();
    leader.send((0..2 * EVENTS as u64).map(|index| append(index + 1, 2_000)));
    let for_third = Message { to: id(3), ..append(1, 200_000) };
    leader.send([for_third.clone()]);
    assert!(third.receive().await == for_third && start.elapsed().is_zero());
    leader.loses(2).await;
    assert_eq!((start.elapsed(), leader.logged("the peer stopped reading")), (WRITE, 1));
}
