//! Checks that a node shows the writes that it has acknowledged, also to calls that don't ask the leader.

use raft_etcd::messages::{RangeRequest, RangeResponse};

use super::calls::{local_range, revision, revisions, watch_from};
use super::client::retry;
use super::servers::Servers;

#[test]
fn a_follower_shows_a_write_once_it_has_acknowledged_it() {
    let servers = Servers::start(3, &[]);
    let [leader, follower, _] = servers.roles();
    // The follower learns late that a write is committed.
    servers.delay(leader, 100);
    let client = &servers.clients[follower];

    let written = revision(retry("a put succeeds", || client.try_put("put", "v")).ok());
    assert_eq!(client.read(&local_range("put")).kvs.len(), 1, "a serializable read lacks the write");

    let created = client.create("txn");
    assert!(created > written);
    let at_revision = RangeRequest { revision: created, ..local_range("txn") };
    assert_eq!(client.call::<_, RangeResponse>("KV/Range", &at_revision).unwrap().kvs.len(), 1);

    let deleted = client.delete("txn");
    let (mut watch, first) = client.try_watch(watch_from("txn", 0)).unwrap();
    assert!(revision(first.header) >= deleted, "the watch starts before revision {deleted}: {first:?}");

    let unwatched = client.create("unwatched");
    watch.request_progress();
    let progress = watch.next().unwrap();
    assert_eq!(revisions(&progress), [0_i64; 0], "a new watch repeats an acknowledged write");
    assert!(revision(progress.header) >= unwatched, "progress is before revision {unwatched}: {progress:?}");
}
