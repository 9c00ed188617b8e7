//! W11e to W11l: encoding and decoding with the numbers of an old cluster, whose ids are hashes as in etcd.

use std::hint::black_box;

use bytes::{Bytes, BytesMut};
use raft_proto::{
    AppendEntries, AppendEntriesReply, Body, Entry, Index, LogPosition, Message, NodeId, Term, wire,
};

use crate::harness::{Meter, Spec, Workload};

const MESSAGES: u64 = 1_000;
const TERM: Term = Term::new(300);
const INDEX: Index = Index::new(10_000_000_000);

/// A library's encoding of etcd's `raftpb`.
pub trait Encoding {
    /// The type with which the library's core works.
    type Message;
    /// The buffer to which the library writes fastest.
    type Buffer: Default;

    /// Replaces the contents of the buffer with the message, and returns them.
    fn encode_again<'a>(message: &Self::Message, buffer: &'a mut Self::Buffer) -> &'a [u8];
    /// Decodes a clone of `bytes`. The payloads are slices of it, if the library allows that.
    fn decode(bytes: &Bytes) -> Self::Message;
    /// Decodes like [`decode`](Encoding::decode), by way of the types that are generated from the schema.
    fn decode_generated(bytes: &Bytes) -> Self::Message;
}

/// Returns the workloads.
pub fn all<E: Encoding + 'static>() -> Vec<Spec> {
    Vec::from([
        Spec::new("W11e", "acceptance encoded", |_| encoding::<E>(acceptance())),
        Spec::new("W11f", "append of 1 encoded", |_| encoding::<E>(single())),
        Spec::new("W11g", "append of 64 encoded", |_| encoding::<E>(mixed())),
        Spec::new("W11h", "acceptance decoded", |_| decoding::<E>(acceptance(), E::decode)),
        Spec::new("W11i", "append of 1 decoded", |_| decoding::<E>(single(), E::decode)),
        Spec::new("W11j", "append of 64 decoded", |_| decoding::<E>(mixed(), E::decode)),
        Spec::new("W11k", "append of 1 decoded, raftpb", |_| decoding::<E>(single(), E::decode_generated)),
        Spec::new("W11l", "append of 64 decoded, raftpb", |_| decoding::<E>(mixed(), E::decode_generated)),
    ])
}

fn acceptance() -> Bytes {
    encoded(Body::AppendEntriesReply(AppendEntriesReply::Accepted { index: INDEX }))
}

/// Returns an append with one command of 16 bytes.
fn single() -> Bytes {
    append([16].into_iter())
}

/// Returns an append with 64 commands, each of another size from 16 to 499 bytes.
fn mixed() -> Bytes {
    append((0..64).map(|at| 16 + at * 193 % 484))
}

fn append(sizes: impl Iterator<Item = usize>) -> Bytes {
    let entry = |(size, offset)| Entry::normal(TERM, INDEX.plus(offset), vec![7; size].into());
    let entries = sizes.zip(1..).map(entry).collect();
    encoded(Body::AppendEntries(AppendEntries {
        prev: LogPosition::new(TERM, INDEX),
        entries,
        commit: INDEX,
    }))
}

fn encoded(body: Body) -> Bytes {
    let [from, to] = [0x8e9e_05c5_2164_694d, 0x91bc_3c39_8fb3_c146].map(|id| NodeId::new(id).unwrap());
    let mut buffer = BytesMut::new();
    wire::encode_message(&Message { from, to, term: TERM, body }, &mut buffer);
    buffer.freeze()
}

fn encoding<E: Encoding + 'static>(bytes: Bytes) -> Box<dyn Workload> {
    let (message, mut buffer) = (E::decode(&bytes), E::Buffer::default());
    let once = move || _ = black_box(E::encode_again(black_box(&message), &mut buffer));
    Box::new(Repeated { once, is_right: survives::<E>(&bytes, E::decode) })
}

fn decoding<E: Encoding + 'static>(bytes: Bytes, decode: fn(&Bytes) -> E::Message) -> Box<dyn Workload> {
    let is_right = survives::<E>(&bytes, decode);
    Box::new(Repeated { once: move || _ = black_box(&decode(black_box(&bytes))), is_right })
}

/// Returns whether decoding and encoding give the same bytes again.
fn survives<E: Encoding>(bytes: &Bytes, decode: fn(&Bytes) -> E::Message) -> bool {
    E::encode_again(&decode(bytes), &mut E::Buffer::default()) == bytes
}

struct Repeated<F> {
    once: F,
    is_right: bool,
}

impl<F: FnMut()> Workload for Repeated<F> {
    fn round(&mut self, meter: &mut dyn Meter) -> u64 {
        meter.measure(&mut || (0..MESSAGES).for_each(|_| (self.once)()));
        MESSAGES
    }

    fn check(&mut self) {
        assert!(self.is_right, "the message survives decoding and encoding");
    }
}
