//! Certificates and private keys in the PEM format.

use std::path::Path;
use std::time::Duration;

use pem::{Pem, PemError};
use rustls::pki_types::pem::{PemObject, SectionKind};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage};

use super::read;

/// Reads the certificates in a file in the PEM format.
///
/// # Errors
/// Returns a message with the path if the file has no certificate, or a damaged one.
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    read(path, |text| {
        let sections = sections(text, "openssl x509")?;
        let certs: Vec<_> = sections.iter().filter_map(object).collect();
        if certs.is_empty() { Err(lacks("certificate", &sections)) } else { Ok(certs) }
    })
}

/// Returns when the first of these certificates expires, in seconds since 1970.
pub fn earliest_expiry(chain: &[CertificateDer<'_>]) -> Option<u64> {
    // No certificate lasts until the end of time, and the date is verified first.
    let end = UnixTime::since_unix_epoch(Duration::MAX);
    let expiry = |cert| {
        let cert = EndEntityCert::try_from(cert).ok()?;
        match cert.verify_for_usage(&[], &[], &[], end, KeyUsage::server_auth(), None, None) {
            Err(Error::CertExpired { not_after, .. }) => Some(not_after.as_secs()),
            _ => None,
        }
    };
    chain.iter().filter_map(expiry).min()
}

/// Returns when the CA that has signed this chain expires, in seconds since 1970. rustls ignores that date,
/// but Go and OpenSSL refuse the chain afterwards.
///
/// The other certificates in `cas` don't count, and of several issues of the CA, the last one does. Returns
/// `None` if none of them accepts the chain at the time `at`, or if the CA's date can't be read.
pub fn ca_expiry(chain: &[CertificateDer<'_>], cas: &[CertificateDer<'_>], at: UnixTime) -> Option<u64> {
    let (own, between) = chain.split_first()?;
    let own = EndEntityCert::try_from(own).ok()?;
    let algorithms = crate::crypto_provider().signature_verification_algorithms.all;
    let has_signed = |ca: &&CertificateDer<'_>| {
        let Ok(anchor) = webpki::anchor_from_trusted_cert(ca).map(|anchor| [anchor]) else { return false };
        let allows =
            |usage| own.verify_for_usage(algorithms, &anchor, between, at, usage, None, None).is_ok();
        allows(KeyUsage::client_auth()) || allows(KeyUsage::server_auth())
    };
    cas.iter().filter(has_signed).map(|ca| earliest_expiry(std::slice::from_ref(ca))).max()?
}

/// Reads the private key in a file in the PEM format.
///
/// # Errors
/// Returns a message with the path if the file has no key, or one that is damaged or needs a passphrase.
pub fn read_private_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    // The second form is that of OpenSSL's traditional format.
    let is_locked = |it: &Pem| it.tag() == "ENCRYPTED PRIVATE KEY" || it.headers().get("DEK-Info").is_some();
    read(path, |text| {
        let sections = sections(text, "openssl pkey")?;
        match sections.iter().filter(|section| !is_locked(section)).find_map(object) {
            Some(key) => Ok(key),
            None if sections.iter().any(is_locked) => {
                Err("the key has a passphrase, which a server can't ask for; save it without one: \
                     `openssl pkey -in FILE -out NEW-FILE`"
                    .to_owned())
            }
            None => Err(lacks("private key", &sections)),
        }
    })
}

/// Returns the sections of a file. `tool` is the command that converts other formats.
fn sections(text: &str, tool: &str) -> Result<Vec<Pem>, String> {
    let sections = pem::parse_many(text).map_err(|error| {
        let why = match error {
            // This error would show a part of a key.
            PemError::InvalidHeader(_) => "a blank line is inside a section".to_owned(),
            error => error.to_string(),
        };
        format!("the file is damaged ({why}); copy it again, with its line breaks")
    })?;
    // The parser ignores a last section without an end.
    if sections.len() < text.matches("-----BEGIN ").count() {
        Err("the last lines are missing; copy the file again".to_owned())
    } else if text.trim().is_empty() {
        Err("the file is empty".to_owned())
    } else if sections.is_empty() {
        Err(format!(
            "the file isn't in the PEM format, which has a line `-----BEGIN …-----`; convert it: \
             `{tool} -in FILE -out NEW-FILE`"
        ))
    } else {
        Ok(sections)
    }
}

/// Returns the content of a section, if its label is one of this type.
fn object<T: PemObject>(section: &Pem) -> Option<T> {
    // OpenSSL reads this label too. Skipping it would silently drop a CA from a bundle.
    let label = if section.tag() == "X509 CERTIFICATE" { "CERTIFICATE" } else { section.tag() };
    T::from_pem(SectionKind::try_from(label.as_bytes()).ok()?, section.contents().to_vec())
}

fn lacks(wanted: &str, sections: &[Pem]) -> String {
    let found: Vec<String> = sections.iter().map(|section| section.tag().to_lowercase()).collect();
    format!("the file has no {wanted}, but: {}", found.join(", "))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{utf_16, written};
    use super::*;

    /// Writes a file in another form.
    type Form = fn(&str) -> String;

    #[test]
    fn certificates_and_keys_are_read_in_all_forms() {
        let key = rcgen::KeyPair::generate().unwrap();
        let cert = rcgen::CertificateParams::default().self_signed(&key).unwrap();
        let [pem, secret] = [cert.pem(), key.serialize_pem()].map(|it| it.replace('\r', ""));
        let forms: [(&str, Form); 8] = [
            ("as written", |pem| pem.to_owned()),
            ("with a byte order mark", |pem| format!("\u{feff}{pem}")),
            ("with the line ends of Windows", |pem| pem.replace('\n', "\r\n")),
            ("without the last line end", |pem| pem.trim_end().to_owned()),
            ("on one line", |pem| pem.replace('\n', "")),
            ("on one line, with spaces", |pem| pem.replace('\n', " ")),
            ("indented", |pem| pem.replace('\n', "\n    ")),
            ("after a comment", |pem| format!("# ours\nsubject=CN = x\n{pem}")),
        ];
        for (name, form) in forms {
            let certs = written(form(&pem).as_bytes(), read_certificates);
            assert_eq!(certs.as_deref(), Ok(&[cert.der().clone()][..]), "{name}");
            let read = written(form(&secret).as_bytes(), read_private_key).unwrap();
            assert_eq!(read.secret_der(), key.serialize_der(), "{name}");
        }
        let joined = format!("{}{pem}", pem.trim_end());
        assert_eq!(written(joined.as_bytes(), read_certificates).unwrap().len(), 2);
        let bundle = format!("{pem}{}", pem.replace(" CERTIFICATE", " X509 CERTIFICATE"));
        assert_eq!(written(bundle.as_bytes(), read_certificates).unwrap().len(), 2);
        assert_eq!(written(&utf_16(&format!("\u{feff}{pem}")), read_certificates).unwrap().len(), 1);
        let latin = [b"# J\xfcrgen\n", pem.as_bytes()].concat();
        assert_eq!(written(&latin, read_certificates).unwrap().len(), 1);
    }

    #[test]
    fn other_files_are_refused_with_the_remedy() {
        let key = rcgen::KeyPair::generate().unwrap();
        let cert = rcgen::CertificateParams::default().self_signed(&key).unwrap();
        let [pem, secret] = [cert.pem(), key.serialize_pem()].map(|it| it.replace('\r', ""));
        let passphrase = secret.replace("PRIVATE", "ENCRYPTED PRIVATE");
        let old =
            secret.replace("KEY-----\nM", "KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\nM");
        for (content, why) in [
            (b"".to_vec(), "empty"),
            (b" \n".to_vec(), "empty"),
            (secret.clone().into_bytes(), "no certificate, but: private key"),
            (cert.der().to_vec(), "openssl x509 -in"),
            (pem.replace('\n', "\\n").into_bytes(), "with its line breaks"),
            (pem.replace('\n', "\n\n").into_bytes(), "a blank line"),
            (format!("{pem}{}", &pem[..pem.len() / 2]).into_bytes(), "last lines are missing"),
            (pem.as_bytes()[..pem.len() / 2].to_vec(), "last lines are missing"),
            (pem.replace("MII", "M!I").into_bytes(), "damaged"),
        ] {
            let error = written(&content, read_certificates).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
        for (content, why) in [
            (pem, "no private key, but: certificate"),
            (passphrase, "passphrase"),
            (old, "passphrase"),
            ("broken".to_owned(), "openssl pkey -in"),
        ] {
            let error = written(content.as_bytes(), read_private_key).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
