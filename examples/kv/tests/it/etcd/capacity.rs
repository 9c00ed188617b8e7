//! Checks that puts are refused while the nodes still have room, and that everything else goes on.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::monitoring::{metric, probe};
use super::{call, post, text};
use crate::harness::{Cluster, Node, Response, STEADY, request, wait_for, wait_until};
use crate::output::Run;

/// A stated size of the disk that gives a capacity of about 4 MiB.
const SMALL: &str = "48MiB";
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

static VALUE: [u8; 500_000] = [b'v'; 500_000];

/// Starts nodes that the first one leads. Those at the positions `small` have a small disk.
fn start(count: u64, small: &[usize]) -> (Cluster, Vec<SocketAddr>) {
    let mut cluster = Cluster::new(count, &STEADY);
    let addrs = cluster.serve_etcd();
    for place in small {
        cluster.nodes[*place].set_argument("--max-disk-bytes", SMALL);
    }
    cluster.start_led_by_first();
    if small.len() * 2 > cluster.nodes.len() {
        for node in &cluster.nodes {
            wait_until("the node knows the capacity", || capacity(node) < 5 << 20);
        }
    }
    (cluster, addrs)
}

fn limit(node: &Node) -> Value {
    wait_for("the node responds", || node.get("/limit").ok().filter(|it| it.status == 200)).json()
}

fn capacity(node: &Node) -> u64 {
    limit(node)["capacity"].as_u64().unwrap_or(u64::MAX)
}

/// Puts values under these keys until one is refused. Returns that response.
fn fill(node: &Node, key: impl Fn(u32) -> u32) -> Response {
    let mut responses = (0..20).map(|number| node.put(&format!("/kv/{}", key(number)), VALUE).unwrap());
    let refused = responses.find(|response| response.status != 204).expect("a put is refused");
    assert_eq!((refused.status, &refused.json()["outcome"]), (507, &json!("none")), "{refused:?}");
    refused
}

#[test]
fn all_nodes_refuse_puts_once_most_voters_are_full_and_resume_after_deletes() {
    let (cluster, addrs) = start(3, &[1, 2]);
    let refused = fill(&cluster.nodes[0], |number| number);
    assert!(refused.text().contains("delete keys, or enlarge the volumes"), "{refused:?}");
    for (node, addr) in cluster.nodes.iter().zip(addrs) {
        wait_until("the node warns", || node.logged("puts fail for lack of space") == 1);
        assert_eq!(node.put("/kv/new?expect-absent", "").unwrap().status, 507);
        assert!(node.get("/health").unwrap().text().contains("the store is full"));
        assert_eq!(node.get("/ready").unwrap().status, 200);
        assert_eq!(metric(&probe(addr, "/metrics").1, "raft_kv_full"), Some(1.0));
    }
    let shown = cluster.nodes[1].command(&["limit"]).run().stdout;
    assert!(shown.contains("the nodes have room for") && shown.contains("the store is full"), "{shown}");

    for key in ["/kv/0", "/kv/1"] {
        assert_eq!(cluster.nodes[1].delete(key).unwrap().status, 204);
    }
    assert_eq!(cluster.nodes[2].put("/kv/new", "").unwrap().status, 204);
}

#[test]
fn a_small_voter_and_a_small_learner_refuse_no_put() {
    let (mut cluster, _) = start(3, &[2]);
    let learner = cluster.join(4);
    cluster.nodes[learner].kill();
    cluster.nodes[learner].set_argument("--max-disk-bytes", SMALL);
    cluster.nodes[learner].start();
    let addr = cluster.nodes[learner].raft.to_string();
    let add = ["member", "add", "--id", "4", "--raft-addr", &addr, "--role", "learner"];
    cluster.nodes[0].command(&add).succeeds();
    for number in 0..24 {
        cluster.nodes[number % 4].write(&format!("/kv/{number}"), VALUE);
    }
    assert!(cluster.nodes.iter().all(|node| capacity(node) > 12_000_000));
}

#[test]
fn the_history_counts_and_kubernetes_can_still_delete_renew_and_compact() {
    let (cluster, addrs) = start(1, &[0]);
    let (node, addr) = (&cluster.nodes[0], addrs[0]);
    let pod = json!({ "key": text("pod") });
    let created = call(addr, "kv/put", &pod)["header"]["revision"].clone();
    call(addr, "lease/grant", &json!({ "ID": 7, "TTL": 600 }));
    assert!(fill(node, |_| 0).text().contains("etcdctl compact"));

    let nested = json!({ "failure": [{ "request_txn": { "success": [{ "request_put": pod }] } }] });
    let lock = json!({ "name": text("lock"), "lease": 7 });
    for (name, body) in [("kv/put", &pod), ("kv/txn", &nested), ("lock/lock", &lock)] {
        assert_eq!(post(addr, name, body).json()["message"], NO_SPACE, "{name}");
    }
    assert_eq!(call(addr, "maintenance/alarm", &json!({}))["alarms"][0]["alarm"], "NOSPACE");
    assert!(post(addr, "lease/keepalive", &json!({ "ID": 7 })).text().contains(r#""TTL":"600""#));
    let delete = json!({
        "compare": [{ "key": text("pod"), "target": "MOD", "mod_revision": created }],
        "success": [{ "request_delete_range": pod }],
        "failure": [{ "request_range": pod }],
    });
    assert_eq!(call(addr, "kv/txn", &delete)["succeeded"], true);

    let key = text("compact_rev_key");
    let large = json!({ "key": key, "value": text(&"0".repeat(1_000)) });
    assert_eq!(post(addr, "kv/put", &large).json()["message"], NO_SPACE);
    let announce = json!({
        "compare": [{ "key": key, "target": "VERSION", "version": 0 }],
        "success": [{ "request_put": { "key": key, "value": text("12") } }],
        "failure": [{ "request_range": { "key": key } }],
    });
    let revision = &call(addr, "kv/txn", &announce)["header"]["revision"];
    call(addr, "kv/compaction", &json!({ "revision": revision }));
    call(addr, "kv/put", &pod);
}

#[test]
fn a_full_store_gives_a_retry_its_first_response() {
    let (cluster, _) = start(3, &[0, 1, 2]);
    let put = |node: usize, serial| {
        let headers = [("x-client-id", "me"), ("x-serial", serial), ("x-since", "0")];
        request(cluster.nodes[node].http, "PUT", "/kv/lock?expect-absent", &headers, b"mine").unwrap().status
    };
    assert_eq!(put(0, "2"), 204);
    fill(&cluster.nodes[1], |number| number);
    assert_eq!([put(1, "2"), put(1, "1"), put(1, "3")], [204, 409, 507]);
}

#[test]
fn the_backup_of_a_full_store_fits_an_equal_node_and_a_larger_one_changes_nothing() {
    let [(full, _), (large, _), (empty, _)] = [&[0][..], &[], &[0]].map(|small| start(1, small));
    fill(&full.nodes[0], |number| number);
    for number in 0..30 {
        large.nodes[0].write(&format!("/kv/{number}"), VALUE);
    }
    let restore = |from: &Cluster| {
        let file = from.nodes[0].dir.with_file_name("backup");
        from.nodes[0].command(&["backup"]).arg(&file).succeeds();
        empty.nodes[0].command(&["restore"]).arg(&file).run()
    };
    let refused = restore(&large).stderr;
    assert!(refused.contains("the cluster is unchanged: the store has no room"), "{refused}");
    assert_eq!(restore(&full).code, 0);
    assert_eq!(limit(&empty.nodes[0])["used"], limit(&full.nodes[0])["used"]);
}

#[test]
fn an_import_of_unknown_size_is_refused_when_it_no_longer_fits() {
    use raft_etcd::messages::KeyValue;
    use raft_kv::command::import::{Begin, Chunker, Import, Item, Step};

    let (cluster, _) = start(1, &[0]);
    let node = &cluster.nodes[0];
    let send = |step| node.put("/restore", Import { id: 1, step }.encode()).unwrap();
    assert_eq!(send(Step::Begin(Begin::default())).status, 200);
    let mut chunker = Chunker::default();
    let chunks = (0..40).filter_map(|number: u32| {
        let (key, value) = (number.to_string().into(), VALUE.to_vec().into());
        chunker.add(&Item::Key(KeyValue { key, value, ..KeyValue::default() })).unwrap()
    });
    let refused = chunks.map(send).find(|response| response.status != 200).expect("a chunk is refused");
    assert!(refused.status == 409 && refused.text().contains("no room"), "{refused:?}");
    assert_eq!(send(Step::Abort).status, 200);
    assert_eq!(node.put("/kv/key", VALUE).unwrap().status, 204);
}
