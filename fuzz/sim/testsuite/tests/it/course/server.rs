//! A server of the course: a `RawNode` with a log and snapshots. Like the course's servers, it has no state
//! machine, because the tests look at the commands that it applies.

use bytes::Bytes;
use raft_core::{
    ConfState, Config, Index, LogPosition, Message, NodeId, Proposal, RawNode, Ready, RoleKind, Snapshot,
    Term,
};
use raft_sim::disk::Disk;
use raft_sim::program::{DiskWrite, Program, Work};

/// The number of commands after which a server makes a snapshot.
pub const SNAPSHOT_INTERVAL: u64 = 10;

pub struct Server {
    raft: RawNode<Disk>,
    disk: Disk,
    conf_state: ConfState,
    /// The index of a snapshot that the cluster hasn't been told about.
    restored: Option<Index>,
    /// The number of commands since the last snapshot.
    since_snapshot: u64,
}

impl Server {
    /// Returns the term, and whether the server leads it.
    pub fn state(&self) -> (Term, bool) {
        (self.raft.term(), self.raft.role() == RoleKind::Leader)
    }

    /// Proposes a command. Returns its index and the term, or `None` if the server doesn't lead.
    pub fn propose(&mut self, command: Bytes) -> Option<(Index, Term)> {
        match self.raft.propose(command) {
            Ok(Proposal::Appended { term, first, .. }) => Some((first, term)),
            Ok(Proposal::Forwarded { .. }) | Err(_) => None,
        }
    }

    fn snapshot(&mut self, at: LogPosition) -> Result<(), String> {
        self.since_snapshot = 0;
        let snapshot = Snapshot::new(at, self.conf_state.clone(), Bytes::new());
        self.disk.keep_snapshot(snapshot, at.index).map_err(|violation| violation.to_string())
    }
}

impl Program for Server {
    type Disk = Disk;
    type Write = Ready;

    fn start(id: NodeId, disk: &Disk, seed: u64) -> Result<Server, String> {
        let applied = disk.newest_snapshot().map(|snapshot| snapshot.metadata);
        let restored = applied.as_ref().map(|applied| applied.index);
        // With ticks of 50 ms, elections begin after 300 to 600 ms, and heartbeats are sent every 100 ms. A
        // snapshot that was lost is sent again after half a second.
        let config = Config {
            election_ticks: 6,
            heartbeat_ticks: 2,
            snapshot_retry_ticks: 10,
            ..Config::new(id, seed)
        };
        let builder = RawNode::builder(config).applied(applied.unwrap_or_default());
        let raft =
            raft_core::repeatable(|| builder.start(disk.clone())).map_err(|error| error.to_string())?;
        let conf_state = raft.inspect().conf_state();
        Ok(Server { raft, disk: disk.clone(), conf_state, restored, since_snapshot: 0 })
    }

    fn tick(&mut self) {
        self.raft.tick();
    }

    fn step(&mut self, message: Message) {
        self.raft.step(message).expect("servers send valid messages");
    }

    fn work(&mut self) -> Result<Option<Work<Ready>>, String> {
        if !self.raft.has_ready() && self.restored.is_none() {
            return Ok(None);
        }
        let mut ready = self.raft.ready();
        let messages = std::mem::take(&mut ready.messages);
        let committed = std::mem::take(&mut ready.committed_entries);
        let command = |entry: &raft_core::Entry| Some((entry.index, entry.data()?.clone()));
        let applied: Vec<_> =
            committed.iter().filter_map(command).filter(|(_, command)| !command.is_empty()).collect();
        if let Some(last) = committed.last() {
            self.raft.on_applied(last.index).map_err(|error| error.to_string())?;
            self.since_snapshot += applied.len() as u64;
            if self.since_snapshot >= SNAPSHOT_INTERVAL {
                self.snapshot(last.position())?;
            }
        }
        let write = ready.needs_acknowledgement().then(|| {
            let messages = std::mem::take(&mut ready.persisted_messages);
            DiskWrite { write: ready, messages }
        });
        Ok(Some(Work { messages, write, restored: self.restored.take(), applied }))
    }

    fn write(disk: &Disk, write: &Ready) -> Result<(), String> {
        disk.write_now(write).map_err(|violation| violation.to_string())
    }

    fn persisted(&mut self, write: Ready) -> Result<(), String> {
        if let Some(snapshot) = &write.snapshot {
            self.restored = Some(snapshot.metadata.index);
        }
        self.raft.on_persisted(write.number).map_err(|error| error.to_string())
    }
}
