//! Runs the commands in `docs/operations.md`, in order, on machines that are directories and loopback
//! addresses.

use std::fs::{self, File, OpenOptions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::harness::{free_network, program, signal};
use crate::output::Run;

/// Starts and stops the server of a machine. `$ROOT` is the machine's directory.
const SYSTEMCTL: &str = r#"#!/bin/sh
stop() {
    pid=$(cat "$ROOT/pid" 2>/dev/null) || return 0
    kill "$pid"
    while [ -e "/proc/$pid" ] && ! grep -q ') Z ' "/proc/$pid/stat"; do sleep 0.05; done
    rm "$ROOT/pid"
}
start() {
    for path in "$ROOT"/etc/raft-kv/* "$ROOT/var/lib/raft-kv/recovered"; do
        [ ! -e "$path" ] || grep -qxF "$path" "$ROOT/owned" || { echo "$path belongs to root"; exit 1; }
    done
    command=$(sed -n 's/^ExecStart=//p' "$ROOT/etc/systemd/system/raft-kv.service")
    env -i RAFT_KV_STOP_ON_STDIN_EOF=true $command <"$HOLD" >>"$ROOT/output" 2>&1 &
    echo $! >"$ROOT/pid"
}
case "$1" in
    start | enable) start ;;
    stop | disable) stop ;;
    restart) stop && start ;;
    reload) kill -HUP "$(cat "$ROOT/pid")" ;;
esac
"#;

/// Records that the server's user exists. The test itself runs everything as one user.
const USERADD: &str = r#"#!/bin/sh
for user; do :; done
grep -qx "User=$user" "$ROOT/etc/systemd/system/raft-kv.service" && touch "$ROOT/user-$user:"
"#;

/// Records the files that `chown -R USER:` gives to the server's user.
const CHOWN: &str = r#"#!/bin/sh
[ -e "$ROOT/user-$2" ] && find "$3" >>"$ROOT/owned"
"#;

/// Runs the command after `runuser -u USER --`.
const RUNUSER: &str = r#"#!/bin/sh
[ -e "$ROOT/user-$2:" ] && shift 3 && exec "$@"
"#;

/// Runs a command on another machine.
const SSH: &str = r#"#!/bin/sh
machine=$ALL/${1##*.}
shift
echo "$*" | sed "s|$ROOT/|$machine/|g" | sh -e
"#;

/// Copies files to another machine.
const SCP: &str = r#"#!/bin/sh -e
for to; do :; done
host=${to%%:*} path=${to#*:}
machine=$ALL/${host##*.}
while [ $# -gt 1 ]; do
    copy="$machine${path#"$ROOT"}$(basename "$1")"
    sed "s|$ROOT/|$machine/|g" "$1" >"$copy"
    chmod "$(stat -c %a "$1")" "$copy"
    shift
done
"#;

struct Machines {
    dir: TempDir,
    /// Stands for `10.0.0.`.
    network: String,
    /// The servers' standard input. They stop when this is closed, even if the test is killed.
    _hold: File,
}

impl Machines {
    fn new() -> Machines {
        let dir = tempfile::tempdir().unwrap();
        let tools = dir.path().join("tools");
        fs::create_dir(&tools).unwrap();
        let for_users = [("useradd", USERADD), ("chown", CHOWN), ("runuser", RUNUSER)];
        for (name, script) in [for_users, [("systemctl", SYSTEMCTL), ("ssh", SSH), ("scp", SCP)]].concat() {
            fs::write(tools.join(name), script).unwrap();
            fs::set_permissions(tools.join(name), fs::Permissions::from_mode(0o700)).unwrap();
        }
        for machine in 1..=4 {
            for part in ["root", "etc/systemd/system", "var/lib"] {
                fs::create_dir_all(dir.path().join(machine.to_string()).join(part)).unwrap();
            }
        }
        let hold = dir.path().join("hold");
        assert!(Command::new("mkfifo").arg(&hold).status().unwrap().success());
        let hold = OpenOptions::new().read(true).write(true).open(hold).unwrap();
        Machines { dir, network: free_network(), _hold: hold }
    }

    fn root(&self, machine: u8) -> PathBuf {
        self.dir.path().join(machine.to_string())
    }

    /// Returns a script or a unit with the addresses and paths that a machine has in this test.
    fn localise(&self, machine: u8, text: &str) -> String {
        let place = self.root(machine).display().to_string();
        let mut text = text
            .replace("10.0.0.", &self.network)
            .replace("/usr/local/bin/raft-kv", program().get_program().to_str().unwrap())
            .replace("cd /root", &format!("cd {place}/root"));
        for system in ["/etc/", "/var/lib/"] {
            text = text.replace(system, &format!("{place}{system}"));
        }
        text
    }

    /// Runs a script on a machine and returns its output.
    fn run(&self, machine: u8, script: &str) -> String {
        let (root, program) = (self.root(machine), program().get_program().to_owned());
        let script = self.localise(machine, script);
        let env = root.join("env");
        let env = env.display();
        let script = format!("if [ -e {env} ]; then . {env}; fi\n{script}\nexport -p >{env}\n");
        let tools = self.dir.path().join("tools");
        let bin = Path::new(&program).parent().unwrap();
        let path = format!("{}:{}:{}", tools.display(), bin.display(), std::env::var("PATH").unwrap());
        let output = Command::new("timeout")
            .args(["120", "sh", "-euc", &script])
            .current_dir(&root)
            .env("PATH", path)
            .env("ROOT", &root)
            .env("ALL", self.dir.path())
            .env("HOLD", self.dir.path().join("hold"))
            .run();
        let text = output.text();
        assert_eq!(output.code, 0, "on machine {machine}:\n{script}\n{text}");
        text
    }

    /// Switches a machine off, and loses its disk.
    fn lose(&self, machine: u8) {
        self.kill(machine);
        fs::remove_dir_all(self.root(machine).join("var/lib/raft-kv/data")).unwrap();
    }

    fn kill(&self, machine: u8) {
        let file = self.root(machine).join("pid");
        if let Some(pid) = fs::read_to_string(&file).ok().and_then(|pid| pid.trim().parse().ok()) {
            signal("KILL", pid);
            fs::remove_file(file).unwrap();
        }
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for machine in 1..=4 {
            if std::thread::panicking() {
                let read = |name| fs::read_to_string(self.root(machine).join(name)).unwrap_or_default();
                let log = read("var/lib/raft-kv/data/log.jsonl");
                let lines: Vec<&str> = log.lines().rev().take(10).collect();
                eprintln!("machine {machine}: {}\n{}", read("output"), lines.join("\n"));
            }
            self.kill(machine);
        }
    }
}

/// Returns the scripts in the handbook, each with its first line: the place where to run it.
fn scripts(text: &str) -> Vec<(String, String)> {
    let blocks = text.split("```console\n").skip(1).filter_map(|rest| rest.split_once("```"));
    let script = |(block, _): (&str, &str)| {
        let (place, script) = block.split_once('\n').unwrap();
        (place.strip_prefix("# on ").expect("a place").to_owned(), script.to_owned())
    };
    blocks.map(script).collect()
}

#[test]
fn every_procedure_works_as_written() {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/operations.md")).unwrap();
    let unit = include_str!("../../deploy/raft-kv.service");
    assert!(unit.contains("\nWants=network-online.target\nAfter=network-online.target\n"));
    let machines = Machines::new();
    fs::write(machines.root(1).join("root/raft-kv.service"), machines.localise(1, unit)).unwrap();
    if TcpListener::bind(format!("{}1:7001", machines.network)).is_err() {
        eprintln!("SKIPPED: this system has only one loopback address");
        return;
    }
    let mut count = 0;
    for (place, script) in scripts(&text) {
        count += 1;
        // "Replace a dead node" begins here.
        if script.contains("ssh 10.0.0.4 ") {
            machines.kill(3);
        }
        if place == "each machine, with its own number" {
            for machine in 1..=3 {
                machines.run(machine, &script.replace("N=1\n", &format!("N={machine}\n")));
            }
        } else if place == "each surviving machine" {
            machines.lose(2);
            machines.lose(4);
            let found = machines.run(1, &script);
            assert!(found.contains("node 1: position"), "{found}");
        } else {
            let machine = place.strip_prefix("10.0.0.").and_then(|number| number.parse().ok());
            machines.run(machine.expect("a machine"), &script);
        }
    }
    assert!(count >= 20, "only {count} scripts were found");
    for machine in [1, 4] {
        for secret in ["tokens", &format!("node-{machine}-key.pem")] {
            let file = fs::metadata(machines.root(machine).join("etc/raft-kv").join(secret)).unwrap();
            assert_eq!(file.permissions().mode() & 0o077, 0, "others can read {secret} on machine {machine}");
        }
    }
    // etcd's clients check the host in a renewed certificate, and in that of a new machine.
    for machine in [2, 4] {
        let files = raft_host::TlsFiles::of_node(&machines.root(machine).join("etc/raft-kv"), machine.into());
        assert_eq!(files.check(&format!("{}{machine}", machines.network)), Ok(()));
    }
    let found = machines.run(1, "raft-kv get greeting; raft-kv member list");
    assert!(found.starts_with("hello") && found.contains("node 4") && !found.contains("node 2"), "{found}");
    for machine in [1, 4] {
        machines.run(machine, "systemctl stop raft-kv");
    }
}
