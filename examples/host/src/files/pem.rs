//! Certificates and private keys in the PEM format.

use std::path::Path;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage};

use super::read;

/// Reads the certificates in a file in the PEM format.
///
/// # Errors
/// Returns a message with the path if the file has no certificate, or a damaged one.
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    read(path, |bytes| {
        let sections = Section::all(&bytes, "openssl x509")?;
        let is_cert = |section: &&Section| ["CERTIFICATE", "X509 CERTIFICATE"].contains(&&*section.label);
        let certs: Result<Vec<_>, String> =
            sections.iter().filter(is_cert).map(|section| section.decode("CERTIFICATE")).collect();
        certs
            .and_then(|certs| if certs.is_empty() { Err(lacks("certificate", &sections)) } else { Ok(certs) })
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

/// Reads the private key in a file in the PEM format.
///
/// # Errors
/// Returns a message with the path if the file has no key, or one that is damaged or needs a passphrase.
pub fn read_private_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    read(path, |bytes| {
        let sections = Section::all(&bytes, "openssl pkey")?;
        let is_key = |section: &&Section| {
            ["PRIVATE KEY", "EC PRIVATE KEY", "RSA PRIVATE KEY"].contains(&&*section.label)
        };
        // The second form is a header of older files.
        let is_locked = |section: &&Section| {
            section.label == "ENCRYPTED PRIVATE KEY" || section.body.contains(",ENCRYPTED")
        };
        match sections.iter().find(|section| is_key(section) && !is_locked(section)) {
            Some(key) => key.decode(&key.label),
            None if sections.iter().any(|section| is_locked(&section)) => {
                Err("the key has a passphrase, which a server can't ask for; save it without one: \
                     `openssl pkey -in FILE -out NEW-FILE`"
                    .to_owned())
            }
            None => Err(lacks("private key", &sections)),
        }
    })
}

/// A part of a PEM file, between `-----BEGIN LABEL-----` and `-----END LABEL-----`.
struct Section {
    label: String,
    body: String,
}

impl Section {
    /// Finds the sections, even if line breaks are missing or written as `\n`, as in a variable or in JSON.
    /// `tool` converts other formats.
    fn all(bytes: &[u8], tool: &str) -> Result<Vec<Section>, String> {
        // The text around the sections is a comment, in any encoding.
        let text = String::from_utf8_lossy(bytes).replace("\\r", "").replace("\\n", "\n");
        let (mut sections, mut rest) = (Vec::new(), text.as_str());
        while let Some((_, begin)) = rest.split_once("-----BEGIN ") {
            let cut = || "the last lines are missing; copy the file again".to_owned();
            let (label, body) = begin.split_once("-----").ok_or_else(cut)?;
            let (body, after) = body.split_once(&format!("-----END {label}-----")).ok_or_else(cut)?;
            sections.push(Section { label: label.to_owned(), body: body.to_owned() });
            rest = after;
        }
        if bytes.trim_ascii().is_empty() {
            return Err("the file is empty".to_owned());
        }
        if sections.is_empty() {
            return Err(format!(
                "the file isn't in the PEM format, which has a line `-----BEGIN …-----`; convert it: \
                 `{tool} -in FILE -out NEW-FILE`"
            ));
        }
        Ok(sections)
    }

    fn decode<T: PemObject>(&self, label: &str) -> Result<T, String> {
        let body: String = self.body.split_whitespace().collect();
        let pem = format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
        T::from_pem_slice(pem.as_bytes())
            .map_err(|error| format!("the {} is damaged ({error}); copy it again", label.to_lowercase()))
    }
}

fn lacks(wanted: &str, sections: &[Section]) -> String {
    let found: Vec<String> = sections.iter().map(|section| section.label.to_lowercase()).collect();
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
        let forms: [(&str, Form); 9] = [
            ("as written", |pem| pem.to_owned()),
            ("with a byte order mark", |pem| format!("\u{feff}{pem}")),
            ("with the line ends of Windows", |pem| pem.replace('\n', "\r\n")),
            ("without the last line end", |pem| pem.trim_end().to_owned()),
            ("on one line", |pem| pem.replace('\n', "")),
            ("on one line, with spaces", |pem| pem.replace('\n', " ")),
            ("as in JSON", |pem| format!("\"{}\"", pem.replace('\n', "\\n"))),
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
        let latin = [b"# J\xfcrgen\n", pem.as_bytes()].concat();
        assert_eq!(written(&latin, read_certificates).unwrap().len(), 1);
    }

    #[test]
    fn other_files_are_refused_with_the_remedy() {
        let key = rcgen::KeyPair::generate().unwrap();
        let cert = rcgen::CertificateParams::default().self_signed(&key).unwrap();
        let [pem, secret] = [cert.pem(), key.serialize_pem()].map(|it| it.replace('\r', ""));
        let passphrase = secret.replace("PRIVATE", "ENCRYPTED PRIVATE");
        let old = secret.replace("KEY-----\nM", "KEY-----\nProc-Type: 4,ENCRYPTED\n\nM");
        for (content, why) in [
            (b"".to_vec(), "empty"),
            (b" \n".to_vec(), "empty"),
            (secret.clone().into_bytes(), "no certificate, but: private key"),
            (cert.der().to_vec(), "openssl x509 -in"),
            (utf_16(&pem), "UTF-16"),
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
