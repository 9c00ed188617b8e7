//! Tests the HTTP API.

mod conditions;
mod connections;

use crate::harness::{Cluster, exchange, request, wait_for};

#[test]
fn keys_and_values_can_contain_any_bytes() {
    let cluster = Cluster::start(1, &[]);
    let node = &cluster.nodes[0];
    let all_bytes: Vec<u8> = (0..=255).collect();
    let percent: String = all_bytes.iter().map(|byte| format!("%{byte:02X}")).collect();
    let keys =
        ["plain", "with/slash", "with%20space", "+", "%2B%2b", "%00", "%FF%FE", "a//b", "a/", &percent];
    for (number, key) in keys.iter().enumerate() {
        let value = [&all_bytes[..], number.to_string().as_bytes()].concat();
        assert_eq!(node.put(&format!("/kv/{key}"), &value).unwrap().status, 204, "{key}");
        let response = node.get(&format!("/kv/{key}")).unwrap();
        assert_eq!((response.status, &response.body), (200, &value), "{key}");
    }
    // Different encodings of the same key.
    let slash = node.get("/kv/with%2Fslash").unwrap();
    assert_eq!(slash.body, node.get("/kv/with/slash").unwrap().body);
    assert_eq!(node.get("/kv/%70lain").unwrap().body, node.get("/kv/plain").unwrap().body);
    // An empty value isn't the same as no value.
    assert_eq!(node.put("/kv/empty", "").unwrap().status, 204);
    let empty = node.get("/kv/empty").unwrap();
    assert_eq!((empty.status, empty.body.len()), (200, 0));

    assert_eq!(node.delete("/kv/plain").unwrap().status, 204);
    assert_eq!(node.get("/kv/plain").unwrap().status, 404);
    assert_eq!(node.delete("/kv/plain").unwrap().status, 404);
}

#[test]
fn keys_are_listed_in_pages() {
    let cluster = Cluster::steady(3, &[]);
    let keys = ["b/%00", "b/1", "b/2+", "b/2%2F", "b0"];
    for (number, key) in keys.iter().enumerate() {
        let node = &cluster.nodes[number % 3];
        assert_eq!(
            node.put(&format!("/kv/{}", key.replace('+', "%2B")), "v".repeat(number)).unwrap().status,
            204
        );
    }
    for node in &cluster.nodes {
        let (mut listed, mut after) = (Vec::new(), String::new());
        loop {
            let page = node.get(&format!("/kv?prefix=b/&limit=3{after}")).unwrap().json();
            let entries = page["keys"].as_array().unwrap();
            listed.extend(entries.iter().map(|entry| (entry["key"].clone(), entry["bytes"].clone())));
            let Some(next) = page["next"].as_str() else { break };
            assert_eq!(entries.len(), 3);
            after = format!("&after={next}");
        }
        assert_eq!(
            listed,
            [("b/%00", 0), ("b/1", 1), ("b/2%2B", 2), ("b/2/", 3)].map(|(k, n)| (k.into(), n.into()))
        );
    }
    let all = cluster.nodes[0].get("/kv").unwrap().json();
    assert_eq!((all["keys"].as_array().unwrap().len(), all["next"].is_null()), (5, true));
}

#[test]
fn a_conditional_write_checks_the_current_value() {
    let cluster = Cluster::start(1, &[]);
    let node = &cluster.nodes[0];
    let absent = node.put("/kv/k?expect=a", "b").unwrap();
    assert_eq!((absent.status, absent.headers["x-raft-current"].as_str()), (412, "absent"));
    assert_eq!(node.put("/kv/k?expect-absent", "a").unwrap().status, 204);
    let present = node.put("/kv/k?expect-absent", "b").unwrap();
    assert_eq!((present.status, present.text()), (412, "a"));
    assert_eq!(present.headers["x-raft-current"], "present");
    assert_eq!(node.put("/kv/k?expect=a", b"\0\xff").unwrap().status, 204);
    assert_eq!(node.put("/kv/k?expect=%00%FF", "two words").unwrap().status, 204);
    assert_eq!(node.delete("/kv/k?expect=two").unwrap().status, 412);
    assert_eq!(node.delete("/kv/k?expect=two+words").unwrap().status, 204);
    assert_eq!(node.get("/kv/k").unwrap().status, 404);
}

#[test]
fn responses_contain_the_term_and_index_of_the_write() {
    let cluster = Cluster::start(1, &[]);
    let node = &cluster.nodes[0];
    let first = node.put("/kv/k", "1").unwrap();
    let second = node.put("/kv/k", "2").unwrap();
    // A new leader may add entries of its own between them.
    assert!(second.number("x-raft-index") > first.number("x-raft-index"));
    assert_eq!(second.number("x-raft-term"), first.number("x-raft-term"));
    assert_eq!(second.number("x-raft-node"), 1);
    let read = node.get("/kv/k").unwrap();
    assert_eq!(read.number("x-raft-modified"), second.number("x-raft-index"));
    assert!(read.number("x-raft-applied") >= second.number("x-raft-index"));
}

#[test]
fn the_browser_paths_set_and_get_keys() {
    let refused = Cluster::start(1, &[]).nodes[0].get("/set?key=a&value=1").unwrap();
    assert_eq!((refused.status, refused.text().contains("--browser-writes")), (403, true));
    let cluster = Cluster::start(1, &["--browser-writes"]);
    let node = &cluster.nodes[0];
    let set = node.get("/set?key=a+b&value=%31+2").unwrap();
    assert_eq!((set.status, set.text()), (200, "ok\n"));
    let got = node.get("/get?key=a%20b").unwrap();
    assert_eq!((got.status, got.text()), (200, "1 2"));
    // Otherwise, a browser saves the value as a file.
    assert_eq!(got.headers["content-type"], "text/plain; charset=utf-8");
    // The page of another site can have an image with this address.
    let elsewhere = "GET /set?key=i&value=1 HTTP/1.1\r\nhost: 10.0.0.1:7001\r\nconnection: close\r\n\r\n";
    assert!(exchange(node.http, elsewhere.as_bytes()).unwrap().starts_with(b"HTTP/1.1 403"));
    for unmeant in [("user-agent", "Mozilla/5.0"), ("sec-purpose", "prefetch;prerender")] {
        assert_eq!(request(node.http, "GET", "/set?key=i&value=1", &[unmeant], b"").unwrap().status, 403);
    }
    assert_eq!(node.get("/get?key=i").unwrap().status, 404);
    let typed = [("user-agent", "Mozilla/5.0"), ("sec-fetch-site", "none")];
    assert_eq!(request(node.http, "GET", "/set?key=t&value=1", &typed, b"").unwrap().status, 200);
    let conditional = request(node.http, "GET", "/set?key=a+b&value=2", &[("if-none-match", "*")], b"");
    assert_eq!(conditional.unwrap().status, 400);
    let missing = node.get("/get?key=c&consistency=stale").unwrap();
    assert_eq!((missing.status, missing.text()), (404, "there is no such key\n"));
    // A HEAD request must not change anything.
    let head = "HEAD /set?key=h&value=1 HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    let answer = exchange(node.http, head.as_bytes()).unwrap();
    assert!(answer.starts_with(b"HTTP/1.1 405"), "{}", answer.escape_ascii());
    assert_eq!(node.get("/get?key=h").unwrap().status, 404);
    for wrong in
        ["/set", "/set?key=a", "/set?value=a", "/set?key=&value=a", "/get", "/get?key=", "/get?key=%"]
    {
        assert_eq!(node.get(wrong).unwrap().status, 400, "{wrong}");
    }
}

/// The visitor's browser sends the request, because the page asks it to.
#[test]
fn pages_of_other_origins_are_refused() {
    let cluster = Cluster::start(1, &["--allow-host", "kv.example", "--anonymous"]);
    let node = &cluster.nodes[0];
    let json = ("content-type", "application/json");
    for (method, target, headers) in [
        ("PUT", "/kv/k", &[("origin", "http://attacker.example")][..]),
        ("GET", "/kv/k", &[("sec-fetch-site", "cross-site")]),
        ("POST", "/members", &[json, ("origin", "http://attacker.example")]),
        ("DELETE", "/members/1", &[("origin", "null")]),
    ] {
        let answer = request(node.http, method, target, headers, b"{}").unwrap();
        assert_eq!(answer.status, 403, "{method} {target}");
    }
    let untyped = request(node.http, "POST", "/transfer", &[], b"{\"to\": 1}").unwrap();
    assert_eq!(untyped.status, 415, "a form of another page can send this");
    let as_host = |host: &str| {
        let text = format!("GET /status HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
        String::from_utf8_lossy(&exchange(node.http, text.as_bytes()).unwrap()).into_owned()
    };
    assert!(as_host("rebound.example:7001").starts_with("HTTP/1.1 403"));
    assert!(as_host("kv.example:7001").starts_with("HTTP/1.1 200"));
}

/// Method, target and headers of a request; the expected status, and a part of the expected reason.
type Case<'a> = (&'a str, &'a str, &'a [(&'a str, &'a str)], u16, &'a str);

#[test]
fn an_invalid_request_is_rejected_with_the_reason() {
    let cluster = Cluster::start(1, &["--max-body", "1000"]);
    let node = &cluster.nodes[0];
    let long_key = format!("/kv/{}", "k".repeat(17 << 10));
    let long_timeout = [("x-raft-timeout-ms", "60001")];
    let cases: &[Case] = &[
        ("PUT", "/kv/", &[], 400, "the key is empty"),
        ("PUT", "/kv", &[], 400, "the key is empty"),
        ("GET", "/kv?limit=0", &[], 400, "limit must be from 1 to 10000"),
        ("GET", "/kv?limit=many", &[], 400, "limit must be from 1 to 10000"),
        ("PUT", "/kv/%", &[], 400, "hexadecimal"),
        ("PUT", "/kv/%4", &[], 400, "hexadecimal"),
        ("GET", "/kv/%zz", &[], 400, "hexadecimal"),
        ("GET", "/kv/k?consistency=strong", &[], 400, "linearizable, lease or stale"),
        ("GET", "/kv/k?consistancy=stale", &[], 400, "`consistancy` is unknown"),
        ("GET", "/kv/k?consistency=stale&consistency=stale", &[], 400, "occurs twice"),
        ("PUT", "/kv/k?expect=%", &[], 400, "hexadecimal"),
        ("PUT", "/kv/k?expect=a&expect-absent", &[], 400, "exclude each other"),
        ("PUT", "/kv/k?expect-absent=yes", &[], 400, "has no value"),
        ("DELETE", "/kv/k?expect-absent", &[], 400, "can't be deleted"),
        ("PUT", "/kv/k", &[("x-client-id", "me")], 400, "together"),
        ("PUT", "/kv/k", &[("x-serial", "1")], 400, "together"),
        ("PUT", "/kv/k", &[("x-client-id", "me"), ("x-serial", "1")], 400, "needs x-since"),
        ("PUT", "/kv/k", &[("x-client-id", "me"), ("x-serial", "one")], 400, "must be a number"),
        ("PUT", "/kv/k", &[("x-client-id", "me"), ("x-serial", "-1")], 400, "must be a number"),
        ("PUT", "/kv/k", &[("x-client-id", "me"), ("x-serial", "1"), ("x-serial", "2")], 400, "occurs twice"),
        (
            "PUT",
            "/kv/k",
            &[("x-client-id", "a"), ("x-client-id", "b"), ("x-serial", "1")],
            400,
            "occurs twice",
        ),
        ("PUT", "/kv/k", &[("x-raft-timeout-ms", "0")], 400, "from 1 to 60000"),
        ("PUT", "/kv/k", &long_timeout, 400, "from 1 to 60000"),
        ("PUT", &long_key, &[], 414, "a key of 17408 bytes"),
        ("GET", "/nothing", &[], 404, "no such path"),
        ("POST", "/kv/k", &[], 405, "method"),
        ("PUT", "/status", &[], 405, "method"),
    ];
    for (method, target, headers, status, reason) in cases {
        let response = request(node.http, method, target, headers, b"v").unwrap();
        let error = response.json()["error"].as_str().unwrap().to_string();
        assert_eq!(response.status, *status, "{method} {target}: {error}");
        assert!(error.contains(reason), "{method} {target}: {error}");
    }
    let client = "c".repeat(65);
    let headers = [("x-client-id", client.as_str()), ("x-serial", "1"), ("x-since", "0")];
    assert_eq!(request(node.http, "PUT", "/kv/k", &headers, b"v").unwrap().status, 400);
    // None of the requests had an effect.
    assert_eq!(node.get("/kv/k").unwrap().status, 404);
}

#[test]
fn a_body_that_is_too_large_or_incomplete_is_rejected() {
    let cluster = Cluster::start(1, &["--max-body", "1000"]);
    let node = &cluster.nodes[0];
    assert_eq!(node.put("/kv/k", [b'v'; 1000]).unwrap().status, 204);
    let refused = node.put("/kv/k", [b'v'; 1001]).unwrap();
    assert_eq!((refused.status, refused.json()["outcome"].as_str()), (413, Some("none")));
    // A body without a length header.
    let chunk = format!("3e9\r\n{}\r\n0\r\n\r\n", "v".repeat(1001));
    let head =
        "PUT /kv/k HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n";
    let answer = exchange(node.http, format!("{head}{chunk}").as_bytes()).unwrap();
    assert!(answer.starts_with(b"HTTP/1.1 413"), "{}", answer.escape_ascii());
    // A body that never arrives completely.
    let head = "PUT /kv/k HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: 5\r\nx-raft-timeout-ms: 100\r\n\r\n";
    let answer = exchange(node.http, format!("{head}abc").as_bytes()).unwrap();
    assert!(answer.starts_with(b"HTTP/1.1 408"), "{}", answer.escape_ascii());
    assert_eq!(node.get("/kv/k").unwrap().body.len(), 1000);
    let browser = Cluster::start(1, &["--max-body", "1000", "--browser-writes"]);
    let node = &browser.nodes[0];
    let long = format!("/set?key=k&value={}", "v".repeat(1001));
    assert_eq!(node.get(&long).unwrap().status, 413);
}

#[test]
fn a_retry_with_the_same_serial_is_applied_once() {
    let cluster = Cluster::start(1, &[]);
    let put = |serial: &str, target: &str, value: &str| {
        let headers = [("x-client-id", "me"), ("x-serial", serial), ("x-since", "0")];
        request(cluster.nodes[0].http, "PUT", target, &headers, value.as_bytes()).unwrap()
    };
    assert_eq!(put("7", "/kv/k?expect-absent", "mine").status, 204);
    assert_eq!(cluster.nodes[0].put("/kv/k", "another's").unwrap().status, 204);
    // Applying the write a second time would fail or overwrite the other client's value.
    assert_eq!(put("7", "/kv/k?expect-absent", "mine").status, 204);
    assert_eq!(cluster.nodes[0].get("/kv/k").unwrap().text(), "another's");
    // A retry of a failed conditional write returns the first outcome too, even if the condition is met now.
    let refused = put("8", "/kv/k?expect-absent", "mine");
    assert_eq!((refused.status, refused.text()), (412, "another's"));
    assert_eq!(cluster.nodes[0].delete("/kv/k").unwrap().status, 204);
    assert_eq!(put("8", "/kv/k?expect-absent", "mine").status, 412);
    let outdated = put("7", "/kv/k?expect-absent", "mine");
    assert_eq!((outdated.status, outdated.json()["outcome"].as_str()), (409, Some("unknown")));
    assert_eq!(cluster.nodes[0].get("/kv/k").unwrap().status, 404);
}

#[test]
fn another_request_with_a_used_serial_is_refused() {
    let cluster = Cluster::steady(3, &[]);
    let since = |node: usize| cluster.nodes[node].get("/kv/lock").unwrap().headers["x-raft-index"].clone();
    let send = |node: usize, since: &str, method, target, value: &str| {
        let headers = [("x-client-id", "me"), ("x-serial", "1"), ("x-since", since)];
        request(cluster.nodes[node].http, method, target, &headers, value.as_bytes()).unwrap().status
    };
    let (first, take) = (since(0), "/kv/lock?expect-absent");
    assert_eq!(send(0, &first, "PUT", take, "mine"), 204);
    assert_eq!(cluster.nodes[0].put("/kv/lock", "theirs").unwrap().status, 204);
    for (method, target, value) in [
        ("PUT", take, "other"),
        ("PUT", "/kv/lock", "mine"),
        ("PUT", "/kv/lock?expect=", "mine"),
        ("PUT", "/kv/key?expect-absent", "mine"),
        ("DELETE", "/kv/lock", ""),
    ] {
        assert_eq!(send(1, &first, method, target, value), 422, "{method} {target} {value}");
    }
    // The script runs again.
    assert_eq!(send(1, &since(1), "PUT", take, "mine"), 422);
    assert_eq!(send(2, &first, "PUT", "/kv/%6cock?expect-absent", "mine"), 204);
    assert_eq!(cluster.nodes[2].get("/kv/lock").unwrap().text(), "theirs");
}

#[test]
fn the_first_write_of_a_cluster_uses_up_its_serial() {
    let mut cluster = Cluster::new(1, &[]);
    cluster.start_all();
    let headers = [("x-client-id", "me"), ("x-serial", "1"), ("x-since", "0")];
    let put = |value: &[u8]| request(cluster.nodes[0].http, "PUT", "/kv/k", &headers, value).ok();
    crate::harness::wait_until("the write", || put(b"1").is_some_and(|response| response.status == 204));
    assert_eq!(put(b"2").unwrap().status, 422);
}

#[test]
fn a_node_reports_its_status_and_health() {
    let cluster = Cluster::start(1, &[]);
    let node = &cluster.nodes[0];
    let index = node.write("/kv/k", "v");
    // The response can overtake the report that the entry is applied.
    let status = wait_for("all committed entries are applied", || {
        node.status().filter(|status| status["commit"] == status["applied"])
    });
    assert_eq!(status["id"], 1);
    assert_eq!(status["role"], "leader");
    assert_eq!(status["leader"], 1);
    assert_eq!(status["leader_http_addr"], node.http.to_string());
    assert_eq!(status["keys"], 1);
    assert!(status["applied"].as_u64().unwrap() >= index);
    assert!(status["term"].as_u64().unwrap() >= 1);
    assert_eq!(node.get("/health").unwrap().status, 200);
    assert_eq!(node.get("/ready").unwrap().status, 200);
}

#[test]
fn the_metrics_describe_the_node_and_its_peers() {
    let cluster = Cluster::steady(3, &[]);
    for number in 0..10 {
        assert_eq!(cluster.nodes[0].put(&format!("/kv/{number}"), "v").unwrap().status, 204);
    }
    let metrics = cluster.nodes[0].get("/metrics").unwrap();
    assert_eq!(metrics.headers["content-type"], "text/plain; version=0.0.4; charset=utf-8");
    let value = |name: &str| {
        let line = metrics.text().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.unwrap_or_else(|| panic!("{name} is missing")).parse::<f64>().unwrap()
    };
    assert_eq!((value("etcd_server_is_leader{group=\"0\"}"), value("raft_kv_keys")), (1.0, 10.0));
    assert_eq!(value("etcd_server_leader_changes_seen_total"), 1.0);
    assert_eq!(value("raft_write_duration_seconds_count"), 10.0);
    assert!(value("etcd_disk_wal_fsync_duration_seconds_count") >= 10.0);
    for peer in [2, 3] {
        assert_eq!(value(&format!("raft_peer_connected{{peer=\"{peer}\"}}")), 1.0);
    }
}

#[test]
fn a_connection_can_carry_several_requests() {
    let cluster = Cluster::start(1, &[]);
    let addr = cluster.nodes[0].http;
    let put = |number: u32| {
        format!("PUT /kv/k{number} HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\n\r\n{number}")
    };
    let get = "GET /kv/k1 HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    let answer = exchange(addr, format!("{}{}{get}", put(1), put(2)).as_bytes()).unwrap();
    let text = String::from_utf8(answer).unwrap();
    assert_eq!(text.matches("HTTP/1.1 204").count(), 2, "{text}");
    assert!(text.ends_with("\r\n\r\n1"), "{text}");
}
