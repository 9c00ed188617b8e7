//! A node's certificate, as the other nodes see it.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError as Refusal, Error, RootCertStore};

use crate::files::{CertificateError, TlsFiles, ca_expiry, earliest_expiry, explain_tls_error};

/// The time before the end of a certificate from which the log warns.
const NOTICE: Duration = Duration::from_secs(30 * 24 * 3600);
/// The time between two warnings.
const DAY: Duration = Duration::from_secs(24 * 3600);

/// A certificate, and the means with which other nodes verify it.
pub(super) struct Certificate {
    files: TlsFiles,
    /// The certificate, and those between it and the authority.
    chain: Vec<CertificateDer<'static>>,
    /// When the CA that has signed it expires, in seconds since 1970.
    ca_expires: Option<u64>,
    /// Verifies the other side of an outgoing connection.
    of_servers: Arc<WebPkiServerVerifier>,
    /// Verifies the other side of an incoming connection.
    of_clients: Arc<dyn ClientCertVerifier>,
}

impl Certificate {
    /// # Errors
    /// Returns an error if the authority can't be used.
    pub(super) fn new(
        files: &TlsFiles,
        chain: Vec<CertificateDer<'static>>,
        cas: &[CertificateDer<'static>],
        roots: &Arc<RootCertStore>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Certificate, String> {
        let failed = |error| format!("{}: {error}", files.ca.display());
        let of_servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone());
        let of_clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        // The chain may not be valid yet, or no longer, but it is in its last second.
        let last = earliest_expiry(&chain).map(|end| UnixTime::since_unix_epoch(Duration::from_secs(end)));
        Ok(Certificate {
            files: files.clone(),
            ca_expires: last.and_then(|last| ca_expiry(&chain, cas, last)),
            chain,
            of_servers: of_servers.build().map_err(failed)?,
            of_clients: of_clients.build().map_err(failed)?,
        })
    }

    /// Returns the verifier for incoming connections.
    pub(super) fn of_clients(&self) -> Arc<dyn ClientCertVerifier> {
        self.of_clients.clone()
    }

    /// Verifies the certificate like the other nodes: for this name, for both directions, and at this time.
    ///
    /// # Errors
    /// Returns the reason why they refuse it. A wrong date comes last, because it is the easiest to cure.
    pub(super) fn check(&self, name: &str, now: UnixTime) -> Result<(), CertificateError> {
        let path = self.files.cert.display();
        let Err(refusal) = self.verify(name, now) else { return Ok(()) };
        let (other_time, why) = match refusal {
            Refusal::ExpiredContext { not_after, .. } => {
                let ago = span(now.as_secs().saturating_sub(not_after.as_secs()));
                (not_after, format!("{path}: the certificate expired {ago} ago; replace it with a new one"))
            }
            Refusal::NotValidYetContext { not_before, .. } => {
                let left = span(not_before.as_secs().saturating_sub(now.as_secs()));
                let why = "isn't valid yet; check the clock of this machine, or wait";
                (not_before, format!("{path}: the certificate {why} {left}"))
            }
            refusal => return Err(CertificateError::Refused(self.explain(name, &refusal))),
        };
        match self.verify(name, other_time) {
            Err(refusal) if !is_date(&refusal) => {
                Err(CertificateError::Refused(self.explain(name, &refusal)))
            }
            _ => Err(CertificateError::Date(why)),
        }
    }

    fn verify(&self, name: &str, now: UnixTime) -> Result<(), Refusal> {
        let (own, between) = self.chain.split_first().ok_or(Refusal::BadEncoding)?;
        let name = ServerName::try_from(name).map_err(|_| Refusal::NotValidForName)?;
        let as_server = self.of_servers.verify_server_cert(own, between, &name, &[], now).map(drop);
        let verified =
            as_server.and_then(|()| self.of_clients.verify_client_cert(own, between, now).map(drop));
        verified.map_err(|error| match error {
            Error::InvalidCertificate(refusal) => refusal,
            _ => Refusal::BadEncoding,
        })
    }

    fn explain(&self, name: &str, refusal: &Refusal) -> String {
        let (path, ca) = (self.files.cert.display(), self.files.ca.display());
        match refusal {
            Refusal::UnknownIssuer | Refusal::BadSignature => {
                format!(
                    "{path}: the authority in {ca} didn't sign this certificate; use files of the same authority"
                )
            }
            Refusal::NotValidForName | Refusal::NotValidForNameContext { .. } => {
                let cert = self.chain.first().and_then(|cert| webpki::EndEntityCert::try_from(cert).ok());
                let names: Vec<&str> = cert.iter().flat_map(|cert| cert.valid_dns_names()).collect();
                let names = if names.is_empty() { "no name".to_owned() } else { names.join(", ") };
                format!(
                    "{path}: the certificate is valid for {names}, but not for {name}; use the one of this node"
                )
            }
            Refusal::InvalidPurpose | Refusal::InvalidPurposeContext { .. } => {
                format!("{path}: the certificate must allow the authentication of servers and of clients")
            }
            refusal => format!("{path}: {}", explain_tls_error(&Error::from(refusal.clone()))),
        }
    }

    /// Returns when the certificate or an intermediate one expires, in seconds since 1970.
    pub(super) fn expires(&self) -> Option<u64> {
        earliest_expiry(&self.chain)
    }

    pub(super) fn ca_expires(&self) -> Option<u64> {
        self.ca_expires
    }
}

fn is_date(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::ExpiredContext { .. } | Refusal::NotValidYetContext { .. })
}

/// Describes a number of seconds.
fn span(seconds: u64) -> String {
    let (number, unit) = match seconds {
        0..120 => (seconds, "seconds"),
        120..7_200 => (seconds / 60, "minutes"),
        7_200..172_800 => (seconds / 3_600, "hours"),
        _ => (seconds / 86_400, "days"),
    };
    format!("{number} {unit}")
}

/// Decides when the log warns of a certificate that expires in `left`. Returns whether to warn now, and the
/// time until the next decision.
pub(super) fn reminder(left: Duration) -> (bool, Duration) {
    let next = [left.saturating_sub(NOTICE), left, DAY].into_iter().filter(|pause| !pause.is_zero()).min();
    (left <= NOTICE, next.unwrap_or(DAY))
}
