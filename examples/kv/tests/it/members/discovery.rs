//! Clients learn the members' addresses from the cluster.

use std::net::SocketAddr;

use super::{ELECTION, PATIENT};
use crate::harness::{Cluster, Response, request, wait_for, wait_until};

/// A client that starts with the address of one node, and learns the other addresses from the nodes it
/// reaches.
struct Client {
    known: Vec<SocketAddr>,
}

impl Client {
    /// Sends a request to one node after another until one succeeds. Starts with the node that answered last.
    fn send(&mut self, method: &str, target: &str, body: &[u8]) -> Response {
        let timeout = (4 * ELECTION).as_millis().to_string();
        wait_for("a node answers the request", || {
            let addr = self.known[0];
            match request(addr, method, target, &[("x-raft-timeout-ms", &timeout), PATIENT[1]], body) {
                Ok(response) if response.status < 500 => {
                    self.learn(addr);
                    Some(response)
                }
                Ok(_) | Err(_) => {
                    self.known.rotate_left(1);
                    None
                }
            }
        })
    }

    /// Updates the known addresses from a node's list of members.
    fn learn(&mut self, from: SocketAddr) {
        let Ok(answer) = request(from, "GET", "/members", &[], b"") else { return };
        let members = answer.json()["members"].clone();
        let members = members.as_array().unwrap().iter();
        let addrs = members.filter_map(|member| member["http_addr"].as_str()?.parse().ok());
        self.known = addrs.collect();
        // A node that was removed still answers, but isn't in the list.
        let first = self.known.iter().position(|addr| *addr == from).unwrap_or(0);
        self.known.rotate_left(first);
    }

    fn knows(&self, addr: SocketAddr) -> bool {
        self.known.contains(&addr)
    }
}

#[test]
fn a_client_that_knows_one_node_finds_the_cluster_after_all_nodes_are_replaced() {
    let mut cluster = Cluster::start(3, &[]);
    let first = cluster.followers()[0];
    let mut client = Client { known: vec![cluster.nodes[first].http] };
    let mut written = 0;
    let mut write = |client: &mut Client| {
        let answer = client.send("PUT", &format!("/kv/{written}"), b"v");
        assert_eq!(answer.status, 204, "{answer:?}");
        written += 1;
    };
    write(&mut client);
    // Replace and kill all of the first nodes, starting with the one that the client knows.
    let mut old = vec![first];
    old.extend((0..3).filter(|place| *place != first));
    for (place, id) in old.into_iter().zip(4..) {
        let new = cluster.join(id);
        let body = serde_json::json!({
            "id": id, "raft_addr": cluster.nodes[new].raft.to_string(), "role": "voter", "replaces": cluster.nodes[place].id
        });
        // The operator uses such a client too. If the change removes the leader, the response may say that
        // the outcome is unknown, so check the list of members.
        wait_until("the node is replaced", || {
            client.send("POST", "/members", body.to_string().as_bytes());
            client.knows(cluster.nodes[new].http) && !client.knows(cluster.nodes[place].http)
        });
        write(&mut client);
        cluster.nodes[place].kill();
        write(&mut client);
    }
    for key in 0..written {
        assert_eq!(client.send("GET", &format!("/kv/{key}"), b"").text(), "v");
    }
    assert!(cluster.nodes[3..].iter().all(|node| client.knows(node.http)));
}
