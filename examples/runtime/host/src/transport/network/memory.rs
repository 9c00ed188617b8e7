//! Connections in memory, which can be slow, stall, break or go silent.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use raft_driver::internal::handshake::hello::{self, Hello, Purpose};
use tokio::io::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, copy, duplex, sink, split,
};
use tokio::sync::{Notify, mpsc};
use tokio::time::sleep;

/// The address from which all connections come.
pub(super) const CLIENT: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0));
/// The number of bytes that each end of a connection buffers.
const BUFFER: usize = 32 << 10;
/// The most bytes that arrive at once.
const SEGMENT: usize = 1_400;

/// An event on a connection.
#[derive(Clone, Copy, Debug)]
pub(in crate::transport) enum Fault {
    /// Nothing reaches the listening node for this time, but no byte is lost.
    Stall(Duration),
    /// The connection closes at both ends, and the bytes in flight are lost.
    Break,
    /// Both ends stay open and can write, but nothing arrives any more, as behind a proxy.
    Silence,
}

/// A network. Its clones are the same one.
#[derive(Clone, Default)]
pub(in crate::transport) struct Memory(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    silence: Notify,
}

#[derive(Default)]
struct State {
    ports: BTreeMap<String, mpsc::UnboundedSender<DuplexStream>>,
    bytes_per_second: Option<u32>,
    /// The next fault, with its kind of connection and the number of bytes that pass before it.
    plan: Option<(Purpose, usize, Fault)>,
    counts: Counts,
}

#[derive(Clone, Copy, Debug, Default)]
pub(in crate::transport) struct Counts {
    /// The number of connections so far.
    pub(in crate::transport) opened: usize,
    /// The number of connections that still have an open end.
    pub(in crate::transport) open: usize,
    /// The number of bytes that have arrived on connections for snapshots.
    pub(in crate::transport) snapshot_bytes: usize,
}

/// An address that accepts connections until this is dropped.
pub(in crate::transport) struct Port(mpsc::UnboundedReceiver<DuplexStream>);

impl Port {
    pub(in crate::transport) async fn accept(&mut self) -> DuplexStream {
        self.0.recv().await.expect("no other port has taken the address")
    }
}

impl Memory {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap()
    }

    pub(in crate::transport) fn listen(&self, addr: &str) -> Port {
        let (connections, port) = mpsc::unbounded_channel();
        self.state().ports.insert(addr.to_owned(), connections);
        Port(port)
    }

    pub(in crate::transport) fn dial(&self, addr: &str) -> io::Result<DuplexStream> {
        let ((client, near), (far, server)) = (duplex(BUFFER), duplex(BUFFER));
        let mut state = self.state();
        state
            .ports
            .get(addr)
            .and_then(|port| port.send(server).ok())
            .ok_or(io::ErrorKind::ConnectionRefused)?;
        state.counts.opened += 1;
        state.counts.open += 1;
        tokio::spawn(self.clone().connect(near, far));
        Ok(client)
    }

    /// Limits each connection to this rate, towards the node that has accepted it.
    pub(in crate::transport) fn limit(&self, kbit_per_second: u32) {
        self.state().bytes_per_second = Some(kbit_per_second * 125);
    }

    /// Causes one fault, once unencrypted connections for this purpose have carried so many further bytes.
    pub(in crate::transport) fn plan(&self, purpose: Purpose, bytes: usize, fault: Fault) {
        self.state().plan = Some((purpose, bytes, fault));
    }

    /// Causes [`Fault::Silence`] on all present connections.
    pub(in crate::transport) fn silence(&self) {
        self.0.silence.notify_waiters();
    }

    pub(in crate::transport) fn counts(&self) -> Counts {
        self.state().counts
    }

    async fn connect(self, near: DuplexStream, far: DuplexStream) {
        let ((mut from_client, mut to_client), (mut from_server, mut to_server)) = (split(near), split(far));
        let end = tokio::select! {
            biased;
            () = self.0.silence.notified() => Fault::Silence,
            _ = copy(&mut from_server, &mut to_client) => Fault::Break,
            end = self.carry(&mut from_client, &mut to_server) => end,
        };
        if matches!(end, Fault::Silence) {
            let mut sinks = (sink(), sink());
            let _ = tokio::join!(copy(&mut from_client, &mut sinks.0), copy(&mut from_server, &mut sinks.1));
        }
        self.state().counts.open -= 1;
    }

    /// Passes bytes on until the connection ends, and returns how it ends.
    async fn carry(&self, from: &mut (impl AsyncRead + Unpin), to: &mut (impl AsyncWrite + Unpin)) -> Fault {
        let (mut segment, mut purpose) = ([0; SEGMENT], None);
        while let Ok(length @ 1..) = from.read(&mut segment).await {
            let segment = &segment[..length];
            let purpose = *purpose.get_or_insert_with(|| purpose_of(segment));
            let rate = self.state().bytes_per_second;
            if let Some(rate) = rate {
                sleep(Duration::from_secs(length as u64) / rate).await;
            }
            let fault = self.state().pass(purpose, length);
            let (before, after) = segment.split_at(fault.map_or(length, |(at, _)| at));
            if to.write_all(before).await.is_err() {
                break;
            }
            match fault {
                None => {}
                Some((_, Fault::Stall(time))) => sleep(time).await,
                Some((_, end)) => return end,
            }
            if to.write_all(after).await.is_err() {
                break;
            }
        }
        Fault::Break
    }
}

impl State {
    /// Counts a segment. Returns the planned fault and its offset, if it is within the segment.
    fn pass(&mut self, purpose: Option<Purpose>, length: usize) -> Option<(usize, Fault)> {
        if purpose == Some(Purpose::Snapshot) {
            self.counts.snapshot_bytes += length;
        }
        let (_, bytes, _) = self.plan.as_mut().filter(|(planned, ..)| Some(*planned) == purpose)?;
        if *bytes >= length {
            *bytes -= length;
            return None;
        }
        self.plan.take().map(|(_, offset, fault)| (offset, fault))
    }
}

/// Reads the first segment of a connection, which is its hello unless it is encrypted.
fn purpose_of(segment: &[u8]) -> Option<Purpose> {
    hello::decode::<Hello>(segment.get(4..)?.to_vec().into()).ok().map(|hello| hello.purpose)
}
