//! Three nodes in a program without an operating system. They exchange their messages as bytes, and agree on
//! a command. `run` builds it for WebAssembly, and runs it.

#![no_std]

extern crate alloc;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::error::Error;

use bytes::{Bytes, BytesMut};
use raft_core::proto::wire;
use raft_core::{Config, MemoryStorage, Message, NodeId, RawNode};

#[global_allocator]
static HEAP: dlmalloc::GlobalDlmalloc = dlmalloc::GlobalDlmalloc;

// If a dependency used `std`, this would be a second handler, and the program wouldn't compile.
#[panic_handler]
fn stop(_: &core::panic::PanicInfo) -> ! {
    core::arch::wasm32::unreachable()
}

/// Returns how many nodes have applied the command after 100 ticks. `seed` is a random number.
#[unsafe(no_mangle)]
pub extern "C" fn run(seed: u32) -> u32 {
    replicate(seed.into()).unwrap_or(0)
}

fn replicate(seed: u64) -> Result<u32, Box<dyn Error>> {
    let ids = || (1..=3).filter_map(NodeId::new);
    let start = |id| RawNode::builder(Config::new(id, seed)).start(MemoryStorage::new_cluster(ids()));
    let mut nodes = ids().map(start).collect::<Result<Vec<_>, _>>()?;
    let (mut packets, mut is_proposed, mut applied) = (Vec::<(NodeId, Bytes)>::new(), false, 0);
    for _ in 0..100 {
        for node in &mut nodes {
            node.tick();
            let id = node.id();
            for (_, packet) in packets.extract_if(.., |(to, _)| *to == id) {
                node.step(wire::decode_message(packet)?)?;
            }
            is_proposed = is_proposed || node.propose(Bytes::from_static(b"light on")).is_ok();
            while node.has_ready() {
                let ready = node.ready();
                packets.extend(ready.messages.iter().map(encode));
                node.storage_mut().persist(&ready)?;
                packets.extend(ready.persisted_messages.iter().map(encode));
                applied +=
                    ready.committed_entries.iter().map(|it| u32::from(it.data().is_some())).sum::<u32>();
                node.advance(ready)?;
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
