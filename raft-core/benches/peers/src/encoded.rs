//! Workloads in which each message is encoded into a buffer of its own and decoded, as between machines. So
//! the nodes share no entries. Their numbers are those of the unencoded ones.

use bytes::Bytes;

use crate::harness::catch_up::CatchUp;
use crate::harness::replicate::{Load, Pipeline, Replicate};
use crate::harness::{Node, Replica, Setup, Spec, Tally};

/// A core's encoding. Decoded commands refer to the buffer, if the core allows that.
pub(crate) trait Wire: Node {
    fn encode(message: &Self::Message) -> Bytes;
    fn decode(bytes: Bytes) -> Self::Message;
}

pub(crate) fn all<N: Wire + 'static>() -> [Spec; 6] {
    [
        Spec::new("E1", "entry", |_| Replicate::<Encoded<N>>::boxed(Setup::of(3), Load::single(16))),
        Spec::new("E2", "entry", |_| Replicate::<Encoded<N>>::boxed(Setup::of(3), Load::batches(256))),
        Spec::new("E3", "entry", |_| Replicate::<Encoded<N>>::boxed(Setup::of(3), Load::batches(4_096))),
        Spec::new("E5", "entry", |_| Replicate::<Encoded<N>>::boxed(Setup::of(25), Load::batches(256))),
        Spec::new("E6", "entry", |_| Box::new(Pipeline::<Encoded<N>>::new(256))),
        Spec::new("E9", "entry", |_| Box::new(CatchUp::<Encoded<N>>::new(100_000, 1 << 20))),
    ]
}

struct Encoded<N>(N);

impl<N: Wire> Replica for Encoded<N> {
    type Message = Bytes;
    type Buffer = N::Buffer;

    fn start(id: u64, setup: &Setup) -> Self {
        Encoded(N::start(id, setup))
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
        self.0.handle(buffer, |to, message| send(to, N::encode(&message)))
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
        Encoded(N::restart(id, setup, stopped))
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
impl Wire for crate::ours::Ours {
    fn encode(message: &raft_proto::Message) -> Bytes {
        let mut bytes = bytes::BytesMut::new();
        raft_proto::wire::encode_message(message, &mut bytes);
        bytes.freeze()
    }

    fn decode(bytes: Bytes) -> raft_proto::Message {
        raft_proto::wire::decode_message(bytes).unwrap()
    }
}
