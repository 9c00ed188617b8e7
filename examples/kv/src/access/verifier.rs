//! Verifies the certificates of etcd's clients. Like etcd, and unlike rustls, it checks when a CA expires.

use std::error::Error;
use std::iter::once;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_host::files::{ca_expiry, earliest_expiry};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, OtherError, SignatureScheme};

const EXPIRED: &str = "the certificate's CA has expired; renew the CA and reload the settings";

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Verifier {
    inner: Arc<dyn ClientCertVerifier>,
    cas: Vec<CertificateDer<'static>>,
    expires: AtomicU64,
}

impl Verifier {
    /// Adds the dates of `cas` to a verifier that trusts them.
    pub(super) fn new(inner: Arc<dyn ClientCertVerifier>, cas: Vec<CertificateDer<'static>>) -> Verifier {
        let last = cas.iter().filter_map(|ca| earliest_expiry(std::slice::from_ref(ca))).max();
        Verifier { inner, cas, expires: AtomicU64::new(last.unwrap_or(u64::MAX)) }
    }

    /// Returns when the first CA in use expires, in seconds since 1970. An old CA stays in the file during a
    /// rotation, so each one but the last counts only once a client has shown a certificate from it.
    pub(super) fn expires(&self) -> Option<u64> {
        Some(self.expires.load(Ordering::Relaxed)).filter(|end| *end < u64::MAX)
    }
}

impl ClientCertVerifier for Verifier {
    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verified = self.inner.verify_client_cert(own, between, now)?;
        let chain: Vec<_> = once(own).chain(between).cloned().collect();
        let end = ca_expiry(&chain, &self.cas, now).unwrap_or(u64::MAX);
        self.expires.fetch_min(end, Ordering::Relaxed);
        if end < now.as_secs() {
            let why = Box::<dyn Error + Send + Sync>::from(EXPIRED);
            return Err(CertificateError::Other(OtherError(why.into())).into());
        }
        Ok(verified)
    }

    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls12_signature(message, cert, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls13_signature(message, cert, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
