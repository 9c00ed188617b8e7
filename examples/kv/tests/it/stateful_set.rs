//! Runs servers with the arguments in the manifests in `deploy`. Each pod has a loopback address in place
//! of its host name, and a directory in place of its volume.

use std::fs;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::harness::{free_network, program, wait_until};
use crate::output::Run;
use crate::tls::certify;

struct StatefulSet {
    dir: TempDir,
    network: String,
    pods: Vec<Child>,
}

impl StatefulSet {
    fn command(&self) -> Command {
        let mut command = program();
        command.current_dir(&self.dir);
        command
    }

    fn start(&self, manifest: &str, id: usize) -> Child {
        let (_, rest) = manifest.split_once(" args:\n").unwrap();
        let lines = rest.lines().map(str::trim).filter(|line| !line.starts_with('#'));
        let arguments = lines.map_while(|line| line.strip_prefix("- ")).map(|argument| {
            argument
                .replace("[::]", "raft-kv-$(ID)")
                .replace("/var/lib/raft-kv/", "volume-$(ID)/")
                .replace("/etc/raft-kv/", "")
                .replace("raft-kv-", &self.network)
                .replace(".$(DOMAIN)", "")
                .replace("$(NAMESPACE)", "default")
                .replace("$(ID)", &id.to_string())
        });
        let mut command = self.command();
        command.args(arguments).args(["--stop-on-stdin-eof", "--log-level=error"]);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(cases::captured::output()).spawn().unwrap()
    }

    fn scale(&mut self, replicas: usize) {
        while self.pods.len() < replicas {
            self.pods.push(self.start(include_str!("../../deploy/kubernetes.yaml"), self.pods.len() + 1));
        }
        for mut pod in self.pods.drain(replicas..) {
            let _ = pod.kill().and_then(|()| pod.wait());
        }
    }

    /// Repeats a command on a pod until it prints one of these texts.
    fn exec(&self, id: usize, line: &str, texts: &[&str]) {
        let line =
            format!("{line} --url https://{}{id}:7001 --ca ca.pem --token-file my-token", self.network);
        wait_until(&line, || {
            let printed = self.command().args(line.split(' ')).run().text();
            texts.iter().any(|text| printed.contains(text))
        });
    }
}

impl Drop for StatefulSet {
    fn drop(&mut self) {
        self.scale(0);
    }
}

#[test]
fn the_stateful_set_scales_from_three_to_five_and_back() {
    let network = free_network();
    let mut set = StatefulSet { dir: tempfile::tempdir().unwrap(), network, pods: Vec::new() };
    certify(set.dir.path(), "1 2 3 4 5");
    fs::write(set.dir.path().join("tokens"), "admin 0123456789abcdef").unwrap();
    fs::write(set.dir.path().join("my-token"), "0123456789abcdef").unwrap();
    for id in 1..=3 {
        assert!(set.start(include_str!("../../deploy/bootstrap.yaml"), id).wait().unwrap().success());
    }
    set.scale(3);
    set.exec(1, "put greeting hello --json", &["\"index\""]);

    set.scale(5);
    for id in [4, 5] {
        let add = format!("member add --id {id} --role voter --raft-addr {}{id}:7101", set.network);
        set.exec(1, &add, &[&format!("{id}], learners []")]);
    }
    set.exec(5, "health --cluster", &["survives 2 more failures"]);
    set.exec(5, "get greeting", &["hello"]);
    // The new pods restart with the same arguments.
    set.scale(3);
    set.scale(5);
    set.exec(4, "health --cluster", &["survives 2 more failures"]);

    for id in [5, 4] {
        set.exec(1, &format!("member remove --id {id}"), &["is removed", "is not a member"]);
    }
    set.scale(3);
    set.exec(1, "health --can-stop 3", &["node 3 can be stopped"]);
    set.scale(2);
    set.exec(1, "put greeting again --json", &["\"index\""]);
}
