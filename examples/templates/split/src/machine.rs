//! The replicas of a machine, and how a split makes a new one.

use std::collections::BTreeMap;
use std::error::Error;

use raft_core::{
    Committed, ConfState, Config, Entry, HardState, Index, LogPosition, MemoryStorage, Message, NodeId,
    Pending, RawNode, Ready, RoleKind, Snapshot, Standing, StepError, Storage, Term,
};

use crate::{Answer, Command, FIRST, GroupId, State};

/// The error that stops a machine.
pub type Failure = Box<dyn Error + Send + Sync>;

/// The number of log entries after which a replica makes a snapshot.
const LOG_LENGTH: u64 = 100;

/// The maximum number of entries to keep for a peer that lags.
const MAX_LAG: u64 = 100_000;

/// The position of a new group's first snapshot. Its log continues after it.
const FIRST_POSITION: LogPosition = LogPosition::new(Term::new(1), Index::new(1));

/// A machine with a replica of each group.
pub struct Machine {
    id: NodeId,
    seed: u64,
    replicas: BTreeMap<GroupId, Replica>,
    answers: Vec<(u64, Answer)>,
    fatal: Option<StepError>,
}

struct Replica {
    node: RawNode<MemoryStorage>,
    state: State,
    /// The numbers of the requests whose commands aren't applied yet.
    requests: Pending<u64>,
    /// Whether the replica may have lost a disk, and hasn't caught up yet. It bootstraps no group meanwhile.
    is_recovering: bool,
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
    /// Returns the write that creates the first group on one of its voters. **Store it once for a new
    /// cluster, never at each start**, or machines that have lost their disks would bootstrap a second one.
    ///
    /// # Errors
    /// Returns an error if the state can't be encoded.
    pub fn bootstrap(voters: &[NodeId]) -> Result<Ready, Failure> {
        first_write(ConfState::of_voters(voters.iter().copied()), &State::default())
    }

    /// Starts a machine from the storages of its groups. The seed must differ at each start. Without any
    /// storage, it gets all groups from the other machines.
    ///
    /// # Errors
    /// Returns an error if a storage is damaged.
    pub fn start(
        id: NodeId,
        seed: u64,
        storages: impl IntoIterator<Item = (GroupId, MemoryStorage)>,
    ) -> Result<Machine, Failure> {
        let mut machine = Machine { id, seed, replicas: BTreeMap::new(), answers: Vec::new(), fatal: None };
        storages.into_iter().try_for_each(|(group, storage)| machine.open(group, storage))?;
        if !machine.replicas.contains_key(&FIRST) {
            machine.open(FIRST, MemoryStorage::joining())?;
        }
        // An earlier version stored no empty replica, so this machine can't tell whether it has voted there.
        let next = machine.replicas.values().filter_map(|replica| Some(replica.state.next.as_ref()?.1));
        for group in Vec::from_iter(next.filter(|next| !machine.replicas.contains_key(next))) {
            machine.open(group, MemoryStorage::joining())?;
        }
        Ok(machine)
    }

    /// Returns the state of each replica, with the index up to which it is applied.
    pub fn states(&self) -> impl Iterator<Item = (GroupId, Index, &State)> {
        self.replicas.iter().map(|(group, replica)| (*group, replica.node.applied_index(), &replica.state))
    }

    /// Counts a tick.
    pub fn tick(&mut self) {
        self.replicas.values_mut().for_each(|replica| replica.node.tick());
    }

    /// Handles a message from another machine.
    pub fn step(&mut self, group: GroupId, message: Message) {
        // A message can arrive before this machine has applied the split that makes the group. Never start
        // an empty replica for it, because the group doesn't begin empty. The sender will try again.
        if let Some(replica) = self.replicas.get_mut(&group)
            && let Err(error) = replica.node.step(message)
            // After any other error, the message counts as lost.
            && error.is_fatal()
        {
            self.fatal = Some(error);
        }
    }

    /// Handles a client's request, which has this number.
    pub fn request(&mut self, number: u64, group: GroupId, command: &Command) -> Result<(), Failure> {
        let command = serde_json::to_vec(command)?;
        match self.replicas.get_mut(&group) {
            Some(replica) => replica.requests.propose(&mut replica.node, command.into(), number),
            None => self.answers.push((number, Answer::Again)),
        }
        Ok(())
    }

    /// Returns the work that results from the inputs since the last call.
    ///
    /// # Errors
    /// Returns an error if the machine can't continue.
    pub fn work(&mut self) -> Result<Work, Failure> {
        if let Some(error) = &self.fatal {
            return Err(error.to_string().into());
        }
        let mut work = Work { answers: std::mem::take(&mut self.answers), ..Work::default() };
        while let Some((&group, replica)) = self.replicas.iter_mut().find(|(_, it)| it.node.has_ready()) {
            let mut ready = replica.node.ready();
            match ready.storage_error.take() {
                Some(error) if error.is_fatal() => return Err(error.into()),
                Some(error) => eprintln!("the log can't be read: {error}"),
                None => {}
            }
            if let Some(loss) = ready.data_loss {
                eprintln!("the disk has lost data, which the leader sends again: {loss:?}");
            }
            let messages = ready.messages.drain(..).chain(ready.persisted_messages.drain(..));
            work.messages.extend(messages.map(|message| (group, message)));
            replica.node.storage_mut().persist(&ready)?;
            replica.requests.on_ready(&ready);
            let mut splits = Vec::new();
            for committed in ready.committed() {
                match committed {
                    Committed::Entry(entry) => splits.extend(replica.apply(entry, &mut work.answers)?),
                    Committed::Snapshot(snapshot) => replica.state = serde_json::from_slice(&snapshot.data)?,
                }
            }
            replica.node.advance(&ready)?;
            let snapshot_needed = ready.snapshot_needed.is_some();

            // A new group must be durable before any snapshot of this one that covers the split.
            if let Some(snapshot) = &ready.snapshot {
                work.writes.extend(self.join_next(group, &serde_json::from_slice(&snapshot.data)?)?);
            }
            work.writes.push((group, ready));
            for (new, state) in splits {
                work.writes.extend(self.split(group, new, &state)?.map(|first| (new, first)));
            }
            work.writes.extend(self.make_snapshot(group, snapshot_needed)?.map(|ready| (group, ready)));
        }
        for replica in self.replicas.values_mut() {
            while let Some((number, _)) = replica.requests.next_failed_write() {
                work.answers.push((number, Answer::Again));
            }
        }
        let recovering = self.replicas.iter().filter(|(_, replica)| replica.is_recovering);
        for group in recovering.map(|(group, _)| *group).collect::<Vec<_>>() {
            self.recover(group, &mut work.writes)?;
        }
        Ok(work)
    }

    /// Stores that a replica has caught up only after a snapshot that covers all splits so far. Otherwise it
    /// would apply them again after a crash, and bootstrap their groups.
    fn recover(&mut self, group: GroupId, writes: &mut Vec<(GroupId, Ready)>) -> Result<(), Failure> {
        for (_, ready) in writes.iter_mut().filter(|(of, _)| *of == group) {
            ready.hard_state.iter_mut().for_each(|state| state.catching_up = true);
        }
        if let Some(replica) = self.replicas.get_mut(&group)
            && replica.node.inspect().basic_status().standing == Standing::Full
        {
            replica.is_recovering = false;
            let mut ready = Ready::default();
            (ready.hard_state, ready.must_sync) = (Some(replica.node.storage().hard_state()), true);
            writes.push((group, self.make_snapshot(group, true)?.unwrap_or(ready)));
        }
        Ok(())
    }

    /// Starts the replica of a new group, whose first snapshot is part of another group's state. Returns the
    /// replica's first write.
    fn split(&mut self, from: GroupId, new: GroupId, state: &State) -> Result<Option<Ready>, Failure> {
        // After a restart, the log is applied again, while the new group may have gone on.
        let Some(replica) = self.replicas.get(&from).filter(|_| !self.replicas.contains_key(&new)) else {
            return Ok(None);
        };
        if replica.is_recovering {
            // This machine may have voted in the new group before it lost its disk.
            return self.join(new, true).map(Some);
        }
        let leads = replica.node.role() == RoleKind::Leader;
        let first = first_write(replica.node.inspect().conf_state(), state)?;
        let mut storage = MemoryStorage::joining();
        storage.persist(&first)?;
        self.open(new, storage)?;
        if let Some(replica) = self.replicas.get_mut(&new).filter(|_| leads) {
            // Saves an election timeout, during which no client could use the new group.
            let _ = replica.node.campaign();
        }
        Ok(Some(first))
    }

    /// Joins the group after this one, if the `restored` state of a snapshot covers the split that made it.
    /// The machine then never applies the split. Returns the new replica's first write.
    fn join_next(&mut self, group: GroupId, restored: &State) -> Result<Option<(GroupId, Ready)>, Failure> {
        let next = restored.next.as_ref().map(|(_, next)| *next);
        let Some(next) = next.filter(|next| !self.replicas.contains_key(next)) else { return Ok(None) };
        let may_have_voted = self.replicas.get(&group).is_none_or(|replica| replica.is_recovering);
        Ok(Some((next, self.join(next, may_have_voted)?)))
    }

    /// Starts an empty replica. Returns its first write, which records whether it may have forgotten votes.
    fn join(&mut self, group: GroupId, may_have_voted: bool) -> Result<Ready, Failure> {
        let state =
            HardState { term: FIRST_POSITION.term, catching_up: may_have_voted, ..HardState::default() };
        let mut first = Ready::default();
        (first.hard_state, first.must_sync) = (Some(state), true);
        let mut storage = MemoryStorage::joining();
        storage.persist(&first)?;
        self.open(group, storage)?;
        Ok(first)
    }

    fn open(&mut self, group: GroupId, storage: MemoryStorage) -> Result<(), Failure> {
        let (state, applied) = match storage.snapshot(Index::ZERO, self.id) {
            Ok(snapshot) => (serde_json::from_slice(&snapshot.data)?, snapshot.metadata),
            Err(_) => Default::default(),
        };
        let config = Config::new(self.id, self.seed ^ group);
        let initial = storage.initial_state()?;
        let is_empty = initial.conf_state.voters.is_empty();
        let is_recovering = initial.hard_state.catching_up || (is_empty && initial.hard_state.term.is_zero());
        let mut node = RawNode::builder(config).applied(applied).start(storage)?;
        if is_empty && !is_recovering {
            // The machine has missed the split, but has forgotten nothing. The group may need its vote.
            node.vouch_for_storage();
        }
        self.replicas.insert(group, Replica { node, state, requests: Pending::new(), is_recovering });
        Ok(())
    }

    /// Shortens the log of a group by a snapshot, if it is long enough or if another machine needs one.
    fn make_snapshot(&mut self, group: GroupId, is_needed: bool) -> Result<Option<Ready>, Failure> {
        let Some(Replica { node, state, .. }) = self.replicas.get_mut(&group) else {
            return Ok(None);
        };
        let latest =
            node.storage().snapshot(Index::ZERO, self.id).map_or(Index::ZERO, |it| it.metadata.index);
        let applied = node.applied_index();
        let new = applied.since(latest);
        if new < LOG_LENGTH && !(is_needed && new > 0) {
            return Ok(None);
        }
        let Some(metadata) = node.inspect().applied() else { return Ok(None) };
        let snapshot = Snapshot { metadata, data: serde_json::to_vec(state)?.into() };
        // The entries that a peer still needs stay in memory.
        let unneeded = node.inspect().compaction_index(applied, MAX_LAG);
        let storage = node.storage_mut();
        let rest = storage.all_entries().filter(|entry| entry.index > applied).cloned().collect();
        storage.set_snapshot(snapshot.clone());
        unneeded.map_or(Ok(()), |index| storage.compact(index))?;
        Ok(Some(replacement(snapshot, rest, storage.hard_state())))
    }
}

impl Replica {
    /// Applies an entry, and answers the request for it. Returns the new group if the entry splits this one.
    fn apply(
        &mut self,
        entry: &Entry,
        answers: &mut Vec<(u64, Answer)>,
    ) -> Result<Option<(GroupId, State)>, Failure> {
        let (answer, split) = match entry.data() {
            Some(command) => self.state.apply(serde_json::from_slice(command)?),
            None => (Answer::Again, None),
        };
        answers.extend(self.requests.on_entry(entry.position()).map(|number| (number, answer)));
        Ok(split)
    }
}

/// Returns the write that bootstraps a group with this state.
fn first_write(members: ConfState, state: &State) -> Result<Ready, Failure> {
    let snapshot = Snapshot::new(FIRST_POSITION, members, serde_json::to_vec(state)?);
    let LogPosition { term, index } = FIRST_POSITION;
    Ok(replacement(snapshot, Vec::new(), HardState { term, commit: index, ..HardState::default() }))
}

/// Returns the write that replaces everything that a group has stored.
fn replacement(snapshot: Snapshot, entries: Vec<Entry>, hard_state: HardState) -> Ready {
    let mut ready = Ready::default();
    (ready.snapshot, ready.entries) = (Some(snapshot), entries.into());
    (ready.hard_state, ready.must_sync) = (Some(hard_state), true);
    ready
}
