//! Reads an authority's certificate, as far as the certificates that it signs repeat it.

use rcgen::string::{BmpString, UniversalString};
use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, Issuer, KeyIdMethod, KeyPair};
use yasna::models::{ObjectIdentifier, TaggedDerValue};
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, Tag, tags};

/// A certificate's subject: the type and value of each attribute.
type Name = Vec<(ObjectIdentifier, TaggedDerValue)>;

/// The extension that identifies the key of a certificate.
const KEY_ID: [u64; 4] = [2, 5, 29, 14];

/// Returns the authority with this certificate, in the DER format, and key.
///
/// # Errors
/// Returns an error if the certificate is damaged.
pub(super) fn issuer(cert: &[u8], key: KeyPair) -> Result<Issuer<'static, KeyPair>, rcgen::Error> {
    let (name, key_id) = parse(cert).map_err(|_| rcgen::Error::CouldNotParseCertificate)?;
    let mut params = CertificateParams::default();
    // The default has a name.
    params.distinguished_name = DistinguishedName::new();
    for (kind, text) in name {
        params.distinguished_name.push(DnType::CustomDnType(kind.components().clone()), value(&text)?);
    }
    if let Some(id) = key_id {
        params.key_identifier_method = KeyIdMethod::PreSpecified(id);
    }
    Ok(Issuer::new(params, key))
}

/// Returns the subject and the identifier of the key.
fn parse(cert: &[u8]) -> ASN1Result<(Name, Option<Vec<u8>>)> {
    yasna::parse_der(cert, |cert| {
        cert.read_sequence(|cert| {
            let found = cert.next().read_sequence(|fields| {
                fields.read_optional(|version| {
                    version.read_tagged(Tag::context(0), |number| number.read_u8())
                })?;
                for _ in ["serial number", "signature algorithm", "issuer", "validity"] {
                    fields.next().read_der()?;
                }
                let mut name = Name::new();
                fields.next().read_sequence_of(|part| {
                    let attributes = part.collect_set_of(|attribute| {
                        attribute.read_sequence(|pair| {
                            Ok((pair.next().read_oid()?, pair.next().read_tagged_der()?))
                        })
                    })?;
                    // rcgen can't repeat a part with several attributes.
                    if attributes.len() != 1 {
                        return Err(ASN1Error::new(ASN1ErrorKind::Invalid));
                    }
                    name.extend(attributes);
                    Ok(())
                })?;
                fields.next().read_der()?;
                let mut key_id = None;
                fields.read_optional(|extensions| {
                    extensions.read_tagged(Tag::context(3), |all| {
                        all.read_sequence_of(|extension| {
                            extension.read_sequence(|parts| {
                                let kind = parts.next().read_oid()?;
                                parts.read_optional(|critical| critical.read_bool())?;
                                let content = parts.next().read_bytes()?;
                                if kind.components()[..] == KEY_ID {
                                    key_id = Some(yasna::parse_der(&content, |id| id.read_bytes())?);
                                }
                                Ok(())
                            })
                        })
                    })
                })?;
                Ok((name, key_id))
            })?;
            // The signature and its algorithm.
            cert.next().read_der()?;
            cert.next().read_der()?;
            Ok(found)
        })
    })
}

/// Keeps the kind of text, because verifiers compare names byte by byte.
fn value(text: &TaggedDerValue) -> Result<DnValue, rcgen::Error> {
    let bytes = text.value().to_vec();
    let string = || String::from_utf8(bytes.clone()).map_err(|_| rcgen::Error::CouldNotParseCertificate);
    Ok(match text.tag() {
        tags::TAG_UTF8STRING => DnValue::Utf8String(string()?),
        tags::TAG_PRINTABLESTRING => DnValue::PrintableString(string()?.try_into()?),
        tags::TAG_IA5STRING => DnValue::Ia5String(string()?.try_into()?),
        tags::TAG_TELETEXSTRING => DnValue::TeletexString(string()?.try_into()?),
        tags::TAG_BMPSTRING => DnValue::BmpString(BmpString::from_utf16be(bytes)?),
        tags::TAG_UNIVERSALSTRING => DnValue::UniversalString(UniversalString::from_utf32be(bytes)?),
        _ => return Err(rcgen::Error::CouldNotParseCertificate),
    })
}
