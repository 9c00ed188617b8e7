//! Stores the manifest of a running node, and reports the files of its earlier repairs.

use std::time::Duration;

use raft_driver::disk::{LogReader, Marks, SetAside};
use raft_driver::health::ProblemKind;
use raft_driver::repair::{MAX_SET_ASIDE, Manifest};
use slog::{Logger, warn};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::metrics::Measured;

/// The time between two looks at the files.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The least such time for each group, because the file lists all of them.
const PAUSE_PER_GROUP: Duration = Duration::from_micros(50);

/// Writes the manifest whenever its file differs, which also heals that file. Runs until the node stops.
pub(super) async fn maintain(
    mut manifest: watch::Receiver<Manifest>,
    marks: Marks,
    reader: LogReader,
    measured: Measured,
    log: Logger,
) {
    loop {
        let (current, marks, reader) = (manifest.borrow_and_update().clone(), marks.clone(), reader.clone());
        let pause = PAUSE_PER_GROUP * u32::try_from(current.group_count()).unwrap_or(u32::MAX);
        let check = move || {
            let stays = marks.manifest() == current || reader.is_displaced();
            let stored = if stays { Ok(()) } else { marks.store(&current) };
            (stored, marks.set_aside())
        };
        let Ok((stored, set_aside)) = spawn_blocking(check).await else { return };
        if let Err(error) = stored {
            warn!(log, "can't store the manifest"; "reason" => %error);
        }
        report(set_aside, &measured);
        sleep(pause).await;
        if let Ok(Err(_)) = timeout(CHECK_INTERVAL, manifest.changed()).await {
            return;
        }
    }
}

fn report(SetAside { count, bytes, .. }: SetAside, measured: &Measured) {
    for (kind, threshold) in [(ProblemKind::FilesSetAside, 1), (ProblemKind::RepairLimit, MAX_SET_ASIDE - 1)]
    {
        if count < threshold {
            measured.resolve(kind);
            continue;
        }
        let detail = format!(
            "the node has made {count} of at most {MAX_SET_ASIDE} repairs, and keeps {bytes} bytes in set-aside-*: \
             check its disk, and keep these files until all nodes are healthy"
        );
        measured.raise(kind, detail);
    }
}
