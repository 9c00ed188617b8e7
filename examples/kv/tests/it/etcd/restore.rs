//! Restores, imports and exports, as etcd's clients see them. Another raft-kv stands in for etcd;
//! `fuzz/clients/kubernetes/move` uses a real one.

use std::path::Path;
use std::process::Stdio;

use raft_etcd::messages::{KeyValue, RangeResponse, SnapshotRequest, SnapshotResponse};
use serde_json::Value;

use super::calls::{range, revision, watch_from};
use super::client::Client;
use super::servers::{Servers, WRITER};
use crate::harness::{free_addr, wait_for};
use crate::output::Run;

/// Runs a command with the right `write`. Returns its JSON, or the exit code and the error.
fn run(servers: &Servers, arguments: &[&str]) -> Result<Value, (i32, String)> {
    let token = servers.tokens.with_file_name("token");
    std::fs::write(&token, WRITER).unwrap();
    let output =
        servers.cluster.nodes[0].command(arguments).args(["--json", "--token-file"]).arg(token).run();
    let printed: Value = serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    if output.code == 0 { Ok(printed) } else { Err((output.code, printed.to_string())) }
}

/// Runs `import` or `export` with another cluster as etcd, whose first member is down.
fn copy(servers: &Servers, arguments: &[&str], etcd: &Servers) -> Result<Value, (i32, String)> {
    let (password, members) = (path(etcd, "password"), format!("{},http://{}", free_addr(), etcd.addrs[0]));
    std::fs::write(&password, format!("{WRITER} \n  \n")).unwrap();
    let access = ["--etcd", &members, "--etcd-user", "root", "--etcd-password-file", &password];
    run(servers, &[arguments, &access].concat())
}

fn path(servers: &Servers, name: &str) -> String {
    servers.tokens.with_file_name(name).to_str().unwrap().to_owned()
}

fn all(client: &Client) -> RangeResponse {
    client.read(&range("k"))
}

/// Starts a node with keys of several versions, a lease, and a value above the default of `--max-body`.
fn filled() -> Servers {
    let servers = Servers::start(1, &[]);
    let client = &servers.clients[0];
    let keys: Vec<String> = (0..100).map(|number| format!("k-{number}")).collect();
    client.create_all(&keys.iter().map(String::as_str).collect::<Vec<_>>(), "v");
    client.try_put("k-1", &"v".repeat(1_400_000)).unwrap();
    client.grant(7, 3_600);
    client.attach("k-2", 7).unwrap();
    servers
}

#[test]
fn a_restore_keeps_revisions_and_leases_and_ends_all_watches() {
    let (old, mut new) = (filled(), Servers::start(1, &["--max-body", "1000"]));
    let (file, client) = (path(&old, "backup"), new.connect(0));
    run(&old, &["backup", &file]).unwrap();
    let (saved, seen) = (all(&old.clients[0]), old.clients[0].create("later"));
    let ends = |starts: &[i64], flags: &[&str]| {
        let mut watches: Vec<_> = starts.iter().map(|start| client.watch(&watch_from("k", *start))).collect();
        let now = run(&new, &[&["restore", &file], flags].concat()).unwrap()["revision"].as_i64().unwrap();
        watches.push(client.watch(&watch_from("k", now - 1)));
        for response in watches.iter_mut().map(|watch| watch.next().unwrap()) {
            assert!(response.canceled && response.compact_revision == now, "{response:?}");
        }
        assert_eq!((revision(all(&client).header), all(&client).kvs), (now, saved.kvs.clone()));
        now
    };
    assert_eq!(ends(&[0], &["--keep-revision"]), revision(saved.header) + 1);
    ends(&[0], &["--keep-revision", "--merge"]);
    let now = ends(&[0, seen + 1_000], &["--merge"]);
    assert!(now > seen + 1_000_000_000 && now < 10_i64.pow(14), "{now}");
    assert!(client.time_to_live(7) > 3_000);
    assert_eq!(run(&new, &["restore", &file]).unwrap_err().0, 2);

    let id = all(&client).header.unwrap().cluster_id;
    assert!(id != 0 && id != saved.header.unwrap().cluster_id);
    new.restart(0);
    assert_eq!(client.create("next"), now + 1);
    assert_eq!(all(&client).header.unwrap().cluster_id, id);
}

#[test]
fn backups_of_each_format_are_restored_and_other_files_are_refused() {
    let servers = Servers::start(1, &[]);
    let formats = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats");
    let mut damaged = std::fs::read(formats.join("4/backup")).unwrap();
    *damaged.last_mut().unwrap() ^= 1;
    let of_etcd = [&[0; 16][..], &[0xed, 0xda, 0x0c, 0xed, 2], &[0; 4_000]].concat();
    for (content, reason) in
        [(damaged, "is damaged"), (Vec::new(), "is damaged"), (of_etcd, "raft-kv import")]
    {
        std::fs::write(path(&servers, "file"), content).unwrap();
        let (code, error) = run(&servers, &["restore", &path(&servers, "file")]).unwrap_err();
        assert_eq!(code, 1);
        assert!(error.contains(reason) && all(&servers.clients[0]).kvs.is_empty(), "{error}");
    }
    for (format, lease) in [("3", 0), ("4", 7), ("5", 7)] {
        let file = formats.join(format).join("backup");
        assert_eq!(run(&servers, &["restore", file.to_str().unwrap(), "--merge"]).unwrap()["keys"], 1_500);
        assert_eq!(servers.clients[0].get("key-1").unwrap().lease, lease);
    }
}

#[test]
fn a_restore_that_skips_keys_says_so() {
    let (old, new) = (filled(), Servers::start(1, &[]));
    for (servers, lease) in [(&old, 1), (&new, 2)] {
        servers.clients[0].grant(lease, 600);
        servers.clients[0].attach(&format!("lock/{lease}"), lease).unwrap();
    }
    run(&old, &["backup", &path(&old, "backup")]).unwrap();
    let (code, printed) = run(&new, &["restore", &path(&old, "backup"), "--merge"]).unwrap_err();
    let printed: Value = serde_json::from_str(&printed).unwrap();
    assert_eq!(["keys", "leases", "skipped_keys", "skipped_leases"].map(|it| &printed[it]), [100, 1, 1, 1]);
    assert_eq!((code, new.clients[0].get("lock/1"), all(&new.clients[0]).count), (3, None, 100));
}

#[test]
fn data_moves_in_and_out() {
    let (etcd, servers, back) = (filled(), Servers::start(1, &[]), Servers::start(1, &[]));
    let (_, error) = run(&servers, &["import", "--etcd", &etcd.addrs[0].to_string()]).unwrap_err();
    assert!(error.contains("--etcd-user"), "{error}");
    let (copied, original) = (copy(&servers, &["import"], &etcd).unwrap(), all(&etcd.clients[0]).kvs);
    assert_eq!([&copied["keys"], &copied["leases"], &copied["later_revisions"]], [100, 1, 0]);
    assert_eq!(all(&servers.clients[0]).kvs, original);
    assert_eq!(copy(&servers, &["import"], &etcd).unwrap_err().0, 2);

    for lease in [3, 2, 1] {
        servers.clients[0].grant(lease, 3_600);
        servers.clients[0].attach(&format!("lock/{lease}"), lease).unwrap();
    }
    assert!(copy(&servers, &["export"], &etcd).unwrap_err().1.contains("etcd has 100 keys"));
    assert!(copy(&servers, &["export"], &back).unwrap_err().1.contains("--bump-revision"));
    copy(&servers, &["export", "--allow-lower-revision"], &back).unwrap();
    let data =
        |kvs: Vec<KeyValue>| kvs.into_iter().map(|kv| (kv.key, kv.value, kv.lease)).collect::<Vec<_>>();
    assert!(data(all(&back.clients[0]).kvs) == data(original));
    let queue = back.clients[0].read(&range("lock/")).kvs;
    assert!(queue.is_sorted_by(|a, b| a.create_revision > b.create_revision), "{queue:?}");
}

#[test]
fn a_backup_passes_through_a_pipe() {
    let (old, new) = (filled(), Servers::start(1, &[]));
    let token = path(&old, "token");
    std::fs::write(&token, WRITER).unwrap();
    let command =
        |servers: &Servers, verb| servers.cluster.nodes[0].command(&[verb, "-", "--token-file", &token]);
    let mut backup =
        command(&old, "backup").stdout(Stdio::piped()).stderr(cases::captured::output()).spawn().unwrap();
    command(&new, "restore").stdin(backup.stdout.take().unwrap()).succeeds();
    assert!(backup.wait().unwrap().success());
    assert!(all(&new.clients[0]).kvs == all(&old.clients[0]).kvs);
}

#[test]
fn a_backup_that_breaks_off_ends_with_an_error() {
    let servers = Servers::start(1, &[]);
    for key in ["1", "2", "3", "4"] {
        servers.clients[0].create_all(&[key], &"v".repeat(1 << 20));
    }
    let client = servers.connect(0).with("token", WRITER);
    let mut stream =
        client.stream::<_, SnapshotResponse>("Maintenance/Snapshot", SnapshotRequest {}).unwrap();
    stream.next().unwrap();
    servers.withdraw_tokens();
    wait_for("the token is withdrawn", || servers.connect(0).with("token", WRITER).status().err());
    // `next` panics if the stream ends with OK.
    while stream.next().is_ok() {}
}
