//! The settings that change while a server runs: certificates, tokens and the log level.
//!
//! SIGHUP reads all sources of the options again, like a start. If anything is invalid, nothing changes.

use std::sync::Arc;
use std::time::Duration;

use raft_host::Host;
use raft_host::logging::json::LevelSwitch;
use raft_kv::machine::Replica;
use slog::{Logger, error, info, warn};
use tokio::signal::unix::Signal;
use tokio::sync::watch;
use tokio::time::timeout;

use super::credentials::{Credentials, tls_files};
use crate::config;
use crate::options::{Cli, Command, ServeOptions};

/// Applies changed settings to a running server.
pub(super) struct Live {
    pub(super) options: ServeOptions,
    pub(super) node: Host<Replica>,
    pub(super) credentials: watch::Sender<Arc<Credentials>>,
    pub(super) level: LevelSwitch,
    pub(super) log: Logger,
}

impl Live {
    /// Reads the settings again at each signal, and repeats the warnings about them once a day.
    pub(super) async fn reload_at(mut self, mut hangup: Signal) {
        loop {
            while timeout(Duration::from_secs(86_400), hangup.recv()).await.is_err() {
                self.credentials.borrow().warn(&self.log);
            }
            match self.reload() {
                Ok(()) => info!(self.log, "settings reloaded"),
                Err(reason) => {
                    error!(self.log, "settings not reloaded, the old ones stay"; "reason" => reason)
                }
            }
        }
    }

    fn reload(&mut self) -> Result<(), String> {
        let parsed = config::parse(std::env::args_os().collect()).map_err(|error| error.to_string())?;
        let Cli { command: Command::Start(new) | Command::Serve { options: new, .. }, .. } = parsed else {
            return Err("the command isn't `start` any more".to_owned());
        };
        new.validate()?;
        // The advertised URLs and the open connections would contradict the new setting.
        let encrypted = |options: &ServeOptions| (options.https, options.etcd_certificate().is_some());
        if encrypted(&new) != encrypted(&self.options) {
            return Err("encryption can't be turned on or off while the server runs; restart it".to_owned());
        }
        let credentials = Credentials::load(&new)?;
        if let Some(files) = tls_files(&new) {
            self.node.set_certificates(&files).map_err(|error| error.to_string())?;
        }
        credentials.warn(&self.log);
        self.credentials.send_replace(Arc::new(credentials));
        self.level.set(new.tuning.log_level.to_slog());
        if new.without_live() != self.options.without_live() {
            warn!(self.log, "some of the changed settings take effect only at the next start");
        }
        self.options = *new;
        Ok(())
    }
}
