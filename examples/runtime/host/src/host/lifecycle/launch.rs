//! Gives a running node its connections and threads.

use std::marker::PhantomData;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use raft_driver::GroupId;
use raft_driver::internal::{Engine, Handles, RequestMemory, Untyped, caught, oneshot};
use raft_driver::node::StartError;
use tokio::net::TcpListener;
use tokio::runtime::Builder;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;

use crate::host::handle::{Common, Host, SharedNode};
use crate::host::input::LoopInput;
use crate::host::metrics::Measured;
use crate::host::settings::Settings;
use crate::host::shared_group::SharedGroup;
use crate::host::threads::disk_thread::{DiskThread, DiskWriter};
use crate::host::threads::event_loop::EventLoop;
use crate::host::threads::pool::Pool;
use crate::host::threads::publisher::Publisher;
use crate::host::threads::raft_threads::{self, Queues};
use crate::host::threads::workers::Workers;
use crate::transport::{self, Transport};

/// The capacity of the queue of requests, and of that of messages from other nodes.
const QUEUE: usize = 8192;

/// The shortest time after which an unresponsive connection to another node is replaced.
const SHORTEST_PATIENCE: Duration = Duration::from_millis(500);

/// The time for which a node that stops waits for the threads of its snapshot transfers, which use the data
/// directory.
const TRANSFERS: Duration = Duration::from_secs(5);

/// The parts of a host, before its threads run.
pub(crate) struct Parts {
    pub(crate) event_loop: EventLoop,
    pub(crate) writer: DiskWriter,
    pub(crate) queues: Queues,
    common: Arc<Common>,
    end: watch::Sender<Option<Result<(), String>>>,
}

impl Parts {
    /// Connects the parts. Their tasks belong to the current runtime.
    pub(crate) fn new(settings: Settings, node: Engine, listener: TcpListener) -> Result<Parts, StartError> {
        let Some(Handles { identity, directory, queue, first }) = node.handles() else {
            return Err(StartError::Options("the node waits for its repair".to_owned()));
        };
        let listener = listener.into_std().and_then(TcpListener::from_std);
        let listener = listener.map_err(|error| StartError::Listen(settings.listen.clone(), error))?;
        let connections = transport::Settings {
            own: identity,
            tls: settings.load_tls()?,
            // An unresponsive connection is replaced before the others elect a new leader.
            patience: settings.tick.saturating_mul(settings.election_ticks).max(SHORTEST_PATIENCE),
            members: settings.peers(),
        };
        let ((events, peers), (inbox, inputs)) = (mpsc::channel(QUEUE), mpsc::channel(QUEUE));
        let (end, ended) = watch::channel(None);
        let (log, measured, first) =
            (settings.log.clone(), Measured::new(), Arc::new(SharedGroup::new(first)));
        let transport =
            Transport::start(connections, listener, events.clone(), directory.snapshots.clone(), &log);
        let pool = Pool::new(inbox.clone(), measured.clone());
        let common = Arc::new(Common {
            inputs: inbox.clone(),
            transport: transport.clone(),
            pool: pool.clone(),
            measured: measured.clone(),
            settings,
            directory,
            first: first.clone(),
            ended,
            writes: Default::default(),
            requests: RequestMemory::default().into(),
            stranger: Default::default(),
        });
        let mut event_loop = EventLoop {
            groups: [(GroupId::FIRST, Publisher::new(first))].into(),
            node,
            inbox: inbox.clone(),
            transport: transport.clone(),
            workers: Workers::new(pool.clone(), inbox.clone(), measured.clone()),
            pool,
            has_writes: false,
            to_apply: Vec::new(),
            common: common.clone(),
            measured: measured.clone(),
            log,
        };
        event_loop.perform(Duration::ZERO);
        let writer = DiskWriter { queue, transport, inbox, peers: events, measured, stalled: None };
        Ok(Parts { event_loop, writer, queues: Queues { inputs, peers }, common, end })
    }
}

impl Host<Untyped> {
    pub(crate) fn launch(
        settings: Settings,
        node: Engine,
        listener: TcpListener,
    ) -> Result<Host<Untyped>, StartError> {
        let runtime = Builder::new_current_thread().enable_all().build().map_err(StartError::Thread)?;
        let parts = {
            let _entered = runtime.enter();
            Parts::new(settings, node, listener)
        };
        let Parts { event_loop, writer, queues, common: node, end } = match parts {
            Ok(parts) => parts,
            Err(error) => {
                // The caller's thread must not wait for the end of another runtime.
                runtime.shutdown_background();
                return Err(error);
            }
        };
        let (transport, pool, reader) =
            (node.transport.clone(), node.pool.clone(), node.directory.reader.clone());
        let stop_guard = node.settings.stop_on_drop.then(|| {
            let ((guard, dropped), inputs) = (oneshot::channel(), node.inputs.clone());
            transport.spawn(async move {
                let _ = dropped.await;
                // Sending fails only if the node has stopped already.
                let _ = inputs.send(LoopInput::Stop).await;
            });
            Arc::new(guard)
        });
        let (disk_thread, write) = DiskThread::new(writer);
        let thread = |name: &str| thread::Builder::new().name(name.to_owned());
        let inbox = event_loop.inbox.clone();
        let run = move || {
            caught(write).inspect_err(|reason| {
                // Otherwise the event loop would wait for the disk. Sending fails only if it has ended.
                let _ = inbox.blocking_send(LoopInput::Failed(reason.clone()));
            })
        };
        let disk = thread("disk").spawn(run).map_err(StartError::Thread)?;
        let run = move || {
            let runtime = Arc::new(runtime);
            let result = raft_threads::run(event_loop, queues, disk_thread, &runtime);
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
            reader.unlock_directory();
            end.send_replace(Some(result));
        };
        thread("node").spawn(run).map_err(StartError::Thread)?;
        Ok(Host {
            machine: PhantomData,
            group: node.first.clone(),
            forwards: true,
            tenure: None,
            node: SharedNode(node),
            stop_guard,
        })
    }
}
