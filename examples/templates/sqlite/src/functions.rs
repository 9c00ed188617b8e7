//! Replaces the functions of SQLite that could differ between nodes, or whose work must be counted.

use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::functions::{Context, FunctionFlags, SubType};
use rusqlite::limits::Limit;
use rusqlite::types::{Assign, ToSql, Value, ValueRef};
use rusqlite::{Connection, Error, ErrorCode, Result, ffi, params_from_iter};

use crate::work::{MAX_LENGTH, WORK};

/// The functions that can compare each byte of one argument with each byte of another, and their arities.
/// `LIKE` and `GLOB` aren't replaced, because they would stop using indexes, also in commands of version 1.
#[rustfmt::skip]
const SEARCHES: [(&str, i32); 8] = [
    ("instr", 2), ("replace", 3), ("trim", 2), ("ltrim", 2), ("rtrim", 2), ("unhex", 2),
    ("json_patch", 2), ("jsonb_patch", 2),
];
/// The costs of a call in steps. Each call runs statements on another connection.
const SEARCH_COST: u64 = 32;
const DATE_COST: u64 = 256;
/// The pairs of bytes that a search may compare for the cost of one step.
const PAIRS_PER_STEP: u64 = 256;

/// Counts work in advance, and fails if the command can't afford it.
pub(crate) fn charge(steps: u64) -> Result<()> {
    if WORK.with_borrow_mut(|work| work.charge(steps)) { Err(refusal("too much work")) } else { Ok(()) }
}

/// Returns an error that every node has.
pub(crate) fn refusal(reason: &str) -> Error {
    Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_ERROR), Some(reason.to_owned()))
}

/// Replaces the searches, and the functions that depend on more than their arguments.
///
/// Unlike the authorizer, this covers the default values of columns. Doesn't read the schema, which may be
/// valid only with these functions.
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
    for (name, arity) in SEARCHES {
        let scratch = Connection::open_in_memory()?;
        let flags = if name == "json_patch" { pure | FunctionFlags::SQLITE_RESULT_SUBTYPE } else { pure };
        db.create_scalar_function(name, arity, flags, move |call| search(&scratch, name, call))?;
    }
    Ok(())
}

/// Calls a date function in a generated column, where SQLite refuses to read the clock or the time zone.
fn without_clock(scratch: &Connection, name: &str, call: &Context) -> Result<Value> {
    charge(DATE_COST)?;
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

/// The result of a function. Unlike in a `Value`, text may be invalid UTF-8.
enum Output {
    Text(Vec<u8>),
    Other(Value),
}

impl ToSql for Output {
    fn to_sql(&self, to: Assign) -> Result<()> {
        match self {
            Output::Text(text) => ValueRef::Text(text).to_sql(to),
            Output::Other(value) => value.to_sql(to),
        }
    }
}

/// Charges for the worst case of a search, and then calls SQLite's own function.
fn search(scratch: &Connection, name: &str, call: &Context) -> Result<(Output, SubType)> {
    // A number has at most 32 bytes as text.
    let [text, wanted] = [0, 1].map(|at| call.get_raw(at).as_bytes().map_or(32, <[u8]>::len) as u64);
    // A patch compares keys instead of bytes, including those that it has added.
    let pairs = if name.ends_with("patch") { (text + wanted) * wanted / 16 } else { text * wanted };
    charge(SEARCH_COST + pairs / PAIRS_PER_STEP)?;
    let length = WORK.with_borrow(|work| work.limits).map_or(MAX_LENGTH, |limits| limits.length);
    scratch.set_limit(Limit::SQLITE_LIMIT_LENGTH, length)?;
    let select = format!("SELECT {name}(?{})", ", ?".repeat(call.len() - 1));
    scratch.query_row(&select, params_from_iter((0..call.len()).map(|at| call.get_raw(at))), |row| {
        Ok(match row.get_ref(0)? {
            // The subtype tells other functions that the text is JSON.
            ValueRef::Text(text) => {
                (Output::Text(text.to_vec()), (name == "json_patch").then_some(b'J'.into()))
            }
            _ => (Output::Other(row.get(0)?), None),
        })
    })
}
