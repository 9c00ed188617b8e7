//! A connection in memory, and the server's task for it.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};

use bytes::BytesMut;
use raft_kv_connections::{Connection, serve_stream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::service::Service;

#[derive(Default)]
struct Buffers {
    input: BytesMut,
    output: BytesMut,
    is_closed: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

/// The server's end. It accepts `capacity` bytes until the client reads them.
struct Socket {
    buffers: Arc<Mutex<Buffers>>,
    capacity: usize,
    connection: Arc<Connection>,
}

type Polled<T> = Poll<io::Result<T>>;

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Polled<()> {
        let mut buffers = self.buffers.lock().unwrap();
        let count = buffers.input.len().min(to.remaining());
        if count > 0 {
            to.put_slice(&buffers.input.split_to(count));
            self.connection.receive();
        } else if !buffers.is_closed {
            buffers.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Polled<usize> {
        let mut buffers = self.buffers.lock().unwrap();
        let count = bytes.len().min(self.capacity - buffers.output.len());
        if buffers.is_closed {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        } else if count == 0 {
            buffers.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        buffers.output.extend_from_slice(&bytes[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Polled<()> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Polled<()> {
        Poll::Ready(Ok(()))
    }
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

/// The client's end.
pub(crate) struct Wire {
    buffers: Arc<Mutex<Buffers>>,
    task: Option<Pin<Box<dyn Future<Output = io::Result<()>>>>>,
    woken: Arc<Woken>,
}

impl Wire {
    pub(crate) fn new(connection: Arc<Connection>, service: Arc<Service>, capacity: usize) -> Wire {
        let buffers = Arc::default();
        let socket = Socket { buffers: Arc::clone(&buffers), capacity, connection: connection.clone() };
        let task = Box::pin(async move { serve_stream(socket, &service, &(), &connection).await });
        Wire { buffers, task: Some(task), woken: Arc::new(Woken(true.into())) }
    }

    fn buffers(&self) -> MutexGuard<'_, Buffers> {
        self.buffers.lock().unwrap()
    }

    pub(crate) fn is_served(&self) -> bool {
        self.task.is_some()
    }

    /// Runs the server until it waits.
    pub(crate) async fn run(&mut self) {
        let waker = Waker::from(self.woken.clone());
        for _ in 0..10_000 {
            if !self.woken.0.swap(false, Relaxed) {
                return;
            }
            self.task.take_if(|task| task.as_mut().poll(&mut Context::from_waker(&waker)).is_ready());
            // Renews tokio's budget, and wakes a task that has used it up.
            tokio::task::yield_now().await;
        }
        panic!("the server spins");
    }

    pub(crate) fn write(&self, bytes: &[u8]) {
        self.buffers().input.extend_from_slice(bytes);
        self.buffers().reader.take_if(|_| !bytes.is_empty()).into_iter().for_each(Waker::wake);
    }

    pub(crate) fn read(&self) -> BytesMut {
        self.buffers().writer.take().into_iter().for_each(Waker::wake);
        self.buffers().output.split()
    }

    pub(crate) fn close(&self) {
        let Buffers { is_closed, reader, writer, .. } = &mut *self.buffers();
        *is_closed = true;
        reader.take().into_iter().chain(writer.take()).for_each(Waker::wake);
    }
}
