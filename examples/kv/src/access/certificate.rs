//! The certificate of a client, and the names in it.

use std::sync::{Mutex, PoisonError};

use clap::ValueEnum;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::EndEntityCert;
use yasna::models::TaggedDerValue;
use yasna::{PCBit, tags};

use super::right::Right;

/// The attribute of a subject that holds its common name.
const COMMON_NAME: [u64; 4] = [2, 5, 4, 3];

/// A certificate whose key the client has proved to own.
pub(crate) struct Certificate {
    pub(super) own: CertificateDer<'static>,
    /// The certificates between it and its authority.
    pub(super) between: Vec<CertificateDer<'static>>,
    /// The time of the handshake.
    pub(super) shown: UnixTime,
    /// Its right, and the number of the settings that gave it.
    right: Mutex<Option<(u64, Option<Right>)>>,
}

impl Certificate {
    /// Takes the chain of a handshake. Returns `None` if it is empty.
    pub(crate) fn new(chain: &[CertificateDer<'static>]) -> Option<Certificate> {
        let (own, between) = chain.split_first()?;
        let (own, between) = (own.clone(), between.to_vec());
        Some(Certificate { own, between, shown: UnixTime::now(), right: Mutex::default() })
    }

    /// Returns the right under the settings with this number. Calls `decide` once after each reload.
    pub(super) fn right(&self, settings: u64, decide: impl FnOnce() -> Option<Right>) -> Option<Right> {
        let mut known = self.right.lock().unwrap_or_else(PoisonError::into_inner);
        match *known {
            Some((number, right)) if number == settings => right,
            _ => known.insert((settings, decide())).1,
        }
    }

    /// Returns the highest right that a name such as `write.raft` gives.
    pub(super) fn named_right(&self) -> Option<Right> {
        let cert = EndEntityCert::try_from(&self.own).ok()?;
        let names: Vec<&str> = cert.valid_dns_names().collect();
        Right::value_variants().iter().copied().filter(|right| names.contains(&right.host())).max()
    }

    /// Returns the common name of the subject. Of several, it is the last one, as in etcd.
    pub(crate) fn common_name(&self) -> Option<String> {
        let parts = EndEntityCert::try_from(&self.own).ok()?.subject().to_vec();
        let subject = TaggedDerValue::from_tag_pc_and_bytes(tags::TAG_SEQUENCE, PCBit::Constructed, parts);
        let subject = yasna::construct_der(|writer| writer.write_tagged_der(&subject));
        let attributes = yasna::parse_ber(&subject, |subject| {
            subject.collect_sequence_of(|part| {
                part.collect_set_of(|attribute| {
                    attribute.read_sequence(|it| Ok((it.next().read_oid()?, it.next().read_tagged_der()?)))
                })
            })
        });
        let mut attributes = attributes.ok()?.into_iter().flatten();
        let (_, name) = attributes.rfind(|(kind, _)| kind.components()[..] == COMMON_NAME)?;
        String::from_utf8(name.value().to_vec()).ok()
    }
}
