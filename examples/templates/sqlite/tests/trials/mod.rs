//! Writes that stay within the budget of steps, but would stop or block every node.

use std::io::Write;
use std::ops::Range;
use std::time::{Duration, Instant};

use rusqlite::Connection;
use tempfile::TempDir;

use crate::terminal::{self, Terminal};

/// A cluster of one node.
struct Single {
    directory: TempDir,
    member: String,
}

impl Single {
    fn new() -> Single {
        let member = format!("1={}", cases::addresses::free(1).into_iter().next().unwrap().1);
        let directory = tempfile::tempdir().unwrap();
        let mut bootstrap = terminal::command(directory.path(), "", &format!("bootstrap 1 data {member}"));
        assert!(bootstrap.status().unwrap().success());
        Single { directory, member }
    }

    fn start(&self, trial_seconds: u32) -> Terminal {
        let setup = format!("ulimit -c 0; export RAFT_TRIAL_SECONDS={trial_seconds}");
        let arguments = format!("start 1 data {}", self.member);
        let node = Terminal::open(terminal::command(self.directory.path(), &setup, &arguments));
        assert_eq!(node.read(), "node 1 is running");
        node
    }
}

fn send(node: &Terminal, line: &str) {
    writeln!(node.process.stdin.as_ref().unwrap(), "{line}").unwrap();
}

fn assert_refused(node: &Terminal, line: &str, cause: &str) {
    let mut response = String::new();
    // Under load, the node may time out before the trial.
    for _ in 0..3 {
        send(node, line);
        response = node.read();
        if response.contains("trial run") {
            break;
        }
    }
    assert!(response.contains("trial run") && response.contains(cause), "{line:.80}: {response}");
}

#[test]
fn a_write_that_exhausts_the_memory_or_the_stack_never_enters_the_log() {
    let views = |levels: Range<u32>, value: &str| -> String {
        levels.map(|at| format!("CREATE VIEW v{} AS SELECT {value} AS a FROM v{at};", at + 1)).collect()
    };
    let single = Single::new();
    let node = single.start(250);
    node.ask(&format!("once 1 1 0 CREATE TABLE v0(a); {}", views(0..8, "a + a")));
    let wide = format!("max(a{})", ", a".repeat(999));
    let deep: String = (0..200).map(|at| format!(", c{} AS (c{at}{})", at + 1, "+1".repeat(500))).collect();
    let large = ", zeroblob(a * 3000000) || 'x'".repeat(30);
    for (sql, cause) in [
        // While compiling: too much memory, too many instructions, and too much stack.
        (format!("SELECT {wide} FROM (SELECT {wide} AS a FROM v8)"), "out of memory"),
        (views(8..9, &wide), "out of memory"),
        (format!("CREATE TRIGGER r UPDATE OF a ON v0 BEGIN SELECT {wide} FROM v8; END"), "out of memory"),
        (format!("CREATE TABLE g(c0{deep})"), "overflowed its stack"),
        // Only while running, and only with these rows.
        (format!("UPDATE v0 SET a = min(a{large})"), "out of memory"),
    ] {
        assert_refused(&node, &format!("execute INSERT INTO v0 VALUES (5); {sql};"), cause);
    }
    drop(node);
    let node = single.start(250);
    node.ask(&format!("once 1 2 0 INSERT INTO v0 SELECT 1{};", " + 0".repeat(900)));
    assert_eq!(node.ask("execute SELECT a FROM v8;"), "[[256]]");
}

#[test]
fn a_retry_gets_its_result_although_it_would_fail_a_trial_now() {
    let single = Single::new();
    let node = single.start(250);
    node.ask("once 1 1 0 CREATE TABLE t AS SELECT 0 AS a;");
    let sql = format!("UPDATE t SET a = min(15000000{}) RETURNING a", ", zeroblob(a) || 'x'".repeat(30));
    for _ in 0..2 {
        assert_eq!(node.ask(&format!("once 1 2 0 {sql};")), "client 1: [[15000000]]");
    }
    for _ in 0..2 {
        assert_refused(&node, &format!("once 1 3 0 {sql};"), "out of memory");
    }
}

#[test]
fn slow_steps_block_no_node_across_a_restart() {
    let single = Single::new();
    let node = single.start(250);
    // Each `count(*)` is one step, but reads more pages than SQLite caches.
    node.ask(
        "once 1 1 0 CREATE TABLE t AS WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n LIMIT 2000) \
         SELECT zeroblob(3000) AS a FROM n; CREATE TABLE u(a); \
         CREATE TRIGGER r INSERT ON u BEGIN SELECT count(*) FROM t; END;",
    );
    let slow = "execute INSERT INTO u SELECT 1 FROM t, t AS other;";
    assert_eq!(node.ask("query SELECT count(*) FROM t;"), "[[2000]]");
    send(&node, slow);
    let db = Connection::open(single.directory.path().join("data/db.sqlite")).unwrap();
    db.busy_timeout(Duration::from_millis(500)).unwrap();
    let start = Instant::now();
    while db.execute_batch("BEGIN IMMEDIATE; ROLLBACK").is_ok() {
        assert!(start.elapsed() < Duration::from_secs(120), "the trial doesn't start");
        std::thread::sleep(Duration::from_millis(50));
    }
    // The child must release SQLite's lock when its parent is killed.
    drop((node, db));
    let node = single.start(1);
    assert_refused(&node, slow, "no result within 1s");
    assert_eq!(node.ask("execute SELECT count(*) FROM u;"), "[[0]]");
}

#[test]
fn writes_of_any_size_are_refused_before_the_disk_is_full() {
    let Single { directory, member } = Single::new();
    let mount = "mount -t tmpfs -o size=140m none disk; cp -R data disk";
    let disk = format!(r#"mkdir -p disk; exec unshare -rm sh -ec '{mount}; exec "$@"' -"#);
    if !terminal::command(directory.path(), &format!("{disk} true"), "").output().unwrap().status.success() {
        return println!("SKIPPED: can't mount a small disk");
    }
    let (setup, arguments) = (format!(r#"{disk} "$0" "$@""#), format!("start 1 disk/data {member}"));
    let node = Terminal::open(terminal::command(directory.path(), &setup, &arguments));
    assert_eq!(node.read(), "node 1 is running");
    node.ask("once 1 1 0 CREATE TABLE t(a);");
    let insert = |mib: u32| {
        format!(
            "execute WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n LIMIT 256 * {mib}) \
             INSERT INTO t SELECT zeroblob(4000) FROM n;"
        )
    };
    assert_refused(&node, &insert(300), "more space");
    // That refusal has left nothing behind.
    node.ask(&insert(20));
    for mib in [20, 1] {
        let is_refused = |_| {
            send(&node, &insert(mib));
            node.read().contains("more space")
        };
        assert!((0..140).any(is_refused), "writes of {mib} MiB");
    }
    node.ask("execute DELETE FROM t;");
    node.ask(&insert(1));
}

#[test]
fn a_line_that_is_incomplete_or_not_utf_8_gets_an_error_and_changes_nothing() {
    let single = Single::new();
    let node = single.start(250);
    node.ask("\u{feff}once 1 1 0 CREATE TABLE t(a); INSERT INTO t VALUES (1), (2);\r");
    for (line, response) in [
        (&b"execute DELETE FROM t"[..], "error: nothing was executed"),
        (b"  WHERE a = 1;", "error: unknown request"),
        (b"once 1 2 0 UPDATE t SET a = 0 -- only one;", "client 1: error: nothing was executed"),
        (b"query SELECT * FROM t", "error: nothing was executed"),
        (b"execute INSERT INTO t VALUES ('Zo\xeb');", "error: invalid utf-8"),
        (b"once 1 2 0 INSERT INTO t VALUES ('Zo\xeb');", "client 1: error: invalid utf-8"),
    ] {
        node.process.stdin.as_ref().unwrap().write_all(&[line, b"\n"].concat()).unwrap();
        let found = node.read();
        assert!(found.starts_with(response), "{}: {found}", line.escape_ascii());
    }
    assert_eq!(node.ask("query SELECT * FROM t;"), "[[1],[2]]");
}
