//! Runs the SQL of clients, and refuses SQL whose result could differ between nodes.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::hooks::{Action, AuthAction, AuthContext, Authorization};
use rusqlite::limits::Limit;
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Batch, Connection, Error, ErrorCode, Result, ffi, params_from_iter};
use serde_json::json;

use crate::work::{MAX_LENGTH, WORK, Work, unit_steps};

/// The rows that the SQL returned, as JSON, or the reason why it failed and changed nothing.
pub(crate) type Outcome = Result<String, String>;

/// The largest size of the rows, in bytes.
const MAX_ROWS: usize = 1 << 20;
/// Precedes the SQL in a command of version 2. Commands of version 1 keep their rules and their errors,
/// because other nodes may have applied them already.
pub(crate) const VERSION_2: &str = "\0\x02";
/// The only limit on the work of a statement of version 1, in steps of SQLite's virtual machine.
const MAX_STEPS: i32 = if cfg!(test) { 1_000_000 } else { 1_000_000_000 };

fn refusal(reason: &str) -> Error {
    Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_ERROR), Some(reason.to_owned()))
}

/// Replaces the functions that depend on more than their arguments. Unlike the authorizer, this covers the
/// default values of columns. Doesn't read the schema, which may be valid only with these functions.
pub(crate) fn replace_functions(db: &Connection) -> Result<()> {
    let pure = FunctionFlags::SQLITE_DETERMINISTIC;
    let list = "SELECT name, narg FROM pragma_function_list WHERE type = 's' AND flags & ? = 0";
    let impure: Vec<(String, i32)> = Connection::open_in_memory()?
        .prepare(list)?
        .query([pure.bits()])?
        .map(|row| row.try_into())
        .collect()?;
    for (name, arity) in impure {
        let reason = format!("{name}() would differ between nodes: pass a value instead");
        let refuse = move |_: &mut Context| Err::<Value, _>(refusal(&reason));
        db.create_scalar_function(name.as_str(), arity, FunctionFlags::empty(), refuse)?;
    }
    for name in ["date", "time", "datetime", "julianday", "unixepoch", "strftime", "timediff"] {
        let scratch = Connection::open_in_memory()?;
        db.create_scalar_function(name, -1, pure, move |call| without_clock(&scratch, name, call))?;
    }
    Ok(())
}

/// Calls a date function in a generated column, where SQLite refuses to read the clock or the time zone.
fn without_clock(scratch: &Connection, name: &str, call: &Context) -> Result<Value> {
    if WORK.with_borrow_mut(Work::count_date) {
        return Err(refusal("too many calls of date functions"));
    }
    let columns: String = (0..call.len()).map(|at| format!(", a{at}")).collect();
    let (table, arguments) = (format!("t{}", call.len()), columns.trim_start_matches(','));
    let create = format!("CREATE TABLE IF NOT EXISTS {table}(id{columns}, r AS ({name}({arguments})))");
    scratch.execute(&create, [])?;
    let places = ", ?".repeat(call.len());
    let insert = format!("REPLACE INTO {table}(rowid{columns}) VALUES (1{places}) RETURNING r");
    let values = params_from_iter((0..call.len()).map(|at| call.get_raw(at)));
    scratch.query_row(&insert, values, |row| row.get(0)).map_err(|error| match error.sqlite_error_code() {
        Some(ErrorCode::Unknown) => refusal(&format!("{name}() would differ between nodes: pass a date")),
        _ => error,
    })
}

/// Allows only actions on the tables, indexes, views and triggers of the main database.
fn authorize(context: &AuthContext, may_check: bool) -> Result<Authorization, &'static str> {
    use AuthAction::*;
    const LOCAL: &str = "ATTACH, ANALYZE, and temporary or virtual objects would differ between nodes";
    let table = match context.action {
        // The layout of the file differs between nodes, so this column reads as NULL.
        Read { table_name: "sqlite_master", column_name: "rootpage" } => return Ok(Authorization::Ignore),
        CreateTable { table_name: "sqlite_sequence" } => {
            return Err("an exhausted AUTOINCREMENT would stop every node; use INTEGER PRIMARY KEY alone");
        }
        Insert { .. } if context.database_name == Some("temp") => return Err(LOCAL),
        // ALTER TABLE checks the existing rows against a new constraint in this way.
        Pragma { pragma_name: "quick_check", .. } if may_check => "",
        Pragma { .. } => return Err("PRAGMA would differ between nodes; sqlite_schema describes the tables"),
        Transaction { .. } | Savepoint { .. } => {
            return Err("each command is a transaction already; separate its statements with semicolons");
        }
        Select | Recursive | Function { .. } | Reindex { .. } | CreateView { .. } | DropView { .. } => "",
        Read { table_name, .. } | Insert { table_name } | Update { table_name, .. } => table_name,
        Delete { table_name } | CreateTable { table_name } | DropTable { table_name } => table_name,
        AlterTable { table_name, .. } => table_name,
        CreateIndex { table_name, .. } | DropIndex { table_name, .. } => table_name,
        CreateTrigger { table_name, .. } | DropTrigger { table_name, .. } => table_name,
        _ => return Err(LOCAL),
    };
    let is_local = ["raft_records", "dbstat"].iter().any(|local| local.eq_ignore_ascii_case(table));
    if is_local { Err("raft_records and dbstat differ between nodes") } else { Ok(Authorization::Allow) }
}

/// Reads the schema, unless the connection has it already.
pub(crate) fn load_schema(db: &Connection) -> Result<()> {
    db.prepare("SELECT 1 FROM sqlite_schema").map(drop)
}

/// Runs statements with this limit on values and rows, or else by the rules of version 1. Returns their rows.
/// The caller rolls back if they fail.
pub(crate) fn run(db: &mut Connection, sql: &str, length: Option<i32>) -> Result<String> {
    // SQLite doesn't ask the authorizer about columns that only a join compares.
    let text = sql.to_ascii_lowercase();
    let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
    if has(&["natural", "using"]) && has(&["raft_records", "dbstat", "sqlite_master", "sqlite_schema"]) {
        return Err(refusal("a join with an internal table would differ between nodes"));
    }
    let schema = |db: &Connection| db.query_row("PRAGMA schema_version", [], |row| row.get::<_, i64>(0));
    let (before, last_rowid) = (schema(db)?, Arc::new(AtomicBool::new(false)));
    let used = last_rowid.clone();
    db.update_hook(Some(move |_: Action, _: &str, _: &str, id| _ = used.fetch_or(id == i64::MAX, Relaxed)))?;
    // Only some nodes have to read it, so that must not count as work.
    load_schema(db)?;
    let is_exhausted = move || length.is_none() || WORK.with_borrow_mut(Work::count_unit);
    db.progress_handler(length.map_or(MAX_STEPS, unit_steps), Some(is_exhausted))?;
    db.authorizer(Some(move |context: AuthContext| {
        WORK.with_borrow_mut(|work| {
            work.note(&context.action);
            authorize(&context, work.alters && length.is_some()).unwrap_or_else(|reason| {
                work.refusal = Some(format!("not authorized: {reason}"));
                Authorization::Deny
            })
        })
    }))?;
    let rows = rows(db, sql, length);
    let reason = WORK.take().refusal.filter(|_| length.is_some());
    let rows = rows.map_err(|error| reason.map_or(error, |reason| refusal(&reason)));
    db.authorizer(None::<fn(AuthContext) -> Authorization>)?;
    db.progress_handler(0, None::<fn() -> bool>)?;
    db.set_limit(Limit::SQLITE_LIMIT_LENGTH, MAX_LENGTH)?;
    if last_rowid.load(Relaxed) {
        return Err(refusal("rowid 9223372036854775807 is reserved, because later ones would be random"));
    }
    // `CREATE TABLE ... AS SELECT` renames columns with equal names to `a:1` and so on, and later at random.
    let renamed = "SELECT 1 FROM sqlite_schema t, pragma_table_info(t.name) c
        WHERE t.type = 'table' AND c.name GLOB '*:[0-9]*'";
    if rows.is_ok() && schema(db)? != before && db.prepare(renamed)?.exists([])? {
        return Err(refusal("two columns have the same name: rename one with AS"));
    }
    rows
}

/// Checks that SQLite accepts a table and its indexes without the replaced functions, which are more lenient.
fn check_definition(db: &Connection, table: &str) -> Result<()> {
    let list = "SELECT sql FROM sqlite_schema
        WHERE tbl_name = ? AND type IN ('table', 'index') AND sql NOT NULL ORDER BY type DESC, name";
    let definitions: Vec<String> = db.prepare(list)?.query([table])?.map(|row| row.get(0)).collect()?;
    let plain = Connection::open_in_memory()?;
    definitions.iter().try_for_each(|sql| plain.execute_batch(sql)).map_err(|error| {
        let is_local = error.sqlite_error_code() == Some(ErrorCode::OutOfMemory);
        if is_local { error } else { refusal(&error.to_string()) }
    })
}

fn rows(db: &Connection, sql: &str, length: Option<i32>) -> Result<String> {
    let (mut statements, mut all) = (Batch::new(db, sql), String::new());
    loop {
        db.set_limit(Limit::SQLITE_LIMIT_LENGTH, MAX_LENGTH)?;
        if let (Some(table), Some(_)) = (WORK.take().defines, length) {
            check_definition(db, &table)?;
        }
        Work::begin(length);
        let Some(mut statement) = statements.next()? else { break };
        db.set_limit(Limit::SQLITE_LIMIT_LENGTH, WORK.with_borrow(|work| work.length).unwrap_or(MAX_LENGTH))?;
        if statement.is_explain() != 0 && !db.is_readonly("main")? {
            return Err(refusal("EXPLAIN would differ between nodes"));
        }
        let columns = statement.column_count();
        let mut rows = statement.query([])?;
        while let Some(row) = rows.next()? {
            let values = (0..columns).map(|at| match row.get_ref_unwrap(at) {
                ValueRef::Null => json!(null),
                ValueRef::Integer(number) => json!(number),
                ValueRef::Real(number) => json!(number),
                ValueRef::Text(text) => json!(String::from_utf8_lossy(text)),
                ValueRef::Blob(bytes) => json!(String::from_iter(bytes.iter().map(|it| format!("{it:02x}")))),
            });
            all += &format!(",{}", serde_json::Value::from_iter(values));
            if all.len() > MAX_ROWS {
                return Err(refusal(&format!("the rows exceed {MAX_ROWS} bytes: select fewer")));
            }
        }
    }
    Ok(format!("[{}]", all.trim_start_matches(',')))
}

/// Separates the errors that every node has from those of this node, such as a full disk or a lack of memory.
pub(crate) fn outcome(result: Result<String>) -> io::Result<Outcome> {
    use ErrorCode::*;
    result.map(Ok).or_else(|error| match error.sqlite_error_code().unwrap_or(Unknown) {
        OperationInterrupted => Ok(Err(format!("the statement exceeds {MAX_STEPS} steps: split it"))),
        Unknown | ConstraintViolation | TypeMismatch | TooBig | AuthorizationForStatementDenied => {
            Ok(Err(error.to_string().chars().take(200).collect()))
        }
        _ => Err(io::Error::other(error)),
    })
}
