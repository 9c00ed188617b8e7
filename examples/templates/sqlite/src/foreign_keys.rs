//! Decides whether a command of version 3 can have its foreign keys enforced.
//!
//! SQLite checks a deferred key when the transaction ends. That would fail a whole batch, and batches differ
//! between nodes.

use rusqlite::config::DbConfig;
use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::{Connection, Result};

pub(crate) const DEFERRED: &str =
    "a deferred foreign key would fail other writes too: leave out INITIALLY DEFERRED";

/// Returns whether SQL may define a deferred key.
pub(crate) fn may_defer(sql: &str) -> bool {
    let sql = sql.to_ascii_lowercase();
    (sql.contains("create") || sql.contains("alter")) && sql.split("deferrable").skip(1).any(may_be_deferred)
}

/// Returns whether the text after a `deferrable`, up to the next one, may start with `initially deferred`.
fn may_be_deferred(mut text: &str) -> bool {
    let mut keywords = &["initially", "deferred"][..];
    while let [keyword, later @ ..] = keywords {
        text = text.trim_start_matches(|it: char| it.is_whitespace() || it == '\u{feff}');
        if let Some(rest) = text.strip_prefix(keyword) {
            (text, keywords) = (rest, later);
            continue;
        }
        let comment = [("/*", "*/"), ("--", "\n")]
            .into_iter()
            .find_map(|(start, end)| Some(text.strip_prefix(start)?.split_once(end)));
        match comment {
            Some(Some((_, rest))) => text = rest,
            Some(None) => return true,
            None => return false,
        }
    }
    true
}

/// Finds the deferred keys that commands of an earlier version have left, once for each schema.
#[derive(Default)]
pub(crate) struct DeferredKeys {
    /// The version of a committed schema, and whether it has such a key.
    known: Option<(i64, bool)>,
}

impl DeferredKeys {
    /// Returns whether the schema has one. `is_committed` must be false if the transaction may have changed
    /// it, because another schema can get the same version after a rollback.
    pub(crate) fn exist(&mut self, db: &Connection, is_committed: bool) -> Result<bool> {
        let version = db.query_row("PRAGMA schema_version", [], |row| row.get(0))?;
        if let Some((_, exist)) = self.known.filter(|(known, _)| *known == version) {
            return Ok(exist);
        }
        let mut tables = db.prepare("SELECT sql FROM sqlite_schema WHERE type = 'table'")?;
        let exist = tables.query([])?.map(|row| row.get(0)).any(|sql: String| Ok(may_defer(&sql)))?;
        if is_committed {
            self.known = Some((version, exist));
        }
        Ok(exist)
    }
}

/// Turns the enforcement on or off. Unlike the pragma, this works within a transaction.
pub(crate) fn enforce(db: &Connection, is_on: bool) -> Result<()> {
    db.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, is_on).map(drop)
}

/// Returns whether the enforcement is on.
pub(crate) fn are_enforced(db: &Connection) -> Result<bool> {
    db.db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY)
}
