//! W11: encoding and decoding an append message.

use std::hint::black_box;

use bytes::Bytes;

use super::cluster::Payloads;
use super::{Meter, Spec, Workload};

/// The number of entries in the message.
pub const ENTRIES: usize = 64;
const MESSAGES: u64 = 100;

/// An encoding, and a message to encode.
pub trait Codec {
    /// Creates an append message whose entries hold these payloads.
    fn new(payloads: impl Iterator<Item = Vec<u8>>) -> Self;
    /// Encodes the message into a new buffer.
    fn encode(&mut self) -> Bytes;
    /// Encodes the message into an existing buffer and returns its length.
    fn encode_again(&mut self) -> usize;
    /// Decodes a message with copied payloads. Returns whether it has all entries.
    fn decode(&self, bytes: &[u8]) -> bool;
    /// Decodes a message whose payloads are slices of `bytes`. Returns whether it has all entries.
    fn decode_shared(&self, bytes: &Bytes) -> bool;
    /// Returns whether the message survives encoding and decoding.
    fn decodes_itself(&mut self) -> bool;
}

struct Coding<C> {
    codec: C,
    encoded: Bytes,
    what: fn(&mut C, &Bytes) -> bool,
}

impl<C: Codec> Workload for Coding<C> {
    fn round(&mut self, meter: &mut dyn Meter) -> u64 {
        let Coding { codec, encoded, what } = self;
        meter.measure(&mut || {
            for _ in 0..MESSAGES {
                assert!(black_box(what(black_box(codec), black_box(encoded))), "the result is complete");
            }
        });
        MESSAGES
    }

    fn check(&mut self) {
        assert!(self.codec.decodes_itself());
    }
}

fn boxed<C: Codec + 'static>(what: fn(&mut C, &Bytes) -> bool) -> Box<dyn Workload> {
    let mut codec = C::new(Payloads::new(256).batch(ENTRIES));
    let encoded = codec.encode();
    Box::new(Coding { codec, encoded, what })
}

/// Returns the workloads for encoding and decoding.
pub fn all<C: Codec + 'static>() -> Vec<Spec> {
    Vec::from([
        Spec::new("W11a", "message encoded, fresh", |_| {
            boxed::<C>(|codec, bytes| codec.encode().len() == bytes.len())
        }),
        Spec::new("W11b", "message encoded, reused", |_| {
            boxed::<C>(|codec, bytes| codec.encode_again() == bytes.len())
        }),
        Spec::new("W11c", "message decoded, copied", |_| boxed::<C>(|codec, bytes| codec.decode(bytes))),
        Spec::new("W11d", "message decoded, shared", |_| {
            boxed::<C>(|codec, bytes| codec.decode_shared(bytes))
        }),
    ])
}
