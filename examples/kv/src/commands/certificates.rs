//! `raft-kv certificates`: issues the certificates of nodes and clients.

use raft_host::certificates::Authority;
use raft_kv_client::connect::NAME;

use crate::options::CertificateOptions;
use crate::{Exit, output};

/// Runs `raft-kv certificates`. Creates a CA first, unless the directory has one.
///
/// # Errors
/// Returns an error if a file exists already, or can't be read or written.
pub(crate) fn run(options: &CertificateOptions) -> Result<(), Exit> {
    let authority = Authority::open(&options.dir, "raft-kv cluster").map_err(Exit::Failed)?;
    let mut text = String::new();
    for (id, host) in &options.nodes {
        let hosts = [&[NAME, "localhost", "127.0.0.1"], host.as_deref().as_slice()].concat();
        authority.issue_node(id.get(), &hosts).map_err(Exit::Failed)?;
        text += &format!(
            "node {id}: --raft-ca ca.pem --raft-cert node-{id}.pem --raft-key node-{id}-key.pem (copy these \
             files to its machine)\n"
        );
    }
    for right in &options.clients {
        let name = format!("client-{}", right.host().trim_end_matches(".raft"));
        authority.issue(&name, &[right.host()]).map_err(Exit::Failed)?;
        text += &format!("client: etcdctl --cacert ca.pem --cert {name}.pem --key {name}-key.pem\n");
    }
    let dir = options.dir.display();
    text += &format!("keep ca-key.pem in {dir} secret: it can admit nodes to the cluster\n");
    output::print(text.as_bytes())
}
