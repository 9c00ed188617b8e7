//! Runs the SQL of clients, and refuses SQL whose result could differ between nodes.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::hooks::{Action, AuthAction, AuthContext, Authorization};
use rusqlite::limits::Limit;
use rusqlite::types::ValueRef;
use rusqlite::{Batch, Connection, ErrorCode, Result, Row, Statement, StatementStatus};
use serde_json::json;

use crate::foreign_keys;
use crate::functions::{charge, refusal};
use crate::work::{Current, Limits, MAX_ARGUMENTS, MAX_LENGTH, MAX_PATTERN, WORK, Work};

/// The rows that the SQL returned, as JSON, or the reason why it failed and changed nothing.
pub(crate) type Outcome = Result<String, String>;

/// The largest size of the rows, in bytes.
const MAX_ROWS: usize = 1 << 20;
/// Precedes the SQL in a command of version 2. Commands of version 1 keep their rules and their errors,
/// because other nodes may have applied them already.
pub(crate) const VERSION_2: &str = "\0\x02";
/// Precedes the SQL in a command of version 3, which adds the enforcement of foreign keys.
pub(crate) const VERSION_3: &str = "\0\x03";
/// The only limit on the work of a statement of version 1, in steps of SQLite's virtual machine.
const MAX_STEPS: i32 = if cfg!(test) { 1_000_000 } else { 1_000_000_000 };
/// The cost of checking the definition of a table or an index, in steps.
const DEFINITION_COST: u64 = 4096;

/// Allows only actions on the tables, indexes, views and triggers of the main database.
fn authorize(context: &AuthContext, current: &Current) -> Result<Authorization, &'static str> {
    use AuthAction::*;
    const LOCAL: &str = "ATTACH, ANALYZE, and temporary or virtual objects would differ between nodes";
    let table = match context.action {
        // The layout of the file differs between nodes, so this column reads as NULL.
        Read { table_name: "sqlite_master", column_name: "rootpage" } => return Ok(Authorization::Ignore),
        CreateTable { table_name: "sqlite_sequence" } => {
            return Err("an exhausted AUTOINCREMENT would stop every node; use INTEGER PRIMARY KEY alone");
        }
        Insert { .. } if context.database_name == Some("temp") => return Err(LOCAL),
        Pragma { .. } if current.is_internal => "",
        // ALTER TABLE checks the existing rows against a new constraint in this way. `check_rows` takes over.
        Pragma { pragma_name: "quick_check", .. } if current.needs_check => return Ok(Authorization::Ignore),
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

/// Runs statements within these limits, or else by the rules of version 1. Returns their rows.
/// The caller rolls back if they fail.
pub(crate) fn run(db: &mut Connection, sql: &str, limits: Option<Limits>) -> Result<String> {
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
    WORK.set(Work { limits, ..Work::default() });
    let is_exhausted = move || limits.is_none() || WORK.with_borrow_mut(Work::tick);
    db.progress_handler(limits.map_or(MAX_STEPS, Limits::period), Some(is_exhausted))?;
    db.authorizer(Some(move |context: AuthContext| {
        WORK.with_borrow_mut(|work| {
            work.note(&context.action);
            authorize(&context, &work.current).unwrap_or_else(|reason| {
                work.refusal = Some(format!("not authorized: {reason}"));
                Authorization::Deny
            })
        })
    }))?;
    let rows = rows(db, sql, limits);
    let reason = WORK.with_borrow_mut(|work| work.limits.take().and(work.refusal.take()));
    let rows = rows.map_err(|error| reason.map_or(error, |reason| refusal(&reason)));
    db.authorizer(None::<fn(AuthContext) -> Authorization>)?;
    db.progress_handler(0, None::<fn() -> bool>)?;
    set_limits(db, None)?;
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
    charge(definitions.iter().map(|sql| DEFINITION_COST + sql.len() as u64).sum())?;
    let plain = Connection::open_in_memory()?;
    definitions.iter().try_for_each(|sql| plain.execute_batch(sql)).map_err(|error| {
        let is_local = error.sqlite_error_code() == Some(ErrorCode::OutOfMemory);
        if is_local { error } else { refusal(&error.to_string()) }
    })
}

fn set_limits(db: &Connection, limits: Option<Limits>) -> Result<()> {
    db.set_limit(Limit::SQLITE_LIMIT_LENGTH, limits.map_or(MAX_LENGTH, |limits| limits.length))?;
    let pattern = limits.and_then(|limits| limits.pattern).unwrap_or(MAX_PATTERN);
    db.set_limit(Limit::SQLITE_LIMIT_LIKE_PATTERN_LENGTH, pattern).map(drop)
}

/// Asks for a higher limit on values unless SQLite can quote this much of the schema. SQLite would report a
/// lack of memory instead, which stops the node.
fn check_room(bytes: usize, limits: Limits) -> Result<()> {
    if 2 * bytes + 256 > limits.length as usize { Err(refusal("the definition is too big")) } else { Ok(()) }
}

/// Adapts the limits to `ALTER TABLE`, which handles the whole schema with SQL of its own.
fn limits_of_alter(db: &Connection, alter: &Statement, table: &str, mut limits: Limits) -> Result<Limits> {
    let sql = alter.expanded_sql().unwrap_or_default();
    let select =
        "SELECT max(octet_length(sql)), group_concat(sql) FILTER (WHERE name = ?) FROM sqlite_schema";
    let (longest, definition): (u32, String) = db.query_row(select, [table], |row| row.try_into())?;
    check_room(longest as usize + sql.len(), limits)?;
    // SQLite's own patterns cost nothing.
    let text = (sql + &definition).to_ascii_lowercase();
    let mut words = text.split(|it: char| !it.is_ascii_alphabetic());
    limits.pattern = limits.pattern.filter(|_| words.any(|word| word == "like" || word == "glob"));
    Ok(limits)
}

/// Checks the rows of a table against its constraints. The check within `ALTER TABLE` can't be limited: it
/// hides its steps, and also calls the progress handler for pages, whose number may differ between nodes.
fn check_rows(db: &Connection, table: &str, limits: Limits) -> Result<()> {
    let pages: i64 = db.query_row("PRAGMA page_count", [], |row| row.get(0))?;
    let mut check = db.prepare(&format!("PRAGMA main.quick_check('{}')", table.replace('\'', "''")))?;
    set_limits(db, Some(limits))?;
    each_row(&mut check, pages / i64::from(limits.period()) + 1, |row| {
        let problem: String = row.get(0)?;
        let is_violation = ["CHECK", "NULL", "non-"].iter().any(|start| problem.starts_with(start));
        if is_violation { Err(refusal(&problem)) } else { Ok(()) }
    })
}

/// Runs a statement, and counts its steps. The first `free_ticks` calls of the progress handler don't count.
/// They only delay a refusal, because the exact steps decide in the end, even after an error.
fn each_row(statement: &mut Statement, free_ticks: i64, visit: impl FnMut(&Row) -> Result<()>) -> Result<()> {
    WORK.with_borrow_mut(|work| work.current.ticks = -free_ticks);
    let result = statement.query([])?.map(visit).count().map(drop);
    let steps = statement.get_status(StatementStatus::VmStep).cast_unsigned();
    charge(WORK.with_borrow_mut(|work| work.settle(steps.into()))).and(result)
}

fn rows(db: &Connection, sql: &str, limits: Option<Limits>) -> Result<String> {
    let (mut statements, mut all) = (Batch::new(db, sql), String::new());
    loop {
        set_limits(db, None)?;
        WORK.with_borrow_mut(|work| work.current = Current::default());
        // This limit must not hold while a statement runs, because SQLite may then read the schema again.
        db.set_limit(Limit::SQLITE_LIMIT_FUNCTION_ARG, limits.map_or(MAX_ARGUMENTS, |it| it.arguments))?;
        let next = statements.next();
        db.set_limit(Limit::SQLITE_LIMIT_FUNCTION_ARG, MAX_ARGUMENTS)?;
        let Some(mut statement) = next? else { break };
        if statement.is_explain() != 0 && !db.is_readonly("main")? {
            return Err(refusal("EXPLAIN would differ between nodes"));
        }
        if let Some(limits) = limits {
            check_room(WORK.with_borrow(|work| work.current.name_bytes), limits)?;
        }
        let (table, alters) = WORK.with_borrow(|work| (work.current.defines.clone(), work.current.alters));
        let defines = table.zip(limits).filter(|_| statement.is_explain() == 0);
        match &defines {
            Some((table, limits)) if alters => {
                set_limits(db, Some(limits_of_alter(db, &statement, table, *limits)?))?;
            }
            _ => set_limits(db, limits)?,
        }
        // SQLite would delete the rows first. To rebuild a table, you would lose those that refer to them.
        let suspends_keys = WORK.with_borrow(|work| work.current.drops) && foreign_keys::are_enforced(db)?;
        if suspends_keys {
            foreign_keys::enforce(db, false)?;
        }
        let columns = statement.column_count();
        each_row(&mut statement, 0, |row| {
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
            Ok(())
        })?;
        if suspends_keys {
            foreign_keys::enforce(db, true)?;
        }
        if let Some((table, limits)) = defines {
            set_limits(db, None)?;
            WORK.with_borrow_mut(|work| work.current.is_internal = true);
            check_definition(db, &table)?;
            if WORK.with_borrow(|work| work.current.needs_check) {
                check_rows(db, &table, limits)?;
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
