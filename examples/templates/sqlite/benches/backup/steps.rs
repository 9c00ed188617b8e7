//! The measured steps. A test runs them on a tiny database.

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{fs, thread};

use rusqlite::Connection;

use crate::terminal::{Terminal, command};

/// Runs a step. Returns its time, and on Linux the peak resident memory of the process so far.
fn measure(terminal: &Terminal, step: impl FnOnce(&Terminal) -> String) -> String {
    let (status, (running, ended)) =
        (format!("/proc/{}/status", terminal.process.id()), mpsc::channel::<()>());
    let sample = move || {
        let status = fs::read_to_string(&status).ok()?;
        status.split_once("VmHWM:")?.1.split_whitespace().next()?.parse::<u64>().ok()
    };
    let sampler = thread::spawn(move || {
        let mut peak = sample();
        while ended.recv_timeout(Duration::from_millis(10)) == Err(RecvTimeoutError::Timeout) {
            peak = peak.max(sample());
        }
        peak
    });
    let start = Instant::now();
    eprintln!("{}", step(terminal));
    drop(running);
    let peak = sampler.join().unwrap().map_or("?".to_owned(), |kib| (kib >> 10).to_string());
    format!("{:.1} s, {peak} MiB", start.elapsed().as_secs_f64())
}

/// Takes a database through all steps, checks its rows after each, and returns a table.
pub(crate) fn run(directory: &Path, memory_mib: u64, size_mib: u64) -> String {
    // Four rows fill a page of 4 KiB.
    let (rows, tail) = (size_mib * 1024, size_mib.min(300));
    let fill = format!(
        "CREATE TABLE t(body); WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {rows})
        INSERT INTO t SELECT printf('%01000d', i) FROM n"
    );
    Connection::open(directory.join("source")).unwrap().execute_batch(&fill).unwrap();
    // macOS refuses such a limit.
    let limit =
        if cfg!(target_os = "linux") { format!("ulimit -d {}", memory_mib << 10) } else { String::new() };
    let open = |arguments: &str| Terminal::open(command(directory, &limit, arguments));
    let addrs = cases::addresses::free(2);
    let (first, second) = (&addrs[0].1, &addrs[1].1);
    let create = |verb: &str, source: &str, rows: u64| {
        let created = measure(&open(&format!("{verb} 1 {verb} {source}")), Terminal::read);
        let node = open(&format!("start 1 {verb} 1={first}"));
        let started = measure(&node, |node| node.read() + &node.ask("query SELECT 1;"));
        assert_eq!(node.ask("query SELECT count(*) FROM t WHERE body + 0 = rowid;"), format!("[[{rows}]]"));
        (node, format!("| {verb} | {created} | {started} |"))
    };

    let (node, imported) = create("import", "source", rows);
    let backup = measure(&node, |node| node.ask("backup backup"));
    drop(node);
    fs::remove_dir_all(directory.join("import")).unwrap();
    let (node, restored) = create("restore", "backup", rows);
    drop(node);
    // These two nodes only prepare the recovery. Their large writes need more than 48 MiB.
    let [node, lost] = ["start 1 restore", "start 2 lost"]
        .map(|node| Terminal::open(command(directory, "", &format!("{node} 1={first} 2={second}"))));
    node.read();
    lost.read();
    node.ask(&format!("add 2 {second}"));
    // A recovery reads the whole log, so this fills it nearly up to the next compaction.
    for row in rows + 1..=rows + tail {
        node.ask(&format!("once 1 {} 0 INSERT INTO t VALUES ('{}{row}');", row - rows, "0".repeat(100_000)));
    }
    drop((node, lost));
    fs::remove_dir_all(directory.join("lost")).unwrap();
    let (_, recovered) = create("recover", "restore", rows + tail);
    format!(
        "| | command | first start |\n|---|---|---|\n{imported}\n| backup | {backup} | |\n{restored}\n{recovered}"
    )
}
