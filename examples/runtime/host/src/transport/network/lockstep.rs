//! Threads that take no virtual time.
//!
//! tokio's paused clock stands still as long as a thread of `spawn_blocking` exists, even if that thread only
//! waits for a slow connection. The clock would race with any other thread. So each thread here belongs to a
//! task, and runs only while that task is polled.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::mpsc::{self, Receiver, Sender};
use std::task::{Context, Poll, Waker};
use std::thread;

use tokio::task::JoinHandle;

/// The thread's end of the exchange with its task.
pub(in crate::transport) struct Turns {
    /// Delivers the task's waker at the start of each turn.
    begin: Receiver<Waker>,
    end: Sender<()>,
    waker: Waker,
}

impl Turns {
    pub(super) fn wait<F: Future>(&mut self, future: F) -> F::Output {
        let mut future = pin!(future);
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&self.waker)) {
                return output;
            }
            match self.end.send(()).ok().and_then(|()| self.begin.recv().ok()) {
                Some(waker) => self.waker = waker,
                // The test is over. This ends the thread without a message.
                None => std::panic::resume_unwind(Box::new(())),
            }
        }
    }
}

pub(super) fn spawn<T: Send + 'static>(work: impl FnOnce(Turns) -> T + Send + 'static) -> JoinHandle<T> {
    let ((begin_turn, begin), (end, turn_ended)) = (mpsc::channel(), mpsc::channel());
    let thread = thread::spawn(move || begin.recv().map(|waker| work(Turns { begin, end, waker })));
    tokio::spawn(async move {
        poll_fn(move |context| {
            begin_turn.send(context.waker().clone()).unwrap();
            // The channel closes when the work is done.
            if turn_ended.recv().is_ok() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
        thread.join().unwrap().unwrap()
    })
}
