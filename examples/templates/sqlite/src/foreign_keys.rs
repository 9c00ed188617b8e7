//! Decides whether a command of version 3 can have its foreign keys enforced.
//!
//! SQLite checks a deferred key when the transaction ends. That would fail a whole batch, and batches differ
//! between nodes.

use rusqlite::config::DbConfig;
use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::{Connection, Result};

use crate::tokens::tokens;

pub(crate) const DEFERRED: &str =
    "a deferred foreign key would fail other writes too: leave out INITIALLY DEFERRED";

/// Returns whether SQL has the keywords of a deferred key.
pub(crate) fn defers(sql: &str) -> bool {
    let mut latest = [""; 3];
    tokens(sql).any(|(_, token)| {
        latest = [latest[1], latest[2], token];
        latest
            .iter()
            .zip(["deferrable", "initially", "deferred"])
            .all(|(it, word)| it.eq_ignore_ascii_case(word))
    })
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
        let exist = tables.query([])?.map(|row| row.get(0)).any(|sql: String| Ok(defers(&sql)))?;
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
