//! Encryption of clients' connections.
//!
//! A server uses the same certificate as between nodes. [`raft_kv_client::connect`] has the clients' side.
//! Clients of etcd's protocol can have certificates, too. The names `read.raft`, `write.raft` and
//! `admin.raft` in a certificate give its owner the right of that name.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use clap::ValueEnum;
use raft_host::crypto_provider;
use raft_host::files::{read_certificates, read_private_key};
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio_rustls::TlsAcceptor;

use crate::access::Right;

fn failed<E: fmt::Display>(path: &Path) -> impl Fn(E) -> String {
    move |error| format!("{}: {error}", path.display())
}

/// Creates the server's side.
///
/// # Errors
/// Returns the file that can't be used, and the reason.
pub(crate) fn acceptor(cert: &Path, key: &Path) -> Result<TlsAcceptor, String> {
    let key = read_private_key(key)?;
    let config = ServerConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .map_err(failed(cert))?
        .with_no_client_auth()
        .with_single_cert(read_certificates(cert)?, key)
        .map_err(failed(cert))?;
    Ok(Arc::new(config).into())
}

/// Creates the server's side for etcd's clients. They can use HTTP/2, and certificates that this authority
/// has signed.
///
/// # Errors
/// Returns the file that can't be used, and the reason.
pub(crate) fn etcd_acceptor(ca: &Path, cert: &Path, key: &Path) -> Result<TlsAcceptor, String> {
    let mut roots = RootCertStore::empty();
    for authority in read_certificates(ca)? {
        roots.add(authority).map_err(failed(ca))?;
    }
    let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), crypto_provider());
    let mut config = ServerConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .map_err(failed(cert))?
        .with_client_cert_verifier(clients.allow_unauthenticated().build().map_err(failed(ca))?)
        .with_single_cert(read_certificates(cert)?, read_private_key(key)?)
        .map_err(failed(cert))?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config).into())
}

/// Returns the right that a verified certificate gives to its owner.
pub(crate) fn right_of(cert: &CertificateDer<'_>) -> Option<Right> {
    let cert = webpki::EndEntityCert::try_from(cert).ok()?;
    let names: Vec<&str> = cert.valid_dns_names().collect();
    let rights = Right::value_variants().iter().copied();
    rights.filter(|right| names.contains(&right.host())).max()
}
