//! Checks that watches get each event once and in order, or are told that they can't.

use std::time::Duration;

use raft_etcd::messages::{EventType, WatchResponse};

use crate::etcd::calls::{revision, revisions, watch_from};
use crate::etcd::client::Client;
use crate::etcd::servers::{SHORT_LOG, Servers};

/// Creates keys with 4 MiB in all, which is more than a stream buffers. Returns their revisions.
fn create_backlog(client: &Client) -> Vec<i64> {
    let value = "v".repeat(128 << 10);
    (0..32).map(|number| client.create_all(&[&format!("k-{number}")], &value)).collect()
}

fn assert_is_delete(response: &WatchResponse, at: i64) {
    assert_eq!(revisions(response), [at], "{response:?}");
    assert_eq!(response.events[0].r#type(), EventType::Delete);
}

#[test]
fn progress_follows_the_events() {
    let servers = Servers::start(1, &[]);
    let client = &servers.clients[0];
    let written = create_backlog(client);
    let (first, last) = (written[0], written[31]);
    let mut watch = client.watch(&watch_from("k-", first));
    watch.request_progress();
    assert_eq!(watch.revisions_up_to(first, last), written);
    watch.request_progress();
    assert_eq!(revision(watch.next().unwrap().header), last);
}

#[test]
fn a_future_watch_gets_no_progress() {
    let servers = Servers::start(1, &[]);
    let client = &servers.clients[0];
    let start = client.create("k-0") + 3;
    let mut watch = client.watch(&watch_from("k-", start));
    watch.request_progress();
    // Without this wait, the writes could come before the request, and a wrong report would look right.
    let early = watch.next_within(Duration::from_millis(300));
    assert!(early.is_none(), "a watch from revision {start} gets {early:?}");
    let written = ["k-1", "k-2", "k-3"].map(|key| client.create(key));
    assert_eq!(watch.revisions_up_to(start, written[2]), [start]);
}

#[test]
fn each_event_is_sent_once() {
    let mut servers = Servers::start(1, &SHORT_LOG);
    let client = servers.clients[0].clone();
    let start = client.create("unwatched") + 1;
    let (mut watches, mut expected) = (Vec::new(), Vec::new());
    for number in 0..25 {
        // Watches start between the writes, so they change from past events to new ones.
        if number % 8 == 0 {
            watches.push(client.watch(&watch_from("k-", start)));
        }
        // The keys of a transaction are out of order.
        expected.extend([client.create_all(&[&format!("k-b{number}"), &format!("k-a{number}")], "v"); 2]);
    }
    let last = client.create("k-last");
    expected.push(last);
    for watch in &mut watches {
        assert_eq!(watch.revisions_up_to(start, last), expected);
    }
    servers.restart(0);
    assert_eq!(client.get("k-last").unwrap().mod_revision, last);
    assert_eq!(client.watch(&watch_from("k-", start)).revisions_up_to(start, last), expected);
}

#[test]
fn a_stalled_stream_skips_nothing() {
    let servers = Servers::start(1, &[]);
    let client = &servers.clients[0];
    // A connection of its own, because unread responses occupy its window.
    let stalled = || servers.connect(0).watch(&watch_from("k-", 0));
    let (mut complete, mut compacted) = (stalled(), stalled());
    let written = create_backlog(client);
    let last = written[31];
    assert_eq!(complete.revisions_up_to(written[0], last), written);

    client.compact(last);
    let mut seen = Vec::new();
    while seen.last() != Some(&last) {
        let response = compacted.next().unwrap();
        if response.canceled {
            assert_eq!(response.compact_revision, last);
            break;
        }
        seen.extend(revisions(&response));
    }
    assert_eq!(seen, written[..seen.len()]);
}

/// The node applies the delete and the compaction together, before its watch has sent anything.
#[test]
fn a_lagging_watch_gets_the_delete() {
    let servers = Servers::start(3, &[]);
    let [other, behind, _] = servers.roles();
    let (lagging, other) = (&servers.clients[behind], &servers.clients[other]);
    let mut watch = lagging.watch(&watch_from("k", lagging.create("k") + 1));
    servers.isolate(behind);
    let deleted = other.delete("k");
    other.compact(deleted);
    servers.heal(behind);
    assert_is_delete(&watch.next().unwrap(), deleted);
}

#[test]
fn a_new_watch_gets_the_delete() {
    let mut servers = Servers::start(1, &SHORT_LOG);
    let client = servers.clients[0].clone();
    client.create("k");
    let deleted = client.delete("k");
    client.compact(deleted);
    assert_is_delete(&client.watch(&watch_from("k", deleted)).next().unwrap(), deleted);

    // The event must also be in a snapshot.
    (0..25).for_each(|number| assert!(client.create(&format!("other-{number}")) > deleted));
    servers.restart(0);
    assert_eq!(client.get("k"), None);
    assert_is_delete(&client.watch(&watch_from("k", deleted)).next().unwrap(), deleted);
}
