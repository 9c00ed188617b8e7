//! Changes the membership of running clusters, and checks that no acknowledged write is lost.

mod adding;
mod discovery;
mod identity;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::harness::{Cluster, Node, Response, program, request, signal, wait_for, wait_until};

/// The minimum election timeout of these clusters: five ticks of 80 ms, the harness's default. The actual
/// timeout of a node is up to twice as long.
const ELECTION: Duration = Duration::from_millis(400);

/// The longest time for which writes may stop while members change and nodes are killed.
const STALL: Duration = Duration::from_millis(15 * ELECTION.as_millis() as u64);

/// A thread that writes one key after another, and tries another node after each failure.
struct Writer {
    stop: Arc<AtomicBool>,
    addrs: Arc<Mutex<Vec<SocketAddr>>>,
    /// Returns the number of acknowledged writes, and the longest time without one.
    thread: JoinHandle<(usize, Duration)>,
}

impl Writer {
    fn start(number: usize, addrs: Vec<SocketAddr>) -> Writer {
        let stop = Arc::new(AtomicBool::new(false));
        let addrs = Arc::new(Mutex::new(addrs));
        let (stopped, nodes) = (stop.clone(), addrs.clone());
        let thread = std::thread::spawn(move || {
            let (mut count, mut turn, mut longest, mut last) = (0, number, Duration::ZERO, Instant::now());
            while !stopped.load(Ordering::Relaxed) {
                let addr = {
                    let nodes = nodes.lock().unwrap();
                    nodes[turn % nodes.len()]
                };
                let target = format!("/kv/writer-{number}/{count}");
                let timeout = (2 * ELECTION).as_millis().to_string();
                match request(addr, "PUT", &target, &[("x-raft-timeout-ms", &timeout)], b"v") {
                    Ok(response) if response.status == 204 => {
                        count += 1;
                        longest = longest.max(last.elapsed());
                        last = Instant::now();
                    }
                    Ok(_) | Err(_) => turn += 1,
                }
            }
            (count, longest.max(last.elapsed()))
        });
        Writer { stop, addrs, thread }
    }

    fn set_addrs(&self, addrs: Vec<SocketAddr>) {
        *self.addrs.lock().unwrap() = addrs;
    }

    fn end(self) -> (usize, Duration) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}

const PATIENT: [(&str, &str); 2] =
    [("x-raft-timeout-ms", "50000"), ("content-type", "application/json; charset=utf-8")];

fn post(node: &Node, target: &str, body: &serde_json::Value) -> Response {
    request(node.http, "POST", target, &PATIENT, body.to_string().as_bytes()).unwrap()
}

fn add(by: &Node, new: &Node, role: &str) {
    let body = serde_json::json!({ "id": new.id, "raft_addr": new.raft.to_string(), "role": role });
    let answer = post(by, "/members", &body);
    assert_eq!(answer.status, 200, "{answer:?}");
}

/// Removes a member. The leader refuses until it has heard from enough of the others.
fn remove(by: &Node, id: u64) {
    wait_until("the member is removed", || {
        request(by.http, "DELETE", &format!("/members/{id}"), &PATIENT, b"").unwrap().status == 200
    });
}

/// Waits until this node has applied a configuration with these voters and learners.
fn wait_members(node: &Node, voters: &[u64], learners: &[u64]) {
    let expected = (serde_json::json!(voters), serde_json::json!(learners));
    wait_until("the node has applied the membership change", || {
        node.status().is_some_and(|status| {
            let conf = &status["conf_state"];
            (&conf["voters"], &conf["learners"]) == (&expected.0, &expected.1)
        })
    });
}

#[test]
fn a_cluster_grows_and_shrinks_without_losing_writes() {
    let mut cluster = Cluster::start(3, &["--snapshot-every", "300"]);
    let addrs = |cluster: &Cluster, ids: &[u64]| -> Vec<SocketAddr> {
        cluster.nodes.iter().filter(|node| ids.contains(&node.id)).map(|node| node.http).collect()
    };
    let term = cluster.nodes[0].status().unwrap()["term"].as_u64().unwrap();
    let writers: Vec<Writer> =
        (0..2).map(|number| Writer::start(number, addrs(&cluster, &[1, 2, 3]))).collect();
    for id in [4, 5] {
        let place = cluster.join(id);
        let (by, new) = (&cluster.nodes[(id % 3) as usize], &cluster.nodes[place]);
        if id == 4 {
            add(by, new, "learner");
        }
        add(by, new, "voter");
    }
    for node in &cluster.nodes {
        wait_members(node, &[1, 2, 3, 4, 5], &[]);
    }
    // The new nodes are full members: the cluster works without the leader and another old node.
    let answer = post(&cluster.nodes[2], "/transfer", &serde_json::json!({ "to": 1 }));
    assert!(answer.status == 200 || answer.json()["error"] == "the node is already the leader", "{answer:?}");
    writers.iter().for_each(|writer| writer.set_addrs(addrs(&cluster, &[3, 4, 5])));
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    let leader = cluster.leader();
    assert_eq!(cluster.nodes[leader].put("/kv/without-1-and-2", "v").unwrap().status, 204);
    // Restart an old node, which has missed writes, and a new node, which has learned the members from the
    // leader.
    cluster.nodes[0].start();
    cluster.nodes[4].stop();
    cluster.nodes[4].start();
    wait_members(&cluster.nodes[4], &[1, 2, 3, 4, 5], &[]);
    remove(&cluster.nodes[3], 2);
    remove(&cluster.nodes[2], 1);
    for place in [2, 3, 4] {
        wait_members(&cluster.nodes[place], &[3, 4, 5], &[]);
    }
    let counts: Vec<(usize, Duration)> = writers.into_iter().map(Writer::end).collect();
    let node = &cluster.nodes[3];
    let elections = node.status().unwrap()["term"].as_u64().unwrap() - term;
    for (number, (count, longest)) in counts.into_iter().enumerate() {
        assert!(count > 0 && elections > 0);
        eprintln!("writer {number}: {count} writes, at most {longest:?} without one; {elections} elections");
        // An election starts after up to two election timeouts, and a client tries another node after two
        // more. On a busy machine there are several elections, and each takes longer.
        assert!(longest < STALL, "no write for {longest:?}, {elections} elections");
        for n in 0..count {
            let read = node.get(&format!("/kv/writer-{number}/{n}?consistency=lease")).unwrap();
            assert_eq!(read.status, 200, "write {n} of writer {number} is lost");
        }
    }
}

#[test]
fn leadership_is_transferred_and_invalid_requests_are_rejected() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.leader();
    let target = cluster.followers()[0];
    let to = cluster.nodes[target].id;
    let other = &cluster.nodes[cluster.nodes.len() - 1];
    let own = cluster.nodes[leader].id;
    for (body, reason) in [
        (serde_json::json!({ "to": 9 }), "node 9 is not a member of the cluster"),
        (serde_json::json!({ "to": own }), "the node is already the leader"),
    ] {
        let refused = post(other, "/transfer", &body);
        assert_eq!(refused.status, 409, "{refused:?}");
        assert_eq!(refused.json()["error"], reason);
    }
    let body = serde_json::json!({ "to": to });
    let answer = post(other, "/transfer", &body);
    assert_eq!(answer.status, 200, "{answer:?}");
    // The old leader, which has carried out the request, knows the new leader.
    assert_eq!(cluster.nodes[leader].status().unwrap()["leader"], to);
    assert_eq!(cluster.leader(), target);

    let node = &cluster.nodes[0];
    for (body, reason) in [
        ("{", "EOF"),
        ("{\"id\":0,\"role\":\"voter\"}", "at least 1"),
        ("{\"id\":4,\"role\":\"king\"}", "king"),
    ] {
        let refused = request(node.http, "POST", "/members", &PATIENT, body.as_bytes()).unwrap();
        assert_eq!(refused.status, 400, "{refused:?}");
        assert!(refused.text().contains(reason), "{refused:?}");
    }
    let refused = post(node, "/members", &serde_json::json!({ "id": 4, "role": "voter" }));
    assert_eq!(refused.status, 409, "{refused:?}");
    assert_eq!(node.delete("/members/9").unwrap().status, 409);
}

#[test]
fn the_leader_can_be_removed_but_not_the_last_voter() {
    let mut cluster = Cluster::start(3, &[]);
    let old = cluster.leader();
    let write = cluster.nodes[old].put("/kv/k", "v").unwrap();
    assert_eq!(write.status, 204);
    let id = cluster.nodes[old].id;
    let by = cluster.followers()[0];
    remove(&cluster.nodes[by], id);
    let left: Vec<u64> = (1..=3).filter(|other| *other != id).collect();
    wait_until("another node leads", || {
        cluster.nodes[by]
            .status()
            .is_some_and(|status| status["leader"].as_u64().is_some_and(|leader| leader != id))
    });
    wait_members(&cluster.nodes[by], &left, &[]);
    assert_eq!(cluster.nodes[by].get("/kv/k").unwrap().text(), "v");
    // The last voter can't be removed.
    let other = left.iter().copied().find(|other| *other != cluster.nodes[by].id).unwrap();
    remove(&cluster.nodes[by], other);
    let last = cluster.nodes[by].id;
    let refused = wait_for("the removal is rejected", || {
        let answer =
            request(cluster.nodes[by].http, "DELETE", &format!("/members/{last}"), &PATIENT, b"").ok()?;
        (answer.status == 409).then_some(answer)
    });
    assert_eq!(refused.json()["error"], "the change would leave no voters");
    assert_eq!(cluster.nodes[by].put("/kv/alone", "v").unwrap().status, 204);
}

#[test]
fn a_node_that_lost_its_disk_is_restored_and_can_be_added_again() {
    let mut cluster = Cluster::start(3, &[]);
    let victim = cluster.followers()[0];
    wipe_and_add_again(&mut cluster, victim);
}

#[test]
fn a_joined_node_that_lost_its_disk_is_restored_and_can_be_added_again() {
    let mut cluster = Cluster::start(2, &[]);
    let victim = cluster.join(3);
    add(&cluster.nodes[0], &cluster.nodes[victim], "voter");
    wipe_and_add_again(&mut cluster, victim);
}

/// Waits until the node has all data again.
fn wait_restored(node: &mut Node, key: &str) {
    wait_until("the node has full standing again", || {
        node.status().is_some_and(|status| status["standing"] == "full" && status["lost"].is_null())
    });
    assert_eq!(node.get(key).unwrap().text(), "v");
}

/// Wipes a node, first while the others serve, then while all are stopped. Then replaces it under its old id.
fn wipe_and_add_again(cluster: &mut Cluster, victim: usize) {
    let leader = cluster.leader();
    let last = (0..20)
        .map(|n| cluster.nodes[leader].put(&format!("/kv/{n}"), "v").unwrap().number("x-raft-index"))
        .max()
        .unwrap();
    cluster.wait_applied(last);
    cluster.nodes[victim].kill();
    cluster.nodes[victim].wipe();
    cluster.nodes[victim].start();
    // `/status` shows the loss only until the leader has sent the data again.
    let lost = wait_for("the loss is logged", || {
        let log = cluster.nodes[victim].log();
        log.iter().find_map(|line| line["acknowledged"].as_u64())
    });
    assert!(lost >= last, "{lost}");
    wait_restored(&mut cluster.nodes[victim], "/kv/19");

    // Only the other two have the data. One of them can't be elected with the help of the wiped node.
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes[victim].wipe();
    cluster.nodes[victim].start();
    let campaigns = |node: &Node| node.log().iter().filter(|line| line["role"] == "pre-candidate").count();
    let before = campaigns(&cluster.nodes[leader]);
    cluster.nodes[leader].start();
    wait_until("the other node campaigns several times", || campaigns(&cluster.nodes[leader]) >= before + 3);
    assert!(cluster.nodes[leader].status().is_some_and(|status| status["leader"].is_null()));
    let other = (0..3).find(|place| *place != victim && *place != leader).unwrap();
    cluster.nodes[other].start();
    wait_restored(&mut cluster.nodes[victim], "/kv/19");

    let id = cluster.nodes[victim].id;
    let by = if cluster.leader() == victim { other } else { cluster.leader() };
    remove(&cluster.nodes[by], id);
    cluster.nodes[victim].kill();
    cluster.nodes[victim].wipe();
    cluster.nodes[victim].start();
    add(&cluster.nodes[by], &cluster.nodes[victim], "voter");
    wait_members(&cluster.nodes[victim], &[1, 2, 3], &[]);
    wait_restored(&mut cluster.nodes[victim], "/kv/19");
    // The node is a full voter again: writes succeed without the third node.
    cluster.nodes[other].kill();
    let write = wait_for("a write", || {
        cluster.nodes[victim].put("/kv/after", "v").ok().filter(|response| response.status == 204)
    });
    assert!(write.number("x-raft-index") > last);
}

#[test]
fn encrypted_nodes_form_a_cluster_and_add_a_node() {
    let dir = tempfile::tempdir().unwrap();
    let directory = dir.path().display().to_string();
    assert!(run(&["certificates", &directory, "1", "2"]).0);
    assert!(run(&["certificates", &directory, "3"]).0, "the authority is used again");
    let encrypt = |node: &mut Node| node.use_certificates(dir.path());
    let mut cluster = Cluster::new(2, &[]);
    cluster.nodes.iter_mut().for_each(encrypt);
    cluster.start_all();
    let leader = cluster.leader();
    let new = cluster.join(3);
    cluster.nodes[new].kill();
    encrypt(&mut cluster.nodes[new]);
    cluster.nodes[new].start();
    add(&cluster.nodes[leader], &cluster.nodes[new], "voter");
    assert_eq!(cluster.nodes[new].put("/kv/k", "v").unwrap().status, 204);
}

/// One of three nodes is down. Without another one, the rest would be no majority.
#[test]
fn a_removal_that_would_stop_the_cluster_is_refused() {
    // The leader must stay the same, even on a busy machine.
    let mut cluster = Cluster::start(3, &["--tick-ms", "100"]);
    let leader = cluster.leader();
    let [dead, healthy] = cluster.followers()[..] else { panic!("two followers") };
    // Even by force, the leader removes no voter before the others have caught up.
    wait_until("both followers have caught up", || {
        let status = cluster.nodes[leader].status().unwrap_or_default();
        let peers = status["progress"].as_array();
        peers.is_some_and(|peers| peers.len() == 2 && peers.iter().all(|peer| peer["caught_up"] == true))
    });
    cluster.nodes[dead].kill();
    let target = format!("/members/{}", cluster.nodes[healthy].id);
    let remove = |query: &str| {
        request(cluster.nodes[leader].http, "DELETE", &format!("{target}{query}"), &PATIENT, b"").unwrap()
    };
    wait_until("the leader notices", || {
        connection_error(&cluster.nodes[leader], cluster.nodes[dead].id).is_some()
    });
    let refused = remove("");
    assert_eq!(refused.status, 409);
    assert!(refused.text().contains("the cluster would stop"), "{refused:?}");
    assert_eq!(cluster.nodes[leader].put("/kv/k", "v").unwrap().status, 204);
    assert_eq!(remove("?force=false").status, 409);
    let removed = remove("?force");
    assert_eq!(removed.status, 200, "{removed:?}");
}

/// Returns the reason why this node can't connect to another one.
fn connection_error(node: &Node, id: u64) -> Option<String> {
    let status = node.status()?;
    let peer = status["peers"].as_array()?.iter().find(|peer| peer["id"] == id)?;
    Some(peer["error"].as_str()?.to_owned())
}

/// Runs the program. Returns whether it succeeded, and its output.
fn run(arguments: &[&str]) -> (bool, String) {
    let output = program().args(arguments).stdin(std::process::Stdio::null()).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}

#[test]
fn the_command_line_manages_the_cluster_through_any_node() {
    let mut cluster = Cluster::start(3, &[]);
    let place = cluster.join(4);
    let follower = cluster.followers()[0];
    let url = format!("http://{}", cluster.nodes[follower].http);
    let raft = cluster.nodes[place].raft.to_string();
    let (well, text) = run(&["member", "add", "--url", &url, "--id", "4", "--raft-addr", &raft]);
    assert!(well && text == "node 4 is a voter now; voters [1,2,3,4], learners []\n", "{text}");
    wait_members(&cluster.nodes[follower], &[1, 2, 3, 4], &[]);
    let (well, text) = run(&["member", "list", "--url", &url]);
    assert!(well && text.lines().count() == 4, "{text}");
    assert!(text.contains(&format!("raft {raft}")) && text.contains("leader"), "{text}");

    let own = cluster.nodes[follower].id.to_string();
    let (well, text) = run(&["transfer", "--url", &url, "--to", &own]);
    assert!(
        well && text
            == format!(
                "leadership was transferred to node {own}
"
            ),
        "{text}"
    );
    assert_eq!(cluster.leader(), follower);
    let (well, text) = run(&["transfer", "--url", &url, "--to", "7"]);
    assert!(!well && text == "raft-kv: node 7 is not a member of the cluster\n", "{text}");

    let (well, text) = run(&["member", "remove", "--url", &url, "--id", "4"]);
    assert!(well && text == "node 4 is removed; voters [1,2,3], learners []\n", "{text}");
    let (well, text) = run(&["status", "--url", &url]);
    assert!(well && text.lines().count() >= 3 && text.contains("leader"), "{text}");
    assert!(!run(&["status", "--url", "http://127.0.0.1:1"]).0);

    let mut watch = program()
        .args(["status", "--watch", "--every-ms", "20", "--url", &url])
        .stdin(std::process::Stdio::null())
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(watch.stdout.take().unwrap()));
    for _ in 0..20 {
        let line = lines.next().unwrap().unwrap();
        assert!(line.starts_with("node ") || line.starts_with("the cluster "), "{line}");
    }
    signal("INT", watch.id());
    while lines.next().is_some() {}
    assert!(watch.wait().unwrap().success());
}

#[test]
fn a_dead_node_is_replaced_in_one_joint_change() {
    let mut cluster = Cluster::start(3, &[]);
    let dead = cluster.followers()[0];
    cluster.nodes[dead].kill();
    let place = cluster.join(4);
    let (leader, old) = (cluster.leader(), cluster.nodes[dead].id);
    let raft = cluster.nodes[place].raft.to_string();
    let body = serde_json::json!({ "id": 4, "raft_addr": raft, "role": "voter", "replaces": old });
    let answer = post(&cluster.nodes[leader], "/members", &body);
    assert_eq!(answer.status, 200, "{answer:?}");
    let left: Vec<u64> = (1..=4).filter(|id| *id != old).collect();
    assert_eq!(answer.json()["voters"], serde_json::json!(left));
    wait_members(&cluster.nodes[place], &left, &[]);
    // Replace the leader as well.
    let (leader, fifth) = (cluster.leader(), cluster.join(5));
    let old = cluster.nodes[leader].id;
    let raft = cluster.nodes[fifth].raft.to_string();
    let body = serde_json::json!({ "id": 5, "raft_addr": raft, "role": "voter", "replaces": old });
    let answer = post(&cluster.nodes[leader], "/members", &body);
    assert!(answer.status == 200 || answer.status == 504, "{answer:?}");
    let left: Vec<u64> = left.into_iter().filter(|id| *id != old).chain([5]).collect();
    wait_members(&cluster.nodes[fifth], &left, &[]);
    assert_eq!(request(cluster.nodes[fifth].http, "PUT", "/kv/k", &PATIENT, b"v").unwrap().status, 204);
}

/// Returns whether a write is acknowledged within twice the minimum election timeout.
fn takes_writes(node: &Node) -> bool {
    let timeout = (2 * ELECTION).as_millis().to_string();
    request(node.http, "PUT", "/kv/k", &[("x-raft-timeout-ms", &timeout)], b"v")
        .is_ok_and(|response| response.status == 204)
}

#[test]
fn a_demoted_voter_does_not_count_until_it_is_promoted() {
    let mut cluster = Cluster::start(3, &[]);
    let (leader, demoted) = (cluster.leader(), cluster.followers()[0]);
    let other = (0..3).find(|place| *place != leader && *place != demoted).unwrap();
    let [id, other_id, leader_id] = [demoted, other, leader].map(|place| cluster.nodes[place].id);
    let learner = serde_json::json!({ "id": id, "role": "learner" });
    let answer = post(&cluster.nodes[other], "/members", &learner);
    assert_eq!(answer.status, 200, "{answer:?}");
    assert_eq!(answer.json()["happened"], format!("node {id} is now a learner and no longer votes"));
    let mut left = [leader_id, other_id];
    left.sort();
    assert_eq!(
        (&answer.json()["voters"], &answer.json()["learners"]),
        (&serde_json::json!(left), &serde_json::json!([id]))
    );
    for node in &cluster.nodes {
        wait_members(node, &left, &[id]);
    }

    // The learner's acknowledgements don't count: without the other voter, nothing is committed.
    cluster.nodes[other].kill();
    assert!(!takes_writes(&cluster.nodes[leader]));
    cluster.nodes[other].start();
    wait_until("writes succeed with both voters", || takes_writes(&cluster.nodes[other]));

    let leader = cluster.leader();
    let voter = serde_json::json!({ "id": id, "role": "voter" });
    assert_eq!(post(&cluster.nodes[demoted], "/members", &voter).status, 200);
    for node in &cluster.nodes {
        wait_members(node, &[1, 2, 3], &[]);
    }
    // A demoted leader steps down, and another node leads.
    let leader_id = cluster.nodes[leader].id;
    let answer =
        post(&cluster.nodes[demoted], "/members", &serde_json::json!({ "id": leader_id, "role": "learner" }));
    assert_eq!(answer.status, 200, "{answer:?}");
    let now = cluster.leader();
    assert_ne!(now, leader);
    assert!(
        cluster.nodes[leader].status().unwrap()["conf_state"]["learners"]
            .as_array()
            .unwrap()
            .contains(&leader_id.into())
    );
    wait_until("the old leader forwards writes", || takes_writes(&cluster.nodes[leader]));
}

/// A replacement starts but can't be completed, because only a majority of the old voters is available, not
/// of the new ones.
#[test]
fn a_joint_change_continues_after_a_restart_of_all_nodes() {
    let mut cluster = Cluster::start(3, &["--election-ticks", "30"]);
    let leader = cluster.leader();
    let [stopped, replaced] = cluster.followers()[..] else { panic!("two followers") };
    let write = cluster.nodes[leader].put("/kv/before", "v").unwrap();
    assert_eq!(write.status, 204);
    let new = cluster.join(4);
    add(&cluster.nodes[leader], &cluster.nodes[new], "learner");
    cluster.nodes[stopped].kill();
    wait_until("the learner has caught up", || {
        cluster.nodes[leader].status().is_some_and(|status| {
            let peers = status["progress"].as_array().unwrap();
            peers
                .iter()
                .any(|peer| peer["id"] == 4 && peer["caught_up"] == true && peer["match"] == status["last"])
        })
    });
    cluster.nodes[new].pause();
    let body = serde_json::json!({ "id": 4, "role": "voter", "replaces": cluster.nodes[replaced].id });
    let addr = cluster.nodes[leader].http;
    let asked = std::thread::spawn(move || {
        request(
            addr,
            "POST",
            "/members",
            &[("x-raft-timeout-ms", "3000"), PATIENT[1]],
            body.to_string().as_bytes(),
        )
        .unwrap()
    });
    for place in [leader, replaced] {
        wait_until("the change has started", || {
            cluster.nodes[place].status().is_some_and(|status| is_joint(&status))
        });
    }
    let answer = asked.join().unwrap();
    assert_eq!(answer.status, 504, "{answer:?}");
    for place in [leader, replaced, new] {
        cluster.nodes[place].kill();
    }

    for place in [leader, replaced] {
        cluster.nodes[place].start();
    }
    wait_until("both nodes remember the unfinished change", || {
        [leader, replaced]
            .iter()
            .all(|place| cluster.nodes[*place].status().is_some_and(|status| is_joint(&status)))
    });
    cluster.nodes[stopped].start();
    cluster.nodes[new].start();
    let mut voters: Vec<u64> = [leader, stopped, new].map(|place| cluster.nodes[place].id).to_vec();
    voters.sort();
    for place in [leader, stopped, new] {
        wait_members(&cluster.nodes[place], &voters, &[]);
        wait_until("the change is completed", || {
            cluster.nodes[place].status().is_some_and(|status| !is_joint(&status))
        });
    }
    // The replaced node isn't needed any more.
    cluster.nodes[replaced].kill();
    wait_until("the other nodes accept writes", || takes_writes(&cluster.nodes[new]));
    assert_eq!(cluster.nodes[new].get("/kv/before").unwrap().text(), "v");
}

fn is_joint(status: &serde_json::Value) -> bool {
    status["conf_state"]["voters_outgoing"].as_array().is_some_and(|voters| !voters.is_empty())
}

#[test]
fn a_returning_node_follows_a_leader_that_it_does_not_know() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.nodes[0].kill();
    let place = cluster.join(4);
    let by = cluster.leader();
    add(&cluster.nodes[by], &cluster.nodes[place], "voter");
    // The new node campaigns only after it has applied its promotion.
    wait_members(&cluster.nodes[place], &[1, 2, 3, 4], &[]);
    assert_eq!(post(&cluster.nodes[by], "/transfer", &serde_json::json!({ "to": 4 })).status, 200);
    assert_eq!(cluster.leader(), place);
    remove(&cluster.nodes[place], 2);
    // The only running node is now one that node 1 doesn't know, and together they are needed for a majority.
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    cluster.nodes[0].start();
    let write = wait_for("a write", || {
        cluster.nodes[0].put("/kv/k", "v").ok().filter(|response| response.status == 204)
    });
    cluster.nodes[2].start();
    cluster.wait_applied(write.number("x-raft-index"));
    wait_members(&cluster.nodes[0], &[1, 3, 4], &[]);
}
