//! Kills nodes while they write, compact and defragment.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use raft_etcd::messages::RangeRequest;

use crate::etcd::calls::{range, revision};
use crate::etcd::servers::{SHORT_LOG, Servers};
use crate::harness::wait_until;

/// Stops the writers, even if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Restarts these nodes in turn while clients write new keys. Then checks that all nodes have the same keys,
/// and each acknowledged one at its revision.
fn crash_under_load(mut servers: Servers, victims: &[usize]) {
    let (clients, stop, acknowledged) =
        (servers.clients.clone(), AtomicBool::new(false), Mutex::new(Vec::new()));
    let more_writes = || {
        let before = acknowledged.lock().unwrap().len();
        wait_until("writes succeed", || acknowledged.lock().unwrap().len() >= before + 20);
    };
    std::thread::scope(|scope| {
        let _stop = Stop(&stop);
        for (writer, client) in clients.iter().cycle().take(3).enumerate() {
            let (stop, acknowledged) = (&stop, &acknowledged);
            scope.spawn(move || {
                for serial in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
                    let key = format!("k-{writer}-{serial}");
                    match client.try_put(&key, "v") {
                        Ok(header) => acknowledged.lock().unwrap().push((key, header.revision)),
                        Err(_) => wait_until("the node is back", || client.status().is_ok()),
                    }
                    if serial % 4 == 0 {
                        // The node may be down.
                        let _ = client.defragment();
                    }
                }
            });
        }
        for victim in victims {
            more_writes();
            servers.restart(*victim);
            assert_eq!(clients[*victim].get("absent"), None);
        }
        more_writes();
    });

    let last = clients[0].create("last");
    let all = RangeRequest { revision: last, ..range("k-") };
    let kvs = clients[0].read(&all).kvs;
    for client in &clients {
        assert!(client.read(&all).kvs == kvs, "the nodes differ at revision {last}");
    }
    assert_eq!(kvs.iter().find(|kv| kv.version != 1), None, "a write was applied twice");
    for (key, revision) in acknowledged.into_inner().unwrap() {
        assert_eq!(kvs.iter().find(|kv| kv.key == key).map(|kv| kv.mod_revision), Some(revision), "{key}");
    }
}

#[test]
fn nodes_agree_after_crashes() {
    crash_under_load(
        Servers::start(3, &["--snapshot-every", "50", "--request-timeout-ms", "1000"]),
        &[0, 1, 2],
    );
}

#[test]
fn a_single_node_keeps_writes() {
    crash_under_load(Servers::start(1, &["--snapshot-every", "50"]), &[0; 3]);
}

/// After a compaction at a delete, no key and no event is left from which to derive the revision.
#[test]
fn the_revision_never_falls() {
    // One node restarts from its log, and the other from a snapshot that entries without a revision cause.
    for flags in [&[][..], &SHORT_LOG] {
        let mut servers = Servers::start(1, flags);
        let client = servers.clients[0].clone();
        client.create("k");
        let deleted = client.delete("k");
        client.compact(deleted);
        (1..=25).for_each(|id| client.grant(id, 600));
        servers.restart(0);
        assert_eq!(revision(client.read(&range("k")).header), deleted);
        assert_eq!(client.create("k"), deleted + 1);
    }
}
