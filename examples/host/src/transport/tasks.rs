//! The tasks of the connections, which end when the node stops.

use std::net::Shutdown;
use std::pin::Pin;
use std::sync::{Arc, MutexGuard, PoisonError};

use socket2::Socket;
use tokio::sync::RwLock;
use tokio::task::{AbortHandle, JoinSet};

use super::Transport;

#[derive(Debug, Default)]
pub(super) struct Tasks {
    running: JoinSet<()>,
    /// Each task holds a read lock until it has dropped everything else.
    busy: Arc<RwLock<()>>,
    stopped: bool,
}

/// A listening socket whose port is free once this is dropped.
struct Port(Socket);

impl Drop for Port {
    fn drop(&mut self) {
        // Closing the socket isn't enough, because a child process has a copy of it while it starts. Some
        // systems can't shut a listening socket down.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

impl Transport {
    fn tasks(&self) -> MutexGuard<'_, Tasks> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a task until the node stops. Doesn't run it if the node has stopped.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        // With a single type of task, the compiler makes only one copy of tokio's code for it.
        self.spawn_boxed(Box::pin(task))
    }

    fn spawn_boxed(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) -> AbortHandle {
        let mut tasks = self.tasks();
        if tasks.stopped {
            // `ended` may no longer wait for it, so it is dropped here, with everything that it uses.
            let handle = tasks.running.spawn_on(async {}, &self.runtime);
            drop(tasks);
            drop(task);
            return handle;
        }
        while tasks.running.try_join_next().is_some() {}
        let busy = tasks.busy.clone().try_read_owned();
        let task = async move {
            task.await;
            drop(busy);
        };
        tasks.running.spawn_on(task, &self.runtime)
    }

    /// Ends all copies of the listening socket when the node stops. `copy` is one of them.
    pub(crate) fn free_at_stop(&self, copy: Socket) {
        let port = Port(copy);
        self.spawn(async move {
            let _port = port;
            std::future::pending().await
        });
    }

    /// Closes all connections, and the listener.
    pub(crate) fn stop(&self) {
        let mut tasks = self.tasks();
        tasks.stopped = true;
        tasks.running.abort_all();
    }

    /// Waits until the port and the data directory are no longer in use, after [`stop`](Transport::stop).
    pub(crate) async fn ended(&self) {
        let busy = self.tasks().busy.clone();
        drop(busy.write().await);
    }
}
