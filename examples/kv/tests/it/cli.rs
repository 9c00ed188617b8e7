//! Checks that invalid options and unusable data directories end the program with code 2 and a clear message.

use std::net::TcpListener;

use crate::harness::{Cluster, free_addr, program};

fn refused(arguments: &[&str]) -> String {
    let output = program().args(arguments).stdin(std::process::Stdio::null()).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{arguments:?}: {text}");
    text
}

fn serve<'a>(changed: &[(&'a str, &'a str)]) -> Vec<&'a str> {
    let mut options = vec![
        ("--id", "1"),
        ("--http-addr", "127.0.0.1:1"),
        ("--raft-addr", "127.0.0.1:2"),
        ("--cluster", "1/127.0.0.1:2,2/127.0.0.1:3"),
        ("--data-dir", "/nonexistent/raft-kv"),
    ];
    for (name, value) in changed {
        match options.iter_mut().find(|(known, _)| known == name) {
            Some(option) => option.1 = value,
            None => options.push((name, value)),
        }
    }
    let mut arguments = vec!["serve"];
    arguments.extend(options.into_iter().flat_map(|(name, value)| [name, value]));
    arguments
}

#[test]
fn invalid_server_options_are_rejected() {
    assert!(refused(&[]).contains("Usage"));
    assert!(refused(&["serve", "--idd", "1"]).contains("--idd"));
    assert!(refused(&["dance"]).contains("dance"));
    assert!(refused(&["serve", "--id", "1"]).contains("--http-addr"));
    for (changed, reason) in [
        (("--id", "3"), "--id 3 is not among the nodes of --cluster: 1, 2"),
        (("--id", "0"), "at least 1"),
        (("--id", "one"), "`one` is not a node id"),
        (("--cluster", "1/127.0.0.1:2,1/127.0.0.1:3"), "node 1 occurs twice"),
        (("--cluster", "1/127.0.0.1:2,2/127.0.0.1:2"), "two nodes have the address 127.0.0.1:2"),
        (("--cluster", "1=127.0.0.1:2"), "not of the form ID/HOST:PORT"),
        (("--cluster", "1/nowhere"), "node 1: `nowhere` is not of the form HOST:PORT"),
        (("--cluster", "1/127.0.0.1:0"), "node 1: `127.0.0.1:0` is not of the form HOST:PORT"),
        (("--http-addr", "127.0.0.1:0"), "--http-addr 127.0.0.1:0 has no port"),
        (("--http-addr", "127.0.0.1:2"), "--http-addr and --raft-addr are both 127.0.0.1:2"),
        (("--raft-addr", "0.0.0.0:0"), "give it certificates with --raft-ca, or use --plain-text"),
        (("--raft-ca", "ca.pem"), "--raft-cert"),
        (("--http-addr", "localhost"), "localhost"),
        (("--advertise-http-addr", "localhost"), "`localhost` is not of the form HOST:PORT"),
        (("--tick-ms", "0"), "--tick-ms"),
        (("--election-ticks", "1"), "--election-ticks"),
        (("--heartbeat-ticks", "10"), "--election-ticks must be more than --heartbeat-ticks"),
        (("--heartbeat-ticks", "0"), "--heartbeat-ticks"),
        (("--pre-vote", "maybe"), "maybe"),
        (("--max-body", "8388609"), "8388609"),
        (("--snapshot-every", "0"), "--snapshot-every"),
        (("--log-level", "loud"), "loud"),
    ] {
        let text = refused(&serve(&[changed]));
        assert!(text.contains(reason), "{changed:?}: {text}");
    }
}

#[test]
fn a_shell_can_complete_the_commands() {
    let output = program().args(["completions", "bash"]).output().unwrap();
    assert!(String::from_utf8(output.stdout).unwrap().contains("raft__kv,backup)"));
}

#[test]
fn invalid_benchmark_options_are_rejected() {
    let url = "http://127.0.0.1:1";
    for (arguments, reason) in [
        (&["--for", "ten"][..], "`ten` is not of the form 10s, 500ms or 2m"),
        (&["--for", "0s"], "greater than zero"),
        (&["--for", "1s", "--writes", "5"], "--writes"),
        (&["--writes", "0"], "--writes"),
        (&["--clients", "0"], "--clients"),
        (&["--clients", "many"], "many"),
        (&["--reads", "101"], "--reads"),
        (&["--reads", "100", "--writes", "5"], "--reads 100 leaves no room for --writes"),
        (&["--value-bytes", "0"], "--value-bytes"),
        (&["--value-bytes", "2000000"], "--value-bytes 2000000 is more than --max-body 1048576"),
        (&["--keys", "0"], "--keys"),
        (&["--consistency", "eventual"], "eventual"),
        (&["--nodes", "0"], "--nodes"),
        (&["--heartbeat-ticks", "10"], "--election-ticks must be more than --heartbeat-ticks"),
        (
            &["--temp-dir", "/nonexistent/raft-kv"],
            "can't create a temporary directory in /nonexistent/raft-kv",
        ),
        (&["--url", "http://127.0.0.1:1/kv"], "is not of the form http://IP:PORT"),
        // These options configure the benchmark's own cluster, and so exclude --url.
        (&["--url", url, "--nodes", "3"], "--nodes"),
        (&["--url", url, "--temp-dir", "/tmp"], "--temp-dir"),
        (&["--url", url, "--tick-ms", "10"], "--tick-ms"),
    ] {
        let text = refused(&[&["bench"], arguments].concat());
        assert!(text.contains(reason), "{arguments:?}: {text}");
    }
    let unreachable = program().args(["bench", "--url", url]).output().unwrap();
    let text = String::from_utf8(unreachable.stderr).unwrap();
    assert_eq!(unreachable.status.code(), Some(4), "{text}");
    assert!(text.contains("127.0.0.1:1 can't be reached"), "{text}");
}

#[test]
fn a_port_in_use_is_rejected() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let (taken_addr, free) = (taken.local_addr().unwrap().to_string(), free_addr().to_string());
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path().join("data");
    let members = format!("1/{free}");
    let common = [
        ("--raft-addr", free.as_str()),
        ("--cluster", members.as_str()),
        ("--data-dir", dir.to_str().unwrap()),
    ];
    let text = refused(&serve(&[&common[..], &[("--http-addr", &taken_addr)]].concat()));
    assert!(text.contains(&format!("can't listen on {taken_addr} (--http-addr)")), "{text}");
    let members = format!("1/{taken_addr}");
    let options =
        [("--raft-addr", taken_addr.as_str()), ("--cluster", &members), ("--http-addr", &free), common[2]];
    let text = refused(&serve(&options));
    assert!(text.contains(&format!("can't listen on {taken_addr} (--raft-addr)")), "{text}");
    assert!(!dir.exists(), "the data directory must not be created");
}

#[test]
fn a_data_directory_of_another_node_is_rejected() {
    let mut cluster = Cluster::start(2, &[]);
    assert_eq!(cluster.nodes[0].put("/kv/k", "v").unwrap().status, 204);
    let dir = cluster.nodes[0].dir.display().to_string();
    let (http, first, second) = (free_addr().to_string(), free_addr().to_string(), free_addr().to_string());
    let two = format!("1/{first},2/{second}");
    let base =
        [("--http-addr", http.as_str()), ("--raft-addr", &first), ("--cluster", &two), ("--data-dir", &dir)];
    let refused = |more: &[(&'static str, &str)]| {
        let changed: Vec<(&str, &str)> = base
            .iter()
            .filter(|(name, _)| more.iter().all(|(other, _)| other != name))
            .chain(more)
            .copied()
            .collect();
        refused(&serve(&changed))
    };

    let text = refused(&[]);
    assert!(text.contains("is in use by another process"), "{text}");
    assert!(cluster.nodes[0].stop().success());
    let text = refused(&[("--cluster-id", "another")]);
    assert!(text.contains("belongs to a node of the cluster"), "{text}");
    let text = refused(&[("--id", "2"), ("--raft-addr", &second)]);
    assert!(text.contains("belongs to node 1, not to node 2"), "{text}");
    // The rejected attempts did no harm.
    cluster.nodes[0].start();
    cluster.leader();
    assert_eq!(cluster.nodes[0].get("/kv/k").unwrap().text(), "v");
}

#[test]
fn a_directory_with_other_files_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("thesis.tex"), "…").unwrap();
    let (http, raft) = (free_addr().to_string(), free_addr().to_string());
    let members = format!("1/{raft}");
    let options = [
        ("--http-addr", http.as_str()),
        ("--raft-addr", &raft),
        ("--cluster", &members),
        ("--data-dir", dir.path().to_str().unwrap()),
    ];
    let text = refused(&serve(&options));
    assert!(text.contains("is not the data directory of a Raft node"), "{text}");
}

#[test]
fn a_corrupt_data_directory_is_rejected() {
    let mut cluster = Cluster::start(1, &[]);
    for number in 0..50 {
        assert_eq!(cluster.nodes[0].put(&format!("/kv/{number}"), [b'v'; 5_000]).unwrap().status, 204);
    }
    assert!(cluster.nodes[0].stop().success());
    let log = cluster.nodes[0].dir.join("log-1");
    let mut bytes = std::fs::read(&log).unwrap();
    bytes[100_000..150_000].fill(0xa5);
    std::fs::write(&log, bytes).unwrap();
    let addr = |addr: std::net::SocketAddr| addr.to_string();
    let (http, raft) = (addr(cluster.nodes[0].http), addr(cluster.nodes[0].raft));
    let (members, dir) = (format!("1/{raft}"), cluster.nodes[0].dir.display().to_string());
    let options = [
        ("--http-addr", http.as_str()),
        ("--raft-addr", &raft),
        ("--cluster", &members),
        ("--data-dir", &dir),
    ];
    let output = program().args(serve(&options)).stdin(std::process::Stdio::null()).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("is corrupt"), "{text}");
}

/// Bash passes the words to the function that the script registers, like after a press of the tabulator key.
#[test]
fn bash_completes_more_than_the_first_word() {
    let complete = |line: &str| {
        let script = r#"
            source <("$0" completions bash)
            words=($1) last=$((${#words[@]} - 1))
            [[ $1 == *" " ]] && last=$((last + 1)) words[last]=""
            function=$(complete -p raft-kv | grep -o -- '-F [^ ]*') COMP_WORDS=("${words[@]}") COMP_CWORD=$last
            "${function#-F }" raft-kv "${words[last]}" "${words[last - 1]}"
            echo "${COMPREPLY[@]}""#;
        let mut bash = std::process::Command::new("bash");
        bash.arg("-c").arg(script).arg(program().get_program()).arg(line);
        let output = bash.output().expect("bash is installed");
        String::from_utf8(output.stdout).unwrap()
    };
    for (line, expected) in [
        ("raft-kv fau", "fault"),
        ("raft-kv fault ", "pause"),
        ("raft-kv get --con", "--consistency"),
        ("raft-kv get --consistency ", "stale"),
        ("raft-kv member ", "remove"),
        ("raft-kv member remove --fo", "--force"),
        ("raft-kv log-level ", "debug"),
    ] {
        let completed = complete(line);
        assert!(completed.split_whitespace().any(|word| word == expected), "{line}: {completed}");
    }
}

#[test]
fn options_are_accepted_as_people_type_them() {
    // No server runs at these addresses, so a command fails once it has accepted its options.
    let run = |arguments: &[&str], variable: &str| {
        let output = program().args(arguments).env(variable, "").output().unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    // An empty variable is none.
    for variable in ["RAFT_KV_TOKEN_FILE", "RAFT_KV_CA", "RAFT_KV_URL"] {
        let (code, text) = run(&["get", "k", "--url", "http://127.0.0.1:1, http://127.0.0.1:2,"], variable);
        assert!(code == Some(4) && text.contains("127.0.0.1:1, 127.0.0.1:2 can't be reached"), "{text}");
    }
    let urls = "http://127.0.0.1:1,http://127.0.0.1:2";
    let (code, text) = run(&["bench", "--for", "10", "--url", urls], "RAFT_KV_URL");
    assert!(code == Some(4) && text.contains("127.0.0.1:1 can't be reached"), "{text}");
    let (_, text) = run(&["fault", "delay", "--ms", "200ms", "--url", urls], "RAFT_KV_URL");
    assert!(text.contains("can't be reached"), "{text}");
    let shown = |command| program().args([command, "--help"]).output().unwrap().stdout;
    for (command, has) in [("get", true), ("status", true), ("cluster", false), ("lab", false)] {
        assert_eq!(String::from_utf8_lossy(&shown(command)).contains("--token-file"), has, "{command}");
    }
}

#[test]
fn the_lab_opens_a_copied_link() {
    let link = "http://127.0.0.1:1/#lab/nodes=5;1:kill=1@2.00004";
    let mut lab =
        program().args(["lab", link, "--port", "0"]).stdout(std::process::Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    std::io::BufRead::read_line(&mut std::io::BufReader::new(lab.stdout.take().unwrap()), &mut line).unwrap();
    lab.kill().unwrap();
    lab.wait().unwrap();
    assert!(line.ends_with("/#lab/nodes=5;1:kill=1@2\n"), "{line}");
}
