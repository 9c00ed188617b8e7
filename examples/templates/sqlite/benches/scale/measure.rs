//! The measurements at one size. A test runs them on a tiny database.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::cluster::Cluster;

const MB: u64 = 1_000_000;
const CLIENTS: usize = 64;
/// The number of rows that one command inserts while the database is filled.
const ROWS_PER_FILL: u64 = 250;

/// Returns the size of all files in a directory, in bytes. A node may delete files in the meantime.
fn disk_use(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let size =
        |path: &Path| if path.is_dir() { disk_use(path) } else { path.metadata().map_or(0, |it| it.len()) };
    entries.map(|entry| size(&entry.path())).sum()
}

/// Returns the largest resident set that any running node has had, in bytes. Only Linux reports it.
fn peak_memory(cluster: &Cluster) -> Option<u64> {
    let peak = |process: u32| {
        let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
        let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
        Some(kib.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
    };
    cluster.nodes.values().filter_map(|node| peak(node.process.id())).max()
}

/// Fills three nodes with `size_mb` of rows, measures them, and returns a report. The nodes may use
/// `memory_mb` each on Linux, and writes are counted for `duration`.
pub(crate) fn run(directory: TempDir, memory_mb: u64, size_mb: u64, duration: Duration) -> String {
    // macOS refuses such a limit.
    let memory_kib = cfg!(target_os = "linux").then_some(memory_mb * MB / 1024);
    let limit = memory_kib.map_or("no limit".to_owned(), |_| format!("a limit of {memory_mb} MB"));
    let mut cluster = Cluster::start(directory, memory_kib, Duration::from_secs(60 + size_mb));
    cluster.ask(1, "execute CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, version, body);");
    let fill = |_, serial| {
        format!(
            "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {ROWS_PER_FILL}) \
            INSERT INTO t SELECT NULL, 0, printf('%01000d', i) FROM n; SELECT {serial}"
        )
    };
    let start = Instant::now();
    cluster.write(4, size_mb * MB / 1_000 / ROWS_PER_FILL, fill);
    let rows = cluster.finish(fill).iter().sum::<u64>() * ROWS_PER_FILL;
    let count = "query SELECT max(id) FROM t;";
    let check = |cluster: &Cluster, id| assert_eq!(cluster.ask(id, count), format!("[[{rows}]]"));
    (1..=3).for_each(|id| check(&cluster, id));
    let filled = start.elapsed();

    // Each write replaces a row. The multiplication scatters them over the whole table.
    let update = |client: usize, serial: u64| {
        let id = (serial * CLIENTS as u64 + client as u64) * 2_654_435_761 % rows + 1;
        format!("UPDATE t SET version = {serial}, body = '{serial:01000}' WHERE id = {id} RETURNING version")
    };
    let (start, mut writes) = (Instant::now(), 0);
    while start.elapsed() < duration {
        cluster.write(CLIENTS, 100, update);
        writes += 100;
    }
    let rate = f64::from(writes) / start.elapsed().as_secs_f64();
    let mut memory = peak_memory(&cluster);

    let (mut opened, mut answered) = (Vec::new(), Vec::new());
    for id in [1, 2, 3, 1, 2] {
        cluster.write(CLIENTS, 100, update);
        cluster.finish(update);
        memory = memory.max(peak_memory(&cluster));
        cluster.kill(id);
        let start = Instant::now();
        cluster.start_node(id);
        opened.push(start.elapsed());
        check(&cluster, id);
        answered.push(start.elapsed());
    }
    opened.sort();
    answered.sort();
    let database = cluster.directory(1).join("db.sqlite").metadata().unwrap().len();
    let (total, log) = (disk_use(&cluster.directory(1)), disk_use(&cluster.directory(1).join("raft")));

    // The new node replaces node 3, which saves the disk space for one copy.
    cluster.ask(1, "remove 3");
    memory = memory.max(peak_memory(&cluster));
    cluster.kill(3);
    fs::remove_dir_all(cluster.directory(3)).unwrap();
    let start = Instant::now();
    cluster.start_node(4);
    cluster.add_node(1, update);
    check(&cluster, 4);
    let added = start.elapsed();
    let memory =
        memory.max(peak_memory(&cluster)).map_or("unknown".to_owned(), |peak| format!("{} MB", peak / MB));

    let (database, total, log) = (database / MB, total / MB, log / MB);
    [
        format!("database of {database} MB, filled in {filled:.1?}"),
        format!("  peak resident memory   {memory}, with {limit} on heap and stacks"),
        format!("  writes per second      {rate:.0}, from {CLIENTS} clients"),
        format!("  restart, until open    {:.0?} (from {:.0?} to {:.0?})", opened[2], opened[0], opened[4]),
        format!(
            "  restart, until a query {:.0?} (from {:.0?} to {:.0?})",
            answered[2], answered[0], answered[4]
        ),
        format!("  disk use of a node     {total} MB, of which Raft has {log} MB"),
        format!("  adding a node          {added:.1?}, while one client writes"),
    ]
    .join("\n")
}
