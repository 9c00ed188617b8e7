//! Issues certificates, and opens encrypted connections.

use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use raft_host::crypto_provider;
use raft_host::files::{read_certificates, read_private_key};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::harness::program;
use crate::output::Run;

/// Runs `raft-kv certificates`, which also creates a CA unless the directory has one.
pub(crate) fn certify(dir: &Path, arguments: &str) {
    program().arg("certificates").arg(dir).args(arguments.split(' ')).succeeds();
}

/// Encrypts a connection to the server `name`, whose certificate is from `ca`. The files of `ca` and `client`
/// are in `dir`, and named without their extension.
pub(crate) fn encrypt(
    stream: TcpStream,
    dir: &Path,
    [ca, name]: [&str; 2],
    client: Option<&str>,
) -> StreamOwned<ClientConnection, TcpStream> {
    let chain = |name: &str| read_certificates(&dir.join(format!("{name}.pem"))).unwrap();
    let key = |name: &str| read_private_key(&dir.join(format!("{name}-key.pem"))).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(chain(ca));
    let config = ClientConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions();
    let config = config.unwrap().with_root_certificates(roots);
    let config = match client {
        None => config.with_no_client_auth(),
        Some(name) => config.with_client_auth_cert(chain(name), key(name)).unwrap(),
    };
    let session = ClientConnection::new(Arc::new(config), name.to_owned().try_into().unwrap());
    StreamOwned::new(session.unwrap(), stream)
}
