//! Runs a cluster of one node. The numbered comments refer to the seven steps in raft-core's documentation.
//!
//! ```text
//! cargo run -p raft-example-the-loop --bin one
//! ```

use std::error::Error;

use raft_core::{Config, MemoryStorage, NodeId, RawNode, ReadMode};

fn main() -> Result<(), Box<dyn Error>> {
    run().map(drop)
}

/// Runs until a read is answered, then returns the commands applied so far.
fn run() -> Result<Vec<String>, Box<dyn Error>> {
    let id = NodeId::new(1).ok_or("node ids start at 1")?;
    let mut node = RawNode::builder(Config::new(id, 0)).start(MemoryStorage::new_cluster([id]))?;
    let mut commands = ["set x = 1", "set y = 2", "set x = 3"].into_iter();
    let mut applied = Vec::new();
    let mut reads = Vec::new();

    loop {
        // 1. Inputs: time and a client's requests. There are no peers that could send messages. A real
        //    program ticks at a fixed interval, such as 100 ms; this one has nothing to wait for.
        node.tick();
        if node.leader() == Some(id) {
            match commands.next() {
                Some(command) => println!("propose \"{command}\": {:?}", node.propose(command.into())?),
                None => node.read_index("all".into(), ReadMode::Quorum)?,
            }
        }
        // 2. Outputs: take one `Ready` after another until there are none left.
        while node.has_ready() {
            let mut ready = node.ready();
            if let Some(now) = ready.soft_state {
                println!("this node is a {} in term {}", now.role, node.term());
            }
            // 3. Send the messages that needn't wait for the disk. Without peers there are none.
            assert!(ready.messages.is_empty());
            // 4. Store entries and hard state. A real storage syncs its disk here if `must_sync` is set.
            node.storage_mut().persist(&ready)?;
            // 5. Send the messages that had to wait for the disk. Again, there are none.
            assert!(ready.persisted_messages.is_empty());
            // 6. Apply the committed entries. Some have no data: a leader starts its term with such an entry.
            //    Then answer the reads whose index is applied.
            for entry in &ready.committed_entries {
                if let Some(data) = entry.data() {
                    println!("apply {data:?} at index {} of term {}", entry.index, entry.term);
                    applied.push(String::from_utf8_lossy(data).into_owned());
                }
            }
            let applied_index =
                ready.committed_entries.last().map_or(node.applied_index(), |last| last.index);
            reads.append(&mut ready.read_states);
            if let Some(read) = reads.iter().find(|read| read.index <= applied_index) {
                println!("read {:?} as of index {}: {applied:?}", read.context, read.index);
                return Ok(applied);
            }
            // 7. Acknowledge the `Ready`: it is durable and applied.
            node.advance(ready)?;
        }
    }
}

#[test]
fn a_read_sees_every_command_in_order() {
    assert_eq!(run().unwrap(), ["set x = 1", "set y = 2", "set x = 3"]);
}
