//! Loses the disks of two nodes of three, and begins a new cluster from the third.

use std::path::Path;

use crate::harness::{Cluster, program, request, wait_for, wait_until};

/// Runs `raft-kv recover`. Returns the exit code and all output.
fn recover(arguments: &[&Path]) -> (i32, String) {
    let output = program().arg("recover").args(arguments).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

#[test]
fn the_survivor_of_three_nodes_begins_a_new_cluster() {
    let mut cluster = Cluster::new(3, &[]);
    let addrs = cluster.serve_etcd();
    cluster.start_all();
    cluster.leader();
    // Returns the cluster id and the revision that etcd's clients see.
    let header = |place: usize| {
        let read = || request(addrs[place], "POST", "/v3/kv/range", &[], br#"{"key": "MA=="}"#).ok();
        let header = wait_for("a read", || read().filter(|it| it.status == 200)).json()["header"].take();
        ["cluster_id", "revision"].map(|name| header[name].as_str().unwrap().parse::<u64>().unwrap())
    };
    let [old_id, _] = header(0);
    for number in 0..50 {
        assert_eq!(cluster.nodes[0].put(&format!("/kv/{number}"), number.to_string()).unwrap().status, 204);
    }
    let old: Vec<_> = cluster.nodes.iter().map(|node| node.dir.clone()).collect();
    let new = old[2].with_file_name("recovered");
    let (to, yes) = (Path::new("--to"), Path::new("--yes"));
    let index = cluster.nodes[0].status().unwrap()["commit"].as_u64().unwrap();
    cluster.wait_applied(index);
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();

    let (code, text) = recover(&[&old[2]]);
    assert!(code == 1 && text.contains("is in use by another process"), "{text}");
    cluster.nodes[2].stop();
    let (code, text) = recover(&[&old[0], &old[2], to, &new, yes]);
    assert!(code == 2 && text.contains("nothing is lost"), "{text}");
    let (code, text) = recover(&[&old[2]]);
    assert!(code == 0 && text.contains("ACKNOWLEDGED WRITES CAN BE MISSING"), "{text}");
    let (code, text) = recover(&[&old[2], to, &new]);
    assert!(code == 2 && text.contains("nothing was changed; add --yes") && !new.exists(), "{text}");
    let (code, text) = recover(&[&old[2], to, &new, yes]);
    assert!(code == 0 && text.contains("with 50 keys"), "{text}");
    let (code, text) = recover(&[&old[2], to, &new, yes]);
    assert!(code == 1 && text.contains("exists"), "{text}");

    cluster.nodes[2].use_dir(&new);
    cluster.nodes[2].start();
    assert_eq!(cluster.leader(), 2);
    for number in 0..50 {
        let value = cluster.nodes[2].get(&format!("/kv/{number}")).unwrap();
        assert_eq!(value.text(), number.to_string());
    }
    assert_eq!(cluster.nodes[2].put("/kv/new", "1").unwrap().status, 204);
    let [id, revision] = header(2);
    assert!(id != old_id && revision > 1_000_000_000, "{id} {revision}");

    // A lost machine comes back with its old data. It must not take part.
    cluster.nodes[0].start();
    wait_until("the old node is refused", || {
        cluster.nodes[0].log().iter().any(|line| line.to_string().contains("different clusters"))
    });
    assert_eq!(cluster.nodes[0].get("/health").unwrap().status, 503);
    cluster.nodes[0].stop();

    // With empty directories, the others join.
    for place in [0, 1] {
        let node = &mut cluster.nodes[place];
        node.use_dir(&old[place].with_extension("new"));
        node.use_serve();
        node.add_flag("--join");
        node.start();
        let (id, raft) = (node.id.to_string(), node.raft.to_string());
        let url = format!("http://{}", cluster.nodes[2].http);
        let arguments = ["member", "add", "--url", &url, "--id", &id, "--raft-addr", &raft];
        let added = program().args(arguments).output().unwrap();
        assert!(added.status.success(), "{added:?}");
    }
    wait_until("all nodes are healthy", || {
        cluster.nodes.iter().all(|node| node.get("/health").is_ok_and(|health| health.status == 200))
    });
    cluster.nodes[2].stop();
    cluster.leader();
    assert_eq!(cluster.nodes[0].get("/kv/new").unwrap().text(), "1");
    assert_eq!(header(0), [id, revision]);
}

#[test]
fn damaged_directories_are_merged_and_a_loss_is_named() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.start_all();
    let leader = cluster.leader();
    for number in 0..9 {
        let node = &cluster.nodes[leader];
        assert_eq!(node.put(&format!("/kv/{number}"), format!("value-{number}")).unwrap().status, 204);
        cluster.wait_applied(node.status().unwrap()["commit"].as_u64().unwrap());
    }
    for node in &mut cluster.nodes {
        node.kill();
        let (path, value) = (node.dir.join("log-1"), format!("value-{}", node.id));
        let mut log = std::fs::read(&path).unwrap();
        let at = log.windows(value.len()).position(|it| it == value.as_bytes()).unwrap();
        log[at] ^= 1;
        std::fs::write(path, log).unwrap();
    }
    let [one, two, three] = [0, 1, 2].map(|place| cluster.nodes[place].dir.as_path());
    let (to, yes) = (Path::new("--to"), Path::new("--yes"));
    let (code, text) = recover(&[three, to, &one.with_file_name("part"), yes]);
    assert!(code == 0 && text.contains("no usable copy of entry") && text.contains("with 3 keys"), "{text}");
    let (code, text) = recover(&[one, two, three, to, &one.with_file_name("all"), yes]);
    assert!(code == 0 && text.contains("No acknowledged write is") && text.contains("with 9 keys"), "{text}");
}
