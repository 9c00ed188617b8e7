//! Opens a node's directory, port and state machine, and starts it.

use std::io;
use std::path::absolute;
use std::sync::Arc;

use raft_driver::Machine;
use raft_driver::disk::Disk;
use socket2::{SockRef, Socket};
use tokio::net::TcpListener;

use super::error::StartError;
use super::handle::Host;
use super::repair::Preparation;
use super::settings::Settings;
use super::source::MachineSource;
use super::starter::on_own_thread;
use crate::transport::OwnedPort;

/// The socket for other nodes.
struct Port {
    listener: TcpListener,
    /// Frees a port that the node has bound itself, also if the start fails or is cancelled.
    owned: Option<OwnedPort>,
}

impl Settings {
    /// Starts the node. `machine` is a [`StateMachine`](crate::StateMachine) in its state before the first
    /// command, or a machine [`on_disk`](crate::on_disk). This never [creates a cluster](Settings::bootstrap):
    /// a node with an empty directory waits for a leader, and catches up.
    ///
    /// A node with damaged or missing files [repairs](crate::repair) itself first. It waits until each group
    /// has a healthy majority without it, however long that takes; drop the future to give up. Then it moves
    /// the files to `set-aside-N` in the data directory. No files are deleted, so after
    /// [three repairs](crate::repair::MAX_SET_ASIDE) you must remove some.
    ///
    /// Call this within a tokio runtime that has IO and time enabled. The node has threads of its own, and
    /// runs until [`stop`](Host::stop), or until it [fails](Host::supervise).
    ///
    /// # Errors
    /// Returns a [`StartError`] that says what to do. That includes damage if the node has no peers.
    pub async fn start<'a, M: Machine>(
        mut self,
        machine: impl Into<MachineSource<'a, M>>,
    ) -> Result<Host<M>, StartError> {
        if let Some(bound) = self.listener.as_ref().and_then(|listener| listener.local_addr().ok()) {
            self.listen = bound.to_string();
        }
        self.start_from(machine.into()).await
    }

    pub(super) async fn start_from<M: Machine>(
        mut self,
        source: MachineSource<'_, M>,
    ) -> Result<Host<M>, StartError> {
        let MachineSource { files, mut open, is_damage } = source;
        self.machine_files = files;
        self.check_machine_files()?;
        let mut opened = match self.open_disk() {
            Err(error) if !error.is_damage() => return Err(error),
            opened => opened,
        };
        let Port { listener, owned } = self.bind().await?;
        let settings = Arc::new(self);
        let mut preparation = Preparation::new(&settings, &listener, M::KNOWN_COMMANDS);
        let unopened = |error: io::Error| StartError::Machine(format!("its files can't be opened: {error}"));
        let host = loop {
            let (cause, is_empty) = match preparation.examine(opened)? {
                Err(cause) => (cause, false),
                Ok(disk) => {
                    let is_empty = disk.reader.last_index().is_zero();
                    let started = match on_own_thread(&mut open)? {
                        Ok(machine) => settings.launch(disk, &listener, machine),
                        Err(error) if is_damage(&error) => Err(unopened(error)),
                        Err(error) => return Err(unopened(error)),
                    };
                    match started {
                        Err(cause @ StartError::Machine(_)) if M::IS_ON_DISK && settings.repairs() => {
                            (cause, is_empty)
                        }
                        started => break started?,
                    }
                }
            };
            preparation.try_repair(cause, is_empty).await?;
            opened = settings.open_disk();
        };
        if let Some(owned) = owned {
            host.node.transport.free_at_stop(owned);
        }
        Ok(host)
    }

    fn check_machine_files(&self) -> Result<(), StartError> {
        let data_dir = absolute(&self.data_dir).unwrap_or_default();
        let mut files = self.machine_files.iter().flatten();
        match files.find(|path| absolute(path).is_ok_and(|path| data_dir.starts_with(path))) {
            Some(path) => Err(StartError::Options(format!(
                "{} contains the data directory: list only the machine's files",
                path.display()
            ))),
            None => Ok(()),
        }
    }

    async fn bind(&mut self) -> Result<Port, StartError> {
        if let Some(listener) = self.listener.take() {
            let listener = listener.set_nonblocking(true).and_then(|()| TcpListener::from_std(listener));
            return Ok(Port { listener: listener.map_err(|error| self.not_listening(error))?, owned: None });
        }
        if self.listen.is_empty() {
            let why = format!("node {} has no address: add it to the members, or set `listen`", self.id);
            return Err(StartError::Options(why));
        }
        let listener = TcpListener::bind(&self.listen).await.map_err(|error| self.not_listening(error))?;
        Ok(Port { owned: Some(OwnedPort(self.copy(&listener)?)), listener })
    }

    /// Starts the threads. The port stays usable if that fails.
    fn launch<M: Machine>(
        self: &Arc<Settings>,
        disk: Disk,
        listener: &TcpListener,
        machine: M,
    ) -> Result<Host<M>, StartError> {
        let listener = TcpListener::from_std(self.copy(listener)?.into());
        Host::spawn(self.clone(), disk, listener.map_err(|error| self.not_listening(error))?, machine)
    }

    fn copy(&self, listener: &TcpListener) -> Result<Socket, StartError> {
        SockRef::from(listener).try_clone().map_err(|error| self.not_listening(error))
    }

    pub(super) fn not_listening(&self, error: io::Error) -> StartError {
        StartError::Listen(self.listen.clone(), error)
    }
}
