//! The tasks of the connections, which end when the node stops.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::runtime::Handle;
use tokio::sync::RwLock;
use tokio::task::{AbortHandle, JoinSet};

/// The running tasks of a node.
#[derive(Debug, Default)]
pub(super) struct Tasks(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    running: JoinSet<()>,
    /// Each task holds a read lock until it has dropped everything else.
    busy: Arc<RwLock<()>>,
    stopped: bool,
}

impl Tasks {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a task until [`stop`](Tasks::stop) is called. Drops the task if it was called already.
    pub(super) fn spawn(
        &self,
        runtime: &Handle,
        task: Pin<Box<dyn Future<Output = ()> + Send>>,
    ) -> AbortHandle {
        let mut tasks = self.lock();
        if tasks.stopped {
            // `ended` may no longer wait for it, so it is dropped here, with everything that it uses.
            let handle = tasks.running.spawn_on(async {}, runtime);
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
        tasks.running.spawn_on(task, runtime)
    }

    /// Aborts all tasks.
    pub(super) fn stop(&self) {
        let mut tasks = self.lock();
        tasks.stopped = true;
        tasks.running.abort_all();
    }

    /// Waits until all tasks have dropped everything that they use, after [`stop`](Tasks::stop).
    pub(super) async fn ended(&self) {
        let busy = self.lock().busy.clone();
        drop(busy.write().await);
    }
}
