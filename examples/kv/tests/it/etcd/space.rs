//! Checks the limit on the store's size, and the alarm `NOSPACE`.

use raft_etcd::messages::{AlarmAction, AlarmRequest, AlarmResponse, AlarmType};
use serde_json::{Value, json};

use super::monitoring::{metric, probe};
use super::servers::{Servers, WRITER};
use super::{call, post, start, text};
use crate::grpc::Code;
use crate::harness::{Node, request, wait_for, wait_until};
use crate::output::Run;

fn limit(node: &Node, size: &[&str]) -> Value {
    let output = wait_for("the command succeeds", || {
        Some(node.command(&["limit", "--json"]).args(size).run()).filter(|output| output.code == 0)
    });
    serde_json::from_str(&output.stdout).unwrap()
}

#[test]
fn a_full_store_warns_and_refuses_puts_until_it_has_space_again() {
    let (cluster, addrs) = start();
    let (node, addr) = (&cluster.nodes[1], addrs[1]);
    let default = limit(node, &[]);
    assert_eq!((&default["limit"], &default["set"]), (&json!(2_u64 << 30), &json!(false)));
    assert_eq!(limit(&cluster.nodes[2], &["1MiB"])["set"], true);

    node.write("/kv/a", vec![0; 900 << 10]);
    wait_until("the node warns", || node.logged("the store is nearly full") == 1);
    node.write("/kv/b", vec![0; 200 << 10]);
    wait_until("the node warns again", || node.logged("puts fail for lack of space") == 1);

    let refused = wait_for("a leader responds", || node.put("/kv/c", "").ok().filter(|it| it.status > 504));
    assert_eq!((refused.status, &refused.json()["outcome"]), (507, &json!("none")));
    let put = json!({ "key": text("c") });
    assert_eq!(post(addr, "kv/put", &put).json()["message"], "etcdserver: mvcc: database space exceeded");
    assert_eq!(call(addr, "maintenance/alarm", &json!({}))["alarms"][0]["alarm"], "NOSPACE");
    assert_eq!(call(addr, "maintenance/status", &json!({}))["dbSizeQuota"], "1048576");
    let metrics = probe(addr, "/metrics").1;
    assert_eq!(metric(&metrics, "raft_kv_full"), Some(1.0));
    assert_eq!(metric(&metrics, "etcd_server_quota_backend_bytes"), Some(1_048_576.0));
    assert_eq!(metric(&metrics, "etcd_mvcc_db_total_size_in_bytes"), limit(node, &[])["used"].as_f64());

    // Monitoring notices, but nothing that waits for a node is held up.
    assert!(node.get("/health").unwrap().text().contains("the store is full"));
    assert!(probe(addr, "/health?serializable=true").1.contains("ALARM NOSPACE"));
    for path in ["/health?exclude=NOSPACE", "/livez", "/readyz"] {
        wait_until(path, || probe(addr, path).0 == 200);
    }
    wait_until("the node is ready", || node.get("/ready").unwrap().status == 200);
    let health =
        wait_for("it is healthy", || Some(node.command(&["health"]).run()).filter(|it| it.code == 0));
    assert!(health.stderr.contains("the store is full"));

    limit(node, &["2MiB"]);
    node.write("/kv/c", "");
    limit(node, &["1MiB"]);
    assert_eq!(node.delete("/kv/a").unwrap().status, 204);
    call(addr, "kv/put", &put);
    for body in [r#"{"limit": 8}"#, r#"{"limit": 18446744073709551615}"#, r#"{"limit": "8GiB"}"#, ""] {
        let headers = [("content-type", "application/json")];
        assert_eq!(request(node.http, "PUT", "/limit", &headers, body.as_bytes()).unwrap().status, 400);
    }
}

#[test]
fn an_alarm_that_an_administrator_raises_stops_puts_until_it_is_disarmed() {
    use AlarmAction::{Activate, Deactivate, Get};
    let mut servers = Servers::start(1, &[]);
    let admin = servers.clients[0].clone();
    let send = |client: &super::client::Client, action: AlarmAction, alarm: AlarmType| {
        let request = AlarmRequest { action: action as i32, member_id: 7, alarm: alarm as i32 };
        let response = client.call::<_, AlarmResponse>("Maintenance/Alarm", &request);
        response
            .map(|it| it.alarms.iter().map(|alarm| alarm.member_id).collect::<Vec<_>>())
            .map_err(|it| it.code())
    };
    assert_eq!(send(&admin.with("token", WRITER), Activate, AlarmType::Nospace), Err(Code::PermissionDenied));
    assert_eq!(send(&admin, Activate, AlarmType::Corrupt), Err(Code::Unimplemented));
    assert_eq!(send(&admin, Activate, AlarmType::Nospace), Ok(vec![7]));
    servers.restart(0);
    assert_eq!(send(&admin, Get, AlarmType::None), Ok(vec![7]));
    assert_eq!(admin.try_put("k", "v").unwrap_err().code(), Code::ResourceExhausted);
    assert_eq!(send(&admin, Deactivate, AlarmType::Nospace), Ok(vec![7]));
    assert_eq!(send(&admin, Get, AlarmType::None), Ok(vec![]));
    admin.create("k");
}

#[test]
fn the_space_of_deleted_keys_is_free_when_a_defragmentation_returns() {
    let (mut cluster, addrs) = start();
    let [_, follower, _] = cluster.roles();
    let (node, addr) = (&cluster.nodes[follower], addrs[follower]);
    let defragmented = || {
        call(addr, "maintenance/defragment", &json!({}));
        let files = std::fs::read_dir(&node.dir).unwrap().flatten().filter(|it| it.file_name() != "RESERVE");
        files.filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>() / 1_000_000
    };
    call(addr, "kv/put", &json!({ "key": text("first") }));
    (0..6).for_each(|key| _ = node.write(&format!("/kv/{key}"), vec![0; 1_000_000]));
    assert_eq!(defragmented(), 6);
    call(addr, "kv/deleterange", &json!({ "key": "AA==", "range_end": "AA==" }));
    let revision = &call(addr, "kv/put", &json!({ "key": text("last") }))["header"]["revision"];
    call(addr, "kv/compaction", &json!({ "revision": revision }));
    assert_eq!(defragmented(), 0);
}
