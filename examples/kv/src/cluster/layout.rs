//! The cluster's name and its nodes' addresses, as stored in the data directory.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File, TryLockError};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use raft_host::{Settings, StartError};
use raft_kv_client::ports::Reserved;
use serde::{Deserialize, Serialize};

use crate::Exit;
use crate::options::ClusterOptions;

/// The file with the addresses.
const FILE: &str = "cluster.json";

/// The layout of a cluster on this machine.
pub(super) struct Layout {
    pub(super) dir: PathBuf,
    pub(super) cluster_id: String,
    pub(super) nodes: Vec<NodeLayout>,
    /// The id of the next new node. The ids of removed nodes are never used again.
    next_id: u64,
    base_port: u16,
    /// The address of this process, which serves the page.
    pub(super) page: SocketAddr,
    /// Whether the bootstrap is unfinished, so that no node has run yet.
    is_new: bool,
    ports: Ports,
    /// Locked while the cluster runs.
    _lock: File,
}

/// A node and its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeLayout {
    pub(super) id: u64,
    pub(super) http: SocketAddr,
    pub(super) raft: SocketAddr,
    /// The address for clients of etcd's protocol. Directories of earlier versions get one when they are
    /// opened.
    #[serde(default)]
    pub(super) etcd: Option<SocketAddr>,
}

/// The contents of `cluster.json`.
#[derive(Serialize, Deserialize)]
struct OnDisk {
    cluster_id: String,
    nodes: Vec<NodeLayout>,
    #[serde(default)]
    next_id: u64,
    page: Option<SocketAddr>,
    #[serde(default)]
    is_new: bool,
}

/// The addresses of a running cluster, each as `IP:PORT`.
pub(crate) struct Running {
    pub(crate) nodes: Vec<String>,
    /// The address of the cluster's own page, which works whichever nodes are down.
    pub(crate) page: Option<String>,
}

/// Returns the addresses of the cluster with this data directory, if it has one.
pub(super) fn addresses(dir: &Path) -> Option<Running> {
    let on_disk: OnDisk = serde_json::from_slice(&fs::read(dir.join(FILE)).ok()?).ok()?;
    let nodes = on_disk.nodes.iter().map(|node| node.http.to_string()).collect();
    Some(Running { nodes, page: on_disk.page.map(|page| page.to_string()) })
}

impl Layout {
    /// Reads the data directory, or creates it. Ports that are in use now are replaced, because the data
    /// doesn't depend on them. Also returns the listener for the page, so that nothing else takes its port.
    ///
    /// # Errors
    /// Returns an error if the directory is in use, if it has a different number of nodes, or if it can't be
    /// read or written.
    pub(super) fn open(options: &ClusterOptions) -> Result<(Layout, TcpListener), Exit> {
        let dir = options.data_dir.clone();
        let shown = dir.display().to_string();
        let failed = |error: io::Error| Exit::failed(format!("data directory {shown}: {error}"));
        // The logs of the nodes can have keys.
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir).map_err(failed)?;
        let lock = lock(&dir).map_err(failed)?.ok_or_else(|| {
            Exit::usage(format!(
                "another cluster is running on the data directory {shown}; choose a different --data-dir"
            ))
        })?;
        let path = dir.join(FILE);
        let known = match fs::read(&path) {
            Ok(bytes) => Some(
                serde_json::from_slice::<OnDisk>(&bytes)
                    .map_err(|error| Exit::failed(format!("{} can't be read: {error}", path.display())))?,
            ),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(failed(error)),
        };
        let count = known.as_ref().map_or(3, |known| known.nodes.len() as u64);
        if let (Some(wanted), Some(_)) = (options.nodes, &known)
            && wanted != count
        {
            return Err(Exit::usage(format!(
                "the data directory {shown} is of a cluster of {count} nodes, not {wanted}; choose a different --data-dir"
            )));
        }
        let before = known.as_ref().map_or_else(Vec::new, |known| known.nodes.clone());
        let ids: Vec<u64> = match &known {
            Some(_) => before.iter().map(|node| node.id).collect(),
            None => (1..=options.nodes.unwrap_or(count)).collect(),
        };
        let next_id = ids.iter().max().map_or(1, |id| id + 1);
        let next_id = next_id.max(known.as_ref().map_or(0, |known| known.next_id));
        let mut ports = Ports::default();
        let mut nodes = Vec::new();
        for id in ids {
            let before = before.iter().find(|node| node.id == id);
            let preferred = match before {
                Some(node) => {
                    let [_, _, etcd] = preferred_ports(options.base_port, id);
                    [node.http.port(), node.raft.port(), node.etcd.map_or(etcd, |addr| addr.port())]
                }
                None => preferred_ports(options.base_port, id),
            };
            nodes.push(ports.node(id, preferred).map_err(failed)?);
        }
        let page = known.as_ref().and_then(|known| known.page).map(|page| page.port());
        let page = ports.take(page.unwrap_or(options.base_port.saturating_sub(1))).map_err(failed)?;
        let listener = TcpListener::bind(page).map_err(failed)?;
        let is_new = known.as_ref().is_none_or(|known| known.is_new);
        let cluster_id = known.map_or_else(new_name, |known| known.cluster_id);
        let base_port = options.base_port;
        let layout = Layout { dir, cluster_id, nodes, next_id, base_port, page, is_new, ports, _lock: lock };
        layout.save().map_err(failed)?;
        Ok((layout, listener))
    }

    fn save(&self) -> io::Result<()> {
        let on_disk = OnDisk {
            cluster_id: self.cluster_id.clone(),
            nodes: self.nodes.clone(),
            next_id: self.next_id,
            page: Some(self.page),
            is_new: self.is_new,
        };
        replace(&self.dir.join(FILE), &serde_json::to_vec_pretty(&on_disk)?)
    }

    pub(super) fn node(&self, id: u64) -> Option<&NodeLayout> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Adds a node that joins the cluster, and returns it.
    pub(super) fn add(&mut self) -> io::Result<NodeLayout> {
        let id = self.next_id;
        let node = self.ports.node(id, preferred_ports(self.base_port, id))?;
        self.next_id += 1;
        self.nodes.push(node.clone());
        self.save()?;
        Ok(node)
    }

    /// Bootstraps the nodes of a new cluster, once.
    pub(super) async fn bootstrap(&mut self) -> Result<(), Exit> {
        if !std::mem::take(&mut self.is_new) {
            return Ok(());
        }
        for NodeLayout { id, .. } in &self.nodes {
            let members = self.nodes.iter().map(|node| (node.id, node.raft.to_string()));
            let mut node = Settings::new(*id, self.dir.join(format!("node-{id}")), members);
            node.cluster = self.cluster_id.clone();
            match node.bootstrap().await {
                // An interrupted start may have bootstrapped this node.
                Ok(()) | Err(StartError::HasCluster(_)) => {}
                Err(error) => return Err(Exit::failed(error)),
            }
        }
        self.save().map_err(Exit::failed)
    }

    pub(super) fn remove(&mut self, id: u64) -> io::Result<()> {
        self.nodes.extract_if(.., |node| node.id == id).for_each(|node| self.ports.release(&node));
        self.save()
    }
}

/// Locks the data directory. Returns `None` if another process holds the lock.
fn lock(dir: &Path) -> io::Result<Option<File>> {
    let file = File::create(dir.join("cluster.lock"))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Replaces a file atomically.
fn replace(path: &Path, text: &[u8]) -> io::Result<()> {
    let draft = path.with_extension("tmp");
    let mut file = File::create(&draft)?;
    file.write_all(text)?;
    file.sync_all()?;
    fs::rename(draft, path)
}

fn new_name() -> String {
    format!("local-{:016x}", RandomState::new().build_hasher().finish())
}

/// Returns the preferred ports of a new node, for HTTP, Raft and etcd's protocol; zero means any.
fn preferred_ports(base: u16, id: u64) -> [u16; 3] {
    let port = |above: u64| u16::try_from(u64::from(base) + above + id - 1).unwrap_or(0);
    if base == 0 { [0; 3] } else { [0, 100, 200].map(port) }
}

/// The ports chosen so far. They stay reserved while the cluster runs.
#[derive(Default)]
struct Ports(BTreeMap<u16, Reserved>);

impl Ports {
    fn node(&mut self, id: u64, [http, raft, etcd]: [u16; 3]) -> io::Result<NodeLayout> {
        let (http, raft, etcd) = (self.take(http)?, self.take(raft)?, Some(self.take(etcd)?));
        Ok(NodeLayout { id, http, raft, etcd })
    }

    /// Reserves the preferred port, or another one if that is zero or in use.
    fn take(&mut self, preferred: u16) -> io::Result<SocketAddr> {
        let mut found = if preferred == 0 { None } else { Reserved::at(preferred).ok() };
        loop {
            let reserved = found.take().map_or_else(Reserved::any, Ok)?;
            if let Entry::Vacant(place) = self.0.entry(reserved.addr.port()) {
                return Ok(place.insert(reserved).addr);
            }
        }
    }

    fn release(&mut self, node: &NodeLayout) {
        for addr in [node.http, node.raft].into_iter().chain(node.etcd) {
            self.0.remove(&addr.port());
        }
    }
}
