//! Workloads in which each message is encoded and decoded, as between machines. So the nodes share no
//! entries. Their numbers are those of the unencoded ones.
//!
//! In the workloads E, each message has a buffer of its own. In the workloads S, messages travel in the
//! frames of a byte stream, through raft-proto's `FrameWriter` and `FrameReader` for either core.

use std::io::Read;

use bytes::{Bytes, BytesMut};
use raft_proto::wire::FrameReader;

use workloads::harness::catch_up::Backlog;
use workloads::harness::replicate::{Load, Pipeline, Replicate};
use workloads::harness::{Node, Replica, Setup, Spec, Tally};

/// A core's encoding. Decoded commands refer to the buffer, if the core allows that.
pub(crate) trait Wire: Node {
    fn encode(message: &Self::Message) -> Bytes;
    fn put_frame(message: &Self::Message, stream: &mut BytesMut);
    fn decode(bytes: Bytes) -> Self::Message;
}

pub(crate) fn all<N: Wire + 'static>() -> Vec<Spec> {
    Vec::from([
        Spec::new("E1", "entry", |_| Replicate::<Encoded<N>>::boxed(Setup::of(3), Load::single(16))),
        Spec::new("E2", "entry", |_| Replicate::<Encoded<N>>::boxed(Setup::of(3), Load::batches(256))),
        Spec::new("E3", "entry", |_| Replicate::<Encoded<N>>::boxed(Setup::of(3), Load::batches(4_096))),
        Spec::new("E5", "entry", |_| Replicate::<Encoded<N>>::boxed(Setup::of(25), Load::batches(256))),
        Spec::new("E6", "entry", |_| Box::new(Pipeline::<Encoded<N>>::new(256))),
        Spec::new("E9", "entry", |_| Box::new(Backlog::<Encoded<N>>::new(100_000, 1 << 20))),
        Spec::new("S1", "entry", |_| Replicate::<Encoded<N, Streams>>::boxed(Setup::of(3), Load::single(16))),
        Spec::new("S2", "entry", |_| {
            Replicate::<Encoded<N, Streams>>::boxed(Setup::of(3), Load::batches(256))
        }),
        Spec::new("S6", "entry", |_| Box::new(Pipeline::<Encoded<N, Streams>>::new(256))),
    ])
}

/// The connections from a node to the others.
trait Transport {
    fn new(setup: &Setup) -> Self;
    /// Returns the bytes that arrive at the node `to`.
    fn carry<N: Wire>(&mut self, to: u64, message: &N::Message) -> Bytes;
}

/// Passes on the buffer into which a message was encoded.
struct Buffers;

impl Transport for Buffers {
    fn new(_: &Setup) -> Buffers {
        Buffers
    }

    fn carry<N: Wire>(&mut self, _: u64, message: &N::Message) -> Bytes {
        N::encode(message)
    }
}

/// The capacity with which a send buffer starts, as in a `BufWriter`.
const SEND_BUFFER: usize = 8 << 10;

/// Writes each message to a reused buffer, from which the receiver copies it as from a buffered socket.
struct Streams {
    sent: BytesMut,
    /// The receiving ends, in the order of the nodes' ids.
    readers: Vec<FrameReader>,
}

impl Transport for Streams {
    fn new(setup: &Setup) -> Streams {
        Streams {
            sent: BytesMut::with_capacity(SEND_BUFFER),
            readers: setup.members().iter().map(|_| FrameReader::default()).collect(),
        }
    }

    fn carry<N: Wire>(&mut self, to: u64, message: &N::Message) -> Bytes {
        self.sent.clear();
        N::put_frame(message, &mut self.sent);
        read_frame(&mut self.readers[to as usize - 1], &self.sent)
    }
}

/// Both cores run this one copy of the code.
#[inline(never)]
fn read_frame(reader: &mut FrameReader, mut stream: &[u8]) -> Bytes {
    loop {
        let count = stream.read(reader.space()).unwrap();
        if let Some(frame) = reader.advance(count).unwrap() {
            return frame;
        }
    }
}

struct Encoded<N, T = Buffers>(N, T);

impl<N: Wire, T: Transport> Replica for Encoded<N, T> {
    type Message = Bytes;
    type Buffer = N::Buffer;

    fn start(id: u64, setup: &Setup) -> Self {
        Encoded(N::start(id, setup), T::new(setup))
    }

    fn campaign(&mut self) {
        self.0.campaign();
    }

    fn leads(&self) -> bool {
        self.0.leads()
    }

    fn propose(&mut self, data: Vec<u8>) {
        self.0.propose(data);
    }

    fn propose_batch(&mut self, data: impl Iterator<Item = Vec<u8>>) {
        self.0.propose_batch(data);
    }

    fn step(&mut self, message: Bytes) {
        self.0.step(N::decode(message));
    }

    fn handle(&mut self, buffer: &mut N::Buffer, mut send: impl FnMut(u64, Bytes)) -> bool {
        self.0.handle(buffer, |to, message| send(to, self.1.carry::<N>(to, &message)))
    }

    fn tally(&self) -> Tally {
        self.0.tally()
    }
}

impl<N: Wire> Node for Encoded<N> {
    type Stopped = N::Stopped;

    fn stop(self) -> N::Stopped {
        self.0.stop()
    }

    fn restart(id: u64, setup: &Setup, stopped: N::Stopped) -> Self {
        Encoded(N::restart(id, setup, stopped), Buffers)
    }

    fn read(&mut self, context: [u8; 8]) {
        self.0.read(context);
    }

    fn tick(&mut self) {
        self.0.tick();
    }

    fn has_ready(&self) -> bool {
        self.0.has_ready()
    }
}

#[cfg(not(feature = "layer"))]
impl Wire for workloads::ours::Ours {
    fn encode(message: &raft_proto::Message) -> Bytes {
        let mut bytes = BytesMut::new();
        raft_proto::wire::encode_message(message, &mut bytes);
        bytes.freeze()
    }

    fn put_frame(message: &raft_proto::Message, stream: &mut BytesMut) {
        raft_proto::wire::FrameWriter::default().put_message(message, stream).unwrap();
    }

    fn decode(bytes: Bytes) -> raft_proto::Message {
        raft_proto::wire::decode_message(bytes).unwrap()
    }
}
