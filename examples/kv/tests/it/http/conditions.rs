//! The headers `ETag`, `If-Match` and `If-None-Match`.

use crate::harness::{Cluster, Node, Response, request};

fn send(node: &Node, method: &str, target: &str, headers: &[(&str, &str)], value: &str) -> Response {
    request(node.http, method, target, headers, value.as_bytes()).unwrap()
}

#[test]
fn a_write_can_depend_on_the_tag_of_the_current_value() {
    let cluster = Cluster::steady(3, &[]);
    for node in &cluster.nodes {
        let key = format!("/kv/{}", node.id);
        let put = |name, tag: &str, value| send(node, "PUT", &key, &[(name, tag)], value);
        assert_eq!(put("if-match", "*", "none").status, 412);
        let created = put("if-none-match", "*", "first");
        assert_eq!(created.status, 204);
        let again = put("if-none-match", "*", "second");
        assert_eq!((again.status, again.text()), (412, "first"));

        let first = node.get(&key).unwrap().headers["etag"].clone();
        assert_eq!((&created.headers["etag"], &again.headers["etag"]), (&first, &first));
        assert_eq!(put("if-match", &format!("\"other\", {first}"), "second").status, 204);
        let refused = put("if-match", &first, "third");
        assert_eq!((refused.status, refused.text()), (412, "second"));
        assert_eq!(put("if-match", "*", "third").status, 204);
        let third = node.get(&key).unwrap().headers["etag"].clone();
        assert_eq!(put("if-none-match", &third, "fourth").status, 412);
        assert_eq!(put("if-match", &format!("W/{third}"), "fourth").status, 412);
        // Both conditions must hold.
        let with_value = format!("{key}?expect=other");
        assert_eq!(send(node, "PUT", &with_value, &[("if-match", &third)], "fourth").status, 412);
        let with_value = format!("{key}?expect=third");
        assert_eq!(send(node, "PUT", &with_value, &[("if-match", &third)], "fourth").status, 204);

        assert_eq!(send(node, "DELETE", &key, &[("if-match", &third)], "").status, 412);
        assert_eq!(send(node, "DELETE", &key, &[("if-match", "*")], "").status, 204);
        assert_eq!(send(node, "DELETE", &key, &[("if-none-match", "\"a\"")], "").status, 404);
        assert_eq!(send(node, "PUT", &key, &[("if-match", "not-quoted")], "").status, 400);
        assert_eq!(send(node, "PUT", &key, &[("content-range", "bytes 0-1/9")], "ab").status, 400);
        assert_eq!(node.get(&key).unwrap().status, 404);
    }
}

#[test]
fn a_read_can_depend_on_the_tag_of_the_value() {
    let cluster = Cluster::steady(3, &[]);
    cluster.nodes[0].put("/kv/k", "v").unwrap();
    for node in &cluster.nodes {
        for consistency in ["linearizable", "lease"] {
            let key = format!("/kv/k?consistency={consistency}");
            let tag = node.get(&key).unwrap().headers["etag"].clone();
            for (name, value, status) in [
                ("if-none-match", tag.as_str(), 304),
                ("if-none-match", "*", 304),
                ("if-none-match", "\"other\"", 200),
                ("if-match", &tag, 200),
                ("if-match", "\"other\"", 412),
            ] {
                let response = send(node, "GET", &key, &[(name, value)], "");
                assert_eq!((response.status, response.body.len()), (status, usize::from(status == 200)));
                assert_eq!(response.headers["etag"], tag);
            }
        }
    }
}

#[test]
fn a_retry_of_a_conditional_write_gets_the_first_outcome() {
    let cluster = Cluster::steady(3, &[]);
    let put = |number: usize, serial: &str, tag: &str, value: &str| {
        let headers = [("x-client-id", "me"), ("x-serial", serial), ("x-since", "0"), ("if-match", tag)];
        send(&cluster.nodes[number], "PUT", "/kv/k", &headers, value)
    };
    let first = cluster.nodes[0].put("/kv/k", "first").unwrap().headers["etag"].clone();
    for node in 0..3 {
        // The value has another tag after the first of these requests.
        assert_eq!(put(node, "1", &first, "second").status, 204);
    }
    assert_eq!(put(0, "2", &first, "third").status, 412);
    assert_eq!(cluster.nodes[0].put("/kv/k", "first").unwrap().status, 204);
    for node in 0..3 {
        // The value has the expected tag again. Still, the client was told that nothing was done.
        assert_eq!(put(node, "2", &first, "third").status, 412);
    }
    assert_eq!(cluster.nodes[0].get("/kv/k").unwrap().text(), "first");
}
