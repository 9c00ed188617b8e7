use std::error::Error;
use std::hash::{BuildHasher, Hasher, RandomState};

use raft_core::{Config, Index, LogPosition, MemoryStorage, Message, NodeId, RawNode, Snapshot, Storage};

/// A node, and the counter that it replicates.
struct Server {
    node: RawNode<MemoryStorage>,
    count: u64,
    /// The position of the last entry that is applied to `count`.
    applied: LogPosition,
}

impl Server {
    /// Starts a node, for the first time or again.
    fn start(id: NodeId, storage: MemoryStorage) -> Result<Server, Box<dyn Error>> {
        // The counter continues from the last snapshot. The node delivers the entries after it again.
        let (count, applied) = match storage.snapshot(Index::ZERO, id) {
            Ok(snapshot) => (decode(&snapshot)?, snapshot.position()),
            Err(_) => (0, LogPosition::ZERO),
        };
        let seed = RandomState::new().build_hasher().finish();
        let config = Config { applied: applied.index, ..Config::new(id, seed) };
        Ok(Server { node: RawNode::builder(config).start(storage)?, count, applied })
    }

    /// Does all work that is due, and returns the messages to send.
    fn work(&mut self) -> Result<Vec<Message>, Box<dyn Error>> {
        let mut messages = Vec::new();
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            messages.append(&mut ready.messages);

            // Everything must be durable before the next line. This storage is in memory.
            self.node.storage_mut().persist(&ready)?;
            messages.append(&mut ready.persisted_messages);

            if let Some(snapshot) = &ready.snapshot {
                (self.count, self.applied) = (decode(snapshot)?, snapshot.position());
            }
            for entry in &ready.committed_entries {
                if entry.data().is_some() {
                    self.count += 1;
                }
                if let Some(change) = entry.payload.as_conf_change()
                    && let Err(reason) = self.node.apply_conf_change(&change)
                {
                    println!("this membership change has no effect on any node: {reason}");
                }
                self.applied = entry.position();
            }

            let snapshot_needed = ready.snapshot_needed.is_some();
            self.node.advance(ready)?;
            if snapshot_needed {
                self.save_snapshot();
            }
        }
        Ok(messages)
    }

    /// Stores the counter, with the log position and the members that belong to it.
    fn save_snapshot(&mut self) {
        let members = self.node.inspect().conf_state();
        let snapshot = Snapshot::new(self.applied, members.clone(), self.count.to_be_bytes().to_vec());
        self.node.storage_mut().set_snapshot(snapshot);
        self.node.storage_mut().set_conf_state(members);
    }
}

fn decode(snapshot: &Snapshot) -> Result<u64, Box<dyn Error>> {
    Ok(u64::from_be_bytes(snapshot.data[..].try_into()?))
}
