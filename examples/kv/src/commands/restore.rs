//! `raft-kv restore`.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use raft_kv::backup::Reader;
use raft_kv::command::import::{Begin, Item};
use serde_json::json;

use crate::Exit;
use crate::commands::backups::Summary;
use crate::commands::progress::{Progress, keys_and_leases};
use crate::commands::requests;
use crate::commands::staging::{Upload, state_of};
use crate::options::RestoreOptions;
use crate::output::show;

/// Opens a backup. A pipe is copied to a temporary file, because the backup is checked before it is sent.
fn open(path: &Path) -> io::Result<File> {
    let mut pipe: Box<dyn Read> = match path.to_str() {
        Some("-") => Box::new(io::stdin()),
        _ if path.is_file() => return File::open(path),
        _ => Box::new(File::open(path)?),
    };
    let mut file = tempfile::tempfile()?;
    io::copy(&mut pipe, &mut file).map(|_| file)
}

/// Runs `raft-kv restore`.
///
/// # Errors
/// Returns an error if the backup is damaged, if the cluster has keys already, or if it refuses the data.
/// Returns [`Exit::No`] after printing the result if the cluster has skipped keys.
pub(crate) fn run(options: &RestoreOptions) -> Result<(), Exit> {
    let unreadable = |error: io::Error| Exit::failed(format!("{}: {error}", options.file.display()));
    let file = open(&options.file).map_err(unreadable)?;
    let Summary { revision, keys, leases, size, .. } = Summary::of(&file).map_err(unreadable)?;
    let url = &options.server.url;
    requests::run(async {
        if state_of(url).await?.keys > 0 && !options.merge {
            return Err(Exit::usage(
                "the cluster has keys already. To get the backup's state, restore into a new cluster. --merge \
                 adds the backup's keys, and keeps all others",
            ));
        }
        let fill = async |upload: &mut Upload<'_>| {
            let mut reader = Reader::new(&file).map_err(unreadable)?;
            let mut progress = Progress::new("sent", Some(keys));
            while let Some(item) = reader.read().map_err(unreadable)? {
                upload.add(&item).await?;
                if let Item::Key(_) = item {
                    progress.count();
                }
            }
            Ok(())
        };
        let begin = Begin { size, has_revisions: revision != 0, overwrite: options.merge };
        let (now, [skipped_keys, skipped_leases]) =
            Upload::run(url, begin, (revision, options.keep_revision), fill).await?;
        let (keys, leases) = (keys.saturating_sub(skipped_keys), leases.saturating_sub(skipped_leases));
        let mut text = format!("restored {}", keys_and_leases(keys, leases));
        if begin.has_revisions {
            text += &format!(" of revision {revision}\nThe cluster continues at revision {now}.");
        }
        let mut result = json!({
            "keys": keys, "leases": leases, "revision": now,
            "skipped_keys": skipped_keys, "skipped_leases": skipped_leases,
        });
        if skipped_keys == 0 {
            return show(options.server.json, &result, &text);
        }
        let error = format!(
            "skipped {} of the backup, because locks or other keys with leases have changed since. \
             Everything else is restored. To get all keys, restore into an empty cluster",
            keys_and_leases(skipped_keys, skipped_leases)
        );
        result["error"] = error.as_str().into();
        // The exit code must tell of the skipped keys even if the output isn't read.
        let _ = show(options.server.json, &result, &text);
        Err(Exit::No(error))
    })
}
