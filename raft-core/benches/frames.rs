//! Compares the CPU time of a cluster that receives its messages with `FrameReader` and with one allocation
//! for each frame. Run it with `cargo bench -p raft-core --bench frames --features wire`.

#![allow(clippy::unwrap_used, reason = "a benchmark should stop if it fails")]

mod harness;
mod ours;

use std::collections::BTreeMap;
use std::io::Read;

use bytes::{Bytes, BytesMut};
use harness::clock::{CpuTime, median};
use harness::replicate::{Load, Pipeline, Replicate};
use harness::{Replica, Setup, Tally, Unmeasured, Workload};
use ours::Ours;
use raft_core::Ready;
use raft_core::proto::wire::{self, FrameReader, FrameWriter};

const ROUNDS: usize = 14;

/// The receiving end of a connection.
trait Receiver: Default + 'static {
    /// Copies a whole frame out of the stream.
    fn receive(&mut self, stream: &[u8]) -> Bytes;
}

impl Receiver for FrameReader {
    fn receive(&mut self, mut stream: &[u8]) -> Bytes {
        loop {
            let count = stream.read(self.space()).unwrap();
            if let Some(frame) = self.advance(count).unwrap() {
                return frame;
            }
        }
    }
}

/// Allocates a buffer for each frame.
#[derive(Default)]
struct Allocating;

impl Receiver for Allocating {
    fn receive(&mut self, mut stream: &[u8]) -> Bytes {
        let mut prefix = [0; 4];
        stream.read_exact(&mut prefix).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(prefix) as usize];
        stream.read_exact(&mut frame).unwrap();
        frame.into()
    }
}

/// A node, with the receiving ends of its connections to the others.
struct Framed<R> {
    node: Ours,
    stream: BytesMut,
    receivers: BTreeMap<u64, R>,
}

impl<R: Receiver> Replica for Framed<R> {
    type Message = Bytes;
    type Buffer = Ready;

    fn start(id: u64, setup: &Setup) -> Self {
        Framed { node: Ours::start(id, setup), stream: BytesMut::new(), receivers: BTreeMap::new() }
    }

    fn campaign(&mut self) {
        self.node.campaign();
    }

    fn leads(&self) -> bool {
        self.node.leads()
    }

    fn propose(&mut self, data: Vec<u8>) {
        self.node.propose(data);
    }

    fn propose_batch(&mut self, data: impl Iterator<Item = Vec<u8>>) {
        self.node.propose_batch(data);
    }

    fn step(&mut self, frame: Bytes) {
        self.node.step(wire::decode_message(frame).unwrap());
    }

    fn handle(&mut self, ready: &mut Ready, mut send: impl FnMut(u64, Bytes)) -> bool {
        self.node.handle(ready, |to, message| {
            self.stream.clear();
            FrameWriter::default().put_message(&message, &mut self.stream).unwrap();
            send(to, self.receivers.entry(to).or_default().receive(&self.stream));
        })
    }

    fn tally(&self) -> Tally {
        self.node.tally()
    }
}

type Make = fn() -> Box<dyn Workload>;

fn workloads<R: Receiver>() -> [(&'static str, Make); 3] {
    [
        ("single proposals of 16 bytes", || Replicate::<Framed<R>>::boxed(Setup::of(3), Load::single(16))),
        ("pipelined, of 256 bytes", || Box::new(Pipeline::<Framed<R>>::new(256))),
        ("batches of 64 × 256 bytes", || Replicate::<Framed<R>>::boxed(Setup::of(3), Load::batches(256))),
    ]
}

/// Returns the median time for each entry, in nanoseconds.
fn time(make: Make) -> f64 {
    let mut workload = make();
    workload.round(&mut Unmeasured);
    let times = (0..ROUNDS).map(|_| CpuTime::per_unit(workload.as_mut())).collect();
    workload.check();
    median(times)
}

fn main() {
    for ((name, shared), (_, own)) in workloads::<FrameReader>().into_iter().zip(workloads::<Allocating>()) {
        let (shared, own) = (time(shared), time(own));
        println!("{name:30} reader {shared:6.0} ns, allocating {own:6.0} ns per entry: {:.2}×", own / shared);
    }
}
