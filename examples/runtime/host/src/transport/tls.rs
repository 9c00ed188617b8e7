//! Encryption between nodes, with mutual TLS.
//!
//! Each node has a certificate from the cluster's own authority. It contains the DNS name `node-ID.raft`, so
//! a node can't take the place of another one, and a stranger gets no connection at all.

mod certificate;
#[cfg(test)]
mod tests;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raft_proto::NodeId;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use slog::{Logger, error, warn};
use tokio::sync::watch;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::stream::{Connection, Stream};
use crate::files::{CertificateError, TlsFiles, explain_tls_error, read_certificates, read_private_key};
use certificate::Certificate;

impl TlsFiles {
    /// Checks the files as the other nodes do. `name` is the name that they expect: `node-ID.raft`.
    ///
    /// A node also starts with a certificate that the others refuse, and logs the reason.
    ///
    /// # Errors
    /// Returns the reason why the others would refuse this node.
    pub fn check(&self, name: &str) -> Result<(), CertificateError> {
        Tls::load(self).map_err(CertificateError::File)?.certificate.check(name, UnixTime::now())
    }
}

/// Returns the cryptography for encrypted connections, from the library that the crate's features choose.
/// If both are chosen, it is that of aws-lc-rs, which supports more kinds of keys.
#[cfg_attr(not(feature = "aws-lc-rs"), expect(deprecated, reason = "it lacks only post-quantum algorithms"))]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    #[cfg(feature = "aws-lc-rs")]
    use rustls::crypto::aws_lc_rs::default_provider;
    #[cfg(all(feature = "ring", not(feature = "aws-lc-rs")))]
    use rustls::crypto::ring::default_provider;
    Arc::new(default_provider())
}

/// The certificate that the other side of a connection has shown.
pub(crate) type PeerCertificate = CertificateDer<'static>;

/// Opens and accepts encrypted connections.
pub(crate) struct Tls {
    connector: TlsConnector,
    acceptor: TlsAcceptor,
    certificate: Certificate,
}

/// Returns the name that a node's certificate must contain.
fn name(id: NodeId) -> String {
    format!("node-{id}.raft")
}

fn server_name(id: NodeId) -> io::Result<ServerName<'static>> {
    ServerName::try_from(name(id)).map_err(io::Error::other)
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// Returns the file that can't be used, and the reason.
    pub(crate) fn load(files: &TlsFiles) -> Result<Tls, String> {
        let failed = |path: &Path| {
            let path = path.display().to_string();
            move |error: rustls::Error| format!("{path}: {}", explain_tls_error(&error))
        };
        let (mut roots, cas) = (RootCertStore::empty(), read_certificates(&files.ca)?);
        for cert in &cas {
            roots.add(cert.clone()).map_err(failed(&files.ca))?;
        }
        let (roots, own, key) =
            (Arc::new(roots), read_certificates(&files.cert)?, read_private_key(&files.key)?);
        let provider = crypto_provider();
        let certificate = Certificate::new(files, own.clone(), &cas, &roots, &provider)?;
        let client = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(failed(&files.cert))?
            .with_root_certificates(roots)
            .with_client_auth_cert(own.clone(), key.clone_key())
            .map_err(|error| match error {
                rustls::Error::InconsistentKeys(_) => {
                    let (key, cert) = (files.key.display(), files.cert.display());
                    format!(
                        "{key}: the key doesn't belong to the certificate {cert}; use files of the same node"
                    )
                }
                // Says that its kind is not supported.
                rustls::Error::General(_) => {
                    let key = files.key.display();
                    format!(
                        "{key}: the key is damaged, or of a kind that isn't supported; create a new key and \
                         certificate with the curve P-256 or P-384, Ed25519 or RSA"
                    )
                }
                error => failed(&files.cert)(error),
            })?;
        let server = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(failed(&files.cert))?
            .with_client_cert_verifier(certificate.of_clients())
            .with_single_cert(own, key)
            .map_err(failed(&files.cert))?;
        Ok(Tls { connector: Arc::new(client).into(), acceptor: Arc::new(server).into(), certificate })
    }

    /// Checks whether the other nodes accept the certificate as that of node `id`.
    ///
    /// # Errors
    /// Returns the reason why they refuse it.
    pub(crate) fn check(&self, id: NodeId) -> Result<(), CertificateError> {
        self.certificate.check(&name(id), UnixTime::now())
    }

    /// Returns when the certificate or its CA expires, in seconds since 1970.
    pub(crate) fn expires(&self) -> Option<u64> {
        self.certificate.expires().into_iter().chain(self.certificate.ca_expires()).min()
    }

    /// Encrypts a connection to a node, and checks that it reached this node.
    pub(crate) async fn connect(&self, stream: impl Connection + 'static, id: NodeId) -> io::Result<Stream> {
        Ok(Box::new(self.connector.connect(server_name(id)?, stream).await?))
    }

    /// Accepts an encrypted connection. Also returns the certificate of the other side.
    pub(crate) async fn accept(
        &self,
        stream: impl Connection + 'static,
    ) -> io::Result<(Stream, PeerCertificate)> {
        let stream = self.acceptor.accept(stream).await?;
        let cert = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned();
        let cert = cert.ok_or_else(|| io::Error::other("the other side has no certificate"))?;
        Ok((Box::new(stream), cert))
    }
}

/// Returns whether the certificate belongs to this node.
pub(crate) fn belongs_to(cert: &CertificateDer<'_>, id: NodeId) -> bool {
    let Ok(name) = server_name(id) else { return false };
    webpki::EndEntityCert::try_from(cert)
        .is_ok_and(|cert| cert.verify_is_valid_for_subject_name(&name).is_ok())
}

/// Logs once a day if other nodes refuse the certificate of this node, or if it or its CA expires soon. Ends
/// with the sender.
pub(crate) async fn remind(id: NodeId, mut current: watch::Receiver<Option<Arc<Tls>>>, log: Logger) {
    loop {
        let Some(tls) = current.borrow_and_update().clone() else { return };
        let now = UnixTime::now().as_secs();
        let [left, ca_left] = [tls.certificate.expires(), tls.certificate.ca_expires()]
            .map(|end| end.map_or(Duration::MAX, |end| Duration::from_secs(end.saturating_sub(now))));
        let (is_ca_soon, ca_pause) = certificate::reminder(ca_left);
        // The nodes keep accepting each other, because a refusal would stop a cluster that works.
        if ca_left.is_zero() {
            warn!(log, "the CA of this node's certificate has expired";
                "remedy" => "rotate the CA: the nodes still accept it, but clients such as curl don't");
        } else if is_ca_soon {
            let days = ca_left.as_secs() / 86_400;
            warn!(log, "the CA of this node's certificate expires soon"; "days_left" => days,
                "remedy" => "rotate the CA, or clients such as curl will refuse this node");
        }
        let (soon, pause) = certificate::reminder(left);
        match tls.check(id) {
            Err(reason) => error!(log, "other nodes refuse this node's certificate"; "reason" => %reason,
                "remedy" => "renew the certificate or install the right files, and reload them"),
            Ok(()) if soon => {
                warn!(log, "this node's certificate expires soon"; "days_left" => left.as_secs() / 86_400,
                    "remedy" => "renew it, or other nodes will refuse new connections");
            }
            Ok(()) => {}
        }
        tokio::select! {
            changed = current.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(pause.min(ca_pause)) => {}
        }
    }
}
