//! The task that drives a node. Its log is in memory.

use std::collections::BTreeMap;
use std::error::Error;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use raft_core::{Committed, Config, MemoryStorage, Message, NodeId, Pending, RawNode, RoleKind};
use tokio::sync::mpsc::{Receiver, Sender};
use tokio::time::MissedTickBehavior;

use crate::COMMANDS;

/// The interval between ticks. An election timeout is 10 to 20 ticks.
const TICK: Duration = Duration::from_millis(20);

const NO_SNAPSHOTS: &str = "this program has no snapshots: see raft-core's example `four`";

/// A node's id and the commands that the node applied.
pub(crate) type Applied = (NodeId, Vec<String>);

/// A node, its queues to the peers, and its state machine: a list of commands.
pub(crate) struct Node {
    raft: RawNode<MemoryStorage>,
    peers: BTreeMap<NodeId, Sender<Message>>,
    /// The commands that this node has proposed. A server would keep a channel to each client here.
    pending: Pending<&'static str>,
    applied: Vec<String>,
}

impl Node {
    pub(crate) fn new(
        id: NodeId,
        storage: MemoryStorage,
        peers: BTreeMap<NodeId, Sender<Message>>,
    ) -> Result<Node, Box<dyn Error + Send + Sync>> {
        let config = Config::new(id, RandomState::new().hash_one(id));
        let raft = RawNode::builder(config).start(storage)?;
        Ok(Node { raft, peers, pending: Pending::new(), applied: Vec::new() })
    }

    /// Drives the node until the task is stopped. Reports once, when the node has applied all commands.
    pub(crate) async fn run(
        mut self,
        mut inbox: Receiver<Message>,
        mut unreachable: Receiver<NodeId>,
        report: Sender<Applied>,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut reported = false;
        loop {
            // 1. Inputs: time, messages, broken connections, and the next command if this node leads.
            tokio::select! {
                _ = ticks.tick() => self.raft.tick(),
                Some(message) = inbox.recv() => match self.raft.step(message) {
                    Err(error) if error.is_fatal() => return Err(error.into()),
                    Err(error) => eprintln!("node {} rejected a message: {error}", self.raft.id()),
                    Ok(()) => {}
                },
                Some(peer) = unreachable.recv() => self.raft.report_unreachable(peer),
            }
            self.work()?;
            // The leader has applied its whole log, so the next command can't be in the log yet.
            if self.raft.role() == RoleKind::Leader
                && self.raft.inspect().last_index() == self.raft.applied_index()
                && let Some(command) = COMMANDS.get(self.applied.len())
            {
                self.pending.propose(&mut self.raft, (*command).into(), command);
                self.work()?;
            }
            if self.applied.len() == COMMANDS.len() && !reported {
                report.send((self.raft.id(), self.applied.clone())).await?;
                reported = true;
            }
        }
    }

    /// Processes the node's outputs.
    fn work(&mut self) -> Result<(), Box<dyn Error + Send + Sync>> {
        // 2. Outputs: take one `Ready` after another until there are none left.
        while self.raft.has_ready() {
            let mut ready = self.raft.ready();
            match ready.storage_error.take() {
                Some(error) if error.is_fatal() => return Err(error.into()),
                Some(error) => eprintln!("the log can't be read: {error}"),
                None => {}
            }
            if let Some(loss) = ready.data_loss {
                eprintln!("the disk has lost data, which the leader sends again: {loss:?}");
            }
            // 3. Send the messages that needn't wait for the disk.
            self.send(std::mem::take(&mut ready.messages));
            // 4. Store entries and hard state. A real storage syncs its disk here if `must_sync` is set.
            self.raft.storage_mut().persist(&ready)?;
            // 5. Send the messages that had to wait for the disk.
            self.send(std::mem::take(&mut ready.persisted_messages));
            // 6. Apply the committed entries, and reply to their clients.
            if ready.snapshot_needed.is_some() {
                return Err(NO_SNAPSHOTS.into());
            }
            self.pending.on_ready(&ready);
            for committed in ready.committed() {
                match committed {
                    Committed::Entry(entry) => {
                        if let Some(data) = entry.data() {
                            self.applied.push(String::from_utf8_lossy(data).into_owned());
                        }
                        if let Some(command) = self.pending.on_entry(entry.position()) {
                            println!("{command:?} is committed at index {}", entry.index);
                        }
                    }
                    Committed::Snapshot(_) => return Err(NO_SNAPSHOTS.into()),
                }
            }
            // 7. Acknowledge the `Ready`: it is durable and applied.
            self.raft.advance(ready)?;
        }
        while let Some((command, failure)) = self.pending.next_failed_write() {
            eprintln!("{command:?}: {failure}");
        }
        Ok(())
    }

    /// Queues messages for their receivers. Drops a message if the queue is full, because Raft repeats what
    /// matters.
    fn send(&self, messages: Vec<Message>) {
        for message in messages {
            if let Some(peer) = self.peers.get(&message.to) {
                let _ = peer.try_send(message);
            }
        }
    }
}
