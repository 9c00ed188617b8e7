//! Starts tasks.

use std::pin::Pin;

use tokio::task::JoinHandle;

/// Like [`tokio::spawn`]. The compiler copies tokio's code several times for each type of task, so this gives
/// all of them the same type.
pub(crate) fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let task: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(task);
    tokio::spawn(task)
}
