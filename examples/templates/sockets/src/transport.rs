//! Carries datagrams over TCP, without blocking and without a thread. Each has its length in front, and
//! each lane to a peer has its own connection, so that heartbeats never wait behind data.
//!
//! It neither encrypts nor authenticates, so use it only on a network that you trust.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token, Waker};
use raft_driver::node::{Datagram, FrameReader, FrameWriter, Input, Lane};
use raft_driver::{Machine, NodeId};

const LISTENER: Token = Token(0);
const WAKER: Token = Token(1);
/// The time without progress after which a connection is replaced. TCP itself would wait for minutes.
const PATIENCE: Duration = Duration::from_secs(3);

struct Connection {
    stream: TcpStream,
    /// The address, if this node has opened the connection to send through it. Otherwise it only receives.
    addr: Option<String>,
    /// The other node and the lane, as of the last datagram.
    peer: Option<NodeId>,
    lane: Lane,
    /// The frames that wait for the socket.
    buffer: BytesMut,
    frames: FrameReader,
    /// The last time at which anything arrived from the peer, on any lane.
    active: Instant,
}

pub struct Transport {
    poll: Poll,
    events: Events,
    listener: TcpListener,
    connections: BTreeMap<Token, Connection>,
    last: Token,
    scratch: Vec<u8>,
    /// The broken connections that the next [`wait`](Transport::wait) reports.
    broken: Vec<(NodeId, Lane)>,
}

impl Transport {
    /// Returns the transport, and a waker with which another thread can end its [`wait`](Transport::wait).
    pub fn new(listener: std::net::TcpListener) -> io::Result<(Transport, Waker)> {
        listener.set_nonblocking(true)?;
        let (poll, mut listener) = (Poll::new()?, TcpListener::from_std(listener));
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
        let waker = Waker::new(poll.registry(), WAKER)?;
        let (events, connections, scratch) = (Events::with_capacity(64), BTreeMap::new(), vec![0; 64 << 10]);
        Ok((
            Transport { poll, events, listener, connections, last: WAKER, scratch, broken: Vec::new() },
            waker,
        ))
    }

    /// Sends a datagram to an address of the form `IP:PORT`, or drops it. The node repeats what matters.
    pub fn send(&mut self, addr: &str, datagram: &Datagram) {
        let fits = |it: &Connection| it.addr.as_deref() == Some(addr) && it.lane == datagram.lane();
        let known = self.connections.iter().find(|(_, it)| fits(it)).map(|it| *it.0);
        let dial = || self.add(TcpStream::connect(addr.parse().ok()?).ok()?, Some(addr.to_owned())).ok();
        let Some(token) = known.or_else(dial) else { return };
        let Some(connection) = self.connections.get_mut(&token) else { return };
        if connection.buffer.len() < Datagram::MAX_LEN {
            // No datagram exceeds this limit.
            let _ =
                FrameWriter::with_limit(Datagram::MAX_LEN).put(&datagram.encode(), &mut connection.buffer);
        }
        connection.peer = Some(datagram.to());
        connection.lane = datagram.lane();
        if connection.flush().is_err() {
            self.broken.extend(connection.peer_to_report());
            self.connections.remove(&token);
        }
    }

    /// Waits until something arrives or the time is up. Returns everything that has arrived.
    pub fn wait<M: Machine>(&mut self, timeout: Duration) -> io::Result<Vec<Input<M>>> {
        match self.poll.poll(&mut self.events, Some(timeout)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(Vec::new()),
            polled => polled?,
        }
        let (now, mut inputs) = (Instant::now(), Vec::new());
        for event in &self.events {
            let Some(connection) = self.connections.get_mut(&event.token()) else { continue };
            let is_incoming = connection.addr.is_none();
            let served = if is_incoming {
                connection.receive(&mut self.scratch, &mut inputs)
            } else {
                connection.flush()
            };
            let sender = connection.peer.filter(|_| is_incoming);
            if served.is_err() || event.is_read_closed() {
                self.broken.extend(connection.peer_to_report());
                self.connections.remove(&event.token());
            } else if is_incoming {
                connection.active = now;
                let lanes = self.connections.values_mut().filter(|it| it.peer.is_some() && it.peer == sender);
                lanes.for_each(|it| it.active = now);
            }
        }
        let is_silent = |connection: &Connection| now - connection.active >= PATIENCE;
        let silent = self.connections.values().filter(|it| is_silent(it));
        self.broken.extend(silent.filter_map(Connection::peer_to_report));
        self.connections.retain(|_, connection| !is_silent(connection));
        for (peer, lane) in self.broken.drain(..) {
            inputs.push(if lane == Lane::Control {
                Input::Disconnected(peer)
            } else {
                Input::Unreachable(peer)
            });
        }
        if self.events.iter().any(|event| event.token() == LISTENER) {
            while let Ok((stream, _)) = self.listener.accept() {
                // The peer connects again.
                let _ = self.add(stream, None);
            }
        }
        Ok(inputs)
    }

    fn add(&mut self, mut stream: TcpStream, addr: Option<String>) -> io::Result<Token> {
        self.last.0 += 1;
        stream.set_nodelay(true)?;
        self.poll.registry().register(&mut stream, self.last, Interest::READABLE | Interest::WRITABLE)?;
        let connection = Connection {
            stream,
            addr,
            peer: None,
            lane: Lane::Control,
            buffer: BytesMut::new(),
            frames: FrameReader::with_limit(Datagram::MAX_LEN),
            active: Instant::now(),
        };
        self.connections.insert(self.last, connection);
        Ok(self.last)
    }
}

impl Connection {
    /// Returns the peer and the lane if the node must learn that this connection has broken: it has brought
    /// the peer's heartbeats, or may have lost entries for the peer.
    fn peer_to_report(&self) -> Option<(NodeId, Lane)> {
        let lane = if self.addr.is_none() { Lane::Control } else { Lane::Log };
        self.peer.filter(|_| self.lane == lane).map(|peer| (peer, lane))
    }

    fn flush(&mut self) -> io::Result<()> {
        while !self.buffer.is_empty() {
            match self.stream.write(&self.buffer) {
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected) => {
                    break;
                }
                written => self.buffer.advance(written?),
            }
        }
        Ok(())
    }

    fn receive<M: Machine>(&mut self, scratch: &mut [u8], inputs: &mut Vec<Input<M>>) -> io::Result<()> {
        loop {
            let read = match self.stream.read(scratch) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                read => read?,
            };
            let mut rest = &scratch[..read];
            while !rest.is_empty() {
                let count = rest.read(self.frames.space())?;
                let Some(frame) = self.frames.advance(count).map_err(io::Error::other)? else { continue };
                let datagram = Datagram::decode(frame)?;
                self.peer = Some(datagram.from());
                self.lane = datagram.lane();
                inputs.push(Input::Datagram(datagram));
            }
            // A short read has emptied the socket. Other systems report it again only after a failed one.
            if cfg!(target_os = "linux") && read < scratch.len() {
                return Ok(());
            }
        }
    }
}

#[test]
fn a_broken_connection_for_entries_is_reported() {
    let [own, other] = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let ((mut transport, _), addr) = (Transport::new(own).unwrap(), other.local_addr().unwrap());
    let token = transport.add(TcpStream::connect(addr).unwrap(), Some(addr.to_string())).unwrap();
    let connection = transport.connections.get_mut(&token).unwrap();
    (connection.peer, connection.lane) = (NodeId::new(2), Lane::Log);
    drop(other.accept().unwrap());
    let mut inputs = Vec::new();
    while !transport.connections.is_empty() {
        inputs.extend(transport.wait::<crate::counter::Counter>(PATIENCE).unwrap());
    }
    assert!(matches!(inputs[..], [Input::Unreachable(peer)] if peer.get() == 2));
}
