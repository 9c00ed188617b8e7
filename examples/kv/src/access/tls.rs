//! The server's side of clients' encrypted connections. [`raft_kv_client::connect`] has the other one.

use std::path::Path;
use std::sync::Arc;

use raft_host::crypto_provider;
use raft_host::files::{explain_tls_error, read_certificates, read_private_key};
use rustls::ServerConfig;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use tokio_rustls::TlsAcceptor;
use webpki::{EndEntityCert, Error, KeyUsage};

use super::authority::Authority;

fn config(cert: &Path, key: &Path, clients: Option<&Authority>) -> Result<ServerConfig, String> {
    let (chain, secret) = (read_certificates(cert)?, read_private_key(key)?);
    let clients = clients.map_or_else(WebPkiClientVerifier::no_client_auth, |it| it.verifier.clone() as _);
    let config = ServerConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions();
    let config = config.and_then(|it| it.with_client_cert_verifier(clients).with_single_cert(chain, secret));
    let (cert, key) = (cert.display(), key.display());
    config.map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => format!("{key}: the key doesn't belong to the certificate {cert}"),
        rustls::Error::General(_) => {
            format!("{key}: the key is damaged, or isn't one of P-256, P-384, Ed25519 or RSA with 2,048 bits or more")
        }
        error => format!("{cert}: {}", explain_tls_error(&error)),
    })
}

/// Creates the server's side for the HTTP API.
///
/// # Errors
/// Returns the file that can't be used, and the reason.
pub(crate) fn acceptor(cert: &Path, key: &Path) -> Result<TlsAcceptor, String> {
    Ok(Arc::new(config(cert, key, None)?).into())
}

/// Creates the server's side for etcd's clients. They can use HTTP/2, and certificates of this authority.
///
/// # Errors
/// Returns the file that can't be used, and the reason.
pub(crate) fn etcd_acceptor(
    cert: &Path,
    key: &Path,
    clients: Option<&Authority>,
) -> Result<TlsAcceptor, String> {
    let mut config = config(cert, key, clients)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config).into())
}

/// A reason why clients refuse a server's certificate.
#[derive(Clone)]
pub(crate) struct Flaw {
    pub(crate) why: String,
    /// Whether all clients do, whichever host name they use.
    pub(crate) is_certain: bool,
}

/// Checks a server's certificate as a client of this host does, except for the authority, which only the
/// client knows.
pub(crate) fn flaw(path: &Path, host: &str) -> Option<Flaw> {
    let chain = read_certificates(path).ok()?;
    let cert = EndEntityCert::try_from(chain.first()?).ok()?;
    let flaw = |why: &str, is_certain| Flaw {
        why: format!("{}: the certificate {why}", path.display()),
        is_certain,
    };
    // The dates and the purpose are verified before the issuer is missed.
    match cert.verify_for_usage(&[], &[], &[], UnixTime::now(), KeyUsage::server_auth(), None, None) {
        Err(Error::CertExpired { .. }) => Some(flaw("has expired; replace it with a new one", true)),
        Err(Error::CertNotValidYet { .. }) => Some(flaw("isn't valid yet; check this machine's clock", true)),
        Err(Error::RequiredEkuNotFoundContext(_)) => Some(flaw("isn't one for servers", true)),
        _ => {
            let name = ServerName::try_from(host.trim_matches(['[', ']'])).ok()?;
            let why = format!(
                "isn't valid for {host}, the host that clients are told; add it, or set --advertise-etcd-addr"
            );
            cert.verify_is_valid_for_subject_name(&name).err().map(|_| flaw(&why, false))
        }
    }
}
