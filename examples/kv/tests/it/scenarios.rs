//! Runs each scenario as a process and checks its output.

use std::io::Read;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::harness::{command, signal, wait_until};
use crate::output::Run;

const PROGRAM: &str = env!("CARGO_BIN_EXE_raft-kv");

fn scenario(arguments: &[&str], temporary: &Path) -> Command {
    scenario_of(Path::new(PROGRAM), arguments, temporary)
}

fn scenario_of(program: &Path, arguments: &[&str], temporary: &Path) -> Command {
    let mut command = command(program);
    command.arg("scenario").args(arguments).env("TMPDIR", temporary).stdin(Stdio::null());
    command
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Runs a scenario. Its checks must succeed, and its output must contain these texts in this order.
fn succeeds(name: &str, lines: &[&str]) {
    let temporary = tempfile::tempdir().unwrap();
    let stdout = scenario(&[name], temporary.path()).succeeds();
    let mut rest = stdout.as_str();
    for line in lines {
        let at =
            rest.find(line).unwrap_or_else(|| panic!("`{line}` is missing or comes too early:\n{stdout}"));
        rest = &rest[at + line.len()..];
    }
    assert!(!stdout.contains("FAILED"), "{stdout}");
    assert_eq!(std::fs::read_dir(temporary.path()).unwrap().count(), 0, "temporary files are left");
    for server in servers(&stdout) {
        assert!(!is_running(server), "the server at {server} still runs");
    }
}

/// Returns the client addresses of all servers that the scenario started.
fn servers(stdout: &str) -> Vec<SocketAddr> {
    let started = stdout.lines().filter_map(|line| line.split_once("clients at http://"));
    started.map(|(_, addr)| addr.trim_end().parse().unwrap()).collect()
}

/// Returns whether a server accepts connections. Its process id wouldn't tell: a process keeps the id after
/// its end until its parent waits for it, and then another process may get it.
fn is_running(server: SocketAddr) -> bool {
    TcpStream::connect(server).is_ok()
}

#[test]
fn election_1_one_alone_cannot_win() {
    succeeds(
        "election-1",
        &[
            "becomes candidate of term 1",
            // A vote counts once it is on disk. With a slow disk, its term may be over by then.
            "vote from node 1 granted: has 1, needs 2 (term ",
            "becomes candidate of term ",
            "becomes candidate of term ",
            "OK       : its term grows with each attempt: [1, 2, 3",
            "-> HTTP 503: \"the write was not applied: no leader is known; this node is a candidate",
            "becomes pre-candidate and stays in term",
            "and stays the same at each attempt",
            "-> HTTP 503: \"the write was not applied: no leader is known; this node is a pre-candidate",
            "outcome none",
        ],
    );
}

#[test]
fn election_2_two_of_three_elect_a_leader() {
    succeeds(
        "election-2",
        &[
            "OK       : it has only its own vote and needs two",
            "becomes leader of term",
            "OK       : no term has two leaders",
            "-> HTTP 204: index",
            "OK       : the leader serves",
        ],
    );
}

#[test]
fn election_3_heartbeats_keep_followers_quiet() {
    succeeds(
        "election-3",
        &[
            "receives Heartbeat of term",
            "it would campaign after",
            "OK       : no node campaigned, voted or changed its role",
            "kill -9 of node",
            "has no contact with a leader for",
            "OK       : without heartbeats a follower campaigns",
        ],
    );
}

#[test]
fn election_4_a_leader_without_followers_steps_down() {
    succeeds(
        "election-4",
        &[
            "-> HTTP 204: index",
            "kill -9 of node",
            "has no contact with nodes [",
            "an election timeout",
            "becomes candidate of term",
            "OK       : without PreVote its term grows with each attempt",
            "-> HTTP 503: \"the write was not applied: no leader is known",
            "consistency=stale to node",
            "-> HTTP 200",
        ],
    );
}

#[test]
fn replicate_log_1_the_path_of_a_write() {
    succeeds(
        "replicate-log-1",
        &[
            "receives from a client: put of key `color`, 4 bytes",
            "appends write",
            // "entry", or "entries" if the write shares a message with an entry of the leader.
            "sends entr",
            "sends entr",
            "gets an acknowledgement from node",
            "advances its commit index to",
            "OK       : received, appended, sent to both followers before any response",
            "OK       : committed with two durable copies of three, then applied, then answered",
            "OK       : all three state machines hold the value",
        ],
    );
}

#[test]
fn replicate_log_2_a_follower_catches_up() {
    succeeds(
        "replicate-log-2",
        &[
            "kill -9 of node",
            "= red to node",
            "OK       : committed and answered with the copies of nodes",
            "starts as process",
            "has the leader's log to its end",
            "OK       : its own state machine has the value `red`",
        ],
    );
}

#[test]
fn replicate_log_3_an_unknown_outcome() {
    succeeds(
        "replicate-log-3",
        &[
            "-> HTTP 504: \"the outcome is unknown",
            "outcome unknown",
            "not committed, not applied",
            "has no contact with nodes [",
            "only it can, because its log is longer",
            "is committed after all",
            "changes nothing: the key was last written at index",
            "the same request with a new serial is a new write",
            "-> HTTP 504: \"the outcome is unknown",
            "so the write had no effect",
            "this time the retry applies the write",
        ],
    );
}

#[test]
fn an_unknown_scenario_or_a_used_directory_is_rejected() {
    let temporary = tempfile::tempdir().unwrap();
    for word in ["election-5", "election-1", "election-4", "replicate-log-1", "replicate-log-3", "all"] {
        scenario(&["election-5"], temporary.path()).reports(2, word);
    }
    let dir = temporary.path().join("data");
    std::fs::create_dir_all(dir.join("election-2")).unwrap();
    scenario(&["all", "--data-dir"], temporary.path()).arg(dir).reports(2, "election-2 already exists");
}

/// Starts a scenario and waits until it prints `line`. Returns the process and its output so far.
fn begin(mut scenario: Command, line: &str) -> (Child, String) {
    let mut child = scenario.stdout(Stdio::piped()).stderr(cases::captured::output()).spawn().unwrap();
    let mut stdout = String::new();
    let mut byte = [0];
    while !stdout.contains(line) {
        // Read byte by byte, because the caller may read the rest.
        child
            .stdout
            .as_mut()
            .unwrap()
            .read_exact(&mut byte)
            .unwrap_or_else(|_| panic!("it ended:\n{stdout}"));
        stdout.push(char::from(byte[0]));
    }
    (child, stdout)
}

/// A line that is printed when all three servers run and have a leader.
const WATCHING: &str = "2. Nothing happens";

#[test]
fn a_failed_check_is_reported() {
    let temporary = tempfile::tempdir().unwrap();
    let (child, stdout) = begin(scenario(&["election-3"], temporary.path()), WATCHING);
    // Suspend the leader. Without heartbeats a follower campaigns, and the scenario's check fails.
    let leader = stdout.lines().rev().find(|line| line.contains("becomes leader of term")).unwrap();
    let name = leader.split('|').next().unwrap();
    let start =
        stdout.lines().find(|line| line.starts_with(name) && line.contains("starts as process")).unwrap();
    let (_, process) = start.split_once("starts as process ").unwrap();
    signal("STOP", process.split(',').next().unwrap().parse().unwrap());
    let output = child.wait_with_output().unwrap();
    let rest = text(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{stdout}{rest}");
    let failed = rest.lines().find(|line| line.contains("FAILED: expected")).unwrap();
    assert!(failed.contains("no campaign and no role change while heartbeats arrive; saw: node"), "{failed}");
    // The first line can come from either follower: the timeout of one, or the other's reaction to its
    // campaign.
    let what =
        ["has no contact with a leader for", "knows no leader", "campaigns", "votes for", "votes needed"];
    assert!(what.iter().any(|what| failed.contains(what)), "{failed}");
    assert!(!rest.contains("OK       : no node campaigned"), "{rest}");
    assert!(servers(&stdout).iter().all(|server| !is_running(*server)));
}

#[test]
fn an_interrupted_scenario_stops_its_servers_and_removes_its_files() {
    let temporary = tempfile::tempdir().unwrap();
    let (mut child, stdout) = begin(scenario(&["election-3"], temporary.path()), WATCHING);
    // The scenario must clean up even if its output is closed.
    drop(child.stdout.take());
    signal("INT", child.id());
    assert_eq!(child.wait().unwrap().code(), Some(1));
    assert!(servers(&stdout).iter().all(|server| !is_running(*server)), "{stdout}");
    assert_eq!(std::fs::read_dir(temporary.path()).unwrap().count(), 0);
}

#[test]
fn the_servers_stop_when_the_scenario_is_killed() {
    let temporary = tempfile::tempdir().unwrap();
    let (mut child, stdout) = begin(scenario(&["election-3"], temporary.path()), WATCHING);
    child.kill().unwrap();
    child.wait().unwrap();
    wait_until("the servers stop", || servers(&stdout).iter().all(|server| !is_running(*server)));
}

#[test]
#[cfg(target_os = "linux")]
fn a_scenario_ends_with_the_program_that_began_it() {
    let temporary = tempfile::tempdir().unwrap();
    // A program that was just written can't be started while another test starts a process.
    let programs = tempfile::tempdir_in(Path::new(PROGRAM).parent().unwrap()).unwrap();
    let program = programs.path().join("raft-kv");
    std::fs::hard_link(PROGRAM, &program).unwrap();
    let running = scenario_of(&program, &["replicate-log-2"], temporary.path());
    let (child, stdout) = begin(running, "clients at http://");
    // Like a build or an update. The scenario restarts a server later.
    std::fs::remove_file(&program).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{stdout}{}", text(&output.stdout));
}
