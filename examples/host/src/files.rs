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
pub use pem::{earliest_expiry, read_certificates, read_private_key};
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

/// Reads a text file, without the byte order mark that some editors write. Each line ends with `\n` or
/// `\r\n`.
///
/// # Errors
/// Returns a message with the path if the file can't be read, or if it isn't in UTF-8.
pub fn read_text(path: &Path) -> Result<String, String> {
    read(path, |bytes| {
        let text = String::from_utf8(bytes).map_err(|error| {
            let valid = error.as_bytes().iter().take(error.utf8_error().valid_up_to());
            let line = valid.filter(|byte| **byte == b'\n').count().saturating_add(1);
            format!("line {line} has a character that isn't in UTF-8; save the file as UTF-8")
        })?;
        // Programs that come from old Macs end lines with `\r` alone.
        Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
    })
}

/// Reads a file and removes the byte order mark. Adds the path to errors.
fn read<T>(path: &Path, parse: impl FnOnce(Vec<u8>) -> Result<T, String>) -> Result<T, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string());
    let text = bytes.and_then(|mut bytes| {
        if bytes.starts_with(b"\xef\xbb\xbf") {
            bytes.drain(..3);
        }
        match bytes.as_slice() {
            // Without a mark, the text begins with a character of ASCII and its empty half.
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, ..] | [_, 0, ..] => {
                Err("the file is in UTF-16, as some Windows programs write it; save it as UTF-8".to_owned())
            }
            _ => Ok(bytes),
        }
    });
    text.and_then(parse).map_err(|why| format!("{}: {why}", path.display()))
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
    fn text_has_no_mark_and_names_its_encoding() {
        assert_eq!(written(b"\xef\xbb\xbfid = 1\r\n", read_text).unwrap(), "id = 1\r\n");
        assert_eq!(written(b"id = 1\rhttps = true\r", read_text).unwrap(), "id = 1\nhttps = true\n");
        assert_eq!(written(b"", read_text).unwrap(), "");
        for (content, why) in [
            (utf_16("\u{feff}id = 1"), "UTF-16"),
            (utf_16("id = 1"), "UTF-16"),
            (b"# one\n# J\xfcrgen".to_vec(), "line 2"),
        ] {
            assert!(written(&content, read_text).unwrap_err().contains(why), "{content:?}");
        }
    }
}
