//! Starts a node and its threads.

use std::io;
use std::path::{PathBuf, absolute};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use raft_driver::disk::Disk;
use raft_driver::{DurableMachine, Machine, OnDisk};
use slog::{Drain, Level, o};
use socket2::{SockRef, Socket};
use tokio::net::TcpListener;
use tokio::runtime::Builder;
use tokio::sync::{oneshot, watch};
use tokio::task::spawn_blocking;

use super::assemble::{Assembled, assemble};
use super::builder::{HostBuilder, Settings};
use super::disk_queue::DiskQueue;
use super::error::{StartError, caught};
use super::handle::{Host, Node};
use super::input::Input;
use super::options::Options;
use super::repair::Preparation;
use super::starter::on_own_thread;
use super::verify_thread::{DEFAULT_RATE, VerifyThread};
use super::{manifest, raft_threads, serve};
use crate::logging;
use crate::transport::OwnedPort;

/// The time for which a node that stops waits for the threads of its snapshot transfers, which use the data
/// directory.
const TRANSFERS: Duration = Duration::from_secs(5);

impl<M: Machine> HostBuilder<M> {
    /// Starts the node. `machine` is the state before the first command. If the data directory has a
    /// snapshot, the state is restored from there instead. A [machine on disk](crate::DurableMachine)
    /// continues from its own files.
    ///
    /// Call this within a tokio runtime that has IO and time enabled. The node has threads of its own, and
    /// runs until [`stop`](Host::stop), even if all handles are dropped, unless you set
    /// [`stop_on_drop`](HostBuilder::stop_on_drop).
    ///
    /// # Errors
    /// Returns a [`StartError`] that says what to do.
    pub async fn start(mut self, machine: M) -> Result<Host<M>, StartError> {
        self.settings.machine_files = (!M::IS_ON_DISK).then(Vec::new);
        let (disk, mut port) = self.prepare().await?;
        self.launch(disk, &mut port, machine)
    }

    /// Opens the data directory and the port, and repairs the directory if necessary.
    async fn prepare(&mut self) -> Result<(Disk, Port), StartError> {
        let opened =
            match self.disk.take().map_or_else(|| self.options.open_directory(self.settings.self_repair), Ok)
            {
                Err(error) if !error.is_damage() => return Err(error),
                opened => opened,
            };
        let port = match self.listener.take() {
            Some(listener) => Port { listener, owned: None },
            None => {
                let bound = TcpListener::bind(&self.options.listen).await;
                let listener = bound.map_err(|error| self.not_listening(error))?;
                Port { owned: Some(OwnedPort(self.copy(&listener)?)), listener }
            }
        };
        Ok((self.preparation(&port).usable(opened).await?, port))
    }

    fn preparation<'a>(&'a self, port: &'a Port) -> Preparation<'a> {
        let HostBuilder { options, settings, .. } = self;
        Preparation { options, settings, listener: &port.listener, commands: M::KNOWN_COMMANDS }
    }

    /// Starts the threads. The port stays usable if that fails.
    fn launch(&self, disk: Disk, port: &mut Port, machine: M) -> Result<Host<M>, StartError> {
        let listener = TcpListener::from_std(self.copy(&port.listener)?.into());
        let listener = listener.map_err(|error| self.not_listening(error))?;
        let host = Host::spawn(self.options.clone(), self.settings.clone(), disk, listener, machine)?;
        if let Some(owned) = port.owned.take() {
            host.node.transport.free_at_stop(owned);
        }
        Ok(host)
    }

    fn copy(&self, listener: &TcpListener) -> Result<Socket, StartError> {
        SockRef::from(listener).try_clone().map_err(|error| self.not_listening(error))
    }

    fn not_listening(&self, error: io::Error) -> StartError {
        StartError::Listen(self.options.listen.clone(), error)
    }
}

/// The socket for other nodes.
struct Port {
    listener: TcpListener,
    /// Frees a port that the node has bound itself, also if the start fails or is cancelled.
    owned: Option<OwnedPort>,
}

impl<D: DurableMachine> HostBuilder<OnDisk<D>> {
    /// Like [`start`](HostBuilder::start), and lets a [repair](HostBuilder::self_repair) replace the files of
    /// the state machine, also if they are lost, [damaged](DurableMachine::is_damage) or don't fit the log.
    ///
    /// `files` lists the files or directories of the machines of all groups, and no mount point. `open` opens
    /// the machine of the first group, or creates it if its files are missing. It is called again after a
    /// repair. Open the machines of other groups only after this returns.
    ///
    /// # Errors
    /// Returns a [`StartError`] that says what to do.
    pub async fn start_on_disk(
        mut self,
        files: impl IntoIterator<Item = PathBuf>,
        mut open: impl FnMut() -> io::Result<D> + Send,
    ) -> Result<Host<OnDisk<D>>, StartError> {
        let files: Vec<PathBuf> = files.into_iter().collect();
        let data_dir = absolute(&self.options.data_dir).unwrap_or_default();
        if let Some(path) = files.iter().find(|path| absolute(path).is_ok_and(|it| data_dir.starts_with(it)))
        {
            let why =
                format!("{} contains the data directory: list only the machine's files", path.display());
            return Err(StartError::Options(why));
        }
        self.settings.machine_files = Some(files);
        let (disk, mut port) = self.prepare().await?;
        let is_empty = disk.reader.last_index().is_zero();
        let unopened = |error: io::Error| StartError::Machine(format!("its files can't be opened: {error}"));
        let started = match on_own_thread(&mut open)? {
            Ok(machine) => self.launch(disk, &mut port, OnDisk::new(machine)),
            Err(error) if D::is_damage(&error) => {
                drop(disk);
                Err(unopened(error))
            }
            Err(error) => return Err(unopened(error)),
        };
        match started {
            Err(cause @ StartError::Machine(_)) if self.settings.self_repair => {
                let disk = self.preparation(&port).repair(cause, false, is_empty).await?;
                self.launch(disk, &mut port, OnDisk::new(on_own_thread(&mut open)?.map_err(unopened)?))
            }
            started => started,
        }
    }
}

/// # Starting
impl<M: Machine> Host<M> {
    /// Returns a builder, which takes further settings and starts the node. If [`Options::log`] discards
    /// everything, the node prints its warnings and errors to standard error: see [`HostBuilder::log`].
    pub fn builder(mut options: Options) -> HostBuilder<M> {
        if !options.log.is_enabled(Level::Critical) {
            options.log = logging::stderr(Level::Warning).new(o!("node" => options.id));
        }
        HostBuilder::new(options)
    }

    /// Starts a node without further settings. Unlike [`builder`](Host::builder), it logs nothing by default.
    ///
    /// # Errors
    /// Returns a [`StartError`] that says what to do.
    pub async fn start(options: Options, machine: M) -> Result<Host<M>, StartError> {
        HostBuilder::new(options).start(machine).await
    }

    /// Starts a node. Shorthand for a builder with a [`disk`](HostBuilder::disk) and a
    /// [`listener`](HostBuilder::listener).
    ///
    /// # Errors
    /// Returns a [`StartError`] that says what to do.
    pub fn start_with(
        options: Options,
        disk: Disk,
        listener: TcpListener,
        machine: M,
    ) -> Result<Host<M>, StartError> {
        Host::spawn(options, Settings::default(), disk, listener, machine)
    }

    fn spawn(
        options: Options,
        settings: Settings,
        disk: Disk,
        listener: TcpListener,
        machine: M,
    ) -> Result<Host<M>, StartError> {
        let runtime = Builder::new_current_thread().enable_all().build().map_err(StartError::Thread)?;
        let assembled = {
            let _entered = runtime.enter();
            let listener = listener.into_std().and_then(TcpListener::from_std);
            let listener = listener.map_err(|error| StartError::Listen(options.listen.clone(), error));
            listener.and_then(|listener| assemble(&options, settings.clone(), disk, listener, machine))
        };
        let Assembled { event_loop, mut disk_thread, queues, starter, first, calls } = match assembled {
            Ok(assembled) => assembled,
            Err(error) => {
                // The caller's thread must not wait for the end of another runtime.
                runtime.shutdown_background();
                return Err(error);
            }
        };
        let (end, ended) = watch::channel(None);
        let (transport, pool) = (event_loop.transport.clone(), event_loop.pool.clone());
        let node = Arc::new(Node {
            inputs: event_loop.inbox.clone(),
            transport: transport.clone(),
            pool: pool.clone(),
            measured: event_loop.measured.clone(),
            starter,
            first: first.clone(),
            ended,
            writes: Default::default(),
            stranger: Default::default(),
        });
        transport.spawn(serve::calls(node.clone(), calls));
        if settings.self_repair || settings.is_restored_copy {
            let (current, marks) = (node.starter.manifest.subscribe(), node.starter.snapshots.marks());
            transport.spawn(manifest::maintain(current, marks, node.measured.clone(), options.log.clone()));
        }
        let stop_guard = settings.stop_on_drop.then(|| {
            let ((guard, dropped), inputs) = (oneshot::channel(), node.inputs.clone());
            transport.spawn(async move {
                let _ = dropped.await;
                // Sending fails only if the node has stopped already.
                let _ = inputs.send(Input::Stop).await;
            });
            Arc::new(guard)
        });
        let (running, is_running) = std::sync::mpsc::channel();
        let verifier = settings.self_repair.then(|| disk_thread.writer.verifier());
        let (disk_queue, write) = DiskQueue::new(event_loop.jobs.clone(), disk_thread);
        if let Some(verifier) = verifier {
            let verify = VerifyThread {
                verifier,
                rate: settings.verify_rate.unwrap_or(DEFAULT_RATE),
                reader: node.starter.reader.clone(),
                disk: disk_queue.clone(),
                inbox: node.inputs.clone(),
                measured: node.measured.clone(),
                log: options.log.clone(),
            };
            pool.run_aside("verify", move || verify.run(&is_running)).map_err(StartError::Thread)?;
        }
        let thread = |name: &str| thread::Builder::new().name(name.to_owned());
        let inbox = event_loop.inbox.clone();
        let run = move || {
            caught(write).inspect_err(|reason| {
                // Otherwise the event loop would wait for the disk. Sending fails only if it has ended.
                let _ = inbox.blocking_send(Input::Failed(reason.clone()));
            })
        };
        let disk = thread("disk").spawn(run).map_err(StartError::Thread)?;
        let run = move || {
            let runtime = Arc::new(runtime);
            let result = raft_threads::run(event_loop, queues, disk_queue, &runtime);
            drop(running);
            // Dropping the event loop closed the queue. The disk thread still writes the jobs in it, and the
            // connections send what depends on them.
            let written = runtime.block_on(async {
                let joined = spawn_blocking(|| disk.join()).await;
                joined.ok().and_then(Result::ok).unwrap_or_else(|| Err("the disk thread panicked".to_owned()))
            });
            // If the disk has failed, that is the reason for the end of the event loop, too.
            let result = written.and(result);
            transport.stop();
            runtime.block_on(transport.ended());
            pool.stop();
            drop((transport, pool));
            if let Some(runtime) = Arc::into_inner(runtime) {
                runtime.shutdown_timeout(TRANSFERS);
            }
            end.send_replace(Some(result));
        };
        thread("node").spawn(run).map_err(StartError::Thread)?;
        Ok(Host { node, group: first, forwards: settings.forwarding, stop_guard })
    }

    /// Enables [`HostBuilder::forwarding`] for this handle, its clones and the [groups](Host::group) that it
    /// starts. Use this if other handles to the node must not forward.
    #[must_use]
    pub fn with_forwarding(self) -> Host<M> {
        Host { forwards: true, ..self }
    }

    /// Disables [`HostBuilder::forwarding`] for this handle and its clones, so that their writes are accepted
    /// only while this node leads.
    #[must_use]
    pub fn without_forwarding(self) -> Host<M> {
        Host { forwards: false, ..self }
    }
}
