//! The settings of a node.

use std::fmt;
use std::net::{TcpListener, ToSocketAddrs};
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use raft_driver::NodeSettings;
use raft_driver::disk::Disk;
use raft_driver::node::StartError;

use crate::files::TlsFiles;
use crate::transport::Tls;

/// All settings of a node, which stay the same at every start, and apply to every [group](crate::Host::group).
///
/// Call [`bootstrap`](Settings::bootstrap) once to create a cluster, and [`start`](Settings::start) to run a
/// node. **The fields of [`NodeSettings`] are fields of these settings too**, such as `tick`, `timeout` and
/// `log`. The [protections](crate#what-a-node-does-by-itself) need no setting. Between machines, set `tls`:
///
/// ```
/// use raft_host::{Settings, TlsFiles};
///
/// let members = [(1, "10.0.0.1:7101"), (2, "10.0.0.2:7101"), (3, "10.0.0.3:7101")];
/// let mut settings = Settings::new(1, "data", members);
/// settings.tls = Some(TlsFiles::of_node("certificates".as_ref(), 1));
/// settings.tick = std::time::Duration::from_millis(50);
/// ```
#[derive(Debug)]
#[must_use = "the node runs only after `start`"]
pub struct Settings {
    node: NodeSettings,
    /// The address on which to accept messages from other nodes, as `IP:PORT` or `HOST:PORT`. Default: this
    /// node's address in the members that you pass to [`new`](Settings::new).
    pub listen: String,
    /// Encrypts the connections between nodes. Required if the node listens on other addresses than those of
    /// this machine, unless `plain_text` is set. Default: none.
    pub tls: Option<TlsFiles>,
    /// Whether to send messages and data through a network without encryption, and to trust everyone who can
    /// reach this node. Default false.
    pub plain_text: bool,
    /// Stops the node when the last handle to it or to one of its groups is dropped. Default false: the node
    /// keeps running, with its threads and files, until the process ends.
    ///
    /// Use this in tests. The node stops in the background, so call [`Host::stop`](crate::Host::stop) if you
    /// need its port or its data directory again.
    pub stop_on_drop: bool,
    /// The number of clients of [`Host::write_once`](crate::Host::write_once) that each group remembers,
    /// with 32 MiB of outputs for every 65,536. Default 65,536; values are clamped to between 1 and 2²⁴.
    ///
    /// With one client for each request, choose the requests per second times the seconds for which they may
    /// be repeated. The number travels with each write, and a group keeps the largest that it has applied. So
    /// nodes with different settings agree, and the table never shrinks.
    pub remembered_clients: Option<u32>,
    /// A socket that you have bound, to use instead of `listen`. Copies of it that you keep still work after
    /// the node has stopped.
    pub listener: Option<TcpListener>,
    pub(super) on_repair_wait: Option<Callback>,
    /// The data directory, if it is open before the start.
    pub(super) disk: Mutex<Option<Disk>>,
}

impl Deref for Settings {
    type Target = NodeSettings;

    fn deref(&self) -> &NodeSettings {
        &self.node
    }
}

impl DerefMut for Settings {
    fn deref_mut(&mut self) -> &mut NodeSettings {
        &mut self.node
    }
}

#[derive(Clone)]
pub(crate) struct Callback(pub(super) Arc<dyn Fn(&str) + Send + Sync>);

/// Only the start calls the function, so no handle can see what a panic in it has left.
impl std::panic::RefUnwindSafe for Callback {}
impl std::panic::UnwindSafe for Callback {}

impl fmt::Debug for Callback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Callback")
    }
}

impl Settings {
    /// Returns the default settings of the node `id`. `members` has the ids and addresses of the nodes, this
    /// one included.
    pub fn new<A: Into<String>>(
        id: u64,
        data_dir: impl Into<PathBuf>,
        members: impl IntoIterator<Item = (u64, A)>,
    ) -> Settings {
        let node = NodeSettings::new(id, data_dir, members);
        Settings {
            listen: node.members.get(&id).cloned().unwrap_or_default(),
            node,
            tls: None,
            plain_text: false,
            stop_on_drop: false,
            remembered_clients: None,
            listener: None,
            on_repair_wait: None,
            disk: Mutex::new(None),
        }
    }

    /// Declares that the data directory was restored from a copy, and so may lack votes and acknowledged
    /// writes. The node [treats it as damaged](Settings::start), and has no say until it has caught
    /// up. The declaration outlasts restarts, unless you [withdraw](crate::disk::withdraw_restored)
    /// it.
    ///
    /// Without a label, each start with this setting replaces the files. With one, only the first does, so
    /// the setting can stay. **Use a new label for each restore.** If most nodes were restored, they all
    /// wait: [recover](crate::backup::Recovery) a new cluster from their directories.
    ///
    /// Start a new or recovered cluster without this setting, because it has no majority to wait for.
    pub fn restored_copy(&mut self, label: Option<&str>) {
        self.node.is_unlabelled_copy = label.is_none();
        self.node.restored_copy = label.map(str::to_owned);
    }

    /// Calls `report` with the reason and the way out when the start begins to wait for a
    /// [repair](Settings::start), when the reason changes, and once a minute. It must not block.
    pub fn on_repair_wait(&mut self, report: impl Fn(&str) + Send + Sync + 'static) {
        self.on_repair_wait = Some(Callback(Arc::new(report)));
    }

    /// Creates and locks the data directory before the start, so that you can put files into it, such as a
    /// log. Leaves a damaged directory to the start.
    ///
    /// # Errors
    /// Returns an error if a setting is invalid, or if the directory is in use or isn't this node's.
    pub fn open_directory(&mut self) -> Result<(), StartError> {
        match self.open_disk() {
            Ok(disk) => self.disk = Mutex::new(Some(disk)),
            Err(error) if error.is_damage() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Opens the data directory, or creates an empty one. Damage in data that the node doesn't need is no
    /// error.
    pub(super) fn open_disk(&self) -> Result<Disk, StartError> {
        if let Some(disk) = self.disk.lock().unwrap_or_else(PoisonError::into_inner).take() {
            return Ok(disk);
        }
        self.check_access()?;
        self.node.open_disk()
    }

    /// Returns the settings for the node's decisions, with an address that it can announce.
    pub(super) fn for_node(&self) -> NodeSettings {
        let mut node = self.node.clone();
        node.advertise.get_or_insert_with(|| self.members.get(&self.id).unwrap_or(&self.listen).clone());
        node
    }

    /// Checks that strangers can't control the node.
    fn check_access(&self) -> Result<(), StartError> {
        // An address that can't be resolved fails later, with a better message.
        let local =
            self.listen.to_socket_addrs().map_or(true, |mut all| all.all(|addr| addr.ip().is_loopback()));
        if self.tls.is_some() || self.plain_text || local {
            return Ok(());
        }
        Err(StartError::Options(format!(
            "everyone who can reach {} could control the node: give it certificates, or ask for plain text if you \
             trust the network",
            self.listen
        )))
    }

    /// Loads the certificates.
    pub(super) fn load_tls(&self) -> Result<Option<Tls>, StartError> {
        self.check_access()?;
        self.tls.as_ref().map(Tls::load).transpose().map_err(StartError::Options)
    }

    /// Returns whether the caller has bound a port on loopback, as tests do.
    pub(super) fn has_local_listener(&self) -> bool {
        self.listener.as_ref().is_some_and(|it| it.local_addr().is_ok_and(|it| it.ip().is_loopback()))
    }

    /// Returns the address to tell the other nodes.
    pub(super) fn advertised(&self, listener: &tokio::net::TcpListener) -> Result<String, StartError> {
        if let Some(addr) = self.advertise.as_ref().or(self.members.get(&self.id)) {
            return Ok(addr.clone());
        }
        let bound = listener.local_addr().map_err(|error| StartError::Listen(self.listen.clone(), error))?;
        if bound.ip().is_unspecified() {
            let why =
                "the node listens on all addresses, so `advertise` must say which one the others can use";
            return Err(StartError::Options(why.to_owned()));
        }
        Ok(bound.to_string())
    }
}
