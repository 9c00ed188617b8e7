//! Decides whether a command of version 3 can have its foreign keys enforced.
//!
//! SQLite checks a deferred key when the transaction ends. That would fail a whole batch, and batches differ
//! between nodes.

use rusqlite::config::DbConfig;
use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::{Connection, Result};

pub(crate) const DEFERRED: &str =
    "a deferred foreign key would fail other writes too: leave out INITIALLY DEFERRED";

/// Returns whether SQL may define a deferred key. Comments can stand between the keywords.
pub(crate) fn may_defer(sql: &str) -> bool {
    let has = |keyword: &str| {
        let mut words = sql.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
        words.any(|word| word.eq_ignore_ascii_case(keyword))
    };
    has("deferred") && has("deferrable") && (has("create") || has("alter"))
}

/// Returns whether a command of an earlier version has left a deferred key.
pub(crate) fn has_deferred(db: &Connection) -> Result<bool> {
    let mut tables = db.prepare("SELECT sql FROM sqlite_schema WHERE type = 'table'")?;
    let definitions = tables.query([])?;
    definitions.map(|row| row.get(0)).any(|sql: String| Ok(may_defer(&sql)))
}

/// Turns the enforcement on or off. Unlike the pragma, this works within a transaction.
pub(crate) fn enforce(db: &Connection, is_on: bool) -> Result<()> {
    db.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, is_on).map(drop)
}

/// Returns whether the enforcement is on.
pub(crate) fn are_enforced(db: &Connection) -> Result<bool> {
    db.db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY)
}
