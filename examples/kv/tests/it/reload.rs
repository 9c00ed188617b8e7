//! Changes settings while a server runs.

use std::path::Path;
use std::process::Stdio;

use crate::harness::{Cluster, Node, program, signal, wait_until};
use crate::output::Run;
use crate::tls::certify;

/// Runs a client command. Returns its exit code.
fn run(node: &Node, ca: &Path, token: &Path, command: &[&str]) -> i32 {
    let url = format!("https://{}", node.http);
    let access = ["--ca".as_ref(), ca, "--token-file".as_ref(), token];
    program().args(command).args(["--url", &url]).args(access).run().code
}

/// Asks the server to reload its settings, and waits until it has logged the result.
fn reload(node: &Node, result: &str) {
    let before = node.logged(result);
    signal("HUP", node.pid());
    wait_until(result, || node.logged(result) > before);
}

#[test]
fn certificates_tokens_and_the_log_level_change_without_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let write = |name: &str, text: &str| std::fs::write(path(name), text).unwrap();
    let (certificates, old_ca) = (path("certificates"), path("old-ca.pem"));
    certify(&certificates, "1");
    std::fs::copy(certificates.join("ca.pem"), &old_ca).unwrap();
    write("old", "0123456789abcdef");
    write("new", "fedcba9876543210");
    write("tokens", "admin 0123456789abcdef");
    write("node.toml", "https = true");

    let mut cluster = Cluster::new(1, &[]);
    let node = &mut cluster.nodes[0];
    node.use_certificates(&certificates);
    node.set_argument("--tokens", path("tokens"));
    node.set_argument("--config", path("node.toml"));
    node.start();
    let (node, new_ca) = (&cluster.nodes[0], certificates.join("ca.pem"));
    wait_until("a write succeeds", || run(node, &old_ca, &path("old"), &["put", "k", "v"]) == 0);

    // A mistake changes nothing, not even the parts that are valid.
    write("tokens", "admin fedcba9876543210");
    std::fs::write(certificates.join("node-1.pem"), "broken").unwrap();
    reload(node, "settings not reloaded, the old ones stay");
    assert_eq!(run(node, &old_ca, &path("old"), &["get", "k"]), 0);
    assert_eq!(run(node, &old_ca, &path("new"), &["get", "k"]), 1);

    std::fs::remove_dir_all(&certificates).unwrap();
    certify(&certificates, "1");
    write("node.toml", "https = true\nlog-level = 'debug'");
    assert_eq!(node.logged("write received"), 0);
    reload(node, "settings reloaded");
    assert_eq!(run(node, &old_ca, &path("new"), &["get", "k"]), 4, "the old authority must be refused");
    assert_eq!(run(node, &new_ca, &path("old"), &["get", "k"]), 1, "the old token must be refused");
    assert_eq!(run(node, &new_ca, &path("new"), &["put", "k", "w"]), 0);
    wait_until("the write is traced", || node.logged("entry applied") > 0);

    assert_eq!(run(node, &new_ca, &path("new"), &["log-level", "error"]), 0);
    let traced = node.logged("write received");
    assert_eq!(run(node, &new_ca, &path("new"), &["put", "k", "x"]), 0);
    assert_eq!(run(node, &new_ca, &path("new"), &["log-level", "info"]), 0);
    wait_until("the change is logged", || node.logged("log level changed") > 0);
    assert_eq!(node.logged("write received"), traced);
}

#[test]
fn changed_files_are_reported_and_loaded_only_with_the_option() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let write = |name: &str, text: &str| std::fs::write(path(name), text).unwrap();
    let (certificates, ca) = (path("certificates"), path("certificates/ca.pem"));
    certify(&certificates, "1");
    write("old", "0123456789abcdef");
    write("new", "fedcba9876543210-0123");
    write("tokens", "admin 0123456789abcdef\n");
    write("node.toml", "https = true");
    let mut cluster = Cluster::new(1, &[]);
    let node = &mut cluster.nodes[0];
    node.use_certificates(&certificates);
    node.set_argument("--tokens", path("tokens"));
    node.set_argument("--config", path("node.toml"));
    node.start();
    let node = &cluster.nodes[0];
    let writes = |token| run(node, &ca, &path(token), &["put", "k", "v"]) == 0;
    wait_until("a write succeeds", || writes("old"));

    write("tokens", "admin fedcba9876543210-0123\n");
    node.wait_log(&["have changed, and take effect at the next reload", "tokens"]);
    assert!(writes("old") && !writes("new"));
    write("node.toml", "https = true\nreload-credentials = true");
    reload(node, "settings reloaded");

    // A file needs no final line break, and doesn't wait for an invalid one.
    write("certificates/node-1.pem", "broken\n");
    write("tokens", "admin 0123456789abcdef");
    wait_until("the token is replaced", || writes("old"));
    assert!(!writes("new"));
    let show = |command: &[&str]| {
        let access =
            ["--ca".as_ref(), ca.as_path(), "--token-file".as_ref(), &path("old")].map(Path::to_owned);
        program().args(command).args(["--url", &format!("https://{}", node.http)]).args(access).run().stdout
    };
    wait_until("health has the failure", || show(&["status"]).contains("[reload_failed]"));
    assert_eq!(node.logged("settings not reloaded, the old ones stay"), 1, "further attempts aren't logged");

    write("tokens", "no right\n");
    std::fs::remove_dir_all(&certificates).unwrap();
    certify(&certificates, "1");
    wait_until("the new certificates work", || writes("old"));
    wait_until("health has the other failure", || show(&["status"]).contains("[reload_failed]"));
    write("tokens", "admin 0123456789abcdef");
    wait_until("the failure ends with the old file's return", || {
        let status = show(&["status"]);
        status.contains("leader") && !status.contains("[reload_failed]")
    });
    for command in [&["status"][..], &["member", "list"]] {
        assert!(show(command).contains(&format!(" https://{}", node.http)), "{command:?}");
    }
}

#[test]
fn a_signal_does_not_end_a_server_that_still_reads_its_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("node.toml");
    assert!(crate::harness::command("mkfifo").arg(&pipe).status().unwrap().success());
    let mut server = program();
    server.args(["start", "--config"]).arg(&pipe).stderr(Stdio::null());
    let mut server = server.spawn().unwrap();
    // This waits until the server has opened the other end.
    let writer = std::fs::File::options().write(true).open(&pipe).unwrap();
    signal("HUP", server.id());
    drop(writer);
    assert_eq!(server.wait().unwrap().code(), Some(2), "it goes on, and finds that the options are missing");
}
