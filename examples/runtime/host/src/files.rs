//! Text files in the forms in which editors and other systems save them.
//!
//! Every file that people write is read here: certificates, keys, and the settings and tokens of a service.

#[cfg(feature = "tls")]
mod pem;
#[cfg(feature = "tls")]
mod refusals;

use std::fmt;
use std::path::{Path, PathBuf};

#[cfg(feature = "tls")]
pub use pem::{ca_expiry, earliest_expiry, read_certificates, read_private_key};
#[cfg(feature = "tls")]
pub use refusals::explain_tls_error;

/// The files for encrypted connections between nodes, in the PEM format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificate of the authority that has signed the nodes' certificates. Use an authority of the
    /// cluster's own: every certificate that it signs can be a node's.
    pub ca: PathBuf,
    /// This node's certificate. It must be valid for the DNS name `node-ID.raft`, for servers and for
    /// clients.
    pub cert: PathBuf,
    /// The private key of this certificate.
    pub key: PathBuf,
}

impl TlsFiles {
    /// Returns the paths `ca.pem`, `node-ID.pem` and `node-ID-key.pem` in this directory, as
    /// `certificates::Authority` issues them.
    pub fn of_node(dir: &Path, id: u64) -> TlsFiles {
        TlsFiles::named(dir, &format!("node-{id}"))
    }

    pub(crate) fn named(dir: &Path, name: &str) -> TlsFiles {
        let (cert, key) = (dir.join(format!("{name}.pem")), dir.join(format!("{name}-key.pem")));
        TlsFiles { ca: dir.join("ca.pem"), cert, key }
    }
}

/// The reason why other nodes refuse a node's certificate. Displays what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CertificateError {
    /// A file can't be used, so a node can't start with it.
    File(String),
    /// The certificate belongs to another node or authority, or isn't meant for this use.
    Refused(String),
    /// The certificate has expired, or isn't valid yet.
    Date(String),
}

impl fmt::Display for CertificateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CertificateError::File(why) | CertificateError::Refused(why) | CertificateError::Date(why) => {
                f.write_str(why)
            }
        }
    }
}

impl std::error::Error for CertificateError {}

/// Reads a text file in UTF-8, or in UTF-16 with a byte order mark. Removes that mark. Each line ends with
/// `\n` or `\r\n`.
///
/// # Errors
/// Returns a message with the path if the file can't be read, or if it isn't such text.
pub fn read_text(path: &Path) -> Result<String, String> {
    let is_wrong = |it: &char| (it.is_control() && *it != '\t') || ['\u{fffd}', '\u{feff}'].contains(it);
    read(path, |text| {
        for (number, line) in (1..).zip(text.lines()) {
            if let Some(char) = line.trim_end().chars().find(is_wrong) {
                return Err(format!(
                    "line {number} has the character {char:?}; save the file as UTF-8, with the line ends of \
                     Unix or Windows"
                ));
            }
        }
        Ok(text.to_owned())
    })
}

/// Reads and decodes a file, with U+FFFD in place of invalid bytes. Adds the path to errors.
fn read<T>(path: &Path, parse: impl FnOnce(&str) -> Result<T, String>) -> Result<T, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string());
    let parsed = bytes.and_then(|bytes| parse(&encoding_rs::UTF_8.decode(&bytes).0));
    parsed.map_err(|why| format!("{}: {why}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn utf_16(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    pub(super) fn written<T>(content: &[u8], read: impl Fn(&Path) -> Result<T, String>) -> Result<T, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        std::fs::write(&path, content).unwrap();
        let result = read(&path);
        if let Err(error) = &result {
            assert!(error.starts_with(path.to_str().unwrap()), "{error}");
        }
        result
    }

    #[test]
    fn text_is_decoded_or_the_wrong_character_is_named() {
        assert_eq!(written(b"\xef\xbb\xbfid = 1\r\n", read_text).unwrap(), "id = 1\r\n");
        assert_eq!(written(&utf_16("\u{feff}# Jürgen\n"), read_text).unwrap(), "# Jürgen\n");
        assert_eq!(written(b"", read_text).unwrap(), "");
        for (content, why) in [
            (utf_16("id = 1"), r"line 1 has the character '\0'"),
            (b"# one\rid = 1\r".to_vec(), r"line 1 has the character '\r'"),
            (b"# one\n# J\xfcrgen".to_vec(), "line 2"),
            ("id = 1\n\u{feff}https = true".into(), r"line 2 has the character '\u{feff}'"),
        ] {
            assert!(written(&content, read_text).unwrap_err().contains(why), "{content:?}");
        }
    }
}
