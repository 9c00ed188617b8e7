//! Carries out the [repair](raft_driver::repair) of a node before it starts.

use std::pin::pin;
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

const RESTORED: &str = "the data directory is declared a restored copy (if it is the node's current one, stop \
    the node, remove the setting, and withdraw the declaration by deleting the file RESTORED)";

/// A node that is about to start.
pub(super) struct Preparation<'a> {
    settings: &'a Settings,
    listener: &'a TcpListener,
    /// The latest version of commands that the state machine knows.
    commands: u32,
    /// Whether this start has set the files aside, which it does at most once.
    is_repaired: bool,
    reported: Option<(Wait, Instant)>,
}

impl<'a> Preparation<'a> {
    pub(super) fn new(settings: &'a Settings, listener: &'a TcpListener, commands: u32) -> Self {
        Preparation { settings, listener, commands, is_repaired: false, reported: None }
    }

    /// Returns the data directory if the node can use it, or else the cause for a repair.
    ///
    /// # Errors
    /// Returns an error if a repair doesn't help.
    pub(super) fn examine(
        &self,
        opened: Result<Disk, StartError>,
    ) -> Result<Result<Disk, StartError>, StartError> {
        if opened.as_ref().is_err_and(|error| !error.is_damage()) {
            return opened.map(Ok);
        }
        let marks = Marks::of(&self.settings.data_dir);
        if self.declares_copy(&marks) || marks.is_restored() {
            return Ok(Err(StartError::Options(RESTORED.to_owned())));
        }
        if !self.settings.repairs() {
            return opened.map(Ok);
        }
        if let Some(reason) = marks.damage() {
            return Ok(Err(StartError::Machine(reason)));
        }
        match opened.and_then(|disk| disk.verify_snapshots().map(|()| disk).map_err(StartError::Disk)) {
            Err(error) if !error.is_damage() => Err(error),
            verified => Ok(verified),
        }
    }

    fn declares_copy(&self, marks: &Marks) -> bool {
        let is_new = |label: &str| marks.manifest().restored() != Some(label);
        self.settings.is_restored_copy
            && !self.is_repaired
            && self.settings.copy_label.as_deref().is_none_or(is_new)
    }

    /// Sets the files aside if a healthy majority responds within one round. Try the start again in either
    /// case, because the fault may have passed. The cluster doesn't know a directory that `is_empty`.
    pub(super) async fn try_repair(&mut self, cause: StartError, is_empty: bool) -> Result<(), StartError> {
        if self.is_repaired {
            return Err(cause);
        }
        let Some(machine_files) = &self.settings.machine_files else {
            let advice =
                "start the node with `Settings::start`, so that it can set the state machine's files aside";
            return Err(StartError::Options(format!("{cause}: {advice}")));
        };
        let (marks, log) = (Marks::of(&self.settings.data_dir), &self.settings.log);
        let unusable = marks.lock().map_err(StartError::Disk)?;
        if self.reported.is_none() {
            error!(log, "this node can't use its files"; "reason" => %cause);
        }
        let mut manifest = marks.manifest();
        if !unusable.is_interrupted() {
            if self.declares_copy(&marks) {
                marks.declare_restored().map_err(StartError::Disk)?;
            }
            let directory = unusable.uid().filter(|_| !is_empty);
            let Some(confirmed) = self.wait(cause, &marks, directory).await? else { return Ok(()) };
            manifest = confirmed;
        }
        if let Some(label) = &self.settings.copy_label {
            manifest.set_restored(label);
        }
        let path = unusable.set_aside(&manifest, machine_files).map_err(StartError::Disk)?;
        warn!(log, "set the files aside"; "to" => %path.display());
        self.is_repaired = true;
        Ok(())
    }

    /// Returns the manifest of the repaired node once the files may be set aside, or `None` after one round.
    /// Returns the `cause` if there is no other node to wait for.
    async fn wait(
        &mut self,
        cause: StartError,
        marks: &Marks,
        directory: Option<Uid>,
    ) -> Result<Option<Manifest>, StartError> {
        let observer = Arc::new(self.observer(marks, directory)?);
        let mut connections = pin!(observer.run(self.listener));
        if self.reported.is_none() {
            self.report(&cause, Wait::Listening);
        }
        loop {
            tokio::select! {
                () = &mut connections => {}
                () = sleep(self.settings.tick.max(MIN_TICK)) => {}
            }
            let mut repair = observer.repair();
            if repair.tick() {
                return Ok(None);
            }
            match repair.verdict() {
                Ok(manifest) => return Ok(Some(manifest)),
                Err(Wait::Listening) => {}
                Err(Wait::Alone) if observer.peers.is_empty() => return Err(cause),
                Err(why)
                    if self
                        .reported
                        .is_some_and(|(last, at)| last == why && at.elapsed() < REMINDER_INTERVAL) => {}
                Err(why) => {
                    error!(self.settings.log, "the repair waits"; "reason" => %why);
                    self.report(&cause, why);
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

    fn report(&mut self, cause: &StartError, why: Wait) {
        self.reported = Some((why, Instant::now()));
        if let Some(report) = &self.settings.on_repair_wait {
            report.0(&format!("the repair waits: {why}. Its cause: {cause}"));
        }
    }
}
