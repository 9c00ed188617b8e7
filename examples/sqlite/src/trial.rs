//! Compiles a write in a child process before it is proposed.
//!
//! SQLite expands views, subqueries, triggers and generated columns without counting that work, so short SQL
//! can exhaust the memory or the stack. In the log, it would end every node at every start. Only one node
//! runs the trial, so its limits needn't be deterministic.

use std::error::Error;
use std::io::{self, Write};
use std::process::{Command, Stdio};
use std::sync::{Mutex, mpsc};
use std::time::Duration;
use std::{env, thread};

use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::limits::Limit;
use rusqlite::{Connection, ErrorCode};

use crate::functions::replace_functions;
use crate::sql;
use crate::work::Limits;

/// The argument that makes this program the child process.
pub(crate) const ARGUMENT: &str = "--trial";
const TIMEOUT: Duration = Duration::from_secs(30);
const HEAP_BYTES: u32 = 256 << 20;
/// Less than the 2 MiB of the thread that applies writes.
const STACK_BYTES: usize = 3 << 19;
/// The instructions of a compiled statement, besides four for each byte of the write.
const INSTRUCTIONS: usize = 1 << 18;

fn has_word(sql: &str, words: &[&str]) -> bool {
    let mut all = sql.split(|it: char| !it.is_ascii_alphabetic());
    all.any(|it| words.iter().any(|word| word.eq_ignore_ascii_case(it)))
}

/// Returns whether the SQL may nest queries or definitions. Other SQL only uses a schema that has been tried.
pub(crate) fn is_needed(sql: &str) -> bool {
    has_word(sql, &["select", "with", "create", "alter"])
}

/// Fails unless a child process survives compiling `sql` with this schema. Blocks the thread.
pub(crate) fn run(schema: &[String], sql: &str) -> io::Result<()> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let (_turn, input) = (ONE_AT_A_TIME.lock(), serde_json::to_vec(&(schema, sql))?);
    // This link still works after an upgrade has replaced the program's file.
    let program = if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { env::current_exe()? };
    let mut child =
        Command::new(program).arg(ARGUMENT).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let sent = child.stdin.take().expect("it is piped").write_all(&input);
    let output = child.wait_with_output()?;
    if output.status.success() {
        return sent;
    }
    let (printed, status) = (String::from_utf8_lossy(&output.stderr), output.status.to_string());
    let cause = printed.lines().last().unwrap_or(&status).trim_start_matches("error: ");
    Err(io::Error::other(format!(
        "the write or its schema is too complex to compile ({cause}): nest fewer views, subqueries, triggers \
         or generated columns"
    )))
}

/// Runs in the child process, which ends in time even if its parent is killed.
pub(crate) fn child() -> Result<(), Box<dyn Error>> {
    let (schema, sql): (Vec<String>, String) = serde_json::from_str(&io::read_to_string(io::stdin())?)?;
    let (sender, result) = mpsc::channel();
    let work = move || sender.send(compile(&schema, &sql).map_err(|error| error.to_string()));
    thread::Builder::new().stack_size(STACK_BYTES).spawn(work)?;
    Ok(result.recv_timeout(TIMEOUT).map_err(|_| format!("no result within {TIMEOUT:?}"))??)
}

/// Ignores the mistakes in SQL, which the real write reports.
fn survive<T>(result: rusqlite::Result<T>) -> rusqlite::Result<Option<T>> {
    match result {
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::OutOfMemory) => Err(error),
        result => Ok(result.ok()),
    }
}

fn compile(schema: &[String], sql: &str) -> Result<(), Box<dyn Error>> {
    // A temporary file, because `CREATE TABLE ... AS` can produce rows from empty tables.
    let mut db = Connection::open("")?;
    replace_functions(&db)?;
    db.execute_batch(&format!("PRAGMA foreign_keys = OFF; PRAGMA hard_heap_limit = {HEAP_BYTES}"))?;
    for definition in schema {
        survive(db.execute(definition, []))?;
    }
    db.set_limit(Limit::SQLITE_LIMIT_VDBE_OP, (INSTRUCTIONS + 4 * sql.len()).try_into()?)?;
    let outcome = Limits::TRIAL.fit(|limits| {
        let begin = if db.is_autocommit() { "BEGIN" } else { "ROLLBACK; BEGIN" };
        sql::outcome(db.execute_batch(begin).and_then(|()| sql::run(&mut db, sql, Some(limits))))
    })?;
    if outcome.is_ok() && has_word(sql, &["create", "alter"]) {
        compile_schema(&db)?;
    }
    Ok(())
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
