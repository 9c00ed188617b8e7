//! The event loop.

use raft_core::{
    Bytes, Committed, ConfState, Config, Entry, Message, Pending, RawNode, ReadMode, Ready, Storage,
};

use crate::database::{Database, Result};
use crate::machine::{self, COUNT, Rows};
use crate::tables::Tables;

/// The most entries that a leader keeps for a follower that lags.
const MAX_LAG: u64 = 1_000_000;

/// The way to the peers, the clients and the operator. No method may block.
pub trait Network {
    /// Sends a message, or drops it.
    fn send(&self, message: Message);
    /// Replies to the request with this number.
    fn reply(&self, request: u64, reply: Reply);
    /// Tells the operator of a disk fault from which the node recovers by itself.
    fn alarm(&self, text: String) {
        eprintln!("{text}");
    }
}

/// The result of a request.
#[derive(Debug, PartialEq, Eq)]
pub enum Reply {
    /// The count after the write, or at the read.
    Count(u64),
    /// The request had no effect. Repeat it on the leader.
    Failed,
    /// The write may have taken effect.
    Unknown,
}

/// A node. Pass it any number of inputs, then call [`work`](Server::work). Stop it after any error.
pub struct Server<D: Database, N> {
    /// The Raft state machine. Pass ticks and membership changes to it.
    pub node: RawNode<Tables<D>>,
    network: N,
    pending: Pending<u64, u64>,
    keep: u64,
}

impl<D: Database, N: Network> Server<D, N> {
    /// Starts from the database. Without a [bootstrap](Tables::bootstrap), a node with an empty database
    /// waits for a leader. Compaction leaves `keep` applied entries in the log.
    pub fn start(config: Config, keep: u64, database: D, network: N) -> Result<Self> {
        let tables = Tables::open(database)?;
        // The index and the members come from the state. The stored commit index may be higher or lower.
        let node = RawNode::builder(config).applied(tables.applied()?).start(tables)?;
        Ok(Server { node, network, pending: Pending::default(), keep })
    }

    /// Handles a peer's message. Returns only fatal errors.
    pub fn step(&mut self, message: Message) -> Result<()> {
        self.node.step(message).or_else(|error| if error.is_fatal() { Err(error.into()) } else { Ok(()) })
    }

    /// Starts a write. Its entry is an envelope: the request's number, to trace it by, and then the command.
    pub fn write(&mut self, request: u64, command: &[u8]) {
        self.pending.propose(&mut self.node, [&request.to_be_bytes(), command].concat().into(), request);
    }

    /// Starts a linearizable read.
    pub fn read(&mut self, request: u64) {
        self.pending.read(&mut self.node, ReadMode::Quorum, request);
    }

    /// Does everything that the inputs have caused.
    pub fn work(&mut self) -> Result<()> {
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            match ready.storage_error.take() {
                Some(error) if error.is_fatal() => return Err(error.into()),
                Some(error) => self.network.alarm(format!("the log can't be read: {error}")),
                None => {}
            }
            if let Some(loss) = ready.data_loss {
                self.network.alarm(format!("the disk has lost data, which the leader sends again: {loss:?}"));
            }
            ready.messages.drain(..).for_each(|message| self.network.send(message));
            self.node.storage_mut().write(&ready)?;
            ready.persisted_messages.drain(..).for_each(|message| self.network.send(message));
            self.pending.on_ready(&ready);
            self.apply(&ready)?;
            self.node.advance(&ready)?;
        }
        while let Some((request, failure)) = self.pending.next_failed_write() {
            self.network.reply(request, if failure.can_retry() { Reply::Failed } else { Reply::Unknown });
        }
        while let Some((request, result)) = self.pending.next_read(self.node.applied_index()) {
            let count = self.node.storage().get(COUNT)?;
            self.network.reply(request, result.map_or(Reply::Failed, |()| Reply::Count(count)));
        }
        // Each compaction removes many entries, because it costs a write.
        let least = self.node.storage().first_index()?.plus(self.keep);
        let index = self.node.inspect().compaction_index(self.node.applied_index().minus(self.keep), MAX_LAG);
        index.filter(|index| *index >= least).map_or(Ok(()), |index| self.node.storage_mut().compact(index))
    }

    /// Stores the effects of all committed entries in one batch.
    fn apply(&mut self, ready: &Ready) -> Result<()> {
        let (mut changed, mut members, mut last) = (Rows::new(), None, None);
        for committed in ready.committed() {
            match committed {
                Committed::Entry(entry) => {
                    members = self.apply_entry(entry, &mut changed)?.or(members);
                    last = Some(entry);
                }
                // `Tables::write` has replaced the state, in the batch that replaced the log.
                Committed::Snapshot(_) => {}
            }
        }
        let Some(last) = last else { return Ok(()) };
        let members = match members {
            Some(changed) => changed,
            None => self.node.storage().applied()?.conf_state,
        };
        self.node.storage_mut().apply(changed, last.position(), members)
    }

    /// Returns the new members, if the entry changes them.
    fn apply_entry(&mut self, entry: &Entry, changed: &mut Rows) -> Result<Option<ConfState>> {
        let request = self.pending.on_entry(entry.position());
        if let Some(command) = entry.data().and_then(open_envelope) {
            let count = machine::apply(&command, changed, |row| self.node.storage().get(row))?;
            // The reply needn't wait for the batch, because the entry is committed.
            request.inspect(|request| self.network.reply(*request, Reply::Count(count)));
        } else if let Some(change) = entry.payload.as_conf_change() {
            // All nodes ignore an invalid change.
            return Ok(self.node.apply_conf_change(&change).ok());
        }
        Ok(None)
    }
}

/// Returns the command in the data of an entry.
pub fn open_envelope(data: &Bytes) -> Option<Bytes> {
    data.get(size_of::<u64>()..).map(|command| data.slice_ref(command))
}
