//! Clusters that speak etcd's protocol, and the faults of their links. They have tokens, because only an
//! administrator may inject faults.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::client::Client;
use crate::harness::{Cluster, Response, request, signal, wait_for, wait_until};

pub(super) const ADMIN: &str = "aaaaaaaaaaaaaaaa";
pub(super) const WRITER: &str = "wwwwwwwwwwwwwwww";
pub(super) const READER: &str = "rrrrrrrrrrrrrrrr";
/// The flags of a cluster in which a node that falls behind soon needs a snapshot.
pub(super) const SHORT_LOG: [&str; 2] = ["--snapshot-every", "10"];

/// A running cluster. Its methods name nodes by their position in `cluster.nodes`.
pub(super) struct Servers {
    pub(super) cluster: Cluster,
    /// The addresses for etcd's clients.
    pub(super) addrs: Vec<SocketAddr>,
    /// A client of each node, with all rights.
    pub(super) clients: Vec<Client>,
    /// The file with the tokens.
    pub(super) tokens: PathBuf,
    _dir: TempDir,
}

impl Servers {
    /// Starts a cluster, and waits until every node answers reads.
    pub(super) fn start(count: u64, flags: &[&str]) -> Servers {
        let dir = tempfile::tempdir().unwrap();
        let tokens = dir.path().join("tokens");
        std::fs::write(&tokens, format!("admin {ADMIN}\nwrite {WRITER}\nread {READER}\n")).unwrap();
        let mut cluster = Cluster::new(count, &[flags, &["--tokens", tokens.to_str().unwrap()]].concat());
        let addrs = cluster.serve_etcd();
        cluster.start_all();
        let clients: Vec<Client> = addrs.iter().map(|addr| Client::new(*addr).with("token", ADMIN)).collect();
        for client in &clients {
            assert_eq!(client.get("absent"), None);
        }
        Servers { cluster, addrs, clients, tokens, _dir: dir }
    }

    /// Returns a client with all rights and a connection of its own.
    pub(super) fn connect(&self, node: usize) -> Client {
        Client::new(self.addrs[node]).with("token", ADMIN)
    }

    /// Waits until one of these nodes leads, and returns it.
    pub(super) fn leader_among(&self, nodes: &[usize]) -> usize {
        let leads = |node: &usize| {
            self.clients[*node].status().is_ok_and(|status| status.leader == self.cluster.nodes[*node].id)
        };
        wait_for("a node leads", || nodes.iter().copied().find(leads))
    }

    /// Returns the leader of three nodes, and then the followers. An election can change that at any time.
    pub(super) fn roles(&self) -> [usize; 3] {
        let leader = self.leader_among(&[0, 1, 2]);
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    /// Kills a node and starts it again.
    pub(super) fn restart(&mut self, node: usize) {
        self.cluster.nodes[node].kill();
        self.cluster.nodes[node].start();
    }

    /// Sends an administrator's request to the HTTP API until it succeeds.
    pub(super) fn administer(&self, node: usize, method: &str, target: &str, body: &str) -> Response {
        let token = format!("Bearer {ADMIN}");
        let headers = [("authorization", token.as_str()), ("content-type", "application/json")];
        wait_for(target, || {
            let response = request(self.cluster.nodes[node].http, method, target, &headers, body.as_bytes());
            response.ok().filter(|response| response.status == 200 || response.text().contains("already"))
        })
    }

    /// Makes the first node accept only the administrator's token.
    pub(super) fn withdraw_tokens(&self) {
        std::fs::write(&self.tokens, format!("admin {ADMIN}\n")).unwrap();
        signal("HUP", self.cluster.nodes[0].pid());
    }

    fn inject(&self, node: usize, fault: &Value) {
        self.administer(node, "POST", "/faults", &fault.to_string());
    }

    /// Drops all messages between a node and the others.
    pub(super) fn isolate(&self, node: usize) {
        self.inject(node, &json!({ "do": "cut", "node": self.cluster.nodes[node].id }));
    }

    /// Ends the faults that were injected on a node.
    pub(super) fn heal(&self, node: usize) {
        self.inject(node, &json!({ "do": "heal" }));
    }

    /// Delays all messages that a node sends.
    pub(super) fn delay(&self, node: usize, millis: u64) {
        self.inject(node, &json!({ "do": "delay", "from": self.cluster.nodes[node].id, "ms": millis }));
    }

    /// Returns a number in a node's status.
    fn index(&self, node: usize, name: &str) -> u64 {
        self.administer(node, "GET", "/status", "").json()[name].as_u64().unwrap()
    }

    /// Writes until an isolated node of three can only catch up from a snapshot. Needs [`SHORT_LOG`].
    pub(super) fn leave_behind(&self, node: usize) {
        // The node may still be restoring entries that only the others list.
        let last = (0..3).map(|any| self.index(any, "last")).max().unwrap();
        let others = [(node + 1) % 3, (node + 2) % 3];
        wait_until("the others have compacted their logs", || {
            for _ in 0..10 {
                // An election only delays the end.
                let _ = self.clients[others[0]].try_put("filler", "v");
            }
            others.iter().all(|other| self.index(*other, "first") > last + 2)
        });
    }

    /// Waits until a node has received this many snapshots in all.
    pub(super) fn wait_for_snapshots(&self, node: usize, count: usize) {
        wait_until("the node has received a snapshot", || {
            self.cluster.nodes[node].logged("received a snapshot") >= count
        });
    }
}
