//! Messages over TCP: one connection to each peer, and one length-prefixed frame for each message.
//!
//! A connection begins with the sender's id and address, because a node that has lost its disk must answer a
//! leader that may have joined later.
//!
//! Messages may be lost, so no thread ever waits for a peer that is slow or down. A real server must also
//! authenticate its peers.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::Duration;

use bytes::BytesMut;
use raft_core::proto::wire::{self, FrameReader, FrameWriter};
use raft_core::{Message, NodeId};
use raft_example_counter::counter::introduction;

use crate::{Input, QUEUE};

/// The longest time that a write may take.
const TIMEOUT: Duration = Duration::from_secs(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The queues to the peers, each with a thread.
pub(crate) struct Peers {
    own: (NodeId, SocketAddr),
    inputs: SyncSender<Input>,
    queues: RefCell<BTreeMap<NodeId, (SocketAddr, SyncSender<Message>)>>,
}

impl Peers {
    pub(crate) fn new(own: (NodeId, SocketAddr), inputs: SyncSender<Input>) -> Peers {
        Peers { own, inputs, queues: RefCell::default() }
    }

    pub(crate) fn knows(&self, id: NodeId) -> bool {
        self.queues.borrow().contains_key(&id)
    }

    pub(crate) fn set_address(&self, id: NodeId, address: SocketAddr) {
        let (own, mut queues) = (self.own, self.queues.borrow_mut());
        if queues.get(&id).is_none_or(|(known, _)| *known != address) {
            let (sender, queue) = mpsc::sync_channel(QUEUE);
            let inputs = self.inputs.clone();
            thread::spawn(move || send(own, address, &queue, &inputs));
            queues.insert(id, (address, sender));
        }
    }

    pub(crate) fn enqueue(&self, message: Message) {
        if let Some((_, queue)) = self.queues.borrow().get(&message.to) {
            // Fails if the queue is full. Raft sends again what is lost.
            let _ = queue.try_send(message);
        }
    }
}

/// Starts to receive messages.
pub(crate) fn listen(listener: TcpListener, inputs: SyncSender<Input>) {
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let inputs = inputs.clone();
            thread::spawn(move || receive(stream, &inputs).map_err(|error| error.to_string()));
        }
    });
}

fn receive(stream: TcpStream, inputs: &SyncSender<Input>) -> Result<(), Box<dyn Error>> {
    let (mut stream, mut frames) = (BufReader::new(stream), FrameReader::default());
    loop {
        let count = stream.read(frames.space())?;
        let Some(frame) = frames.advance(count)? else { continue };
        inputs.send(match introduction(&frame) {
            Some((id, address)) => Input::Peer(id, address),
            None => Input::Message(wire::decode_message(frame)?),
        })?;
    }
}

/// Opens a connection that fails soon during an outage. TCP itself doubles its pauses, and would resume up to
/// a minute after the outage has ended.
fn connect(address: &SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(address, CONNECT_TIMEOUT)?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    #[cfg(target_os = "linux")]
    socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(3 * CONNECT_TIMEOUT))?;
    Ok(stream)
}

fn send(
    (id, own): (NodeId, SocketAddr),
    address: SocketAddr,
    queue: &Receiver<Message>,
    inputs: &SyncSender<Input>,
) {
    let (frames, mut connection) = (FrameWriter::default(), None);
    for message in queue {
        let mut bytes = BytesMut::new();
        if connection.is_none() {
            connection = connect(&address).ok();
            frames.put(format!("{id} {own}").as_bytes(), &mut bytes).expect("an address is short");
        }
        if let Err(error) = frames.put_message(&message, &mut bytes) {
            eprintln!("dropped a message to node {}: {error}", message.to);
        }
        connection = connection.filter(|mut stream| stream.write_all(&bytes).is_ok());
        if connection.is_none() && inputs.send(Input::Unreachable(message.to)).is_err() {
            return;
        }
    }
}

#[test]
fn a_broken_connection_is_reported() {
    let (listener, (sender, inputs)) = (TcpListener::bind("127.0.0.1:0").unwrap(), mpsc::sync_channel(1));
    let (address, [from, to]) = (listener.local_addr().unwrap(), [1, 2].map(|id| NodeId::new(id).unwrap()));
    let message = Message { from, to, term: raft_core::Term::new(1), body: raft_core::Body::TimeoutNow };
    let peers = Peers::new((from, address), sender);
    peers.set_address(to, address);
    peers.enqueue(message.clone());
    drop(listener.accept().unwrap());
    // Only a later write notices the end.
    let report = (0..1_000).find_map(|_| {
        peers.enqueue(message.clone());
        inputs.recv_timeout(crate::TICK).ok()
    });
    assert!(matches!(report, Some(Input::Unreachable(peer)) if peer == to));
}
