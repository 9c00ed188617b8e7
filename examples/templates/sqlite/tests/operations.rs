//! Runs the database in processes of its own, kills them under load, and compares their files.

mod backups;
mod cluster;
mod formats;
#[path = "../benches/scale/measure.rs"]
mod measure;
mod terminal;
mod trials;

use std::fs::File;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::time::Duration;

use cluster::Cluster;
use rusqlite::Connection;

const CLIENTS: usize = 16;

fn start() -> Cluster {
    Cluster::start(tempfile::tempdir().unwrap(), None, Duration::from_secs(60))
}

/// Returns a write that would add a second row if it were applied twice. The rowids record the order.
fn insert(client: usize, serial: u64) -> String {
    format!("INSERT INTO writes VALUES ({client}, {serial}, zeroblob({serial} * 37 % 5000)) RETURNING serial")
}

#[test]
fn no_write_is_lost_or_doubled_while_nodes_are_killed_and_added() {
    let mut cluster = start();
    cluster.ask(2, "execute CREATE TABLE IF NOT EXISTS writes(client, serial, padding);");
    cluster.ask(3, "execute CREATE INDEX IF NOT EXISTS by_client ON writes(client, serial);");
    // A leader stays until it is killed, so at least one of these is the leader.
    for id in [1, 2, 3] {
        cluster.write(CLIENTS, 100, insert);
        cluster.kill(id);
        cluster.write(CLIENTS, 100, insert);
        cluster.start_node(id);
    }
    // Enough for the nodes to cut their logs, so that the new node needs a snapshot. Node 3 doesn't.
    cluster.kill(3);
    cluster.write(CLIENTS, 1_800, insert);
    cluster.start_node(4);
    let files = [3, 4].map(|id| File::open(cluster.directory(id).join("db.sqlite")).unwrap());
    cluster.start_node(3);
    cluster.add_node(CLIENTS, insert);
    cluster.write(CLIENTS, 100, insert);
    (1..=4).for_each(|id| cluster.kill(id));
    (1..=4).for_each(|id| cluster.start_node(id));
    cluster.write(CLIENTS, 100, insert);

    let acknowledged = cluster.finish(insert);
    let rows: Vec<String> = acknowledged.iter().map(|count| format!("[{count},{count},{count}]")).collect();
    let query = "query SELECT count(*), count(DISTINCT serial), max(serial) FROM writes GROUP BY client;";
    for id in 1..=4 {
        assert_eq!(cluster.ask(id, query), format!("[{}]", rows.join(",")), "node {id}");
    }

    assert_eq!(files.map(|file| file.metadata().unwrap().nlink()), [1, 0], "only node 4 gets a snapshot");

    (1..=4).for_each(|id| cluster.kill(id));
    let file = |id| cluster.directory(id).join("db.sqlite");
    for id in 1..=4 {
        let db = Connection::open(file(id)).unwrap();
        assert_eq!(db.query_row("PRAGMA integrity_check", [], |row| row.get::<_, String>(0)).unwrap(), "ok");
        // Each file is contained in the next one, and the last in the first, so all are equal.
        db.execute("ATTACH ? AS next", [file(id % 4 + 1).to_str()]).unwrap();
        for (columns, table) in [("rowid, *", "writes"), ("name, sql", "sqlite_schema")] {
            let missing =
                format!("SELECT {columns} FROM main.{table} EXCEPT SELECT {columns} FROM next.{table}");
            assert!(!db.prepare(&missing).unwrap().exists([]).unwrap(), "{table} of node {id}");
        }
    }
}

#[test]
fn a_wiped_node_gets_the_database_back() {
    let mut cluster = start();
    cluster.ask(1, "execute CREATE TABLE IF NOT EXISTS t AS SELECT 7;");
    cluster.kill(3);
    std::fs::remove_dir_all(cluster.directory(3)).unwrap();
    cluster.start_node(3);
    assert_eq!(cluster.ask(3, "query SELECT * FROM t;"), "[[7]]");
}

/// A damaged header shows at the start. A damaged table shows only when a command uses it.
#[test]
fn a_damaged_database_is_replaced() {
    let mut cluster = start();
    cluster.ask(1, "execute CREATE TABLE IF NOT EXISTS t AS SELECT 7 AS a;");
    let (file, raft) = (cluster.directory(3).join("db.sqlite"), cluster.directory(3).join("raft"));
    for (repair, offset) in [(1, 0), (2, 2 * 4096)] {
        assert_eq!(cluster.ask(3, "query SELECT * FROM t;"), "[[7]]");
        cluster.kill(3);
        Connection::open(&file).unwrap().execute_batch("PRAGMA journal_mode = DELETE").unwrap();
        File::options().write(true).open(&file).unwrap().write_all_at(&[0xa5; 100], offset).unwrap();
        cluster.start_node(3);
        if repair == 2 {
            cluster.ask(1, "execute UPDATE t SET a = 8;");
            cluster.await_start(3);
        }
        assert!(raft.join(format!("set-aside-{repair}/machine/db.sqlite")).exists());
    }
    assert_eq!(cluster.ask(3, "query SELECT * FROM t;"), "[[8]]");
}

#[test]
fn the_benchmark_runs() {
    let report = measure::run(tempfile::tempdir().unwrap(), 200, 2, Duration::from_millis(100));
    assert!(report.contains("writes per second"), "{report}");
}

#[test]
fn any_node_takes_the_requests_of_operators() {
    let cluster = start();
    assert_eq!(cluster.ask(2, "members").matches("; voter ").count(), 3);
    assert_eq!(cluster.ask(3, "can-stop 1"), "node 1 can be stopped");
}
