//! Messages over TCP: one connection to each peer, and the length before each message.
//!
//! The length zero asks whether the receiver takes the cluster for new, and one byte replies.
//!
//! Messages may be lost, so no thread ever waits for a peer that is slow or down. A real server must also
//! authenticate its peers.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use raft_core::proto::wire;
use raft_core::{Message, NodeId};

use crate::{Input, QUEUE, TICK};

/// The longest time to wait for a peer's reply.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Whether this node knows nothing that a running cluster has done. `None` until it has read its file.
pub(crate) type IsNew = Arc<Mutex<Option<bool>>>;

/// Returns true once all peers take the cluster for new, and false once any of them doesn't. The same command
/// line starts a new node and one that has lost its disk, so only the peers can tell the two apart.
pub(crate) fn is_new_cluster(peers: &BTreeMap<NodeId, SocketAddr>) -> bool {
    loop {
        let replies: Vec<_> = peers.values().map(|address| ask(address).ok()).collect();
        if replies.contains(&Some(false)) || !replies.contains(&None) {
            return !replies.contains(&Some(false));
        }
        thread::sleep(TICK);
    }
}

fn ask(address: &SocketAddr) -> io::Result<bool> {
    let (mut stream, mut reply) = (TcpStream::connect_timeout(address, TIMEOUT)?, [0]);
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&[0; 4])?;
    stream.read_exact(&mut reply)?;
    Ok(reply == [1])
}

/// Starts to receive messages at `own`, and returns a queue to each peer.
pub(crate) fn start(
    own: SocketAddr,
    peers: impl Iterator<Item = (NodeId, SocketAddr)>,
    inputs: &SyncSender<Input>,
    is_new: IsNew,
) -> io::Result<BTreeMap<NodeId, SyncSender<Message>>> {
    let (listener, inputs) = (TcpListener::bind(own)?, inputs.clone());
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let (inputs, is_new) = (inputs.clone(), is_new.clone());
            thread::spawn(move || receive(stream, &inputs, &is_new).map_err(|error| error.to_string()));
        }
    });
    let start = |(id, address)| {
        let (sender, queue) = mpsc::sync_channel(QUEUE);
        thread::spawn(move || send(address, &queue));
        (id, sender)
    };
    Ok(peers.map(start).collect())
}

fn receive(mut stream: TcpStream, inputs: &SyncSender<Input>, is_new: &IsNew) -> Result<(), Box<dyn Error>> {
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        if length == [0; 4] {
            let reply = is_new.lock().unwrap().map(u8::from);
            return Ok(stream.write_all(reply.as_slice())?);
        }
        let mut bytes = Vec::new();
        Read::by_ref(&mut stream).take(u32::from_be_bytes(length).into()).read_to_end(&mut bytes)?;
        inputs.send(Input::Message(wire::decode_message(bytes.into())?))?;
    }
}

fn send(address: SocketAddr, queue: &Receiver<Message>) {
    let mut connection = None;
    for message in queue {
        let mut bytes = BytesMut::new();
        bytes.put_u32(wire::encoded_len(&message) as u32);
        wire::encode_message(&message, &mut bytes);
        connection = connection.or_else(|| TcpStream::connect(address).ok());
        connection = connection.filter(|mut stream| stream.write_all(&bytes).is_ok());
    }
}
