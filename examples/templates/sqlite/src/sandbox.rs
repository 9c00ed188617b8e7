//! The child process of [`trial`](crate::trial), and its limits. It never commits.

use std::io::{self, Write};
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{env, process, thread};

use raft_host::DurableMachine;
use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::limits::Limit;
use rusqlite::{Connection, ErrorCode};

use crate::database::Database;
use crate::trial::{DAMAGED, PASSED};

/// The environment variable with the longest time of a trial.
const SECONDS: &str = "RAFT_TRIAL_SECONDS";
const HEAP_BYTES: u32 = 256 << 20;
/// Less than the 2 MiB of the thread that applies writes.
const STACK_BYTES: usize = 3 << 19;
/// The instructions of a compiled statement, besides four for each byte of the write.
const INSTRUCTIONS: usize = 1 << 18;
/// The size up to which SQLite's write-ahead log (WAL) may always grow, so that small deletions work.
const SMALL_WAL_BYTES: u64 = 16 << 20;
/// The free space that the database must leave for Raft's log and for deletions. The WAL may use half of it.
const RESERVE_BYTES: u64 = 64 << 20;
/// The time between two checks of the time and the disk.
const INTERVAL: Duration = Duration::from_millis(10);

/// Returns the longest time of a trial, or an error if the setting is invalid.
pub(crate) fn timeout() -> io::Result<Duration> {
    let text = env::var_os(SECONDS).unwrap_or("60".into());
    let invalid = |_| io::Error::other(format!("{SECONDS} must be from 1 to {}, not {text:?}", u32::MAX));
    let seconds: NonZeroU32 = text.to_string_lossy().parse().map_err(invalid)?;
    Ok(Duration::from_secs(seconds.get().into()))
}

/// Responds to each line of standard input. Exits as soon as the parent has gone, even during a trial.
pub(crate) fn serve(directory: &Path) -> io::Result<()> {
    let ((commands, received), (events, watched)) = (mpsc::channel::<String>(), mpsc::channel());
    let mut database = or_exit(Database::share(directory));
    let (wal, timeout) = (directory.join("db.sqlite-wal"), timeout()?);
    thread::spawn(move || or_exit(watch(&watched, &wal, timeout)));
    thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
        for command in received {
            let _ = events.send(());
            or_exit(attempt(&mut database, command));
            let _ = events.send(());
            respond(PASSED);
        }
    })?;
    for line in io::stdin().lines() {
        let _ = commands.send(or_exit(line.and_then(|line| Ok(serde_json::from_str(&line)?))));
    }
    // Closing the connection could change files that belong to the next parent by now.
    process::exit(0)
}

fn respond(line: &str) {
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

fn or_exit<T>(result: io::Result<T>) -> T {
    result.unwrap_or_else(|error| {
        respond(&format!("{}{error}", if Database::is_damage(&error) { DAMAGED } else { "" }));
        process::exit(1)
    })
}

/// Fails when a trial needs too much time or space. `events` marks the start and the end of each.
fn watch(events: &Receiver<()>, wal: &Path, timeout: Duration) -> io::Result<()> {
    while events.recv().is_ok() {
        let (start, before) = (Instant::now(), wal.metadata()?.len().max(SMALL_WAL_BYTES));
        while events.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
            if start.elapsed() > timeout {
                return Err(io::Error::other(format!("no result within {timeout:?}; see {SECONDS}")));
            }
            if wal.metadata()?.len() > before {
                check_space(wal, RESERVE_BYTES / 2)?;
            }
        }
    }
    Ok(())
}

fn check_space(file: &Path, bytes: u64) -> io::Result<()> {
    let disk = rustix::fs::statvfs(file)?;
    if bytes > disk.f_bavail * disk.f_frsize { Err(io::Error::other("the disk is too full")) } else { Ok(()) }
}

fn pragma(db: &Connection, name: &str) -> io::Result<u64> {
    db.pragma_query_value(None, name, |row| row.get(0)).map(i64::cast_unsigned).map_err(io::Error::other)
}

/// Runs a command and rolls it back. Ignores the mistakes in its SQL, which the real write reports.
fn attempt(database: &mut Database, command: String) -> io::Result<()> {
    let instructions = (INSTRUCTIONS + 4 * command.len()).try_into().map_err(io::Error::other)?;
    database.db.set_limit(Limit::SQLITE_LIMIT_VDBE_OP, instructions).map_err(io::Error::other)?;
    let begin = format!("PRAGMA hard_heap_limit = {HEAP_BYTES}; BEGIN IMMEDIATE");
    database.db.execute_batch(&begin).map_err(io::Error::other)?;
    let (schema, pages) = (pragma(&database.db, "schema_version")?, pragma(&database.db, "page_count")?);
    let text = command.to_ascii_lowercase();
    let _ = database.execute(&command.into(), &mut Vec::new())?;
    let (db, path) = (&database.db, &database.path);
    if pragma(db, "page_count")? > pages {
        // The file grows only at the next checkpoint.
        let size = pragma(db, "page_count")? * pragma(db, "page_size")?;
        check_space(path, size.saturating_sub(path.metadata()?.len()) + RESERVE_BYTES)?;
    }
    // A `DROP` must pass even if the remaining schema is too complex.
    let mut words = text.split(|it: char| !it.is_ascii_alphabetic());
    if pragma(db, "schema_version")? != schema && words.any(|word| word == "create" || word == "alter") {
        compile_schema(db).map_err(io::Error::other)?;
    }
    db.execute_batch("ROLLBACK").map_err(io::Error::other)
}

/// Ignores all errors but a lack of memory.
fn survive<T>(result: rusqlite::Result<T>) -> rusqlite::Result<Option<T>> {
    match result {
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::OutOfMemory) => Err(error),
        result => Ok(result.ok()),
    }
}

/// Compiles each use of each table and view, and thereby their triggers.
fn compile_schema(db: &Connection) -> rusqlite::Result<()> {
    let list = "SELECT name FROM sqlite_schema WHERE type IN ('table', 'view')";
    let names: Vec<String> = db.prepare(list)?.query([])?.map(|row| row.get(0)).collect()?;
    for name in names {
        let set = r#"SELECT group_concat(format('"%w" = 0', name)) FROM pragma_table_info(?)"#;
        let set: String = survive(db.query_row(set, [&name], |row| row.get(0)))?.unwrap_or_default();
        let table = format!("\"{}\"", name.replace('"', "\"\""));
        survive(db.prepare(&format!("SELECT * FROM {table}")))?;
        survive(db.prepare(&format!("INSERT INTO {table} DEFAULT VALUES")))?;
        survive(db.prepare(&format!("UPDATE {table} SET {set}")))?;
        survive(db.prepare(&format!("DELETE FROM {table}")))?;
    }
    Ok(())
}
