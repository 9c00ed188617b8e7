//! The settings that change while a server runs: certificates, tokens and the log level.
//!
//! SIGHUP reads all sources of the options again, like a start. If anything is invalid, nothing changes.

use std::sync::Arc;
use std::time::Duration;

use raft_host::{Host, TlsFiles};
use raft_kv::machine::Machine;
use raft_kv_client::connect::{Connector, HttpClient};
use slog::{Logger, error, info, warn};
use tokio::signal::unix::Signal;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use crate::access::{Right, Tokens, tls};
use crate::config;
use crate::options::{Cli, Command, ServeOptions, Tuning};
use crate::server::logging::LevelSwitch;
use crate::web::connections;

/// Returns the time limit for connecting to another node. If its machine is down, a new leader can answer
/// soon after an election.
fn connect_limit(tuning: &Tuning) -> Duration {
    let election = Duration::from_millis(tuning.tick_ms).saturating_mul(tuning.election_ticks);
    (election / 2).clamp(Duration::from_millis(250), Duration::from_secs(2))
}

/// The content of the files with certificates and tokens.
pub(crate) struct Credentials {
    /// Encrypts clients' connections, if they are encrypted.
    pub(crate) tls: Option<TlsAcceptor>,
    /// Encrypts the connections of etcd's clients, if they are encrypted.
    pub(crate) etcd_tls: Option<TlsAcceptor>,
    /// Forwards requests to other nodes.
    pub(crate) others: HttpClient,
    /// Asks other nodes for their part of `/watch`.
    pub(crate) watched: HttpClient,
    /// The tokens that clients need, if they need any.
    pub(crate) tokens: Option<Tokens>,
}

impl Credentials {
    /// Reads the files.
    ///
    /// # Errors
    /// Returns the file that can't be used, and the reason.
    pub(crate) fn load(options: &ServeOptions) -> Result<Credentials, String> {
        let own = options.raft_cert.as_ref().zip(options.raft_key.as_ref());
        // The certificate is checked even if only the other nodes see it.
        let tls = own.map(|(cert, key)| tls::acceptor(cert, key)).transpose()?;
        let files = tls_files(options).filter(|_| options.https);
        let etcd_tls = files.map(|files| tls::etcd_acceptor(&files.ca, &files.cert, &files.key));
        let connector = Connector::new(options.raft_ca.as_deref())?.within(connect_limit(&options.tuning));
        let [forwarded, watched, _] = connections::others();
        let tokens = options.tokens.as_deref().map(|path| {
            let tokens = Tokens::load(path)?;
            if options.etcd_addr.is_some() && tokens.with_right(Right::Write).is_none() {
                let path = path.display();
                return Err(format!(
                    "{path}: add a `write` token, because nodes forward etcd's writes with it"
                ));
            }
            Ok(tokens)
        });
        Ok(Credentials {
            tls: tls.filter(|_| options.https),
            etcd_tls: etcd_tls.transpose()?,
            others: connector.clone().at_most(forwarded).client(),
            watched: connector.at_most(watched).client(),
            tokens: tokens.transpose()?,
        })
    }
}

/// Returns the files for encrypted connections between nodes, if they are given.
pub(crate) fn tls_files(options: &ServeOptions) -> Option<TlsFiles> {
    let files = options.raft_ca.clone().zip(options.raft_cert.clone()).zip(options.raft_key.clone());
    files.map(|((ca, cert), key)| TlsFiles { ca, cert, key })
}

/// Applies changed settings to a running server.
pub(crate) struct Live {
    pub(crate) options: ServeOptions,
    pub(crate) node: Host<Machine>,
    pub(crate) credentials: watch::Sender<Arc<Credentials>>,
    pub(crate) level: LevelSwitch,
    pub(crate) log: Logger,
}

impl Live {
    /// Reads the settings again at each signal.
    pub(crate) async fn reload_at(mut self, mut hangup: Signal) {
        while hangup.recv().await.is_some() {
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
        let Cli { command: Command::Serve(new), .. } = parsed else {
            return Err("the command isn't `serve` any more".to_owned());
        };
        new.validate()?;
        let credentials = Credentials::load(&new)?;
        if let Some(files) = tls_files(&new) {
            self.node.set_certificates(&files).map_err(|error| error.to_string())?;
        }
        self.credentials.send_replace(Arc::new(credentials));
        self.level.set(new.tuning.log_level.to_slog());
        if new.without_live() != self.options.without_live() {
            warn!(self.log, "some of the changed settings take effect only at the next start");
        }
        self.options = *new;
        Ok(())
    }
}
