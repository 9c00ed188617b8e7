//! Chooses the directory that is furthest, and writes its state as a backup.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fmt::Write;
use std::fs::File;
use std::io::{self, BufWriter};
use std::path::PathBuf;

use clap::Parser;
use raft_host::StateMachine;
use raft_kv::backup;
use raft_proto::NodeId;
use tempfile::NamedTempFile;

use super::directory::Directory;

const WARNING: &str = "\
ACKNOWLEDGED WRITES CAN BE MISSING, because these aren't intact directories of a majority of the voters. Name
those of the other nodes, too, if they still exist.";

/// Turns data directories whose log is in the database redb into a backup for `raft-kv restore`.
///
/// Stop the nodes first. The directories stay as they are.
#[derive(Parser)]
struct Options {
    /// File to create.
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
    /// Data directories of the cluster's nodes. The one that is furthest counts.
    #[arg(required = true, value_name = "DIR")]
    dirs: Vec<PathBuf>,
}

/// Writes the backup. Returns a report.
///
/// # Errors
/// Returns an error if a directory can't be read, or the backup can't be written.
pub(crate) fn run(args: impl IntoIterator<Item = OsString>) -> Result<String, String> {
    // Exits with an explanation if the arguments are wrong.
    let options = Options::parse_from(args);
    let to = options.to.display();
    if options.to.exists() {
        return Err(format!("{to} exists; choose another name"));
    }
    let parent = options.to.parent().filter(|parent| !parent.as_os_str().is_empty());
    let unfinished = NamedTempFile::new_in(parent.unwrap_or(".".as_ref()));
    let unfinished = unfinished.map_err(|error| format!("can't write {to}: {error}"))?;

    let mut nodes = Vec::new();
    let mut report = String::new();
    for dir in &options.dirs {
        let node = Directory::open(dir, parent).map_err(|error| format!("{}: {error}", dir.display()))?;
        // Writing to a string can't fail.
        let _ = writeln!(report, "{}", node.describe());
        nodes.push(node);
    }
    let best = nodes.iter().max_by_key(|node| node.last()).ok_or("name a data directory")?;
    if let Some(other) = nodes.iter().find(|node| node.cluster != best.cluster) {
        return Err(format!(
            "the directories are of different clusters: {} and {}",
            best.cluster, other.cluster
        ));
    }
    let intact: BTreeSet<NodeId> = nodes.iter().filter(|node| !node.has_lost).map(|node| node.id).collect();
    let mut machine = best.state_machine()?;
    let written = backup::write(StateMachine::snapshot(&mut machine), BufWriter::new(unfinished.as_file()));
    let written = written.and_then(|()| unfinished.as_file().sync_all());
    let kept = written.and_then(|()| Ok(unfinished.persist_noclobber(&options.to)?));
    kept.and_then(|_| sync(parent)).map_err(|error| format!("can't write {to}: {error}"))?;

    let _ = writeln!(report, "\nNode {} has the most.", best.id);
    if !best.is_majority(&intact) {
        let _ = writeln!(report, "{WARNING}");
    }
    let _ = write!(
        report,
        "Writes that were never confirmed can appear.\n\n\
         Created {to} with {} keys. Restore it into a new cluster: raft-kv restore {to}\n\
         Keep the directories until you have checked the data.",
        machine.len()
    );
    Ok(report)
}

/// Makes the new name durable.
fn sync(parent: Option<&std::path::Path>) -> io::Result<()> {
    File::open(parent.unwrap_or(".".as_ref()))?.sync_all()
}
