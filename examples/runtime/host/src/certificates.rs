//! Issues the certificates that [`Settings::tls`](crate::Settings::tls) needs. Requires the feature
//! `certificates`.
//!
//! ```
//! # let dir = tempfile::tempdir().unwrap();
//! # let dir = dir.path();
//! use raft_host::certificates::Authority;
//!
//! let authority = Authority::open(dir, "my cluster")?;
//! for id in 1..=3 {
//!     // Copy these three files to the node's machine.
//!     let files = authority.issue_node(id, &[])?;
//!     assert_eq!(files, raft_host::TlsFiles::of_node(dir, id));
//! }
//! # Ok::<(), String>(())
//! ```
//!
//! The certificates are valid until the year 4096, and can't be revoked: replace the CA if a key leaks.

mod issuer;

use std::fmt::Display;
use std::io::Write;
use std::path::{Path, PathBuf};

use raft_driver::internal::{directory, platform};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
};

use crate::files::{TlsFiles, read_certificates, read_private_key};
use issuer::Issuer;

const UNSUPPORTED: &str = "the key isn't one of P-256, P-384, Ed25519 or RSA with 2,048 bits or more, or must \
    be converted: `openssl pkey -in FILE -out NEW-FILE`";

/// A CA in a directory, as `ca.pem` and `ca-key.pem`. **Keep the key secret**: it can admit nodes.
#[derive(Debug)]
pub struct Authority {
    dir: PathBuf,
    issuer: Issuer,
}

impl Authority {
    /// Opens the CA in this directory, which may come from another program. If it is missing, creates one
    /// with this common name.
    ///
    /// # Errors
    /// Returns the file that can't be read or written, and the reason.
    pub fn open(dir: &Path, name: &str) -> Result<Authority, String> {
        directory::create(dir).map_err(at(dir))?;
        let files = TlsFiles::named(dir, "ca");
        if !files.cert.exists() {
            let mut params = CertificateParams::default();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
            params.distinguished_name.push(DnType::CommonName, name);
            create(&files, |key| params.self_signed(key).map(|cert| cert.pem()))?;
        }
        let key =
            KeyPair::try_from(&read_private_key(&files.key)?).map_err(|_| at(&files.key)(UNSUPPORTED))?;
        let issuer = Issuer::new(read_certificates(&files.cert)?, key).map_err(at(&files.cert))?;
        Ok(Authority { dir: dir.to_owned(), issuer })
    }

    /// Issues the [files of a node](TlsFiles::of_node). `hosts` are further DNS names or IP addresses, in
    /// case your service shows the same certificate to its clients.
    ///
    /// # Errors
    /// Returns the errors of [`issue`](Authority::issue).
    pub fn issue_node(&self, id: u64, hosts: &[&str]) -> Result<TlsFiles, String> {
        self.issue(&format!("node-{id}"), &[&[format!("node-{id}.raft").as_str()], hosts].concat())
    }

    /// Issues `NAME.pem` and `NAME-key.pem` for servers and clients, with this common name and these DNS
    /// names or IP addresses. Only the files' owner can read them.
    ///
    /// # Errors
    /// Returns the reason if a host is invalid, or if a file exists already or can't be written.
    pub fn issue(&self, name: &str, hosts: &[&str]) -> Result<TlsFiles, String> {
        let files = TlsFiles::named(&self.dir, name);
        let hosts: Vec<String> = hosts.iter().map(ToString::to_string).collect();
        let mut params = CertificateParams::new(hosts).map_err(at(&files.cert))?;
        params.distinguished_name.push(DnType::CommonName, name);
        // Some clients insist on the extensions that RFC 5280 requires.
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        create(&files, |key| self.issuer.sign(&params, key)).map(|()| files)
    }
}

/// Writes a new key durably, and the certificate that `sign` returns for it.
fn create<E: Display>(
    files: &TlsFiles,
    sign: impl FnOnce(&KeyPair) -> Result<String, E>,
) -> Result<(), String> {
    if let Some(path) = [&files.key, &files.cert].into_iter().find(|path| path.exists()) {
        return Err(at(path)("the file exists; delete the certificate and its key to issue new ones"));
    }
    let key = KeyPair::generate().map_err(at(&files.key))?;
    let cert = sign(&key).map_err(at(&files.cert))?;
    let mut options = platform::private_file();
    options.write(true).create_new(true);
    for (path, pem) in [(&files.key, key.serialize_pem()), (&files.cert, cert)] {
        let mut file = options.open(path).map_err(at(path))?;
        file.write_all(pem.as_bytes()).and_then(|()| file.sync_all()).map_err(at(path))?;
    }
    directory::sync(&files.cert.with_file_name(".")).map_err(at(&files.cert))
}

/// Returns a function that adds the path to an error.
fn at<E: Display>(path: &Path) -> impl Fn(E) -> String {
    move |error| format!("{}: {error}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reopened_authority_issues_accepted_files_and_replaces_none() {
        let dir = tempfile::tempdir().unwrap();
        let issue = |id| Authority::open(dir.path(), "test").unwrap().issue_node(id, &["10.0.0.1"]);
        let (first, second) = (issue(1).unwrap(), issue(2).unwrap());
        assert_eq!([first.check("node-1.raft"), second.check("10.0.0.1")], [Ok(()), Ok(())]);
        assert!(second.check("node-1.raft").is_err());
        std::fs::remove_file(&first.key).unwrap();
        assert!(issue(1).unwrap_err().contains("node-1.pem: the file exists"));
        assert!(!first.key.exists());
    }
}
