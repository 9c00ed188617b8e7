//! The certificates that `raft-kv certificates` creates, and those that servers refuse.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, DnValue, IsCa, Issuer, KeyIdMethod, KeyPair, date_time_ymd,
};
use tempfile::TempDir;

use crate::harness::{Cluster, Node, program, request, signal, wait_until};
use crate::output::Run;
use crate::tls::certify;

/// Verifies the certificate of node 1 with OpenSSL. Returns the complaints, or `None` if OpenSSL is missing.
fn verify(dir: &Path, flags: &[&str]) -> Option<String> {
    let (ca, cert) = (dir.join("ca.pem"), dir.join("node-1.pem"));
    let verify = Command::new("openssl").arg("verify").args(flags).arg("-CAfile").args([ca, cert]).output();
    let verified = verify.ok()?;
    let text = [verified.stdout, verified.stderr].concat();
    Some(if verified.status.success() { String::new() } else { String::from_utf8(text).unwrap() })
}

/// Returns the certificate's bytes.
fn der(path: &Path) -> Vec<u8> {
    raft_host::files::read_certificates(path).unwrap()[0].to_vec()
}

/// Python 3.13 verifies like this.
#[test]
fn strict_clients_accept_the_certificates() {
    let dir = tempfile::tempdir().unwrap();
    certify(dir.path(), "1");
    if let Some(complaints) = verify(dir.path(), &["-x509_strict", "-purpose", "sslserver"]) {
        assert_eq!(complaints, "");
        assert_eq!(verify(dir.path(), &["-x509_strict", "-purpose", "sslclient"]).unwrap(), "");
    }
    // The last byte of the identifiers in RFC 5280: key usage, authority key identifier, extended key usage.
    for (name, extensions) in [("ca.pem", &[15][..]), ("node-1.pem", &[15, 35, 37])] {
        let der = der(&dir.path().join(name));
        for extension in extensions {
            let found = der.windows(5).any(|bytes| bytes == [6, 3, 0x55, 0x1d, *extension]);
            assert!(found, "{name} lacks the extension 2.5.29.{extension}");
        }
    }
}

/// A stored CA may have no key usage. Those of other programs have other names and key identifiers.
#[test]
fn any_authority_signs_new_nodes() {
    for key_id in [KeyIdMethod::Sha256, KeyIdMethod::PreSpecified(b"an identifier".to_vec())] {
        let dir = tempfile::tempdir().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
            .distinguished_name
            .push(DnType::CountryName, DnValue::PrintableString("CH".try_into().unwrap()));
        params.distinguished_name.push(DnType::CommonName, "Zürich");
        params.key_identifier_method = key_id.clone();
        let key = KeyPair::generate().unwrap();
        fs::write(dir.path().join("ca-key.pem"), key.serialize_pem()).unwrap();
        fs::write(dir.path().join("ca.pem"), params.self_signed(&key).unwrap().pem()).unwrap();
        certify(dir.path(), "1");
        assert_eq!(verify(dir.path(), &[]).unwrap_or_default(), "");
        if let KeyIdMethod::PreSpecified(id) = key_id {
            assert!(der(&dir.path().join("node-1.pem")).windows(id.len()).any(|bytes| bytes == id));
        }
    }
}

#[test]
fn the_key_chooses_its_authority_whose_name_may_repeat_attributes() {
    let (old, dir, key) = (Files::new(), tempfile::tempdir().unwrap(), KeyPair::generate().unwrap());
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::OrganizationalUnitName, "one unit");
    params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 11]), "another unit");
    let (old, new) = (fs::read_to_string(old.path("ca")).unwrap(), params.self_signed(&key).unwrap().pem());
    fs::write(dir.path().join("ca-key.pem"), format!("{new}{}", key.serialize_pem())).unwrap();
    fs::write(dir.path().join("ca.pem"), &old).unwrap();
    assert!(!program().arg("certificates").arg(dir.path()).arg("1").output().unwrap().status.success());
    fs::write(dir.path().join("ca.pem"), old + &new).unwrap();
    certify(dir.path(), "1");
    assert_eq!(raft_host::TlsFiles::of_node(dir.path(), 1).check("node-1.raft"), Ok(()));
    assert_eq!(verify(dir.path(), &[]).unwrap_or_default(), "");
}

/// The options of a server with a certificate from an authority of its own.
struct Files {
    dir: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Files {
    fn new() -> Files {
        Files::with_ca_for(36_500)
    }

    /// Creates an authority that expires this many days from now.
    fn with_ca_for(days: i64) -> Files {
        let mut params = CertificateParams::default();
        params.not_after = date_time_ymd(1970, 1, 1) + from_now(days * DAY);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("ca.pem"), params.self_signed(&key).unwrap().pem()).unwrap();
        Files { dir, issuer: Issuer::new(params, key) }
    }

    /// Replaces the certificate by one for this node that begins and ends some days from now.
    fn sign(&self, node: u64, days: Range<i64>) {
        self.sign_for(&[&format!("node-{node}.raft"), "cluster.raft"], days.start * DAY..days.end * DAY);
    }

    fn sign_for(&self, names: &[&str], seconds: Range<i64>) {
        let mut params =
            CertificateParams::new(Vec::from_iter(names.iter().map(|it| it.to_string()))).unwrap();
        let date = |seconds| date_time_ymd(1970, 1, 1) + from_now(seconds);
        (params.not_before, params.not_after) = (date(seconds.start), date(seconds.end));
        let key = KeyPair::generate().unwrap();
        fs::write(self.path("cert"), params.signed_by(&key, &self.issuer).unwrap().pem()).unwrap();
        fs::write(self.path("key"), key.serialize_pem()).unwrap();
    }

    fn path(&self, kind: &str) -> PathBuf {
        self.dir.path().join(format!("{kind}.pem"))
    }

    /// Saves the authority's certificate as some editors do.
    fn mark_authority(&self) {
        let pem = fs::read_to_string(self.path("ca")).unwrap();
        fs::write(self.path("ca"), format!("\u{feff}{pem}")).unwrap();
    }

    fn use_for(&self, node: &mut Node) {
        for kind in ["ca", "cert", "key"] {
            node.set_argument(&format!("--raft-{kind}"), self.path(kind));
        }
    }
}

const DAY: i64 = 86_400;

/// Returns the time since 1970 at this many seconds from now.
fn from_now(seconds: i64) -> Duration {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
    Duration::from_secs(now.checked_add_signed(seconds).unwrap())
}

#[test]
fn a_check_refuses_certificates_that_other_nodes_refuse() {
    let (files, mut cluster) = (Files::new(), Cluster::new(1, &["--https"]));
    files.use_for(&mut cluster.nodes[0]);
    let mut check = program();
    check.args(&cluster.nodes[0].arguments).arg("--check");
    files.sign(1, -1..1);
    let output = check.run();
    assert_eq!(output.code, 0, "{output:?}");
    for (node, days, why) in [
        (1, -9..-3, "expired 3 days ago"),
        (1, 3..9, "isn't valid yet"),
        (2, -1..1, "valid for node-2.raft, cluster.raft, but not for node-1.raft"),
    ] {
        files.sign(node, days);
        check.reports(2, why);
    }
    files.sign(1, -1..1);
    files.mark_authority();
    check.succeeds();
    fs::copy(Files::new().path("ca"), files.path("ca")).unwrap();
    check.reports(2, "didn't sign this certificate");
    fs::write(files.path("ca"), "").unwrap();
    check.reports(2, "ca.pem: the file is empty");
}

#[test]
fn a_node_starts_with_an_expired_certificate_but_not_with_that_of_another_node() {
    let (files, mut cluster) = (Files::new(), Cluster::new(2, &[]));
    let node = &mut cluster.nodes[0];
    files.use_for(node);
    files.sign(2, -1..1);
    node.failing_start().reports(2, "not for node-1.raft");

    files.sign(1, -9..-3);
    files.mark_authority();
    node.start();
    node.wait_log(&["other nodes refuse this node's certificate"]);
    wait_until("the metrics have the date", || {
        let metrics = node.get("/metrics").map(|response| response.text().to_owned());
        metrics.is_ok_and(|text| text.contains("\nraft_certificate_expires_timestamp_seconds "))
    });

    // A renewal counts at once. After that, no mistake can replace the certificate.
    files.sign(1, -1..20);
    signal("HUP", node.pid());
    node.wait_log(&["this node's certificate expires soon"]);
    files.sign(2, -1..20);
    signal("HUP", node.pid());
    node.wait_log(&["settings not reloaded, the old ones stay"]);
}

#[test]
fn a_certificate_is_loaded_by_itself_once_it_is_valid() {
    let (files, mut cluster) = (Files::new(), Cluster::new(1, &["--reload-credentials"]));
    let node = &mut cluster.nodes[0];
    files.use_for(node);
    files.sign(1, -1..365);
    node.start();
    let warns = || node.get("/health").is_ok_and(|health| health.text().contains("reload_failed"));
    wait_until("the node is healthy", || node.get("/health").is_ok_and(|health| health.status == 200));
    files.sign(1, 3..20);
    wait_until("health has the failure", warns);
    assert_eq!(node.get("/health").unwrap().status, 200);
    files.sign_for(&["node-1.raft"], 4..20 * DAY);
    node.wait_log(&["this node's certificate expires soon"]);
    wait_until("the failure ends", || !warns());
}

#[test]
fn a_reload_refuses_new_files_as_a_check_does_but_not_those_in_use() {
    let (files, mut cluster) = (Files::new(), Cluster::new(1, &["--https", "--anonymous"]));
    let (node, for_etcd) = (&mut cluster.nodes[0], Files::new());
    files.use_for(node);
    node.serve_etcd();
    for kind in ["cert", "key"] {
        node.set_argument(&format!("--etcd-{kind}"), for_etcd.path(kind));
    }
    files.sign(1, -1..365);
    for_etcd.sign(1, -9..-3);
    let clients = for_etcd.path("clients");
    fs::copy(for_etcd.path("ca"), &clients).unwrap();
    node.set_argument("--etcd-client-ca", &clients);
    node.start();
    node.wait_log(&["server starting"]);
    // The expired certificate doesn't prevent a change of the clients' CA.
    fs::copy(Files::new().path("ca"), &clients).unwrap();
    let reload = |texts: &[&str]| {
        signal("HUP", node.pid());
        node.wait_log(texts);
    };
    reload(&["settings reloaded"]);
    for_etcd.sign(1, -9..-2);
    reload(&["the old ones stay", "has expired"]);
    for_etcd.sign(1, -1..365);
    files.sign_for(&["node-1.raft"], -DAY..365 * DAY);
    reload(&["the old ones stay", "not for cluster.raft"]);
}

#[test]
fn the_earliest_expiry_in_the_chain_of_each_port_is_announced() {
    let (files, mut cluster) = (Files::new(), Cluster::new(1, &[]));
    let chain = [3, 365].map(|days| {
        files.sign(1, -1..days);
        fs::read_to_string(files.path("cert")).unwrap()
    });
    fs::write(files.path("cert"), format!("{}{}", chain[1], chain[0])).unwrap();
    let node = &mut cluster.nodes[0];
    files.use_for(node);
    node.serve_etcd();
    for kind in ["cert", "key"] {
        node.set_argument(&format!("--etcd-{kind}"), files.path(kind));
    }
    node.start();
    for warning in ["this node's certificate expires soon", "the etcd port's certificate expires soon"] {
        node.wait_log(&[warning]);
    }
    let metric = "\nraft_kv_etcd_certificate_expires_timestamp_seconds ";
    wait_until(metric, || node.get("/metrics").is_ok_and(|response| response.text().contains(metric)));
}

#[test]
fn an_expired_certificate_prevents_no_change_of_the_tokens_or_the_ca() {
    let (files, mut cluster) = (Files::new(), Cluster::new(1, &[]));
    let (node, tokens) = (&mut cluster.nodes[0], files.path("tokens"));
    let [own, other] = [&files, &Files::new()].map(|it| fs::read_to_string(it.path("ca")).unwrap());
    let token = |number: usize| format!("{number:016}");
    files.use_for(node);
    files.sign(1, -9..-3);
    fs::write(&tokens, format!("admin {}", token(0))).unwrap();
    node.set_argument("--tokens", &tokens);
    node.start();
    let status = |number| {
        let header = format!("Bearer {}", token(number));
        request(node.http, "GET", "/status", &[("authorization", &header)], b"").map_or(0, |it| it.status)
    };
    wait_until("the first token works", || status(0) == 200);
    for (number, ca) in (1..).zip([format!("{own}{other}"), other.clone(), own]) {
        fs::write(files.path("ca"), ca).unwrap();
        fs::write(&tokens, format!("admin {}", token(number))).unwrap();
        signal("HUP", node.pid());
        wait_until("the token is revoked", || status(number - 1) == 401);
    }

    // A certificate that works is still protected from a wrong CA.
    files.sign(1, -1..20);
    signal("HUP", node.pid());
    node.wait_log(&["this node's certificate expires soon"]);
    fs::write(files.path("ca"), other).unwrap();
    signal("HUP", node.pid());
    node.wait_log(&["the old ones stay", "didn't sign this certificate"]);
}

#[test]
fn the_expiry_of_the_ca_in_use_is_announced_and_stops_no_node() {
    for (days, warning) in [(3, "certificate expires soon"), (-3, "certificate has expired")] {
        let (files, mut cluster) = (Files::with_ca_for(days), Cluster::new(2, &[]));
        // All three have the same name.
        let cas = [&Files::with_ca_for(-9), &files, &Files::new()];
        fs::write(files.path("ca"), cas.map(|it| fs::read_to_string(it.path("ca")).unwrap()).concat())
            .unwrap();
        files.sign_for(&["node-1.raft", "node-2.raft"], -DAY..90 * DAY);
        for node in &mut cluster.nodes {
            files.use_for(node);
            node.serve_etcd();
            for kind in ["cert", "key"] {
                node.set_argument(&format!("--etcd-{kind}"), files.path(kind));
            }
        }
        cluster.start_all();
        let leader = cluster.leader();
        let node = &cluster.nodes[leader];
        node.wait_log(&[&format!("the CA of this node's {warning}")]);
        let metrics = node.get("/metrics").unwrap();
        for name in ["raft_certificate", "raft_kv_etcd_certificate"] {
            let name = format!("{name}_expires_timestamp_seconds ");
            let end = metrics.text().lines().find_map(|line| line.strip_prefix(&name)).unwrap();
            let expected = from_now(days * DAY).as_secs();
            assert!(end.parse::<u64>().unwrap().abs_diff(expected) < 3_600, "{name}{end}, not {expected}");
        }
    }
}
