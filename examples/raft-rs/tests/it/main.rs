//! The tests of the translation. Other people's programs test it too: see `programs`.

mod habits;
mod helpers;
mod mixed;
mod restarts;
mod restate;
mod traffic;

/// Decodes with either codec. prost's types panic in `parse_from_bytes`.
fn decode<M: protobuf::Message>(bytes: &[u8]) -> protobuf::ProtobufResult<M> {
    let mut decoded = M::new();
    decoded.merge_from_bytes(bytes).map(|()| decoded)
}
