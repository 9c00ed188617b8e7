//! The replicas of a machine, and how a split makes a new one.

use std::collections::BTreeMap;
use std::error::Error;

use raft_core::{
    Config, Entry, HardState, Index, LogPosition, MemoryStorage, Message, NodeId, Proposal, RawNode, Ready,
    RoleKind, Snapshot, Storage, Term,
};

use crate::{Answer, Command, GroupId, State};

/// The error that stops a machine.
pub type Failure = Box<dyn Error + Send + Sync>;

/// The number of log entries after which a replica makes a snapshot.
const LOG_LENGTH: u64 = 100;

/// The position of a new group's first snapshot. Its log continues after it.
const FIRST_POSITION: LogPosition = LogPosition::new(Term::new(1), Index::new(1));

/// A machine with a replica of each group.
pub struct Machine {
    id: NodeId,
    seed: u64,
    replicas: BTreeMap<GroupId, Replica>,
    answers: Vec<(u64, Answer)>,
}

struct Replica {
    node: RawNode<MemoryStorage>,
    state: State,
    /// The position of the last entry that is applied to `state`.
    applied: LogPosition,
    /// The numbers of the requests whose commands aren't applied yet, by index.
    requests: BTreeMap<Index, (Term, u64)>,
}

/// The work that results from the inputs: first write, then send.
#[derive(Debug, Default)]
pub struct Work {
    /// Data to store, each for one group. Write them in this order: a snapshot replaces everything that the
    /// group has stored.
    pub writes: Vec<(GroupId, Ready)>,
    /// Messages to send when all writes are durable.
    pub messages: Vec<(GroupId, Message)>,
    /// Answers to send when all writes are durable, with the numbers of the requests.
    pub answers: Vec<(u64, Answer)>,
}

impl Machine {
    /// Starts a machine from the storages of its groups. The seed must differ at each start.
    ///
    /// # Errors
    /// Returns an error if a storage is damaged.
    pub fn start(
        id: NodeId,
        seed: u64,
        storages: impl IntoIterator<Item = (GroupId, MemoryStorage)>,
    ) -> Result<Machine, Failure> {
        let mut machine = Machine { id, seed, replicas: BTreeMap::new(), answers: Vec::new() };
        storages.into_iter().try_for_each(|(group, storage)| machine.open(group, storage))?;
        let groups: Vec<GroupId> = machine.replicas.keys().copied().collect();
        groups.into_iter().try_for_each(|group| machine.join_next(group))?;
        Ok(machine)
    }

    /// Returns the state of each replica, with the index up to which it is applied.
    pub fn states(&self) -> impl Iterator<Item = (GroupId, Index, &State)> {
        self.replicas.iter().map(|(group, replica)| (*group, replica.applied.index, &replica.state))
    }

    /// Counts a tick.
    pub fn tick(&mut self) {
        self.replicas.values_mut().for_each(|replica| replica.node.tick());
    }

    /// Handles a message from another machine.
    pub fn step(&mut self, group: GroupId, message: Message) {
        // A message can arrive before this machine has applied the split that makes the group. Never start
        // an empty replica for it, because the group doesn't begin empty. The sender will try again.
        if let Some(replica) = self.replicas.get_mut(&group) {
            // A message that is refused counts as lost.
            let _ = replica.node.step(message);
        }
    }

    /// Handles a client's request, which has this number.
    pub fn request(&mut self, number: u64, group: GroupId, command: &Command) -> Result<(), Failure> {
        let command = serde_json::to_vec(command)?;
        let replica = self.replicas.get_mut(&group);
        match replica.map(|replica| (replica.node.propose(command.into()), &mut replica.requests)) {
            Some((Ok(Proposal::Appended { term, first, .. }), requests)) => {
                // Another leader may have replaced the command that was at this index.
                let replaced = requests.insert(first, (term, number));
                self.answers.extend(replaced.map(|(_, number)| (number, Answer::Again)));
            }
            _ => self.answers.push((number, Answer::Again)),
        }
        Ok(())
    }

    /// Returns the work that results from the inputs since the last call.
    ///
    /// # Errors
    /// Returns an error if the machine can't continue.
    pub fn work(&mut self) -> Result<Work, Failure> {
        let mut work = Work { answers: std::mem::take(&mut self.answers), ..Work::default() };
        while let Some((&group, replica)) = self.replicas.iter_mut().find(|(_, it)| it.node.has_ready()) {
            let mut ready = replica.node.ready();
            let messages = ready.messages.drain(..).chain(ready.persisted_messages.drain(..));
            work.messages.extend(messages.map(|message| (group, message)));
            replica.node.storage_mut().persist(&ready)?;
            if let Some(snapshot) = &ready.snapshot {
                (replica.state, replica.applied) = decode(snapshot)?;
                let requests = std::mem::take(&mut replica.requests);
                work.answers.extend(requests.into_values().map(|(_, number)| (number, Answer::Again)));
            }
            let mut splits = Vec::new();
            for entry in &ready.committed_entries {
                splits.extend(replica.apply(entry, &mut work.answers)?);
            }
            replica.node.advance(&ready)?;
            let (restored, snapshot_needed) = (ready.snapshot.is_some(), ready.snapshot_needed.is_some());
            work.writes.push((group, ready));

            // The new group must be durable before this one's next snapshot, which no longer has its state.
            for (new, state) in splits {
                work.writes.extend(self.split(group, new, &state)?.map(|first| (new, first)));
            }
            if restored {
                self.join_next(group)?;
            }
            work.writes.extend(self.make_snapshot(group, snapshot_needed)?.map(|ready| (group, ready)));
        }
        Ok(work)
    }

    /// Starts the replica of a new group, whose first snapshot is part of another group's state. Returns the
    /// snapshot to write.
    fn split(&mut self, from: GroupId, new: GroupId, state: &State) -> Result<Option<Ready>, Failure> {
        // After a restart, the log is applied again, while the new group may have gone on.
        let Some(replica) = self.replicas.get(&from).filter(|_| !self.replicas.contains_key(&new)) else {
            return Ok(None);
        };
        let leads = replica.node.role() == RoleKind::Leader;
        let snapshot = Snapshot::new(FIRST_POSITION, replica.node.conf_state(), serde_json::to_vec(state)?);
        let LogPosition { term, index } = FIRST_POSITION;
        let first =
            replacement(snapshot, Vec::new(), HardState { term, commit: index, ..HardState::default() });
        let mut storage = MemoryStorage::joining();
        storage.persist(&first)?;
        self.open(new, storage)?;
        if let Some(replica) = self.replicas.get_mut(&new).filter(|_| leads) {
            // Saves an election timeout, during which no client could use the new group.
            let _ = replica.node.campaign();
        }
        Ok(Some(first))
    }

    /// Joins the group after this one, if a snapshot covers the split that made it. The machine then never
    /// applies the split. The new replica has no vote that counts until its leader has sent it a snapshot.
    fn join_next(&mut self, group: GroupId) -> Result<(), Failure> {
        let next = self.replicas.get(&group).and_then(|replica| replica.state.next.as_ref());
        match next.map(|(_, next)| *next).filter(|next| !self.replicas.contains_key(next)) {
            Some(next) => self.open(next, MemoryStorage::joining()),
            None => Ok(()),
        }
    }

    fn open(&mut self, group: GroupId, storage: MemoryStorage) -> Result<(), Failure> {
        let (state, applied) = match storage.snapshot(Index::ZERO, self.id) {
            Ok(snapshot) => decode(&snapshot)?,
            Err(_) => Default::default(),
        };
        let config = Config { applied: applied.index, ..Config::new(self.id, self.seed ^ group) };
        let node = RawNode::builder(config).start(storage)?;
        self.replicas.insert(group, Replica { node, state, applied, requests: BTreeMap::new() });
        Ok(())
    }

    /// Shortens the log of a group by a snapshot, if it is long enough or if another machine needs one.
    fn make_snapshot(&mut self, group: GroupId, is_needed: bool) -> Result<Option<Ready>, Failure> {
        let Some(Replica { node, state, applied, .. }) = self.replicas.get_mut(&group) else {
            return Ok(None);
        };
        let new = applied.index.next().since(node.storage().first_index()?);
        if new < LOG_LENGTH && !(is_needed && new > 0) {
            return Ok(None);
        }
        let snapshot = Snapshot::new(*applied, node.conf_state(), serde_json::to_vec(state)?);
        let storage = node.storage_mut();
        let rest = storage.all_entries().filter(|entry| entry.index > applied.index).cloned().collect();
        let ready = replacement(snapshot, rest, storage.hard_state());
        storage.persist(&ready)?;
        Ok(Some(ready))
    }
}

impl Replica {
    /// Applies an entry, and answers the request for it. Returns the new group if the entry splits this one.
    fn apply(
        &mut self,
        entry: &Entry,
        answers: &mut Vec<(u64, Answer)>,
    ) -> Result<Option<(GroupId, State)>, Failure> {
        self.applied = entry.position();
        let (answer, split) = match entry.data() {
            Some(command) => self.state.apply(serde_json::from_slice(command)?),
            None => (Answer::Again, None),
        };
        if let Some((term, number)) = self.requests.remove(&entry.index) {
            // If the term differs, another leader has replaced the command.
            answers.push((number, if term == entry.term { answer } else { Answer::Again }));
        }
        Ok(split)
    }
}

/// Returns the write that replaces everything that a group has stored.
fn replacement(snapshot: Snapshot, entries: Vec<Entry>, hard_state: HardState) -> Ready {
    let mut ready = Ready::default();
    (ready.snapshot, ready.entries) = (Some(snapshot), entries.into());
    (ready.hard_state, ready.must_sync) = (Some(hard_state), true);
    ready
}

fn decode(snapshot: &Snapshot) -> Result<(State, LogPosition), Failure> {
    Ok((serde_json::from_slice(&snapshot.data)?, snapshot.position()))
}
