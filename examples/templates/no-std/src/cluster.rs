//! Three nodes exchange their messages as bytes, and agree on a command.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::error::Error;

use raft_core::bytes::{Bytes, BytesMut};
use raft_core::proto::wire;
use raft_core::{Committed, Config, MemoryStorage, Message, NodeId, Pending, RawNode};

const NO_SNAPSHOTS: &str = "this program has no snapshots: see raft-core's example `four`";

/// Returns how many nodes have applied the command after 100 ticks.
pub fn replicate(seed: u64) -> Result<u32, Box<dyn Error>> {
    let ids = || (1..=3).filter_map(NodeId::new);
    // Bootstrap only once. A restart needs the stored log, or `MemoryStorage::joining` if it is lost.
    let start = |id| {
        let builder = RawNode::builder(Config::new(id, seed));
        builder.start(MemoryStorage::new_cluster(ids())).map(|node| (node, Pending::<Bytes>::new()))
    };
    let mut nodes = ids().map(start).collect::<Result<Vec<_>, _>>()?;
    let (mut packets, mut applied) = (Vec::<(NodeId, Bytes)>::new(), 0);
    let mut to_propose = Some(Bytes::from_static(b"light on"));
    for _ in 0..100 {
        for (node, pending) in &mut nodes {
            node.tick();
            let id = node.id();
            for (_, packet) in packets.extract_if(.., |(to, _)| *to == id) {
                // An invalid packet counts as lost, unless the error is fatal.
                if let Ok(message) = wire::decode_message(packet)
                    && let Err(error) = node.step(message)
                    && error.is_fatal()
                {
                    return Err(error.into());
                }
            }
            if let Some(command) = to_propose.take() {
                pending.propose(node, command.clone(), command);
            }
            while node.has_ready() {
                let mut ready = node.ready();
                // The node recovers from any other error, and from a `data_loss`. A device would log both.
                if let Some(error) = ready.storage_error.take_if(|error| error.is_fatal()) {
                    return Err(error.into());
                }
                packets.extend(ready.messages.iter().map(encode));
                node.storage_mut().persist(&ready)?;
                packets.extend(ready.persisted_messages.iter().map(encode));
                if ready.snapshot_needed.is_some() {
                    return Err(NO_SNAPSHOTS.into());
                }
                pending.on_ready(&ready);
                for committed in ready.committed() {
                    match committed {
                        Committed::Entry(entry) => {
                            applied += u32::from(entry.data().is_some());
                            // A device would confirm this command to its client.
                            let _done = pending.on_entry(entry.position());
                        }
                        Committed::Snapshot(_) => return Err(NO_SNAPSHOTS.into()),
                    }
                }
                node.advance(ready)?;
            }
            while let Some((command, failure)) = pending.next_failed_write() {
                to_propose = failure.can_retry().then_some(command);
            }
        }
    }
    Ok(applied)
}

fn encode(message: &Message) -> (NodeId, Bytes) {
    let mut packet = BytesMut::new();
    wire::encode_message(message, &mut packet);
    (message.to, packet.freeze())
}
