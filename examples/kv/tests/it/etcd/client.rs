//! A client of etcd's protocol that outlasts elections and restarts.

use std::marker::PhantomData;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prost::Message;

use crate::grpc::{Call, Grpc, Status};
use crate::harness::wait_for;

/// A client of one node. It connects again when the node has restarted. Clones share the connection.
#[derive(Clone)]
pub(super) struct Client {
    addr: SocketAddr,
    connection: Arc<Mutex<Option<Grpc>>>,
    headers: Vec<(&'static str, &'static str)>,
}

/// Repeats an attempt until its result is not a transient error.
pub(super) fn retry<T>(what: &str, mut attempt: impl FnMut() -> Result<T, Status>) -> Result<T, Status> {
    // On a busy machine, a write with a short timeout can run out of time in the queue.
    let passes = |status: &Status| status.is_transient() || status.message().ends_with("too many requests");
    wait_for(what, || Some(attempt()).filter(|result| !result.as_ref().is_err_and(passes)))
}

impl Client {
    pub(super) fn new(addr: SocketAddr) -> Client {
        Client { addr, connection: Arc::default(), headers: Vec::new() }
    }

    /// Returns a client that sends this header with each call, in place of any earlier value.
    pub(super) fn with(&self, name: &'static str, value: &'static str) -> Client {
        let mut client = self.clone();
        client.headers.retain(|(other, _)| *other != name);
        client.headers.push((name, value));
        client
    }

    fn open(&self, method: &str) -> Result<Call, Status> {
        let mut connection = self.connection.lock().unwrap();
        match connection.as_ref().map(|it| it.try_open(method, &self.headers)) {
            Some(Ok(call)) => Ok(call),
            // With a small window, the server soon notices a stream that isn't read.
            _ => connection.insert(Grpc::with_window(self.addr, 1 << 16)?).try_open(method, &self.headers),
        }
    }

    /// Makes one attempt at a call, such as `KV/Put`.
    pub(super) fn attempt<Q: Message, A: Reply>(&self, method: &str, request: Q) -> Result<A, Status> {
        Ok(self.open(method)?.with_last(&request).rest()?.remove(0))
    }

    /// Makes a call, and repeats it after transient errors. A write may thus be applied twice.
    pub(super) fn call<Q: Message + Clone, A: Reply>(&self, method: &str, request: &Q) -> Result<A, Status> {
        retry(method, || self.attempt(method, request.clone()))
    }

    /// Opens a stream, and sends its first request.
    pub(super) fn stream<Q: Message, A>(&self, method: &str, first: Q) -> Result<Stream<Q, A>, Status> {
        let mut call = self.open(method)?;
        call.send(&first);
        call.accepted().map(|()| Stream(Mutex::new(call), PhantomData))
    }
}

pub(super) trait Reply: Message + Default {}

impl<A: Message + Default> Reply for A {}

/// A [`Call`] with the types of its requests and responses.
pub(super) struct Stream<Q, A>(Mutex<Call>, PhantomData<(Q, A)>);

impl<Q: Message, A: Reply> Stream<Q, A> {
    pub(super) fn send(&self, request: Q) {
        self.0.lock().unwrap().send(&request);
    }

    pub(super) fn next(&mut self) -> Result<A, Status> {
        self.0.get_mut().unwrap().next()
    }

    pub(super) fn rest(self) -> Result<Vec<A>, Status> {
        self.0.into_inner().unwrap().rest()
    }

    pub(super) fn next_within(&mut self, limit: Duration) -> Option<Result<A, Status>> {
        self.0.get_mut().unwrap().next_within(limit)
    }
}
