//! Checks where watches start, and their periodic progress reports.

use raft_etcd::messages::WatchCreateRequest;

use super::calls::{revision, watch_from};
use super::servers::Servers;

#[test]
fn a_watch_from_a_negative_revision_is_cancelled_as_compacted() {
    let servers = Servers::start(1, &[]);
    let client = &servers.clients[0];
    let (mut watch, mut response) = client.try_watch(watch_from("k", -1)).unwrap();
    client.create("k");
    if !response.canceled {
        response = watch.next().unwrap();
    }
    assert!(response.canceled && response.events.is_empty(), "{response:?}");
    // Clients recognise a compaction by either field.
    let is_compacted =
        response.compact_revision != 0 || response.cancel_reason.contains("has been compacted");
    assert!(is_compacted, "{response:?}");
}

#[test]
fn progress_is_reported_at_the_set_interval_once_a_watch_has_started() {
    let servers = Servers::start(1, &["--watch-progress-ms", "100"]);
    let client = &servers.clients[0];
    let now = client.create("other-0");
    let notified = |start| WatchCreateRequest { progress_notify: true, ..watch_from("k", start) };
    let (mut future, mut silent) = (client.watch(&notified(now + 3)), client.watch(&watch_from("k", 0)));
    let mut present = client.watch(&notified(0));
    for _ in 0..3 {
        let report = present.next().unwrap();
        assert_eq!((revision(report.header), report.events.len()), (now, 0));
    }

    let [.., last] = ["other-1", "other-2", "other-3"].map(|key| client.create(key));
    while revision(present.next().unwrap().header) < last {}
    let first = future.next().unwrap();
    assert!(revision(first.header) >= now + 2, "progress is before the start at {}: {first:?}", now + 3);

    client.create("k");
    assert_eq!(silent.next().unwrap().events.len(), 1, "a watch gets reports that it didn't ask for");
}

#[test]
fn a_compaction_cancels_no_watch_that_has_missed_nothing() {
    let servers = Servers::start(3, &[]);
    let [leader, follower, _] = servers.roles();
    let client = &servers.clients[leader];
    let mut idle = servers.clients[follower].watch(&watch_from("k", 0));
    // The follower gets the writes and their compaction in one batch.
    servers.isolate(follower);
    let [.., last] = ["other-1", "other-2", "other-3"].map(|key| client.create(key));
    client.compact(last);
    servers.heal(follower);
    let created = servers.clients[follower].create("k");
    assert_eq!(idle.revisions_up_to(created, created), [created]);
}
