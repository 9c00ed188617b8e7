//! Servers whose disk is full.

use std::time::{Duration, Instant};

use crate::harness::{Cluster, can_mount, request, wait_until};
use crate::output::Run;

/// The size of the disk in MiB. A third is occupied by a file that the test deletes, and a third is the
/// reserve.
const DISK: u32 = 48;

static VALUE: [u8; 1_000_000] = [b'v'; 1_000_000];

#[test]
fn a_server_with_a_full_disk_serves_reads_and_recovers_by_itself() {
    if !can_mount() {
        return;
    }
    let mut cluster = Cluster::new(1, &[]);
    cluster.nodes[0].bootstrap_on_small_disk(DISK);
    cluster.start_all();
    cluster.leader();
    let node = &cluster.nodes[0];
    assert_eq!(node.put("/kv/first", "1").unwrap().status, 204);
    let refused = (0..DISK).find_map(|_| {
        let answer = node.put("/kv/large", VALUE).unwrap();
        (answer.status != 204).then_some(answer)
    });
    // The write that found the disk full used the reserve, and the next one is refused.
    let refused = refused.expect("the disk is full");
    assert_eq!((refused.status, &refused.json()["outcome"]), (507, &"none".into()), "{refused:?}");
    assert!(refused.text().contains("disk is full"), "{}", refused.text());
    assert_eq!(node.get("/kv/first").unwrap().text(), "1");
    assert_eq!(node.get("/health").unwrap().status, 503);

    node.wait_status("the status has the reason", |status| status["disk_full"] == true);
    node.free_disk();
    wait_until("writes work again", || node.put("/kv/second", "2").unwrap().status == 204);
    assert_eq!(node.get("/health").unwrap().status, 200);
}

#[test]
fn a_flood_of_puts_leaves_room_to_delete_and_to_take_snapshots() {
    if !can_mount() {
        return;
    }
    let mut cluster = Cluster::new(1, &[]);
    cluster.nodes[0].bootstrap_on_small_disk(160);
    cluster.start_all();
    cluster.leader();
    let (node, addr) = (&cluster.nodes[0], cluster.nodes[0].http);
    node.write("/kv/first", VALUE);
    std::thread::scope(|scope| {
        for client in 0..64 {
            scope.spawn(move || {
                let put = |number| request(addr, "PUT", &format!("/kv/{client}-{number}"), &[], &VALUE);
                let refused = (0..).map(|number| put(number).unwrap()).find(|it| it.status == 507).unwrap();
                assert!(refused.text().contains("the store is full"), "{}", refused.text());
            });
        }
    });
    node.command(&["snapshot"]).succeeds();
    assert_eq!(node.delete("/kv/first").unwrap().status, 204);
    node.command(&["snapshot"]).succeeds();
    node.free_disk();
    wait_until("puts work on the larger disk", || node.put("/kv/first", VALUE).unwrap().status == 204);
}

#[test]
fn a_server_warns_of_a_filling_disk_while_writes_still_work() {
    if !can_mount() {
        return;
    }
    let mut cluster = Cluster::new(1, &[]);
    cluster.nodes[0].bootstrap_on_small_disk(DISK);
    cluster.start_all();
    cluster.leader();
    let node = &cluster.nodes[0];
    let warns = || node.get("/health").unwrap().text().contains("disk_nearly_full");
    assert!(!warns());
    for _ in 0..7 {
        assert_eq!(node.put("/kv/large", VALUE).unwrap().status, 204);
    }
    wait_until("health has the warning", warns);
    assert!(node.command(&["health", "--cluster"]).run().text().contains("enlarge the volume"));
    assert_eq!(node.put("/kv/large", VALUE).unwrap().status, 204);
    assert_eq!(node.get("/health").unwrap().status, 200);
    node.free_disk();
    wait_until("the warning ends", || !warns());
}

#[test]
fn a_follower_says_that_a_snapshot_does_not_fit_until_it_does() {
    if !can_mount() {
        return;
    }
    let mut cluster = Cluster::start(3, &["--snapshot-every", "10"]);
    let [leader, small, _] = cluster.roles();
    cluster.nodes[small].kill();
    for number in 0..60 {
        let value = "v".repeat(if number < 12 { VALUE.len() } else { 1 });
        cluster.nodes[leader].write(&format!("/kv/{number}"), &value);
    }
    cluster.nodes[leader].compact_beyond(30);
    cluster.nodes[small].limit_disk(DISK - 6);
    cluster.nodes[small].start();
    let node = &cluster.nodes[small];
    wait_until("health names the cause", || {
        node.get("/health").is_ok_and(|health| health.text().contains("too full for the leader's snapshot"))
    });
    node.wait_status("the status has the reason", |status| status["disk_full"] == true);
    node.free_disk();
    wait_until("the node is healthy", || node.get("/health").unwrap().status == 200);
}

#[test]
fn a_lease_outlasts_a_full_disk_that_prevents_its_renewal() {
    if !can_mount() {
        return;
    }
    let mut cluster = Cluster::new(1, &[]);
    let etcd = cluster.nodes[0].serve_etcd();
    cluster.nodes[0].bootstrap_on_small_disk(DISK);
    cluster.start_all();
    cluster.leader();
    let node = &cluster.nodes[0];
    let call = |path: &str, body: &str| request(etcd, "POST", path, &[], body.as_bytes()).unwrap();
    let renew = || call("/v3/lease/keepalive", r#"{"ID": 7}"#);
    wait_until("the lease is granted", || call("/v3/lease/grant", r#"{"ID": 7, "TTL": 12}"#).status < 500);
    node.fill_disk(DISK);
    wait_until("the disk is full", || {
        node.put("/kv/large", VALUE).unwrap();
        renew().status == 429
    });
    // Whatever the node frees, its reserve no longer fits.
    node.fill_disk(4);
    let full = Instant::now();
    wait_until("the lease's time is over", || {
        assert_ne!(renew().status, 200);
        full.elapsed() > Duration::from_secs(13)
    });

    let applied = || node.status().unwrap()["applied"].as_u64().unwrap();
    let before = applied();
    node.free_disk();
    wait_until("the clock of the leases runs again", || applied() >= before + 3);
    assert!(renew().text().contains(r#""TTL":"12""#));
}

#[test]
fn a_server_warns_by_the_size_that_its_operator_states() {
    let cluster = Cluster::start(1, &["--max-disk-bytes", "32768KiB"]);
    let node = &cluster.nodes[0];
    let warns = || node.get("/health").unwrap().text().contains("enlarge the volume (stated as 32 MiB)");
    assert!(!warns());
    (0..7).for_each(|_| _ = node.write("/kv/large", VALUE));
    wait_until("health has the warning", warns);
    node.write("/kv/large", VALUE);
}
