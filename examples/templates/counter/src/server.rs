//! The event loop. It keeps every duty on the checklist of raft-core's guide.

use std::error::Error;
use std::mem::take;

use bytes::Bytes;
use raft_core::{
    Committed, ConfChangeProposal, ConfChangeV2, ConfState, Config, Entry, Index, MemoryStorage, Message,
    NodeId, Pending, ProposeError, RawNode, ReadMode, Snapshot, StepError, Storage, WriteFailure,
};

use crate::counter::Counter;
use crate::files::Files;
use crate::log::LogFile;

/// The most entries that a leader keeps in memory for a follower that lags.
const MAX_LAG: u64 = 100_000;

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
pub enum Reply {
    /// The count after the write.
    Written(u64),
    /// The current count.
    Read(u64),
    /// The write had no effect. Send it to this node.
    NotLeader(NodeId),
    /// The write may have taken effect.
    Unknown,
}

/// The settings of a node.
pub struct Settings {
    /// Its id.
    pub id: NodeId,
    /// The seed of its election timeouts.
    pub seed: u64,
    /// The initial voters, for a file that has data but no record of its members.
    pub voters: Vec<NodeId>,
    /// The number of log entries after which the node takes a snapshot.
    pub log_length: u64,
}

/// A node. Pass it any number of inputs, then call [`work`](Server::work). Stop it after an error of that
/// method or of [`step`](Server::step).
pub struct Server<F: Files, N> {
    /// The Raft state machine.
    pub node: RawNode<MemoryStorage>,
    /// The replicated state.
    pub counter: Counter,
    /// The index of the last snapshot.
    saved: Index,
    log: LogFile<F>,
    log_length: u64,
    network: N,
    pending: Pending<(u64, Bytes), u64>,
    /// The requests to try again at the next tick.
    failed_writes: Vec<(u64, Bytes)>,
    failed_reads: Vec<u64>,
}

/// Stores the voters of a new cluster in the file of one of them, while its node isn't running. Only the
/// operator's command may call this, because an empty directory may also be a lost disk.
///
/// # Errors
/// Returns an error if the file has members or entries, or if the disk fails.
pub fn bootstrap(id: NodeId, voters: Vec<NodeId>, files: impl Files) -> Result<(), Box<dyn Error>> {
    let mut stored = MemoryStorage::joining();
    let mut log = LogFile::open(files, format!("{id}.log"), &mut stored)?;
    if !stored.initial_state()?.conf_state.voters.is_empty() || !stored.last_index()?.is_zero() {
        return Err(format!("{id}.log belongs to a cluster already: just start this node").into());
    }
    Ok(log.write_members(&ConfState::of_voters(voters))?)
}

impl<F: Files, N: Network> Server<F, N> {
    /// Starts from the node's file. Without a [`bootstrap`], a node with an empty file waits for a leader.
    pub fn start(
        Settings { id, seed, voters, log_length }: Settings,
        files: F,
        network: N,
    ) -> Result<Self, Box<dyn Error>> {
        // The members in the file replace these.
        let mut storage = MemoryStorage::new_cluster(voters);
        let mut log = LogFile::open(files, format!("{id}.log"), &mut storage)?;
        if log.is_empty()? {
            let members = ConfState::default();
            log.write_members(&members)?;
            storage.set_initial_members(members);
        }
        let (counter, applied) = match storage.snapshot(Index::ZERO, id) {
            Ok(snapshot) => (Counter::decode(&snapshot.data)?, snapshot.metadata),
            Err(_) => Default::default(),
        };
        let saved = applied.index;
        let node = RawNode::builder(Config::new(id, seed)).applied(applied).start(storage)?;
        let (pending, failed_writes, failed_reads) = Default::default();
        Ok(Server { node, counter, saved, log, log_length, network, pending, failed_writes, failed_reads })
    }

    /// Counts a tick.
    pub fn tick(&mut self) {
        self.node.tick();
        take(&mut self.failed_writes).into_iter().for_each(|(request, command)| self.write(request, command));
        take(&mut self.failed_reads).into_iter().for_each(|request| self.read(request));
    }

    /// Handles a peer's message.
    pub fn step(&mut self, message: Message) -> Result<(), StepError> {
        match self.node.step(message) {
            Err(error) if error.is_fatal() => return Err(error),
            // Late replies of a removed node are normal.
            Ok(()) | Err(StepError::UnknownPeer(_)) => {}
            Err(error) => eprintln!("rejected a message: {error}"),
        }
        Ok(())
    }

    /// Starts a write.
    pub fn write(&mut self, request: u64, command: Bytes) {
        self.pending.propose(&mut self.node, command.clone(), (request, command));
    }

    /// Starts a linearizable read.
    pub fn read(&mut self, request: u64) {
        self.pending.read(&mut self.node, ReadMode::Quorum, request);
    }

    /// Proposes a membership change, or returns the reason why it isn't possible now.
    pub fn change(&mut self, change: ConfChangeV2) -> Result<(), Box<dyn Error>> {
        match self.node.propose_conf_change(change)? {
            ConfChangeProposal::Refused { reason, .. } => Err(reason.to_string().into()),
            ConfChangeProposal::Appended { .. } | ConfChangeProposal::Forwarded { .. } => Ok(()),
        }
    }

    /// Does everything that the inputs have caused.
    pub fn work(&mut self) -> Result<(), Box<dyn Error>> {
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
            self.send(&mut ready.messages);
            self.log.write(&ready)?;
            self.node.storage_mut().persist(&ready)?;
            self.send(&mut ready.persisted_messages);
            self.pending.on_ready(&ready);
            for committed in ready.committed() {
                match committed {
                    Committed::Entry(entry) => self.apply(entry),
                    Committed::Snapshot(snapshot) => {
                        self.counter = Counter::decode(&snapshot.data)?;
                        self.saved = snapshot.metadata.index;
                    }
                }
            }
            self.node.advance(&ready)?;
            let unsaved = self.node.applied_index().since(self.saved);
            if unsaved >= self.log_length || (ready.snapshot_needed.is_some() && unsaved > 0) {
                self.save_snapshot()?;
            }
        }
        self.finish_requests();
        Ok(())
    }

    fn send(&self, messages: &mut Vec<Message>) {
        messages.drain(..).for_each(|message| self.network.send(message));
    }

    fn apply(&mut self, entry: &Entry) {
        if let Some(command) = entry.data() {
            self.counter.apply(command);
        } else if let Some(change) = entry.payload.as_conf_change() {
            // All nodes ignore an invalid change. The next snapshot stores the members.
            if self.node.apply_conf_change(&change).is_ok() {
                self.counter.apply_change(&change);
            }
        }
        if let Some((request, _)) = self.pending.on_entry(entry.position()) {
            self.network.reply(request, Reply::Written(self.counter.count));
        }
    }

    fn finish_requests(&mut self) {
        while let Some(((request, command), failure)) = self.pending.next_failed_write() {
            match failure {
                WriteFailure::Refused(ProposeError::NotLeader { leader }) => {
                    self.network.reply(request, Reply::NotLeader(leader));
                }
                _ if failure.can_retry() => self.failed_writes.push((request, command)),
                _ => self.network.reply(request, Reply::Unknown),
            }
        }
        while let Some((request, result)) = self.pending.next_read(self.node.applied_index()) {
            match result {
                Ok(()) => self.network.reply(request, Reply::Read(self.counter.count)),
                Err(_) => self.failed_reads.push(request),
            }
        }
    }

    fn save_snapshot(&mut self) -> Result<(), Box<dyn Error>> {
        let Some(metadata) = self.node.inspect().applied() else { return Ok(()) };
        let snapshot = Snapshot { metadata, data: self.counter.encode().into() };
        self.log.compact(&snapshot, self.node.storage())?;
        self.saved = snapshot.metadata.index;
        self.node.storage_mut().set_snapshot(snapshot);
        if let Some(index) = self.node.inspect().compaction_index(self.saved, MAX_LAG) {
            self.node.storage_mut().compact(index)?;
        }
        Ok(())
    }
}
