//! Explains why rustls refuses certificates that OpenSSL and Go accept.

use std::error::Error;
use std::io;

use rustls::CertificateError as Refusal;

/// Returns the text of an error from rustls, which may be inside an [`io::Error`]. If it concerns the form of
/// a certificate, the text names the cause and the fix.
pub fn explain_tls_error(error: &(dyn Error + 'static)) -> String {
    let inner = error.downcast_ref::<io::Error>().and_then(|error| error.get_ref()?.downcast_ref());
    let Some(rustls::Error::InvalidCertificate(refusal)) = inner.or(error.downcast_ref()) else {
        return error.to_string();
    };
    let why = match refusal {
        Refusal::Other(other) => match other.0.downcast_ref() {
            Some(webpki::Error::CaUsedAsEndEntity) => {
                "is marked as a CA, as `openssl req -x509` does by default; issue it again with \
                 `-addext basicConstraints=critical,CA:FALSE`"
            }
            Some(webpki::Error::UnsupportedCertVersion) => {
                "isn't of X.509 version 3; sign it again with an extension, for example by adding \
                 `-extfile <(echo basicConstraints=CA:FALSE)` to `openssl x509 -req`"
            }
            // A verifier of the service has its own words.
            None => return other.0.to_string(),
            _ => &format!("breaks a rule of X.509 ({other}); issue it again with only the usual extensions"),
        },
        Refusal::UnsupportedSignatureAlgorithmContext { .. }
        | Refusal::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "has an unsupported kind of signature; sign it again with SHA-256 and a key of P-256, P-384 or RSA"
        }
        Refusal::BadSignature => {
            "has a signature that can't be verified (BadSignature); check that it comes from this CA, and \
             replace RSA keys of less than 2,048 bits"
        }
        _ => return error.to_string(),
    };
    format!("the certificate {why}")
}
