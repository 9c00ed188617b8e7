//! Checks where watches start, and their periodic progress reports.

use raft_etcd::messages::{DeleteRangeRequest, DeleteRangeResponse, WatchCreateRequest};

use super::calls::{revision, watch_from};
use super::servers::Servers;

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

#[test]
fn watches_that_share_events_get_their_own_in_order_whatever_their_size_and_pace() {
    let servers = Servers::start(1, &[]);
    let client = &servers.clients[0];
    let [mut prompt, mut late, mut narrow] = ["k", "k", "k1"].map(|key| client.watch(&watch_from(key, 0)));
    let (mut all, mut odd) = (Vec::new(), Vec::new());
    // The dispatcher sends the small values until a stream is full, and the stream's task the others.
    for (n, size) in [1, 9_000, 9_000, 20_000, 1, 100_000, 1].into_iter().cycle().take(42).enumerate() {
        let created = client.create_all(&[&format!("k{}-{n}", n % 2)], &"v".repeat(size));
        assert_eq!(prompt.revisions_up_to(created, created), [created]);
        all.push(created);
        odd.extend((n % 2 == 1).then_some(created));
    }
    assert_eq!(late.revisions_up_to(all[0], all[41]), all);
    assert_eq!(narrow.revisions_up_to(all[0], all[41]), odd);
}

#[test]
fn watches_of_the_same_keys_get_previous_values_only_if_they_ask() {
    let servers = Servers::start(1, &[]);
    let client = &servers.clients[0];
    let open =
        |prev_kv, start| (prev_kv, client.watch(&WatchCreateRequest { prev_kv, ..watch_from("k", start) }));
    let mut watches = Vec::from([false, true, false].map(|prev_kv| open(prev_kv, 0)));
    // These revisions fit into a batch, are built at once, and are built on another thread.
    let keys: Vec<String> = (0..64).map(|n| format!("k{n:02}")).collect();
    let (keys, sizes) = (keys.iter().map(String::as_str).collect::<Vec<_>>(), [1, 1_000, 20_000]);
    let delete = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    let [first, ..] = sizes.map(|size| {
        let created = client.create_all(&keys, &"v".repeat(size));
        let _: DeleteRangeResponse = client.call("KV/DeleteRange", &delete).unwrap();
        created
    });
    watches.extend([false, true].map(|prev_kv| open(prev_kv, first)));
    for (prev_kv, mut watch) in watches {
        let mut events = Vec::new();
        while events.len() < 2 * sizes.len() * keys.len() {
            events.extend(watch.next().unwrap().events);
        }
        let lengths =
            events.into_iter().map(|it| (it.kv.unwrap().value.len(), it.prev_kv.map(|kv| kv.value.len())));
        let expected = sizes.into_iter().flat_map(|size| [(size, None), (0, prev_kv.then_some(size))]);
        assert!(lengths.eq(expected.flat_map(|event| vec![event; keys.len()])), "with prev_kv {prev_kv}");
    }
}
