//! Checks certificates at chosen times.

use std::path::Path;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, date_time_ymd,
};
use rustls::pki_types::UnixTime;

use super::Tls;
use super::certificate::reminder;
use crate::files::{CertificateError, TlsFiles, explain_tls_error, read_certificates};

const DAY: u64 = 24 * 3600;
/// The days since 1970 on which the certificates begin and end.
const DAYS: (u64, u64) = (20_000, 20_100);

struct Authority(Issuer<'static, KeyPair>, String);

impl Authority {
    fn new() -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Authority(Issuer::new(params, key), pem)
    }

    /// Creates the files of a node. `ca` is the authority that it trusts.
    fn files(&self, dir: &Path, ca: &Authority, usage: &[ExtendedKeyUsagePurpose]) -> TlsFiles {
        let mut params = CertificateParams::new(["node-1.raft".to_owned()]).unwrap();
        let date = |days| date_time_ymd(1970, 1, 1) + Duration::from_secs(days * DAY);
        (params.not_before, params.not_after) = (date(DAYS.0), date(DAYS.1));
        params.extended_key_usages = usage.to_vec();
        let key = KeyPair::generate().unwrap();
        let cert = params.signed_by(&key, &self.0).unwrap();
        let write = |name: &str, content: &str| {
            let path = dir.join(name);
            std::fs::write(&path, content).unwrap();
            path
        };
        TlsFiles {
            ca: write("ca.pem", &ca.1),
            cert: write("cert.pem", &cert.pem()),
            key: write("key.pem", &key.serialize_pem()),
        }
    }
}

#[test]
fn a_refused_certificate_is_reported_with_the_reason() {
    let (ours, theirs, dir) = (Authority::new(), Authority::new(), tempfile::tempdir().unwrap());
    let check = |files: &TlsFiles, name: &str, day: u64| {
        let tls = Tls::load(files).unwrap();
        assert_eq!(tls.expires(), Some(DAYS.1 * DAY));
        tls.certificate.check(name, UnixTime::since_unix_epoch(Duration::from_secs(day * DAY)))
    };
    let good = ours.files(dir.path(), &ours, &[]);
    assert_eq!(check(&good, "node-1.raft", DAYS.0), Ok(()));
    for (day, why) in [(DAYS.1 + 3, "expired 3 days ago"), (DAYS.0 - 1, "or wait 24 hours")] {
        let Err(CertificateError::Date(text)) = check(&good, "node-1.raft", day) else {
            panic!("day {day} is accepted, or refused for another reason");
        };
        assert!(text.contains("cert.pem: ") && text.contains(why), "{text}");
        // A date is the smaller problem.
        assert!(matches!(check(&good, "node-2.raft", day), Err(CertificateError::Refused(_))));
    }
    let refused = |files: &TlsFiles, name: &str, why: &str| {
        let result = check(files, name, DAYS.0);
        assert!(
            matches!(&result, Err(CertificateError::Refused(text)) if text.contains(why)),
            "{why}: {result:?}"
        );
    };
    refused(&good, "node-2.raft", "valid for node-1.raft, but not for node-2.raft");
    refused(&theirs.files(dir.path(), &ours, &[]), "node-1.raft", "ca.pem didn't sign");
    let server = ours.files(dir.path(), &ours, &[ExtendedKeyUsagePurpose::ServerAuth]);
    refused(&server, "node-1.raft", "of servers and of clients");

    let key = KeyPair::generate().unwrap();
    std::fs::write(&good.key, key.serialize_pem()).unwrap();
    assert!(Tls::load(&good).err().unwrap().contains("the key doesn't belong to the certificate"));
    std::fs::write(&good.key, "-----BEGIN PRIVATE KEY-----\nMAA=\n-----END PRIVATE KEY-----\n").unwrap();
    assert!(Tls::load(&good).err().unwrap().contains("of a kind that isn't supported"));
}

#[test]
fn certificates_that_openssl_issues_by_default_are_refused_with_the_fix() {
    let (ours, dir) = (Authority::new(), tempfile::tempdir().unwrap());
    let files = ours.files(dir.path(), &ours, &[]);
    // Changes the version, which is checked before the signature.
    let mut der = read_certificates(&files.cert).unwrap()[0].to_vec();
    let at = der.windows(5).position(|bytes| bytes == [0xa0, 3, 2, 1, 2]).unwrap();
    der[at + 4] = 0;
    let verifier = Tls::load(&files).unwrap().certificate.of_clients();
    let error = verifier.verify_client_cert(&der.into(), &[], UnixTime::now()).unwrap_err();
    assert!(explain_tls_error(&std::io::Error::other(error)).contains("-extfile"));

    std::fs::write(&files.cert, &ours.1).unwrap();
    std::fs::write(&files.key, ours.0.key().serialize_pem()).unwrap();
    let error = files.check("node-1.raft").unwrap_err().to_string();
    assert!(error.contains("marked as a CA") && error.contains("CA:FALSE"), "{error}");
}

#[test]
fn the_log_warns_each_day_of_the_last_thirty() {
    let days = |days| Duration::from_secs(days * DAY);
    assert_eq!(reminder(days(100)), (false, days(1)));
    let moment = Duration::from_secs(5);
    assert_eq!(reminder(days(30) + moment), (false, moment));
    assert_eq!(reminder(days(30)), (true, days(1)));
    assert_eq!(reminder(moment), (true, moment));
    assert_eq!(reminder(Duration::ZERO), (true, days(1)));
    assert_eq!(reminder(Duration::MAX), (false, days(1)));
}
