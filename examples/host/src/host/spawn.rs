//! Starts the threads of a node.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use raft_driver::Machine;
use raft_driver::disk::Disk;
use tokio::net::TcpListener;
use tokio::runtime::Builder;
use tokio::sync::{oneshot, watch};
use tokio::task::spawn_blocking;

use super::assemble::{Assembled, assemble};
use super::disk_queue::DiskQueue;
use super::error::{StartError, caught};
use super::handle::{Host, Node};
use super::input::Input;
use super::settings::Settings;
use super::verify_thread::VerifyThread;
use super::{disputes, manifest, raft_threads, serve};

/// The time for which a node that stops waits for the threads of its snapshot transfers, which use the data
/// directory.
const TRANSFERS: Duration = Duration::from_secs(5);

impl<M: Machine> Host<M> {
    pub(super) fn spawn(
        settings: Arc<Settings>,
        disk: Disk,
        listener: TcpListener,
        machine: M,
    ) -> Result<Host<M>, StartError> {
        let runtime = Builder::new_current_thread().enable_all().build().map_err(StartError::Thread)?;
        let assembled = {
            let _entered = runtime.enter();
            let listener = listener.into_std().and_then(TcpListener::from_std);
            let listener = listener.map_err(|error| StartError::Listen(settings.listen.clone(), error));
            listener.and_then(|listener| assemble(&settings, disk, listener, machine))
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
        transport.spawn(disputes::watch(node.clone()));
        transport.spawn(serve::calls(node.clone(), calls));
        let (current, marks) = (node.starter.manifest.subscribe(), node.starter.snapshots.marks());
        let (reader, measured) = (node.starter.reader.clone(), node.measured.clone());
        transport.spawn(manifest::maintain(current, marks, reader.clone(), measured, settings.log.clone()));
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
        let verifier = disk_thread.writer.verifier();
        let (disk_queue, write) = DiskQueue::new(event_loop.jobs.clone(), disk_thread);
        let verify = VerifyThread {
            verifier,
            rate: settings.verify_rate,
            reader: node.starter.reader.clone(),
            disk: disk_queue.clone(),
            inbox: node.inputs.clone(),
            measured: node.measured.clone(),
            log: settings.log.clone(),
        };
        pool.run_aside("verify", move || verify.run(&is_running)).map_err(StartError::Thread)?;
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
            reader.unlock_directory();
            end.send_replace(Some(result));
        };
        thread("node").spawn(run).map_err(StartError::Thread)?;
        Ok(Host { node, group: first, forwards: settings.protections.forwarding, stop_guard })
    }
}
