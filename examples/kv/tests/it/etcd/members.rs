//! Checks the list of members, and the changes of the members and the leader.

use raft_etcd::messages::{
    Member, MemberListRequest, MemberListResponse, MemberPromoteRequest, MemberPromoteResponse,
    MemberRemoveRequest, MemberRemoveResponse, MoveLeaderRequest, MoveLeaderResponse, PutResponse,
};
use serde_json::json;

use super::calls::put_request;
use super::client::Client;
use super::monitoring::probe;
use super::servers::{Servers, WRITER};
use crate::grpc::{Code, Status};
use crate::harness::{free_addr, wait_for, wait_until};

fn list(client: &Client) -> Vec<Member> {
    let request = MemberListRequest { linearizable: false };
    client.call::<_, MemberListResponse>("Cluster/MemberList", &request).unwrap().members
}

fn remove(client: &Client, id: u64) -> Result<MemberRemoveResponse, Status> {
    client.attempt("Cluster/MemberRemove", MemberRemoveRequest { id })
}

fn promote(client: &Client, id: u64) -> Result<MemberPromoteResponse, Status> {
    client.call("Cluster/MemberPromote", &MemberPromoteRequest { id })
}

fn move_leader(client: &Client, target_id: u64) -> Result<MoveLeaderResponse, Status> {
    client.attempt("Maintenance/MoveLeader", MoveLeaderRequest { target_id })
}

/// Repeats a call until it fails with this text of etcd, because an election can cause other errors.
fn refused<T>(text: &str, mut call: impl FnMut() -> Result<T, Status>) {
    wait_until(text, || call().err().is_some_and(|error| error.message() == format!("etcdserver: {text}")));
}

#[test]
fn a_node_that_restarts_alone_lists_the_urls_of_all_members() {
    let mut servers = Servers::start(3, &[]);
    servers.cluster.nodes[2].kill();
    servers.addrs[2] = free_addr();
    servers.cluster.nodes[2].set_argument("--etcd-addr", servers.addrs[2].to_string());
    servers.cluster.nodes[2].start();
    let nodes = servers.cluster.nodes.iter().zip(&servers.addrs);
    let expected: Vec<_> = nodes
        .map(|(node, addr)| [format!("http://{}", node.raft), format!("http://{addr}")].to_vec())
        .collect();
    wait_until("the first node alone knows all URLs", || {
        servers.connect(2).get("absent");
        servers.clients[0].call::<_, PutResponse>("KV/Put", &put_request("k", "")).unwrap();
        servers.cluster.nodes.iter_mut().for_each(|node| _ = node.stop());
        servers.cluster.nodes[0].start();
        let urls = list(&servers.clients[0]).into_iter().map(|it| [it.peer_urls, it.client_urls].concat());
        let is_complete = urls.eq(expected.iter().cloned());
        servers.cluster.nodes[1..].iter_mut().filter(|_| !is_complete).for_each(|node| node.start());
        is_complete
    });
}

#[test]
fn an_administrator_moves_the_leader_and_promotes_and_removes_members() {
    let mut servers = Servers::start(2, &[]);
    let (first, second) = (servers.clients[0].clone(), servers.clients[1].clone());
    let writer = first.with("token", WRITER);
    for denied in [remove(&writer, 2).err(), promote(&writer, 2).err(), move_leader(&writer, 2).err()] {
        assert_eq!(denied.unwrap().code(), Code::PermissionDenied);
    }
    let added = first.attempt::<_, ()>("Cluster/MemberAdd", ()).unwrap_err();
    assert!(added.code() == Code::Unimplemented && added.message().contains("raft-kv member add"));
    refused("member not found", || remove(&first, 9));
    refused("can only promote a learner member", || promote(&first, 2));
    for target in [0, 1] {
        let leader = || &servers.clients[servers.leader_among(&[0, 1])];
        wait_for("the leader moves", || move_leader(leader(), target as u64 + 1).ok());
        servers.leader_among(&[target]);
        refused("bad leader transferee", || move_leader(leader(), 9));
    }
    refused("not leader", || move_leader(&servers.clients[1 - servers.leader_among(&[0, 1])], 1));

    let new = servers.cluster.join(3);
    servers.cluster.nodes[new].kill();
    let addr = servers.cluster.nodes[new].serve_etcd();
    let learner = json!({ "id": 3, "role": "learner", "raft_addr": servers.cluster.nodes[new].raft });
    servers.administer(0, "POST", "/members", &learner.to_string());
    refused("can only promote a learner member which is in sync with leader", || promote(&first, 3));
    servers.cluster.nodes[new].start();
    wait_until("the learner has a URL", || !list(&first)[2].client_urls.is_empty());
    wait_until("a learner isn't ready", || probe(addr, "/readyz").1.contains("[-]non_learner"));
    wait_until("it votes", || promote(&first, 3).is_ok() || !list(&first)[2].is_learner);
    wait_until("a voter is ready", || probe(addr, "/readyz").0 == 200);

    servers.cluster.nodes[new].kill();
    wait_until("the node is removed", || remove(&second, 3).is_ok() || list(&second).len() == 2);
    wait_until("its URL is forgotten", || {
        servers.cluster.nodes[..2].iter().any(|node| node.logged("forgot the URL of a former member") > 0)
    });
    // Another machine can get the same id.
    let learner = json!({ "id": 3, "role": "learner", "raft_addr": free_addr() });
    servers.administer(0, "POST", "/members", &learner.to_string());
    wait_until("it has no URL", || list(&first).get(2).is_some_and(|member| member.client_urls.is_empty()));
}

#[test]
fn a_removed_node_tells_readers_the_reason() {
    let servers = Servers::start(3, &["--request-timeout-ms", "1000"]);
    for node in [1, 2] {
        let id = servers.cluster.nodes[node].id;
        wait_until("the node is removed", || {
            remove(&servers.clients[node], id).is_ok()
                || list(&servers.clients[0]).iter().all(|it| it.id != id)
        });
        // The others may apply the removal first.
        wait_until("the node knows", || probe(servers.cluster.nodes[node].http, "/ready").0 == 503);
        for path in ["/kv/k", "/ready"] {
            let (status, text) = probe(servers.cluster.nodes[node].http, path);
            assert!(status == 503 && text.contains("not a member"), "{path}: {text}");
        }
    }
}
