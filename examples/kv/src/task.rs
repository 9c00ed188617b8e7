//! Starts tasks.

use std::any::Any;
use std::io;
use std::pin::Pin;

use tokio::task::JoinHandle;

/// Like [`tokio::spawn`]. The compiler copies tokio's code several times for each type of task, so this gives
/// all of them the same type.
pub(crate) fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let task: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(task);
    tokio::spawn(task)
}

/// The same for [`tokio::task::spawn_blocking`]. The result is an error if `work` panics or never runs.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = io::Result<T>> {
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
    output(tokio::task::spawn_blocking(work))
}

async fn output<T: 'static>(task: JoinHandle<Box<dyn Any + Send>>) -> io::Result<T> {
    Ok(*task.await?.downcast().or(Err(io::ErrorKind::InvalidData))?)
}
