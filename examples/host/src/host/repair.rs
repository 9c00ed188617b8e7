//! Carries out the [repair](raft_driver::repair) of a node before it starts.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_driver::Uid;
use raft_driver::disk::{Disk, Marks};
use raft_driver::internal::new_uid;
use raft_driver::repair::{Manifest, Repair, Wait};
use slog::{error, warn};
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

use super::assemble::identity;
use super::error::StartError;
use super::settings::Settings;
use crate::transport::Observer;

/// The shortest tick of a repair, because its rounds must leave time for the peers to connect.
const MIN_TICK: Duration = Duration::from_millis(50);
/// The time after which a node logs again why it waits.
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

const RESTORED: &str = "the data directory is declared a restored copy (if it is the node's current one, remove \
    the declaration and the file RESTORED in it)";

/// A node that is about to start.
pub(super) struct Preparation<'a> {
    pub(super) settings: &'a Settings,
    pub(super) listener: &'a TcpListener,
    /// The latest version of commands that the state machine knows.
    pub(super) commands: u32,
}

impl Preparation<'_> {
    /// Returns a data directory that the node can use, after a repair if `opened` is damaged or a copy.
    pub(super) async fn usable(&self, opened: Result<Disk, StartError>) -> Result<Disk, StartError> {
        let marks = Marks::of(&self.settings.data_dir);
        let is_declared = self.settings.is_restored_copy
            && self
                .settings
                .copy_label
                .as_deref()
                .is_none_or(|label| marks.manifest().restored() != Some(label));
        let cause = match opened {
            opened if is_declared || marks.is_restored() => {
                drop(opened);
                StartError::Options(RESTORED.to_owned())
            }
            opened if !self.settings.repairs() => return opened,
            Err(error) => error,
            Ok(disk) => match (marks.damage(), disk.verify_snapshots()) {
                (None, Ok(())) => return Ok(disk),
                (_, Err(error)) if !error.is_damage() => return Err(StartError::Disk(error)),
                (_, Err(error)) => StartError::Disk(error),
                (Some(reason), _) => StartError::Machine(reason),
            },
        };
        self.repair(cause, is_declared, false).await
    }

    /// Waits for a healthy majority, sets the files aside, and returns the new data directory. If the old one
    /// `is_empty`, the cluster doesn't know its identity.
    pub(super) async fn repair(
        &self,
        cause: StartError,
        is_declared: bool,
        is_empty: bool,
    ) -> Result<Disk, StartError> {
        let Some(machine_files) = &self.settings.machine_files else {
            let advice =
                "start the node with `Settings::start`, so that it can set the state machine's files aside";
            return Err(StartError::Options(format!("{cause}: {advice}")));
        };
        let (marks, log) = (Marks::of(&self.settings.data_dir), &self.settings.log);
        let unusable = marks.lock().map_err(StartError::Disk)?;
        error!(log, "this node can't use its files"; "reason" => %cause);
        let mut manifest = marks.manifest();
        if !unusable.is_interrupted() {
            if is_declared {
                marks.declare_restored().map_err(StartError::Disk)?;
            }
            manifest = self.wait(cause, &marks, unusable.uid().filter(|_| !is_empty)).await?;
        }
        if let Some(label) = &self.settings.copy_label {
            manifest.set_restored(label);
        }
        let path = unusable.set_aside(&manifest, machine_files).map_err(StartError::Disk)?;
        warn!(log, "set the files aside"; "to" => %path.display());
        self.settings.open_disk()
    }

    /// Returns the manifest of the repaired node once the files may be set aside. Returns the `cause` if
    /// there is no other node to wait for.
    async fn wait(
        &self,
        cause: StartError,
        marks: &Marks,
        directory: Option<Uid>,
    ) -> Result<Manifest, StartError> {
        let observer = Arc::new(self.observer(marks, directory)?);
        let mut connections = Box::pin(observer.run(self.listener));
        let mut reported: Option<(Wait, Instant)> = None;
        self.report(&cause, Wait::Listening);
        loop {
            tokio::select! {
                () = &mut connections => {}
                () = sleep(self.settings.tick.max(MIN_TICK)) => {}
            }
            let mut repair = observer.repair();
            if repair.tick() {
                repair.set_sets_aside(marks.set_aside().count);
                connections.set(observer.run(self.listener));
            }
            match repair.verdict() {
                Ok(manifest) => return Ok(manifest),
                Err(Wait::Listening) => {}
                Err(Wait::Alone) if observer.peers.is_empty() => return Err(cause),
                Err(why)
                    if reported.is_some_and(|(last, at)| last == why && at.elapsed() < REMINDER_INTERVAL) => {
                }
                Err(why) => {
                    error!(self.settings.log, "the repair waits"; "reason" => %why);
                    self.report(&cause, why);
                    reported = Some((why, Instant::now()));
                }
            }
        }
    }

    fn observer(&self, marks: &Marks, directory: Option<Uid>) -> Result<Observer, StartError> {
        let (settings, manifest) = (self.settings, marks.manifest());
        let mut own = identity(
            settings,
            settings.advertised(self.listener)?,
            directory.unwrap_or_else(new_uid),
            self.commands,
        )?;
        own.cluster_uid = manifest.cluster();
        Ok(Observer {
            repair: Mutex::new(Repair::new(
                own.id,
                directory,
                manifest,
                marks.set_aside().count,
                new_uid().0,
            )),
            own,
            tls: settings.load_tls()?,
            peers: settings.peers(),
            log: settings.log.clone(),
        })
    }

    fn report(&self, cause: &StartError, why: Wait) {
        if let Some(report) = &self.settings.on_repair_wait {
            report.0(&format!("the repair waits: {why}. Its cause: {cause}"));
        }
    }
}
