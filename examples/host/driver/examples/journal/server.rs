//! A complete event loop on `DiskStorage`. Its state is a journal, to which each command is appended.

use raft_core::{Bytes, ConfChangeV2, Config, Message, Pending, RawNode, ReadMode};
use raft_driver::disk::DiskStorage;

pub(crate) type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// An event for the node. Writes and reads have a number for their reply.
pub(crate) enum Input {
    Tick,
    Message(Message),
    Write(u64, Bytes),
    Read(u64),
    Change(ConfChangeV2),
}

/// A message for a peer, or the reply to a request.
pub(crate) enum Output {
    Message(Message),
    Written(u64),
    Read(u64, Vec<u8>),
    /// The request had no effect. Retry it on the leader.
    Failed(u64),
    /// The write may have taken effect.
    Unknown(u64),
}

/// A node. Pass it any number of inputs, then call `work`. Stop it after an error.
pub(crate) struct Server {
    pub(crate) node: RawNode<DiskStorage>,
    pub(crate) journal: Vec<u8>,
    pending: Pending<u64>,
    snapshot_every: u64,
}

impl Server {
    pub(crate) fn start(config: Config, disk: DiskStorage, snapshot_every: u64) -> Result<Self> {
        let journal = disk.read_snapshot()?.map(|snapshot| snapshot.data.to_vec()).unwrap_or_default();
        let config = Config { applied: disk.snapshot_index(), async_writes: true, ..config };
        let node = RawNode::builder(config).start(disk)?;
        Ok(Server { node, journal, pending: Pending::new(), snapshot_every })
    }

    pub(crate) fn handle(&mut self, input: Input) -> Result<()> {
        match input {
            Input::Tick => self.node.tick(),
            Input::Message(message) => match self.node.step(message) {
                Err(error) if error.is_fatal() => return Err(error.into()),
                Ok(()) | Err(_) => {}
            },
            Input::Write(request, command) => self.pending.propose(&mut self.node, command, request),
            Input::Read(request) => self.pending.read(&mut self.node, ReadMode::Quorum, request),
            // The operator repeats a change until the members show it.
            Input::Change(change) => _ = self.node.propose_conf_change(change),
        }
        Ok(())
    }

    pub(crate) fn work(&mut self, mut send: impl FnMut(Output)) -> Result<()> {
        let Server { node, journal, pending, snapshot_every } = self;
        while node.has_ready() {
            let mut ready = node.ready();
            ready.storage_error.take().map_or(Ok(()), Err)?;
            ready.messages.drain(..).map(Output::Message).for_each(&mut send);
            // With `async_writes` these entries are durable already, so no client waits for the next sync.
            pending.on_ready(&ready);
            for entry in &ready.committed_entries {
                if let Some(command) = entry.data() {
                    journal.extend_from_slice(command);
                } else if let Some(change) = entry.payload.as_conf_change() {
                    // All nodes ignore an invalid change.
                    let _ = node.apply_conf_change(&change);
                }
                if let Some(request) = pending.on_entry(entry.position()) {
                    send(Output::Written(request));
                }
            }
            node.storage_mut().persist(&ready)?;
            ready.persisted_messages.drain(..).map(Output::Message).for_each(&mut send);
            if let Some(snapshot) = &ready.snapshot {
                *journal = snapshot.data.to_vec();
            }
            node.advance(&ready)?;
            let unsaved = node.applied_index().since(node.storage().snapshot_index());
            if unsaved >= *snapshot_every || ready.snapshot_needed.is_some() {
                DiskStorage::compact(node, journal)?;
            }
        }
        while let Some((request, failure)) = pending.next_failed_write() {
            send(if failure.can_retry() { Output::Failed(request) } else { Output::Unknown(request) });
        }
        while let Some((request, result)) = pending.next_read(node.applied_index()) {
            send(result.map_or(Output::Failed(request), |()| Output::Read(request, journal.clone())));
        }
        Ok(())
    }
}
