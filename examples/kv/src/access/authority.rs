//! Decides which certificates of etcd's clients are accepted, and which right each one gives.
//!
//! Exactly one authority signs them: one of their own, or else that of the nodes. The first rule that applies
//! gives the right:
//!
//! 1. the grant for the certificate's common name;
//! 2. the name `read.raft`, `write.raft` or `admin.raft` in the certificate;
//! 3. the grant for `*`;
//! 4. all rights, as in etcd, if the clients have an authority of their own and there are no grants.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_host::crypto_provider;
use raft_host::files::read_certificates;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use webpki::EndEntityCert;

use super::certificate::Certificate;
use super::right::{Grant, Right};
use super::verifier::Verifier;

/// The number of authorities that this process has loaded.
static LOADED: AtomicU64 = AtomicU64::new(0);

/// The settings for clients' certificates.
#[derive(Clone, Copy)]
pub(crate) struct Trust<'a> {
    /// The file with the authority of the nodes.
    pub(crate) of_nodes: Option<&'a Path>,
    /// The file with the clients' own authority.
    pub(crate) of_clients: Option<&'a Path>,
    pub(crate) grants: &'a [Grant],
    /// Whether a client without a certificate gets no connection.
    pub(crate) is_required: bool,
}

/// See the [module](self).
pub(crate) struct Authority {
    number: u64,
    pub(super) verifier: Arc<Verifier>,
    grants: Vec<Grant>,
    /// The right of a certificate to which no other rule applies.
    otherwise: Option<Right>,
    /// Whether clients must prove a right, even if the server has no tokens.
    pub(super) is_strict: bool,
}

impl Authority {
    /// Reads the files. Returns `None` if there is no authority.
    ///
    /// # Errors
    /// Returns the file that can't be used, and the reason.
    pub(crate) fn load(trust: Trust<'_>) -> Result<Option<Authority>, String> {
        let Trust { of_nodes, of_clients, grants, is_required } = trust;
        let Some(path) = of_clients.or(of_nodes) else { return Ok(None) };
        let certs = read_certificates(path)?;
        if let Some(of_nodes) = of_nodes.filter(|_| of_clients.is_some()) {
            let others = read_certificates(of_nodes)?;
            if certs.iter().any(|one| others.iter().any(|other| are_related(one, other))) {
                return Err(format!(
                    "{}: this authority is that of the nodes in {}, or one has signed the other, so clients \
                     and nodes could pass for each other; use an independent one, or leave out \
                     --etcd-client-ca to accept certificates of the nodes' authority",
                    path.display(),
                    of_nodes.display()
                ));
            }
        }
        let mut roots = RootCertStore::empty();
        for cert in &certs {
            roots.add(cert.clone()).map_err(|error| format!("{}: {error}", path.display()))?;
        }
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), crypto_provider());
        let verifier = if is_required { verifier } else { verifier.allow_unauthenticated() };
        let verifier = verifier.build().map_err(|error| format!("{}: {error}", path.display()))?;
        let trusts_all = of_clients.is_some() && grants.is_empty();
        Ok(Some(Authority {
            number: LOADED.fetch_add(1, Ordering::Relaxed),
            verifier: Arc::new(Verifier::new(verifier, certs)),
            grants: grants.to_vec(),
            otherwise: granted(grants, "*").or(trusts_all.then_some(Right::Admin)),
            is_strict: of_clients.is_some() || is_required || !grants.is_empty(),
        }))
    }

    /// Returns when the first CA that clients use expires, in seconds since 1970.
    pub(crate) fn expires(&self) -> Option<u64> {
        self.verifier.expires()
    }

    /// Returns the right that a certificate gives. Verifies it again, because its connection may be older
    /// than these settings.
    pub(crate) fn right_of(&self, cert: &Certificate) -> Option<Right> {
        cert.right(self.number, || {
            self.verifier.verify_client_cert(&cert.own, &cert.between, cert.shown).ok()?;
            let by_name = cert.common_name().and_then(|name| granted(&self.grants, &name));
            by_name.or_else(|| cert.named_right()).or(self.otherwise)
        })
    }
}

fn granted(grants: &[Grant], name: &str) -> Option<Right> {
    grants.iter().filter(|grant| grant.name == name).map(|grant| grant.right).max()
}

/// Returns whether two authorities have the same key, or one names the other as its issuer.
fn are_related(one: &CertificateDer<'_>, other: &CertificateDer<'_>) -> bool {
    let key =
        |cert| webpki::anchor_from_trusted_cert(cert).ok().map(|it| it.subject_public_key_info.to_vec());
    let is_below = |child, parent| {
        let (child, parent) = (EndEntityCert::try_from(child), webpki::anchor_from_trusted_cert(parent));
        // Independent authorities can have the same name, and each is its own issuer.
        child.ok().zip(parent.ok()).is_some_and(|(child, parent)| {
            child.issuer() != child.subject() && child.issuer() == parent.subject.as_ref()
        })
    };
    key(one).is_some_and(|own| Some(own) == key(other)) || is_below(one, other) || is_below(other, one)
}
