//! The state machine: an SQLite file that holds the clients' tables and the host's records.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_host::{Batch, Bytes, Codec, DurableMachine, Record, WriteSnapshot};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, ErrorCode, OpenFlags};
use tokio::sync::RwLock;

use crate::digest;
use crate::foreign_keys::{self, DeferredKeys};
use crate::functions::replace_functions;
use crate::sql::{self, Outcome};
use crate::trial::Trials;
use crate::work::Limits;

/// The path of the database. Other connections hold the read lock, so that `install` can wait for them.
pub(crate) type Location = Arc<RwLock<PathBuf>>;

/// The SQL of a transaction so far, with each command's rules.
type Done = Vec<(String, Rules)>;

/// The rules that depend on the version of a command.
#[derive(Clone, Copy)]
pub(crate) struct Rules {
    limits: Option<Limits>,
    has_foreign_keys: bool,
}

/// The files that a repair sets aside.
pub(crate) const FILES: [&str; 4] = ["db.sqlite", "db.sqlite-wal", "db.sqlite-shm", "db.sqlite-journal"];

/// The length of the WAL from which each commit tries a checkpoint, in pages. This is SQLite's default.
const CHECKPOINT_PAGES: i32 = 1000;

pub(crate) struct Database {
    pub(crate) db: Connection,
    /// Stays open, because closing any descriptor of the file would release SQLite's POSIX locks.
    file: Arc<File>,
    pub(crate) path: PathBuf,
    pub(crate) location: Location,
    pub(crate) trials: Arc<Trials>,
    deferred_keys: DeferredKeys,
}

impl Drop for Database {
    /// Ends the child first, because only the last connection merges the WAL when it closes.
    fn drop(&mut self) {
        self.trials.pause().take();
    }
}

/// Runs `work`, and converts its error.
fn io<T>(work: impl FnOnce() -> Result<T, Box<dyn std::error::Error + Send + Sync>>) -> io::Result<T> {
    work().map_err(io::Error::other)
}

fn wal(path: &Path) -> PathBuf {
    path.with_extension("sqlite-wal")
}

/// Opens a connection, even if commands of version 1 have left a schema that needs the writer's functions.
fn connect(path: &Path, flags: OpenFlags) -> rusqlite::Result<Connection> {
    let db = Connection::open_with_flags(path, flags)?;
    sql::load_schema(&db).or_else(|_| replace_functions(&db))?;
    Ok(db)
}

/// Makes SQLite recover from the disk. After a failed sync, the page cache has commits that the disk lacks.
fn forget_cached_wal(path: &Path) -> io::Result<()> {
    let file = match File::open(wal(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        file => file?,
    };
    file.sync_all()?;
    #[cfg(target_os = "linux")]
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    Ok(())
}

/// Opens the connection that writes. Its commits aren't synced, because Raft's log has the commands.
fn writer(path: &Path) -> rusqlite::Result<Connection> {
    let db = Connection::open(path)?;
    replace_functions(&db)?;
    // On macOS, an ordinary sync doesn't flush the drive's cache.
    db.execute_batch("PRAGMA fullfsync = ON")?;
    // Each command decides about foreign keys.
    db.execute_batch(
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA journal_size_limit = 16000000;
        PRAGMA foreign_keys = OFF; PRAGMA wal_autocheckpoint = 0;
        CREATE TABLE IF NOT EXISTS raft_records(key INTEGER PRIMARY KEY, value BLOB NOT NULL)",
    )?;
    Ok(db)
}

/// Opens a connection that sees the current state until it is closed.
fn reader(path: &Path) -> rusqlite::Result<Connection> {
    let db = connect(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    db.execute_batch("BEGIN; PRAGMA schema_version")?;
    Ok(db)
}

/// Runs a query on this node's state. Blocks the thread, but not the writes.
pub(crate) fn query(location: &Location, sql: &str) -> io::Result<Outcome> {
    let path = location.blocking_read();
    Limits::QUERY
        .fit(|limits| sql::outcome(reader(&path).and_then(|mut db| sql::run(&mut db, sql, Some(limits)))))
}

impl Database {
    /// Opens or creates `db.sqlite` in `directory`.
    pub(crate) fn open(directory: &Path) -> io::Result<Database> {
        fs::create_dir_all(directory)?;
        forget_cached_wal(&directory.join("db.sqlite"))?;
        Database::share(directory)
    }

    /// Opens a database that a node has open. It syncs nothing, because the node must get any error.
    pub(crate) fn share(directory: &Path) -> io::Result<Database> {
        let path = directory.join("db.sqlite");
        let db = writer(&path).map_err(io::Error::other)?;
        let (file, location) = (Arc::new(File::open(&path)?), Arc::new(RwLock::new(path.clone())));
        let (trials, deferred_keys) = (Trials::new(directory), DeferredKeys::default());
        Ok(Database { db, file, path, location, trials, deferred_keys })
    }

    /// Ends the transaction, and runs a checkpoint if one is due. SQLite's automatic one would discard its
    /// errors, and a failed sync is reported only once.
    fn commit(&self) -> rusqlite::Result<()> {
        self.db.execute_batch("COMMIT")?;
        let pages: i32 = self.db.query_row("PRAGMA wal_checkpoint(NOOP)", [], |row| row.get(1))?;
        if pages >= CHECKPOINT_PAGES {
            self.db.query_row("PRAGMA wal_checkpoint", [], |_| Ok(()))?;
        }
        Ok(())
    }

    /// Skips the checkpoint at the end, after an error. It would copy lost pages without checking them.
    fn distrust_wal(&self) {
        let _ = self.db.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true);
    }

    /// Fails after [`distrust_wal`](Database::distrust_wal), also if only a backup has got the first error.
    fn check_wal(&self) -> io::Result<()> {
        let has_failed = io(|| Ok(self.db.db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE)?))?;
        if has_failed {
            Err(io::Error::other("a write of the WAL has failed: restart the node"))
        } else {
            Ok(())
        }
    }

    /// Runs a command in the open transaction, entirely or not at all. `done` has the transaction's commands.
    pub(crate) fn execute(&mut self, command: &Bytes, done: &mut Done) -> io::Result<Outcome> {
        let command = str::from_utf8(command).map_err(io::Error::other)?;
        let (sql, has_foreign_keys) = match command.split_at_checked(2) {
            Some((sql::VERSION_3, sql)) if foreign_keys::defers(sql) => {
                return Ok(Err(foreign_keys::DEFERRED.to_owned()));
            }
            Some((sql::VERSION_3, sql)) => {
                (sql, !io(|| Ok(self.deferred_keys.exist(&self.db, done.is_empty())?))?)
            }
            Some((sql::VERSION_2, sql)) => (sql, false),
            _ => return self.attempt(command, Rules { limits: None, has_foreign_keys: false }, done),
        };
        Limits::WRITE.fit(|limits| self.attempt(sql, Rules { limits: Some(limits), has_foreign_keys }, done))
    }

    fn run(&mut self, sql: &str, rules: Rules) -> rusqlite::Result<String> {
        foreign_keys::enforce(&self.db, rules.has_foreign_keys)?;
        let rows = sql::run(&mut self.db, sql, rules.limits);
        // A key that refers to the host's records must not affect their writes.
        foreign_keys::enforce(&self.db, false).and(rows)
    }

    fn attempt(&mut self, sql: &str, rules: Rules, done: &mut Done) -> io::Result<Outcome> {
        io(|| {
            self.db.execute_batch("SAVEPOINT command")?;
            let outcome = sql::outcome(self.run(sql, rules))?;
            if outcome.is_ok() {
                self.db.execute_batch("RELEASE command")?;
                done.push((sql.to_owned(), rules));
            } else if self.db.is_autocommit() {
                // `OR ROLLBACK`, `RAISE(ROLLBACK)` or a limit has undone the earlier commands too.
                self.db.execute_batch("BEGIN")?;
                for (earlier, rules) in done {
                    self.run(earlier, *rules)?;
                }
            } else {
                self.db.execute_batch("ROLLBACK TO command; RELEASE command")?;
            }
            Ok(outcome)
        })
    }
}

impl DurableMachine for Database {
    type Output = Outcome;
    const OUTPUT_CODEC: Option<Codec<Outcome>> = Some(Codec::JSON);
    const COMMAND_VERSION: u32 = 3;

    fn check(&self, command: &Bytes) -> Result<(), String> {
        let prefixes = [sql::VERSION_2, sql::VERSION_3];
        let sql =
            prefixes.iter().find_map(|prefix| command.strip_prefix(prefix.as_bytes())).unwrap_or(command);
        let is_text = str::from_utf8(sql).is_ok_and(|sql| !sql.contains('\0'));
        if is_text { Ok(()) } else { Err("SQL must be UTF-8 without NUL".to_owned()) }
    }

    fn is_damage(error: &io::Error) -> bool {
        let Some(inner) = error.get_ref() else { return false };
        let code = inner.downcast_ref().and_then(rusqlite::Error::sqlite_error_code);
        matches!(code, Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase))
            || inner.downcast_ref().is_some_and(Database::is_damage)
    }

    fn has_data(&mut self) -> io::Result<bool> {
        io(|| Ok(self.db.prepare("SELECT 1 FROM sqlite_schema WHERE name != 'raft_records'")?.exists([])?))
    }

    fn records(&mut self) -> io::Result<Vec<Record>> {
        io(|| {
            let mut select = self.db.prepare("SELECT key, value FROM raft_records")?;
            let records = select.query_map([], |row| Ok(Record { key: row.get(0)?, value: row.get(1)? }))?;
            Ok(records.collect::<Result<_, _>>()?)
        })
    }

    fn apply(&mut self, batch: &mut Batch<'_, Outcome>) -> io::Result<()> {
        self.check_wal()?;
        let trials = self.trials.clone();
        let _paused = trials.pause();
        io(|| {
            self.db.execute_batch("BEGIN")?;
            let mut done = Vec::new();
            for Record { key, value } in batch.run(|_, command| self.execute(command, &mut done))? {
                self.db.execute("REPLACE INTO raft_records VALUES (?, ?)", (key, value))?;
            }
            Ok(self.commit().inspect_err(|_| self.distrust_wal())?)
        })
    }

    /// Syncs the write-ahead log (WAL). SQLite syncs the database before it removes anything from the WAL.
    fn sync(&mut self) -> io::Result<()> {
        self.check_wal()?;
        File::open(wal(&self.path))?.sync_all().inspect_err(|_| self.distrust_wal())
    }

    /// Streams the live files: the length of the WAL, the WAL, and the database. While a reader is open,
    /// SQLite copies no later commit into the database, and keeps the part of the WAL that it hasn't copied.
    fn snapshot(&mut self) -> io::Result<WriteSnapshot> {
        self.check_wal()?;
        let _paused = self.trials.pause();
        io(|| {
            let merged = self.db.query_row("PRAGMA wal_checkpoint", [], |row| row.try_into());
            let (_, frames, copied): (bool, u32, u32) = merged.inspect_err(|_| self.distrust_wal())?;
            let frozen = (reader(&self.path)?, self.location.clone().try_read_owned()?);
            let page: u32 = self.db.query_row("PRAGMA page_size", [], |row| row.get(0))?;
            // The WAL has a header of 32 bytes, and each frame has one of 24.
            let wal_size = if copied == frames { 0 } else { 32 + u64::from(frames) * u64::from(24 + page) };
            let (wal, file) = (File::open(wal(&self.path))?, self.file.clone());
            let size = file.metadata()?.len();
            Ok(Box::new(move |to: &mut dyn Write| {
                let (_frozen, mut buffer) = (frozen, vec![0; 1 << 16]);
                to.write_all(&wal_size.to_be_bytes())?;
                for (file, size) in [(&wal, wal_size), (&*file, size)] {
                    for at in (0..size).step_by(buffer.len()) {
                        let chunk = &mut buffer[..(size - at).min(1 << 16) as usize];
                        file.read_exact_at(chunk, at)?;
                        to.write_all(chunk)?;
                    }
                }
                Ok(())
            }) as WriteSnapshot)
        })
    }

    fn digest(&mut self) -> io::Result<Option<WriteSnapshot>> {
        let frozen = io(|| Ok((reader(&self.path)?, self.location.clone().try_read_owned()?)))?;
        Ok(Some(Box::new(move |to| {
            // Borrows both parts, so that the closure keeps the lock too.
            let (db, _lock) = &frozen;
            io(|| digest::write(db, to))
        })))
    }

    /// Receives the files beside the database, merges them, and replaces the database with one rename.
    fn install(&mut self, from: &mut dyn Read) -> io::Result<()> {
        io(|| {
            let (incoming, mut wal_size) = (self.path.with_file_name("incoming.sqlite"), [0; 8]);
            from.read_exact(&mut wal_size)?;
            io::copy(&mut from.take(u64::from_be_bytes(wal_size)), &mut File::create(wal(&incoming))?)?;
            io::copy(from, &mut File::create(&incoming)?)?;
            // Leaving WAL mode merges the WAL into the database, and deletes it.
            connect(&incoming, OpenFlags::default())?.execute_batch("PRAGMA journal_mode = OFF")?;
            File::open(&incoming)?.sync_all()?;

            let path = self.location.blocking_write();
            let mut child = self.trials.pause();
            *child = None;
            self.db.execute_batch("PRAGMA journal_mode = DELETE")?;
            // The old WAL must be gone from the disk before the new database appears.
            let directory = File::open(path.with_file_name("."))?;
            directory.sync_all()?;
            fs::rename(&incoming, &*path)?;
            directory.sync_all()?;
            (self.db, self.file) = (writer(&path)?, Arc::new(File::open(&*path)?));
            self.deferred_keys = DeferredKeys::default();
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests;
