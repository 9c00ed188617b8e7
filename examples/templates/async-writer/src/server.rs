//! The event loop. It never waits for the disk.

use std::error::Error;

use raft_core::{
    AckError, Bytes, Committed, Config, Entry, Index, MemoryStorage, Message, Pending, RawNode, Ready,
    Snapshot, StartError, StepError, Storage, WriteFailure,
};

/// The things that the loop leaves to its caller. `C` identifies the request of a client.
#[derive(Default)]
pub struct Output<C> {
    /// Messages to send at once.
    pub messages: Vec<Message>,
    /// Writes to pass to the writer, in order.
    pub writes: Vec<Ready>,
    /// Finished requests, with the indexes of their commands.
    pub results: Vec<(C, Result<Index, WriteFailure>)>,
    /// Disk faults from which the node recovers by itself, for the operator.
    pub alarms: Vec<String>,
}

/// A node and its state machine. Stop it after an error of any method.
pub struct Server<C> {
    /// The Raft state machine.
    pub node: RawNode<MemoryStorage>,
    /// The replicated state: a list of commands, each one line of text.
    pub applied: Vec<Bytes>,
    pending: Pending<C>,
}

impl<C> Server<C> {
    /// Starts from the contents of the node's file.
    pub fn start(config: Config, storage: MemoryStorage) -> Result<Server<C>, StartError> {
        let snapshot = storage.snapshot(Index::ZERO, config.id).unwrap_or_default();
        Ok(Server {
            applied: restore(&snapshot),
            node: RawNode::builder(config).applied(snapshot.metadata).start(storage)?,
            pending: Pending::new(),
        })
    }

    /// Handles a peer's message.
    pub fn step(&mut self, message: Message) -> Result<(), StepError> {
        self.node.step(message).or_else(|error| if error.is_fatal() { Err(error) } else { Ok(()) })
    }

    /// Starts a write.
    pub fn propose(&mut self, command: Bytes, client: C) {
        self.pending.propose(&mut self.node, command, client);
    }

    /// Takes back writes that the writer has made durable.
    pub fn on_written(&mut self, batch: Vec<Ready>, output: &mut Output<C>) -> Result<(), AckError> {
        for write in batch {
            output.messages.extend(write.persisted_messages);
            self.node.on_persisted(write.number)?;
        }
        Ok(())
    }

    /// Does everything that the inputs have caused.
    pub fn work(&mut self, output: &mut Output<C>) -> Result<(), Box<dyn Error>> {
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            match ready.storage_error.take() {
                Some(error) if error.is_fatal() => return Err(error.into()),
                Some(error) => output.alarms.push(format!("the log can't be read: {error}")),
                None => {}
            }
            if let Some(loss) = ready.data_loss {
                output.alarms.push(format!("the disk has lost data, which the leader sends again: {loss:?}"));
            }
            output.messages.append(&mut ready.messages);
            // The node reads its log from memory, which may be ahead of the disk.
            self.node.storage_mut().persist(&ready)?;
            output.writes.extend(ready.take_write());
            self.pending.on_ready(&ready);
            // The entries are durable on this node already. The state is in memory, so a snapshot needn't be.
            for committed in ready.committed() {
                match committed {
                    Committed::Entry(entry) => self.apply(entry, output)?,
                    Committed::Snapshot(snapshot) => self.applied = restore(snapshot),
                }
            }
            if ready.snapshot_needed.is_some()
                && let Some(metadata) = self.node.inspect().applied()
            {
                // It is only for a peer. The log stays complete, so the snapshot needn't be durable.
                let data = self.applied.join(&b'\n').into();
                self.node.storage_mut().set_snapshot(Snapshot { metadata, data });
            }
        }
        while let Some((client, failure)) = self.pending.next_failed_write() {
            output.results.push((client, Err(failure)));
        }
        Ok(())
    }

    fn apply(&mut self, entry: &Entry, output: &mut Output<C>) -> Result<(), AckError> {
        self.applied.extend(entry.data().cloned());
        if let Some(change) = entry.payload.as_conf_change() {
            // All nodes ignore an invalid change.
            let _ = self.node.apply_conf_change(&change);
        }
        output
            .results
            .extend(self.pending.on_entry(entry.position()).map(|client| (client, Ok(entry.index))));
        self.node.on_applied(entry.index)
    }
}

/// Returns the commands of a snapshot.
fn restore(snapshot: &Snapshot) -> Vec<Bytes> {
    let lines = snapshot.data.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    lines.map(|line| snapshot.data.slice_ref(line)).collect()
}
