//! Opens a node's directory, port and state machine, and starts it.

use std::net::SocketAddrV6;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::{io, thread};

use raft_driver::Machine;
use raft_driver::internal::{AnySource, Engine, Start, Untyped};
use raft_driver::node::{MachineSource, StartError, uptime};
use socket2::{SockRef, Socket};
use tokio::net::{TcpListener, TcpSocket};

use super::repair::run_round;
use crate::host::handle::{Boxed, Host};
use crate::host::settings::Settings;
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
    /// A node with damaged or missing files [repairs](crate::node#repair) itself first. It waits until each group
    /// has a healthy majority without it, however long that takes; drop the future to give up. Then it moves
    /// the files to `set-aside-N` in the data directory. No files are deleted, so after
    /// three repairs you must remove some.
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
        self.start_from(machine.into().into()).await.map(Host::cast)
    }

    /// Boxes the start, because a future is compiled in the crate that polls it.
    pub(crate) fn start_from(self, source: AnySource<'_>) -> Boxed<'_, Result<Host<Untyped>, StartError>> {
        Box::pin(self.open_and_launch(source))
    }

    async fn open_and_launch(mut self, mut source: AnySource<'_>) -> Result<Host<Untyped>, StartError> {
        let mut settings = self.for_node();
        settings.machine_files = source.files_beside(&self.data_dir)?;
        let mut opened = match self.open_disk() {
            Err(error) if !error.is_damage() => return Err(error),
            opened => opened,
        };
        settings.await_former_peers.get_or_insert(!self.has_local_listener() && !self.listen.ends_with(":0"));
        let Port { listener, owned } = self.bind().await?;
        settings.advertise = Some(self.advertised(&listener)?);
        let mut start = Start::new(Arc::new(settings));
        let host = loop {
            let mut node = Box::new(with_machine(source.is_on_disk(), || {
                Engine::open(start, opened, &mut source, uptime())
            })?);
            if node.waiting_mut().is_none() {
                break Host::launch(self, *node, listener)?;
            }
            run_round(&mut node, &self, &listener).await?;
            start = node.close()?;
            opened = self.open_disk();
        };
        if let Some(owned) = owned {
            host.node.transport.free_at_stop(owned);
        }
        Ok(host)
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
        let listener = listen(&self.listen).await.map_err(|error| self.not_listening(error))?;
        Ok(Port { owned: Some(OwnedPort(self.copy(&listener)?)), listener })
    }

    fn copy(&self, listener: &TcpListener) -> Result<Socket, StartError> {
        SockRef::from(listener).try_clone().map_err(|error| self.not_listening(error))
    }

    pub(crate) fn not_listening(&self, error: io::Error) -> StartError {
        StartError::Listen(self.listen.clone(), error)
    }
}

/// The connections that may wait to be accepted, as with [`TcpListener::bind`].
const BACKLOG: u32 = 128;

/// Binds an address. `[::]` also serves IPv4, which isn't the default on Windows.
async fn listen(addr: &str) -> io::Result<TcpListener> {
    match addr.parse::<SocketAddrV6>() {
        Ok(addr) if cfg!(windows) && addr.ip().is_unspecified() => {
            let socket = TcpSocket::new_v6()?;
            SockRef::from(&socket).set_only_v6(false)?;
            socket.bind(addr.into()).and_then(|()| socket.listen(BACKLOG))
        }
        _ => TcpListener::bind(addr).await,
    }
}

/// Runs code that calls the state machine. One on disk may use functions that tokio forbids within a task.
pub(crate) fn with_machine<T: Send>(
    is_on_disk: bool,
    run: impl FnOnce() -> Result<T, StartError> + Send,
) -> Result<T, StartError> {
    if !is_on_disk {
        return run();
    }
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("apply".to_owned()).spawn_scoped(scope, run);
        thread.map_err(StartError::Thread)?.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}
