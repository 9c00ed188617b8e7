//! Signs certificates with a CA that may come from another program.

use std::error::Error;

use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{CertificateParams, KeyIdMethod, KeyPair, PublicKeyData, SigningKey};
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use yasna::models::TaggedDerValue;
use yasna::{ASN1Result, PCBit, Tag, tags};

use crate::files::earliest_expiry;
use crate::transport::crypto_provider;

/// The encoded type of the extension that identifies the key of a certificate: 2.5.29.14.
const KEY_ID: [u8; 3] = [0x55, 29, 14];
/// The position of the issuer's name among the signed fields of a certificate.
const ISSUER: usize = 3;

/// A CA's certificate and key.
#[derive(Debug)]
pub(super) struct Issuer {
    cert: CertificateDer<'static>,
    signer: rcgen::Issuer<'static, KeyPair>,
}

impl Issuer {
    /// Chooses the certificate that belongs to the key, and hasn't expired.
    pub(super) fn new(all: Vec<CertificateDer<'static>>, key: KeyPair) -> Result<Issuer, Box<dyn Error>> {
        let fits = |cert: &CertificateDer<'_>| {
            anchor_from_trusted_cert(cert)
                .is_ok_and(|it| it.subject_public_key_info.ends_with(key.der_bytes()))
                && earliest_expiry(std::slice::from_ref(cert)).is_none_or(|at| at > UnixTime::now().as_secs())
        };
        let cert =
            all.into_iter().find(fits).ok_or("the certificate of ca-key.pem is missing, or has expired")?;
        let mut params = CertificateParams::default();
        if let Some(id) = key_id(&cert) {
            params.key_identifier_method = KeyIdMethod::PreSpecified(id);
        }
        Ok(Issuer { cert, signer: rcgen::Issuer::new(params, key) })
    }

    /// Returns a certificate in the PEM format, after verifying it as a node would.
    pub(super) fn sign(&self, params: &CertificateParams, key: &KeyPair) -> Result<String, Box<dyn Error>> {
        let anchor = anchor_from_trusted_cert(&self.cert)?;
        // rcgen can't repeat every name, such as one with two `DC`. So this inserts it, and signs again.
        let mut parts = children(&decode(params.signed_by(key, &self.signer)?.der())?)?;
        let mut fields = children(&parts[0])?;
        fields[ISSUER] = TaggedDerValue::from_tag_pc_and_bytes(
            tags::TAG_SEQUENCE,
            PCBit::Constructed,
            anchor.subject.to_vec(),
        );
        let signed = encode(&fields);
        parts[0] = decode(&signed)?;
        // A bit string begins with its number of unused bits.
        let signature = [vec![0], self.signer.key().sign(&signed)?].concat();
        parts[2] = TaggedDerValue::from_tag_and_bytes(tags::TAG_BITSTRING, signature);
        let cert = CertificateDer::from(encode(&parts));

        let algorithms = crypto_provider().signature_verification_algorithms.all;
        EndEntityCert::try_from(&cert)?
            .verify_for_usage(
                algorithms,
                &[anchor],
                &[],
                UnixTime::now(),
                KeyUsage::server_auth(),
                None,
                None,
            )
            .map_err(|error| {
                format!("nodes would refuse a certificate from this CA ({error}); use another CA")
            })?;
        let format = EncodeConfig::new().set_line_ending(LineEnding::LF);
        Ok(pem::encode_config(&Pem::new("CERTIFICATE", cert.to_vec()), format))
    }
}

fn key_id(cert: &[u8]) -> Option<Vec<u8>> {
    let fields = children(children(&decode(cert).ok()?).ok()?.first()?).ok()?;
    let extensions = fields.iter().find(|field| field.tag() == Tag::context(3))?;
    let extensions = children(&decode(extensions.value()).ok()?).ok()?;
    extensions.iter().flat_map(children).find_map(|parts| match &parts[..] {
        [kind, .., id] if kind.value() == KEY_ID => yasna::parse_der(id.value(), |id| id.read_bytes()).ok(),
        _ => None,
    })
}

fn decode(der: &[u8]) -> ASN1Result<TaggedDerValue> {
    yasna::parse_der(der, |value| value.read_tagged_der())
}

fn children(sequence: &TaggedDerValue) -> ASN1Result<Vec<TaggedDerValue>> {
    let der = yasna::construct_der(|writer| writer.write_tagged_der(sequence));
    yasna::parse_der(&der, |all| all.collect_sequence_of(|child| child.read_tagged_der()))
}

fn encode(children: &[TaggedDerValue]) -> Vec<u8> {
    yasna::construct_der(|der| {
        der.write_sequence(|all| children.iter().for_each(|child| all.next().write_tagged_der(child)));
    })
}
