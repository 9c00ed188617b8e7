//! A store that grows until it reaches the server's memory.

use super::{Capped, MIB};
use crate::output::Run;

#[test]
fn puts_are_refused_before_the_memory_is_full_unless_a_quota_allows_more() {
    let mut servers = Capped::with_memory(1, 300, &[]);
    servers.cluster.start_all();
    servers.cluster.leader();
    let (node, value) = (&servers.cluster.nodes[0], vec![b'v'; MIB]);
    let mut responses = (0..300).map(|number| node.put(&format!("/kv/{number}"), &value).unwrap());
    let refused = responses.find(|response| response.status == 507).expect("a put is refused");
    assert!(refused.text().contains("give the nodes more memory"), "{}", refused.text());
    assert_eq!(node.get("/limit").unwrap().json()["capacity"], 75 * MIB);
    node.command(&["snapshot"]).succeeds();

    node.command(&["limit", "100MiB"]).succeeds();
    node.write("/kv/more", &value);
    assert_eq!(node.delete("/kv/0").unwrap().status, 204);
}
