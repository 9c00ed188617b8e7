//! Checks the probes and the metrics on etcd's port.

use std::net::SocketAddr;
use std::time::Duration;

use raft_etcd::messages::PutResponse;

use super::calls::put_request;
use super::servers::{ADMIN, READER, Servers};
use crate::grpc::Grpc;
use crate::harness::{request, wait_for, wait_until};

/// Returns the status and the body for a client that may read.
pub(super) fn probe(addr: SocketAddr, target: &str) -> (u16, String) {
    let token = format!("Bearer {READER}");
    let headers = [("authorization", token.as_str())];
    let response = request(addr, "GET", target, &headers, b"").unwrap();
    (response.status, response.text().to_owned())
}

/// Returns the value of the first series that begins like this.
pub(super) fn metric(metrics: &str, start: &str) -> Option<f64> {
    metrics.lines().find(|line| line.starts_with(start))?.rsplit_once(' ')?.1.parse().ok()
}

#[test]
fn a_node_without_a_majority_is_live_but_not_ready() {
    let mut servers = Servers::start(2, &["--request-timeout-ms", "1000"]);
    let addr = servers.addrs[0];
    let ask = |target: &str| {
        let response = request(addr, "GET", target, &[], b"").unwrap();
        (response.status, response.text().to_owned())
    };
    let passes = |target, body: &str| wait_until(target, || ask(target) == (200, body.to_owned()));
    passes("/health", r#"{"health":"true","reason":""}"#);
    passes("/readyz", "ok\n");
    passes("/readyz/non_learner?verbose", "[+]non_learner ok\nok\n");
    assert_eq!(["/livez/non_learner", "/readyzz", "/metrics"].map(|path| ask(path).0), [404, 404, 401]);

    servers.cluster.nodes[1].kill();
    let leaderless = (503, r#"{"health":"false","reason":"RAFT NO LEADER"}"#.to_owned());
    wait_until("the node knows no leader", || ask("/health") == leaderless);
    let (status, checks) = ask("/readyz");
    assert!(status == 503 && checks.contains("[-]linearizable_read failed: no leader"), "{checks}");
    passes("/health?serializable=true", r#"{"health":"true","reason":""}"#);
    passes("/livez?verbose", "[+]serializable_read ok\nok\n");
    passes("/readyz?exclude=other&exclude=linearizable_read", "ok\n");
}

#[test]
fn the_alerts_and_the_dashboard_use_only_metrics_that_are_served() {
    let mut servers = Servers::start(3, &[]);
    let [leader, slow, lost] = servers.roles();
    let addr = servers.addrs[leader];
    servers.clients[leader].create("k");
    servers.clients[leader].attach("k", 99).unwrap_err();
    let metrics = || probe(addr, "/metrics").1;
    let text = metrics();
    let handled =
        |code| metric(&text, &format!(r#"grpc_server_handled_total{{grpc_code="{code}",grpc_method="Put""#));
    assert_eq!((handled("NotFound"), handled("Canceled")), (Some(1.0), Some(0.0)));
    assert_eq!(
        metric(&text, r#"grpc_server_handling_seconds_count{grpc_method="Put""#),
        metric(&text, r#"grpc_server_started_total{grpc_method="Put""#)
    );

    // Any leader will do, but one that was replaced measures nothing.
    let all = |addrs: &[SocketAddr], start: String| -> f64 {
        addrs.iter().filter_map(|addr| metric(&probe(*addr, "/metrics").1, &start)).sum()
    };
    servers.delay(slow, 250);
    wait_until("slow round trips are measured", || {
        let of = |part| {
            (1..=3).map(move |id| format!("etcd_network_peer_round_trip_time_seconds_{part}{{To=\"{id}\""))
        };
        of("sum").map(|start| all(&servers.addrs, start)).sum::<f64>() > 0.5
    });
    servers.heal(slow);
    servers.cluster.nodes[lost].kill();
    let failures = format!("etcd_network_peer_sent_failures_total{{To=\"{}\"", lost + 1);
    wait_until("failures are counted", || all(&[addr, servers.addrs[slow]], failures.clone()) > 0.0);

    let leader = servers.leader_among(&[leader, slow]);
    let served = wait_for("the leader has measured", || {
        Some(probe(servers.addrs[leader], "/metrics").1).filter(|text| text.contains("_time_seconds_bucket"))
    });
    let (rules, dashboard) =
        (include_str!("../../../deploy/alerts.yml"), include_str!("../../../grafana.json"));
    // The metrics of etcd's own alerts, apart from that of its database file.
    let of_etcd = "etcd_server_proposals_failed_total etcd_mvcc_db_total_size_in_use_in_bytes \
        grpc_server_handled_total grpc_server_handling_seconds_bucket etcd_server_leader_changes_seen_total";
    for source in [rules, dashboard, of_etcd] {
        let words = source.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let is_metric =
            |word: &&str| ["etcd_", "raft_", "grpc_server_"].iter().any(|it| word.starts_with(it));
        // These servers have no certificates.
        let names: Vec<&str> = words.filter(is_metric).filter(|name| !name.contains("_expires_")).collect();
        assert!(names.len() >= 5);
        for name in names {
            assert!(
                served.lines().any(|line| line.split(['{', ' ']).next() == Some(name)),
                "{name} is missing"
            );
        }
    }
    assert_eq!(metric(&served, "process_resident_memory_bytes").is_some(), cfg!(target_os = "linux"));
}

#[test]
fn a_call_that_its_client_cancels_at_the_deadline_counts_as_failed() {
    let mut servers = Servers::start(2, &["--request-timeout-ms", "60000"]);
    servers.cluster.nodes[1].kill();
    let (addr, connection) = (servers.addrs[0], Grpc::connect(servers.addrs[0]));
    let count = |name: &str, code: &str| {
        metric(&probe(addr, "/metrics").1, &format!(r#"grpc_server_{name}_total{{{code}grpc_method="Put""#))
    };
    for (number, timeout, waited, code) in
        [(1.0, "2S", 1_500, "DeadlineExceeded"), (2.0, "1H", 0, "Canceled")]
    {
        let call = connection.try_open("KV/Put", &[("token", ADMIN), ("grpc-timeout", timeout)]).unwrap();
        let mut call = call.with_last(&put_request("k", "v"));
        wait_until("the call has begun", || count("started", "") == Some(number));
        assert!(!matches!(call.next_within::<PutResponse>(Duration::from_millis(waited)), Some(Ok(_))));
        drop(call);
        wait_until(code, || count("handled", &format!(r#"grpc_code="{code}","#)) == Some(1.0));
    }
    let (_, alert) = include_str!("../../../deploy/alerts.yml").split_once("RaftKvCallsFail").unwrap();
    assert!(alert.split_once("alert:").unwrap().0.contains("|DeadlineExceeded|"));
}
