//! The settings that change while a server runs: certificates, tokens and the log level.
//!
//! SIGHUP reads all sources of the options again, like a start. If anything is invalid, nothing changes.
//! `--reload-credentials` does the same for the certificates and tokens alone, whenever their files change.

use std::sync::Arc;
use std::time::Duration;

use raft_host::Host;
use raft_host::logging::json::LevelSwitch;
use raft_kv::machine::Replica;
use slog::{Logger, error, info, warn};
use tokio::signal::unix::Signal;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::credentials::{Credentials, tls_files};
use super::secret_files::{Change, Changes, Contents};
use crate::config;
use crate::options::{Cli, Command, ServeOptions};

/// The time between two readings of the files with certificates and tokens.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(86_400);

/// Applies changed settings to a running server.
pub(super) struct Live {
    pub(super) options: ServeOptions,
    pub(super) node: Host<Replica>,
    pub(super) credentials: watch::Sender<Arc<Credentials>>,
    pub(super) level: LevelSwitch,
    pub(super) log: Logger,
}

impl Live {
    /// Reads the settings again at each signal, watches the files that they name, and repeats the warnings
    /// about them once a day.
    pub(super) async fn reload_at(mut self, mut hangup: Signal) {
        let (mut changes, mut warned_at) = (Changes::default(), Instant::now());
        loop {
            let options = self.options.clone();
            let read = async {
                sleep(POLL_INTERVAL).await;
                spawn_blocking(move || Contents::read(&options)).await
            };
            tokio::select! {
                Some(()) = hangup.recv() => {
                    let result = self.reload();
                    self.log_reload(result);
                }
                read = read => {
                    let Ok(now) = read else { return };
                    let change = changes.on_read(now, &self.credentials.borrow().files);
                    if let Some(change) = change {
                        self.on_change(change);
                    }
                }
            }
            if warned_at.elapsed() >= WARNING_INTERVAL {
                warned_at = Instant::now();
                self.credentials.borrow().warn(&self.log);
            }
        }
    }

    fn on_change(&self, Change { files, truncated }: Change) {
        if !self.options.reload_credentials {
            warn!(self.log, "certificates or tokens have changed, and take effect at the next reload"; "files" => files);
            return;
        }
        info!(self.log, "certificates or tokens have changed"; "files" => files);
        self.log_reload(match truncated {
            Some(file) => Err(format!(
                "{} no longer ends with a line break, so it may be half-written; complete it, or send SIGHUP",
                file.display()
            )),
            None => self.load_files(&self.options),
        });
    }

    fn log_reload(&self, result: Result<(), String>) {
        match result {
            Ok(()) => info!(self.log, "settings reloaded"),
            Err(reason) => error!(self.log, "settings not reloaded, the old ones stay"; "reason" => reason),
        }
    }

    /// Replaces all certificates and tokens, or none.
    fn load_files(&self, options: &ServeOptions) -> Result<(), String> {
        let credentials = Credentials::load(options)?;
        if let Some(files) = tls_files(options) {
            self.node.set_certificates(&files).map_err(|error| error.to_string())?;
        }
        credentials.warn(&self.log);
        self.credentials.send_replace(Arc::new(credentials));
        Ok(())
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
        self.load_files(&new)?;
        self.level.set(new.tuning.log_level.to_slog());
        if new.without_live() != self.options.without_live() {
            warn!(self.log, "some of the changed settings take effect only at the next start");
        }
        self.options = *new;
        Ok(())
    }
}
