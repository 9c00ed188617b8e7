//! The commands that need no running node: they check a backup, or create the first node of a new cluster.

use std::error::Error;
use std::fs::{self, File};
use std::path::Path;

use raft_host::backup::{self, NewCluster, Progress, Recovery};
use raft_host::{GroupId, NodeId, OnDisk};
use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::{Connection, OpenFlags};

use crate::database::{Database, FILES};
use crate::work::Limits;
use crate::{foreign_keys, sql};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

pub(crate) const USAGE: &str = "\
usage: raft-example-sqlite start ID DIRECTORY ID=ADDRESS...
       raft-example-sqlite bootstrap ID NEW_DIRECTORY ID=ADDRESS...
       raft-example-sqlite import ID NEW_DIRECTORY DATABASE
       raft-example-sqlite restore ID NEW_DIRECTORY BACKUP
       raft-example-sqlite recover ID NEW_DIRECTORY OLD_DIRECTORY...
       raft-example-sqlite verify BACKUP
       raft-example-sqlite certificates DIRECTORY ID...    (with the feature `tls`)";

/// The subdirectory in which an import copies the database.
pub(crate) const IMPORTING: &str = "import.unfinished";

pub(crate) fn node_id(text: &str) -> Result<NodeId> {
    Ok(text.parse().map_err(|_| format!("`{text}` is not a node id: use a whole number from 1"))?)
}

fn show(progress: &Progress) {
    eprintln!("{} MiB", progress.bytes >> 20);
}

pub(crate) fn run(arguments: &[&str]) -> Result<String> {
    let open = |path| File::open(path).map_err(|error| format!("can't open {path}: {error}"));
    let (verb, id, directory, sources) = match arguments {
        ["verify", path] => return Ok(format!("intact: {}", backup::verify(open(path)?, show)?)),
        #[cfg(feature = "tls")]
        ["certificates", directory, ids @ ..] => {
            let authority = raft_host::certificates::Authority::open(directory.as_ref(), "SQLite cluster")?;
            for id in ids {
                authority.issue_node(node_id(id)?.get(), &[])?;
            }
            return Ok(format!("start each node with RAFT_CERTIFICATES={directory}; keep ca-key.pem secret"));
        }
        #[cfg(not(feature = "tls"))]
        ["certificates", ..] => return Err("this command needs a build with `--features tls`".into()),
        [verb @ ("import" | "restore" | "recover"), id, directory, sources @ ..] => {
            (*verb, node_id(id)?, Path::new(directory), sources)
        }
        _ => return Err(USAGE.into()),
    };
    if directory.join(FILES[0]).exists() {
        return Err(format!("{} has a database already: name a new directory", directory.display()).into());
    }
    let cluster = NewCluster::new(id, directory.join("raft")).on_progress(show);
    match (verb, sources) {
        ("restore", [path]) => eprintln!("{}", cluster.restore(open(path)?)?),
        ("recover", [_, ..]) => recover(cluster, sources)?,
        ("import", [path]) => {
            let scratch = directory.join(IMPORTING);
            // An interrupted import leaves it behind.
            let _ = fs::remove_dir_all(&scratch);
            fs::create_dir_all(&scratch)?;
            let imported = import(cluster, path, &scratch);
            fs::remove_dir_all(&scratch)?;
            imported.map_err(|error| format!("can't import {path}: {error}"))?;
        }
        _ => return Err(USAGE.into()),
    }
    Ok(format!("created node {id}: start it, then let the others join with empty directories"))
}

fn recover(cluster: NewCluster, survivors: &[&str]) -> Result<()> {
    let directories = survivors.iter().map(|directory| Path::new(directory).join("raft"));
    let recovery = Recovery::read_with(directories, |now| eprintln!("{} MiB checked", now.bytes >> 20))?;
    if recovery.is_unnecessary() {
        return Err("these nodes are a majority: start them as usual".into());
    }
    recovery.remains().iter().for_each(|survivor| eprintln!("{survivor}"));
    eprintln!("{recovery}");
    cluster.recover(&recovery, |raft, _| Database::open(&raft.with_file_name("")).map(OnDisk::new))?;
    Ok(())
}

/// Imports a copy, because [`Database::open`] would change the original.
fn import(cluster: NewCluster, path: &str, scratch: &Path) -> Result<()> {
    let mut source = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    check_rules(&source)?;
    // SQLite notices missing pages, but reads the missing part of the last one as zeros.
    let page: u32 = source.query_row("PRAGMA page_size", [], |row| row.get(0))?;
    if !std::fs::metadata(path)?.len().is_multiple_of(page.into()) {
        return Err("the database is truncated within a page: copy it again".into());
    }
    let copy = scratch.join(FILES[0]);
    let (watched, mut next) = (copy.clone(), 0);
    let report = move || {
        let size = watched.metadata().map_or(0, |file| file.len() >> 20);
        if size >= next {
            eprintln!("{size} MiB read");
            next = size + 16;
        }
        false
    };
    source.progress_handler(10_000, Some(report))?;
    source.execute("VACUUM INTO ?", [copy.to_str()])?;
    cluster.import([(GroupId::FIRST, OnDisk::new(Database::open(scratch)?))])?;
    Ok(())
}

/// Refuses a database that the clients' statements couldn't have created.
fn check_rules(source: &Connection) -> Result<()> {
    let mut empty = Connection::open_in_memory()?;
    let list = "SELECT name, sql FROM sqlite_schema WHERE name NOT GLOB 'sqlite_*' AND name != 'raft_records'
        ORDER BY type != 'table', type = 'trigger', rowid";
    let objects: Vec<(String, String)> =
        source.prepare(list)?.query([])?.map(|row| row.try_into()).collect()?;
    for (name, create) in objects {
        if foreign_keys::defers(&create) {
            return Err(format!("{name} breaks a rule of the README: {}", foreign_keys::DEFERRED).into());
        }
        Limits::QUERY
            .fit(|limits| sql::outcome(sql::run(&mut empty, &create, Some(limits))))?
            .map_err(|error| format!("{name} breaks a rule of the README: {error}"))?;
        let last = format!("SELECT 1 FROM \"{}\" WHERE _rowid_ = {}", name.replace('"', "\"\""), i64::MAX);
        // The statement is invalid for an object without rowids.
        if source.prepare(&last).map_or(Ok(false), |mut last| last.exists([]))? {
            return Err(format!("{name} has the rowid {}, after which new ones are random", i64::MAX).into());
        }
    }
    Ok(())
}
