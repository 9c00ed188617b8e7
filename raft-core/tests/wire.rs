//! The feature `wire`: programs can encode messages without depending on raft-proto.

#![cfg(feature = "wire")]
#![allow(missing_docs, clippy::unwrap_used)]

use raft_core::proto::wire;
use raft_core::{Body, Config, MemoryStorage, Message, NodeId, RawNode, Term};

#[test]
fn the_encoding_is_available_through_the_core() {
    let [one, two] = [1, 2].map(|id| NodeId::new(id).unwrap());
    let request = Message { from: one, to: two, term: Term::new(3), body: Body::TimeoutNow };
    let mut frame = Vec::new();
    wire::encode_message_into(&request, &mut frame).unwrap();

    let mut node =
        RawNode::builder(Config::new(two, 0)).start(MemoryStorage::new_cluster([one, two])).unwrap();
    node.step(wire::decode_message(frame.into()).unwrap()).unwrap();
    assert_eq!(node.term(), Term::new(4), "the node campaigned at once");
}
