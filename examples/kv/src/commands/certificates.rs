//! `raft-kv certificates`: creates the certificates that nodes need for encrypted connections.

mod issuer;

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use raft_host::files::read_certificates;
use raft_kv_client::connect::NAME;
use raft_proto::NodeId;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
};

use crate::access::Right;
use crate::options::CertificateOptions;
use crate::{Exit, output};

/// The certificate of the authority.
pub(crate) const CA: &str = "ca.pem";
const CA_KEY: &str = "ca-key.pem";

/// Runs `raft-kv certificates`.
///
/// # Errors
/// Returns the errors of [`create`].
pub(crate) fn run(options: &CertificateOptions) -> Result<(), Exit> {
    create(&options.dir, &options.nodes, &options.clients)?;
    let file = |(id, _): &(NodeId, _)| {
        format!(
            "node {id}: --raft-ca {CA} --raft-cert node-{id}.pem --raft-key node-{id}-key.pem (copy these files to its machine)\n"
        )
    };
    let mut text: String = options.nodes.iter().map(file).collect();
    for name in options.clients.iter().map(client) {
        text += &format!("client: etcdctl --cacert {CA} --cert {name}.pem --key {name}-key.pem\n");
    }
    text +=
        &format!("keep {CA_KEY} in {} secret: it can admit nodes to the cluster\n", options.dir.display());
    output::print(text.as_bytes())
}

/// Returns the name of the files for a client with this right.
fn client(right: &Right) -> String {
    format!("client-{}", right.host().trim_end_matches(".raft"))
}

/// Creates certificates for these nodes and hosts, and for clients with these rights. Creates an authority
/// first, unless the directory has one.
///
/// They have the extensions that RFC 5280 requires, because some clients insist on them.
///
/// # Errors
/// Returns an error if a file exists already, or can't be read or written.
fn create(dir: &Path, nodes: &[(NodeId, Option<String>)], clients: &[Right]) -> Result<(), Exit> {
    let failed = |path: &Path, error: io::Error| Exit::failed(format!("{}: {error}", path.display()));
    fs::create_dir_all(dir).map_err(|error| failed(dir, error))?;
    if !dir.join(CA).exists() {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.distinguished_name.push(DnType::CommonName, "raft-kv cluster");
        let key = KeyPair::generate().map_err(Exit::failed)?;
        let cert = params.self_signed(&key).map_err(Exit::failed)?;
        write(dir, CA_KEY, &key.serialize_pem())?;
        write(dir, CA, &cert.pem())?;
    }
    let path = dir.join(CA_KEY);
    let key = fs::read_to_string(&path).map_err(|error| failed(&path, error))?;
    let key = KeyPair::from_pem(&key).map_err(Exit::failed)?;
    let path = dir.join(CA);
    let cert = read_certificates(&path).map_err(Exit::Failed)?;
    let authority = issuer::issuer(cert.first().map_or(&[], |cert| cert), key)
        .map_err(|error| Exit::failed(format!("{}: {error}", path.display())))?;
    let of_nodes = nodes.iter().map(|(id, host)| {
        let name = format!("node-{id}");
        let names = [format!("{name}.raft"), NAME.to_owned(), "localhost".to_owned(), "127.0.0.1".to_owned()];
        (name, names.into_iter().chain(host.clone()).collect::<Vec<_>>())
    });
    let of_clients = clients.iter().map(|right| (client(right), vec![right.host().to_owned()]));
    for (name, names) in of_nodes.chain(of_clients) {
        let mut params = CertificateParams::new(names).map_err(Exit::failed)?;
        params.distinguished_name.push(DnType::CommonName, &name);
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate().map_err(Exit::failed)?;
        let cert = params.signed_by(&key, &authority).map_err(Exit::failed)?;
        write(dir, &format!("{name}-key.pem"), &key.serialize_pem())?;
        write(dir, &format!("{name}.pem"), &cert.pem())?;
    }
    Ok(())
}

/// Writes a new file that only its owner can read.
pub(crate) fn write(dir: &Path, name: &str, content: &str) -> Result<(), Exit> {
    let path = dir.join(name);
    let mut options = File::options();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let written = options.open(&path).and_then(|mut file| file.write_all(content.as_bytes()));
    written.map_err(|error| Exit::failed(format!("{}: {error}", path.display())))
}
