//! Imports, backups, restores and recoveries, as an operator runs them.

#[path = "../../benches/backup/steps.rs"]
mod steps;

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::Path;

use rusqlite::Connection;

use crate::terminal::{Terminal, command};

fn create(path: &Path, sql: &str) {
    Connection::open(path).unwrap().execute_batch(sql).unwrap();
}

fn assert_fails(directory: &Path, setup: &str, arguments: &str, reason: &str) {
    let output = command(directory, setup, arguments).output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && text.contains(reason), "{arguments}: {text}");
}

#[test]
fn the_readme_takes_a_database_through_a_lost_majority_and_back() {
    let section = include_str!("../../README.md").split("\n## ").find(|it| it.starts_with("Import")).unwrap();
    let mut script: String =
        section.split("```text\n").skip(1).map(|it| it.split("```").next().unwrap()).collect();
    for (id, addr) in cases::addresses::free(3) {
        script = script.replace(&format!("127.0.0.1:750{id}"), &addr);
    }
    let (directory, mut terminals, mut response) =
        (tempfile::tempdir().unwrap(), BTreeMap::new(), String::new());
    for line in script.lines() {
        let (prompt, input) = line.split_once(' ').unwrap();
        if prompt.is_empty() {
            assert!(input.trim().split('…').all(|part| response.contains(part)), "{response}, not {line}");
        } else if let Some(arguments) = input.strip_prefix("db ") {
            let terminal = Terminal::open(command(directory.path(), "", arguments));
            response = terminal.read();
            assert!(
                terminals.insert(&prompt[..1], terminal).is_none_or(|mut it| it
                    .process
                    .wait()
                    .unwrap()
                    .success())
            );
        } else if let Some((file, sql)) = input.strip_prefix("sqlite3 ").and_then(|it| it.split_once(' ')) {
            create(&directory.path().join(file), sql.trim_matches('"'));
        } else if input == "^C" {
            terminals.remove(&prompt[..1]).unwrap();
        } else {
            response = terminals[&prompt[..1]].ask(input);
        }
    }
    assert!(["db import", "> backup", "db recover", "db restore"].iter().all(|step| script.contains(step)));
}

#[test]
fn a_restore_that_fails_or_is_killed_leaves_no_node() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let open = |arguments: &str| Terminal::open(command(directory, "", arguments));
    let start = |name: &str| {
        let node = open(&format!("start 1 {name} 1=127.0.0.1:0"));
        node.read();
        node
    };
    create(
        &directory.join("source"),
        "CREATE TABLE t(a); INSERT INTO t(rowid, a) VALUES (7, zeroblob(4000000))",
    );
    let source = fs::read(directory.join("source")).unwrap();
    open("import 1 old source").read();
    assert!(fs::read(directory.join("source")).unwrap() == source);
    start("old").ask("backup backup");
    assert_fails(directory, "", "recover 1 new old", "are a majority");
    assert_fails(directory, "", "restore 1 old backup", "has a database already");

    let mut backup = fs::read(directory.join("backup")).unwrap();
    backup[3_000_000] ^= 1;
    fs::write(directory.join("damaged"), &backup).unwrap();
    // A limit on the size of files stands in for a full disk.
    let full = "trap '' XFSZ; ulimit -f 2000";
    for (setup, arguments, reason) in [
        ("", "restore 1 new damaged", "checksum is wrong"),
        ("", "restore 0 new backup", "`0` is not a node id"),
        ("", "1 new 1=127.0.0.1:0", "usage: "),
        ("", "start 1 new 0=127.0.0.1:0", "`0` is not a node id"),
        ("", "restore 1 new source", "no backup format"),
        ("", "import 1 new backup", "not a database"),
        (full, "restore 1 new backup", "too large"),
        (full, "import 1 new source", "can't import"),
    ] {
        assert_fails(directory, setup, arguments, reason);
        assert_eq!(fs::read_dir(directory.join("new")).unwrap().count(), 0, "{arguments}");
    }
    let killed = open("restore 1 new /dev/stdin");
    killed.process.stdin.as_ref().unwrap().write_all(&backup[..2_000_000]).unwrap();
    assert_fails(directory, "", "restore 1 new backup", "in use");
    drop(killed);
    for start in ["start 1 new 1=127.0.0.1:0", "bootstrap 1 new 1=127.0.0.1:0"] {
        assert_fails(directory, "", start, "is unfinished");
    }
    fs::create_dir_all(directory.join("imported/import.unfinished")).unwrap();
    assert_fails(directory, "", "start 1 imported 1=127.0.0.1:0", "is unfinished");
    assert!(!directory.join("new/raft").exists());
    open("restore 1 new backup").read();
    assert_fails(directory, full, "start 1 new 1=127.0.0.1:0", "too large");
    assert_eq!(start("new").ask("query SELECT rowid, length(a) FROM t;"), "[[7,4000000]]");
}

#[test]
fn a_database_that_would_differ_between_nodes_is_refused() {
    for (sql, arguments, reason) in [
        ("CREATE TABLE t(a)", "start 1 . 1=127.0.0.1:0", "`import` it"),
        ("CREATE VIRTUAL TABLE t USING dbstat", "import 1 new db.sqlite", "t breaks a rule"),
        ("CREATE TABLE t(a); INSERT INTO t(rowid) VALUES (~(1 << 63))", "import 1 new db.sqlite", "random"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        create(&directory.path().join("db.sqlite"), sql);
        assert_fails(directory.path(), "", arguments, reason);
    }
}

#[test]
fn a_database_that_lacks_its_last_bytes_is_not_imported() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("db.sqlite");
    create(&path, "CREATE TABLE t(a); INSERT INTO t VALUES ('hello world')");
    let bytes = std::fs::read(&path).unwrap();
    std::fs::write(&path, &bytes[..bytes.len() - 5]).unwrap();
    assert_fails(directory.path(), "", "import 1 new db.sqlite", "truncated");
}

#[test]
fn the_benchmark_runs() {
    let report = steps::run(tempfile::tempdir().unwrap().path(), 200, 2);
    assert!(report.contains("| recover |"), "{report}");
}

#[test]
fn the_files_of_an_imported_database_are_private() {
    let (directory, addr) = (tempfile::tempdir().unwrap(), &cases::addresses::free(1)[0].1);
    create(&directory.path().join("shop.db"), "CREATE TABLE cards(number)");
    let run = |arguments: &str| Terminal::open(command(directory.path(), "umask 022", arguments));
    fs::create_dir(directory.path().join("data")).unwrap();
    run("import 1 data shop.db").read();
    let node = run(&format!("start 1 data 1={addr}"));
    node.read();
    node.ask("execute INSERT INTO cards VALUES ('4111');");
    for file in ["db.sqlite", "db.sqlite-wal", "db.sqlite-shm"] {
        let metadata = directory.path().join("data").join(file).metadata().unwrap();
        assert_eq!(std::os::unix::fs::MetadataExt::mode(&metadata) & 0o077, 0, "{file}");
    }
}
