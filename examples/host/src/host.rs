//! A node: the driver with threads, files and sockets.
//!
//! ```text
//!   requests ─────────┐                        ┌── messages ─────────────► transport
//!   peers' messages ──┼─► event loop ─► driver ┼── entries, state ─► disk ─► votes, acknowledgements
//!   finished writes ──┘                        └── committed commands ─► state machine ─► answers
//! ```
//!
//! * [`event_loop`]: the thread that owns the driver, or one for each group
//! * [`disk_thread`]: the thread that writes, with one flush for everything that waits

mod assemble;
mod disk_thread;
mod event_loop;
#[cfg(feature = "faults")]
mod faults;
mod group;
mod metrics;
mod neighbours;
mod notices;
mod operators;
mod options;
#[cfg(test)]
mod tests;
mod ticks;

use std::fmt;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use raft_core::{ProposeError, ReadError, ReadMode};
use raft_proto::{ConfState, NodeId};
use socket2::SockRef;
use tokio::net::TcpListener;
use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use crate::disk::{Disk, DiskError};
use crate::driver::{Applied, Read, Shared, Status, View, Write, WriteError};
use crate::files::TlsFiles;
use crate::group::GroupId;
use crate::machine::{StateMachine, WriteSnapshot};
use crate::transport::{PeerLink, Tls, Transport};
use assemble::assemble;
use event_loop::Input;
use group::{Request, Starter};
use metrics::Measured;

pub use options::Options;

/// The maximum size of a command, in bytes. Larger ones don't fit into a message to the other nodes.
pub const MAX_COMMAND: usize = 32 << 20;

/// Timeout for [`Host::status`].
const STATUS: Duration = Duration::from_secs(1);

/// How a read is confirmed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// The read includes every write that was acknowledged to any client before. Works on every node.
    #[default]
    Linearizable,
    /// The same, without asking the other nodes, as long as the leader's lease lasts. Relies on clocks that
    /// run at nearly the same rate: see [`ReadMode::Lease`].
    Lease,
    /// The read returns what this node has applied, which may be old.
    Stale,
}

/// The reason why a node can't start.
#[derive(Debug)]
#[non_exhaustive]
pub enum StartError {
    /// A setting is invalid.
    Options(String),
    /// The address can't be used.
    Listen(String, io::Error),
    /// The data directory can't be used.
    Disk(DiskError),
    /// The core refuses its settings or the stored data.
    Core(raft_core::StartError),
    /// The state machine can't be restored from its snapshot.
    Restore(String),
    /// A thread can't be started.
    Thread(io::Error),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StartError::Options(why) => f.write_str(why),
            StartError::Listen(addr, error) => write!(f, "can't listen on {addr}: {error}"),
            StartError::Disk(error) => error.fmt(f),
            StartError::Core(error) => write!(f, "the node can't start: {error}"),
            StartError::Restore(why) => write!(f, "can't restore the state machine: {why}"),
            StartError::Thread(error) => write!(f, "can't start a thread: {error}"),
        }
    }
}

impl std::error::Error for StartError {}

/// A running node, or one of its [groups](Host::group). Clones are handles to the same one.
pub struct Host<M: StateMachine> {
    group: GroupId,
    inputs: mpsc::Sender<Input<M>>,
    view: watch::Receiver<View>,
    machine: Shared<M>,
    transport: Arc<Transport>,
    ended: watch::Receiver<Option<Result<(), String>>>,
    /// Numbers the writes in the log lines.
    writes: Arc<AtomicU64>,
    measured: Measured,
    starter: Arc<Starter>,
}

impl<M: StateMachine> Clone for Host<M> {
    fn clone(&self) -> Host<M> {
        Host {
            group: self.group,
            inputs: self.inputs.clone(),
            view: self.view.clone(),
            machine: self.machine.clone(),
            transport: self.transport.clone(),
            ended: self.ended.clone(),
            writes: self.writes.clone(),
            measured: self.measured.clone(),
            starter: self.starter.clone(),
        }
    }
}

impl<M: StateMachine> fmt::Debug for Host<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("group", &self.group).field("view", &self.view()).finish_non_exhaustive()
    }
}

impl<M: StateMachine> Host<M> {
    /// Starts a node. `machine` is the state before the first command. If the data directory has a snapshot,
    /// the state is restored from there instead.
    ///
    /// Call this within a tokio runtime that has IO and time enabled. The node has threads of its own, and
    /// runs until [`stop`](Host::stop), even if all handles are dropped.
    ///
    /// # Errors
    /// Returns a [`StartError`] that says what to do.
    pub async fn start(options: Options, machine: M) -> Result<Host<M>, StartError> {
        let disk = options.open_disk()?;
        let failed = |error| StartError::Listen(options.listen.clone(), error);
        let listener = TcpListener::bind(&options.listen).await.map_err(failed)?;
        let copy = SockRef::from(&listener).try_clone().map_err(failed)?;
        let host = Host::start_with(options, disk, listener, machine)?;
        host.transport.free_at_stop(copy);
        Ok(host)
    }

    /// Starts a node with an open data directory and a bound listener. Copies of the listener that you keep
    /// still work after the node has stopped.
    ///
    /// # Errors
    /// Returns a [`StartError`] that says what to do.
    pub fn start_with(
        options: Options,
        disk: Disk,
        listener: TcpListener,
        machine: M,
    ) -> Result<Host<M>, StartError> {
        let runtime = Builder::new_current_thread().enable_all().build().map_err(StartError::Thread)?;
        let assembled = {
            let _entered = runtime.enter();
            let listener = listener.into_std().and_then(TcpListener::from_std);
            let listener = listener.map_err(|error| StartError::Listen(options.listen.clone(), error));
            listener.and_then(|listener| assemble(&options, disk, listener, machine))
        };
        let (event_loop, disk_thread, queues, starter) = match assembled {
            Ok(assembled) => assembled,
            Err(error) => {
                // The caller's thread must not wait for the end of another runtime.
                runtime.shutdown_background();
                return Err(error);
            }
        };
        let (end, ended) = watch::channel(None);
        let first = event_loop.groups.get(&GroupId::FIRST);
        let first = first.ok_or_else(|| StartError::Options("the first group is missing".to_owned()))?;
        let host = Host {
            group: GroupId::FIRST,
            inputs: event_loop.inbox.clone(),
            view: first.view.subscribe(),
            machine: first.driver.machine(),
            transport: event_loop.transport.clone(),
            ended,
            writes: Arc::default(),
            measured: event_loop.measured.clone(),
            starter: Arc::new(starter),
        };
        let thread = |name: &str| std::thread::Builder::new().name(name.to_owned());
        let inbox = event_loop.inbox.clone();
        let run = move || {
            caught(|| disk_thread.run()).inspect_err(|reason| {
                // Otherwise the event loop would wait for the disk. Sending fails only if it has ended.
                let _ = inbox.blocking_send(Input::DiskFailed(reason.clone()));
            })
        };
        let disk = thread("disk").spawn(run).map_err(StartError::Thread)?;
        let transport = event_loop.transport.clone();
        let run = move || {
            let result = caught(|| event_loop.run(&runtime, queues));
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
            drop(transport);
            runtime.shutdown_background();
            end.send_replace(Some(result));
        };
        thread("raft").spawn(run).map_err(StartError::Thread)?;
        Ok(host)
    }

    /// Starts another group on this node, which shares the threads, the disk and the connections. Returns a
    /// handle to it, which has its own commands, leader and members.
    ///
    /// Call this at each start, for each group of this node. If the group isn't in the data directory yet, it
    /// begins with these voters, and with `machine` as the state before the first command. Pass the same
    /// voters on all of them, and none on a node that will be added to the group. All of them must be members
    /// of the cluster, which is what the first group's members are.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the group runs already, or if its stored data can't be used.
    pub async fn group(
        &self,
        id: GroupId,
        voters: impl IntoIterator<Item = NodeId>,
        machine: M,
    ) -> Result<Host<M>, StartError> {
        let group = self.starter.start(id, ConfState::of_voters(voters), machine)?;
        let host =
            Host { group: id, view: group.view.subscribe(), machine: group.driver.machine(), ..self.clone() };
        let (answer, answered) = oneshot::channel();
        let _ = self.inputs.send(Input::Start(Box::new(group), answer)).await;
        match answered.await {
            Ok(true) => Ok(host),
            Ok(false) => Err(StartError::Options(format!("group {id} runs already"))),
            Err(_) => Err(StartError::Options("the node has stopped".to_owned())),
        }
    }

    // -- requests of clients

    /// Replicates a command, and returns the state machine's answer once a majority has stored it and it is
    /// applied here. Only the leader accepts commands. They have at most [`MAX_COMMAND`] bytes.
    ///
    /// Waits if no leader is known, for example right after the start. If another node leads, this fails at
    /// once with [`ProposeError::NotLeader`].
    ///
    /// # Errors
    /// Returns a [`WriteError`], which says whether the command may still take effect.
    pub async fn write(&self, command: impl Into<Bytes>) -> Result<M::Output, WriteError> {
        let (start, deadline) = (Instant::now(), self.deadline());
        let (number, command) = (self.next_write(), command.into());
        let result = loop {
            match self.propose(deadline, number, command.clone()).await {
                Err(WriteError::NotProposed(ProposeError::NoLeader | ProposeError::Campaigning))
                    if self.is_led(deadline).await => {}
                result => break result,
            }
        };
        self.measured.write(start.elapsed(), result.is_ok());
        Ok(result?.output)
    }

    /// Returns the time at which a request that begins now must end.
    fn deadline(&self) -> Instant {
        Instant::now() + self.starter.options.timeout
    }

    /// Waits until a leader is known. Returns false if no leader is known by the deadline, or if the node
    /// stops.
    async fn is_led(&self, deadline: Instant) -> bool {
        let mut view = self.view.clone();
        let led = timeout_at(deadline, view.wait_for(|now| now.leader.is_some())).await;
        matches!(led, Ok(Ok(_))) && !self.inputs.is_closed() && Instant::now() < deadline
    }

    /// Returns a number for the next write, which identifies it in the log lines.
    pub fn next_write(&self) -> u64 {
        self.writes.fetch_add(1, Ordering::Relaxed).wrapping_add(1)
    }

    /// Like [`write`](Host::write), with a deadline and a number from [`next_write`](Host::next_write). Also
    /// returns the position of the command in the log. Fails at once if no leader is known.
    ///
    /// # Errors
    /// Returns a [`WriteError`], which says whether the command may still take effect.
    pub async fn write_by(
        &self,
        deadline: Instant,
        number: u64,
        command: Bytes,
    ) -> Result<Applied<M::Output>, WriteError> {
        let start = Instant::now();
        let result = self.propose(deadline, number, command).await;
        self.measured.write(start.elapsed(), result.is_ok());
        result
    }

    async fn propose(
        &self,
        deadline: Instant,
        number: u64,
        command: Bytes,
    ) -> Result<Applied<M::Output>, WriteError> {
        if command.len() > MAX_COMMAND {
            return Err(WriteError::TooLarge { bytes: command.len(), limit: MAX_COMMAND });
        }
        let place = match timeout_at(deadline, self.inputs.reserve()).await {
            Ok(Ok(place)) => place,
            Ok(Err(_)) => return Err(WriteError::NotProposed(ProposeError::NoLeader)),
            Err(_) => return Err(WriteError::Overloaded),
        };
        let (answer, answered) = oneshot::channel();
        place.send(self.request(Request::Write(Write { number, command, answer })));
        match timeout_at(deadline, answered).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(WriteError::Unknown("the server stopped before the write was committed")),
            Err(_) => Err(WriteError::Unknown("the write was not committed in time")),
        }
    }

    /// Reads the state machine. Works on every node, and waits if no leader is known.
    ///
    /// The node applies no commands and answers no other node while `read` runs, so return quickly, and don't
    /// call the `Host` from it.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if the read can't be confirmed in time.
    pub async fn read<T>(
        &self,
        consistency: Consistency,
        read: impl FnOnce(&M) -> T,
    ) -> Result<T, ReadError> {
        let deadline = self.deadline();
        let mode = match consistency {
            Consistency::Linearizable => ReadMode::Quorum,
            Consistency::Lease => ReadMode::Lease,
            Consistency::Stale => return Ok(self.read_stale(read)),
        };
        loop {
            match self.confirm_read(mode, deadline).await {
                Err(ReadError::NoLeader) if self.is_led(deadline).await => {}
                confirmed => return confirmed.map(|()| self.read_stale(read)),
            }
        }
    }

    /// Reads the state that this node has applied, which may be old. The same rules apply as for
    /// [`read`](Host::read).
    pub fn read_stale<T>(&self, read: impl FnOnce(&M) -> T) -> T {
        read(&self.machine.read())
    }

    /// Takes a snapshot of the state that this node has applied, for example for a backup. Call
    /// [`confirm_read`](Host::confirm_read) first to include every acknowledged write.
    pub fn snapshot(&self) -> WriteSnapshot {
        self.machine.write().snapshot()
    }

    /// Waits until [`read_stale`](Host::read_stale) returns a state that includes every write which was
    /// acknowledged to any client before this call.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if the core can't confirm the read by the deadline.
    pub async fn confirm_read(&self, mode: ReadMode, deadline: Instant) -> Result<(), ReadError> {
        let (answer, answered) = oneshot::channel();
        let asked = async {
            self.inputs
                .send(self.request(Request::Read(Read { mode, answer })))
                .await
                .map_err(|_| ReadError::NoLeader)?;
            answered.await.unwrap_or(Err(ReadError::NoLeader))
        };
        timeout_at(deadline, asked).await.unwrap_or(Err(ReadError::TimedOut))
    }

    fn request(&self, request: Request<M>) -> Input<M> {
        Input::Request(self.group, request)
    }

    /// Uses these certificates for new connections to other nodes. Existing connections stay open.
    ///
    /// # Errors
    /// Returns an error if a file can't be used, if the other nodes would refuse the new certificate but
    /// accept the old one, or if the node was started without [`Options::tls`]. Nothing has changed then.
    pub fn set_certificates(&self, files: &TlsFiles) -> Result<(), StartError> {
        let set = Tls::load(files).and_then(|tls| self.transport.set_tls(tls));
        set.map_err(StartError::Options)
    }

    /// Finishes the pending disk writes and stops the node. The port and the data directory are free again
    /// once all handles are dropped. Call [`transfer`](Host::transfer) first if it leads, or the cluster has
    /// no leader for an election timeout.
    ///
    /// # Errors
    /// Returns the reason if the node has failed.
    pub async fn stop(&self) -> Result<(), String> {
        // Fails if the node has stopped already.
        let _ = self.inputs.send(Input::Stop).await;
        self.ended().await
    }

    /// Waits until the node has stopped.
    ///
    /// # Errors
    /// Returns the reason if the node has failed, for example because the disk has.
    pub async fn ended(&self) -> Result<(), String> {
        let mut ended = self.ended.clone();
        let result = ended.wait_for(Option::is_some).await.map(|ended| ended.clone());
        self.transport.ended().await;
        let panicked = || Err("the node's thread panicked; see standard error for details".to_owned());
        result.ok().flatten().unwrap_or_else(panicked)
    }

    // -- state

    /// Returns the current role, term and leader.
    pub fn view(&self) -> View {
        *self.view.borrow()
    }

    /// Returns the latest version of commands that all members know. Encode no command that needs a later
    /// one: see [`StateMachine::COMMAND_VERSION`].
    pub fn command_version(&self) -> u32 {
        self.machine.command_version()
    }

    /// Waits until a node other than `before` is known to lead.
    pub async fn leader_other_than(&self, before: Option<NodeId>) {
        let mut view = self.view.clone();
        if view.wait_for(|now| now.leader.is_some() && now.leader != before).await.is_err() {
            // The node has stopped, so no leader will be known.
            std::future::pending::<()>().await;
        }
    }

    /// Waits until role, term or leader differ from `before`, for at most `at_most`.
    pub async fn changed_from(&self, before: View, at_most: Duration) {
        let mut view = self.view.clone();
        let _ = tokio::time::timeout(at_most, view.wait_for(|now| *now != before)).await;
    }

    /// Returns the node's status, or `None` if it doesn't respond within a second.
    pub async fn status(&self) -> Option<Status> {
        let (answer, answered) = oneshot::channel();
        let asked = async {
            self.inputs.send(self.request(Request::Status(answer))).await.ok()?;
            answered.await.ok()
        };
        tokio::time::timeout(STATUS, asked).await.unwrap_or(None)
    }

    /// Returns the age of the disk write in progress, if it takes longer than an election timeout. The disk
    /// has probably failed then, although the operating system reports no error.
    pub fn stalled_write(&self) -> Option<Duration> {
        let options = &self.starter.options;
        let age = self.measured.unfinished_write();
        (age > options.tick.saturating_mul(options.election_ticks)).then_some(age)
    }

    /// Returns the metrics of the node and of this group, or `None` if it doesn't respond within a second.
    /// Add those of your service, and encode them for Prometheus with the crate `prometheus-client`.
    pub async fn metrics(&self) -> Option<Registry> {
        let status = self.status().await?;
        let queued = self.inputs.max_capacity().saturating_sub(self.inputs.capacity());
        let mut all = self.measured.registry(&status, &self.transport.links(), queued);
        if let Some(at) = self.transport.certificate_expires() {
            let help = "When this node's certificate expires, in seconds since 1970";
            all.register("raft_certificate_expires_timestamp_seconds", help, ConstGauge::new(at));
        }
        Some(all)
    }

    /// Returns the state of the connections to the other nodes. Includes the last node that couldn't be
    /// added.
    pub fn links(&self) -> Vec<PeerLink> {
        let mut links = self.transport.links();
        let stranger = self.starter.stranger.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let Some(stranger) = stranger else { return links };
        match links.iter_mut().find(|link| link.id == stranger.id) {
            // The transport may still list a node that was refused, without the reason.
            Some(link) if !link.member && link.error.is_none() => link.error = stranger.error,
            Some(_) => {}
            None => links.push(stranger),
        }
        links
    }

    /// Returns the address at which clients reach this node or another one: its [`Options::service_addr`].
    /// `None` if the node hasn't connected yet.
    pub fn service_addr(&self, id: NodeId) -> Option<String> {
        self.transport.service_addr(id)
    }
}

/// Runs a part of the node. The state machine is the program's own code, so it may panic.
///
/// # Errors
/// Returns the reason if the part fails or panics.
fn caught(run: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    std::panic::catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let why = panic.downcast_ref::<String>().map(String::as_str);
        let why = why.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("the reason is unknown");
        Err(format!("the node panicked: {why}"))
    })
}
