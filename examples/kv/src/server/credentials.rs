//! The content of the files with certificates and tokens.

use std::time::Duration;

use raft_host::TlsFiles;
use raft_kv_client::connect::{Connector, HttpClient};
use tokio_rustls::TlsAcceptor;

use crate::access::{Right, Tokens, tls};
use crate::options::{ServeOptions, Tuning};
use crate::web::connections;

/// Returns the time limit for connecting to another node. If its machine is down, a new leader can answer
/// soon after an election.
fn connect_limit(tuning: &Tuning) -> Duration {
    let election = Duration::from_millis(tuning.tick_ms).saturating_mul(tuning.election_ticks);
    (election / 2).clamp(Duration::from_millis(250), Duration::from_secs(2))
}

/// The content of the files with certificates and tokens.
pub(super) struct Credentials {
    /// Encrypts clients' connections, if they are encrypted.
    pub(super) tls: Option<TlsAcceptor>,
    /// Encrypts the connections of etcd's clients, if they are encrypted.
    pub(super) etcd_tls: Option<TlsAcceptor>,
    /// Sends requests to other nodes.
    pub(super) others: HttpClient,
    /// Asks other nodes for their part of `/watch`.
    pub(super) watched: HttpClient,
    /// The tokens that clients need, if they need any.
    pub(super) tokens: Option<Tokens>,
}

impl Credentials {
    /// Reads the files.
    ///
    /// # Errors
    /// Returns the file that can't be used, and the reason.
    pub(super) fn load(options: &ServeOptions) -> Result<Credentials, String> {
        let own = options.raft_cert.as_ref().zip(options.raft_key.as_ref());
        // The certificate is checked even if only the other nodes see it.
        let tls = own.map(|(cert, key)| tls::acceptor(cert, key)).transpose()?;
        let files = tls_files(options).filter(|_| options.https);
        let etcd_tls = files.map(|files| tls::etcd_acceptor(&files.ca, &files.cert, &files.key));
        let connector = Connector::new(options.raft_ca.as_deref())?.within(connect_limit(&options.tuning));
        let [asked, watched] = connections::outgoing();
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
            others: connector.clone().at_most(asked).client(),
            watched: connector.at_most(watched).client(),
            tokens: tokens.transpose()?,
        })
    }
}

/// Returns the files for encrypted connections between nodes, if they are given.
pub(super) fn tls_files(options: &ServeOptions) -> Option<TlsFiles> {
    let files = options.raft_ca.clone().zip(options.raft_cert.clone()).zip(options.raft_key.clone());
    files.map(|((ca, cert), key)| TlsFiles { ca, cert, key })
}
