//! Tests whether your [`Storage`] honours the contract of that trait, also after crashes.
//!
//! Implement [`StorageUnderTest`] for a type that holds your storage and knows how it writes, syncs and
//! crashes. Then call [`check`]. It runs fixed scenarios and random ones. After each step, it queries
//! everything and compares the answers with a simple model. A [`Failure`] names the violated [`Rule`], the
//! expected and the actual answer, and the steps so far.
//!
//! ```
//! use raft_core::{ConfState, Index, MemoryStorage, Ready, Snapshot};
//! use raft_sim::storage_suite::{StorageUnderTest, check};
//!
//! /// The current contents, and those that would survive a crash.
//! struct InMemory {
//!     now: MemoryStorage,
//!     durable: MemoryStorage,
//! }
//!
//! impl StorageUnderTest for InMemory {
//!     type Storage = MemoryStorage;
//!     type Error = raft_core::StorageError;
//!
//!     fn storage(&self) -> &MemoryStorage {
//!         &self.now
//!     }
//!     fn write(&mut self, ready: &Ready) -> Result<(), Self::Error> {
//!         self.now.persist(ready)
//!     }
//!     fn sync(&mut self) -> Result<(), Self::Error> {
//!         self.durable = self.now.clone();
//!         Ok(())
//!     }
//!     fn crash(&mut self) -> Result<(), Self::Error> {
//!         self.now = self.durable.clone();
//!         Ok(())
//!     }
//!     fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), Self::Error> {
//!         self.now.set_snapshot(snapshot.clone());
//!         Ok(())
//!     }
//!     fn compact(&mut self, index: Index) -> Result<(), Self::Error> {
//!         self.now.compact(index)
//!     }
//! }
//!
//! let create = |conf_state: &ConfState| {
//!     let storage = MemoryStorage::with_conf_state(conf_state.clone());
//!     Ok(InMemory { now: storage.clone(), durable: storage })
//! };
//! check(create).unwrap_or_else(|failure| panic!("{failure}"));
//! ```

mod compare;
mod failure;
mod model;
mod scenario;

use std::fmt;

use bytes::Bytes;
use raft_core::{
    ConfState, HardState, Index, MemoryStorage, NodeId, Ready, Snapshot, SnapshotMetadata, Storage,
};

use compare::{compare_briefly, compare_fully, first_index};
use failure::Broken;
pub use failure::{Failure, Rule};
pub use model::Expected;
use model::{Model, State};
use scenario::{Step, Write, random_scenario, scenarios};

/// A storage under test, and the operations of the program that uses it.
pub trait StorageUnderTest {
    /// The type that the core reads from.
    type Storage: Storage;
    /// The error of a failed operation.
    type Error: fmt::Display;

    /// Returns the storage for reading.
    fn storage(&self) -> &Self::Storage;

    /// Writes the `snapshot`, then the `entries`, then the `hard_state` of a `Ready`.
    ///
    /// The data must be readable at once, and durable after the next [`sync`](StorageUnderTest::sync).
    ///
    /// # Errors
    /// Returns an error if the write fails. This fails the check, because the suite writes only what a node
    /// would.
    fn write(&mut self, ready: &Ready) -> Result<(), Self::Error>;

    /// Makes everything durable that was written, saved or compacted so far.
    ///
    /// # Errors
    /// Returns an error if the sync fails. This fails the check.
    fn sync(&mut self) -> Result<(), Self::Error>;

    /// Simulates a crash of the process or the machine, and opens the storage again.
    ///
    /// Lose all data that wasn't synced, or any part that a real crash could lose.
    ///
    /// # Errors
    /// Returns an error if the storage can't be opened. This fails the check.
    fn crash(&mut self) -> Result<(), Self::Error>;

    /// Does the same as [`crash`](StorageUnderTest::crash), but in the middle of writing and syncing `ready`.
    ///
    /// Afterwards the storage must hold the whole write or nothing of it. If you choose at random which part
    /// reaches the disk, make the same choice in each run: use the number of the `Ready` as the seed.
    ///
    /// Override this if a write can be interrupted halfway. By default the write is completed but not synced.
    ///
    /// # Errors
    /// Returns an error if the storage can't be opened. This fails the check.
    fn crash_while_writing(&mut self, ready: &Ready) -> Result<(), Self::Error> {
        self.write(ready)?;
        self.crash()
    }

    /// Prepares a snapshot whose data is the complete state. It was received from a leader or made on this
    /// node.
    ///
    /// Returns the snapshot to pass to [`write`](StorageUnderTest::write) or
    /// [`save_snapshot`](StorageUnderTest::save_snapshot). Override this if the data of your snapshots isn't
    /// the state itself but, for instance, the name of a file. That file must then exist.
    ///
    /// # Errors
    /// Returns an error if this fails, which fails the check.
    fn receive_snapshot(&mut self, snapshot: Snapshot) -> Result<Snapshot, Self::Error> {
        Ok(snapshot)
    }

    /// Returns the complete state of a snapshot that [`receive_snapshot`](StorageUnderTest::receive_snapshot)
    /// returned.
    ///
    /// # Errors
    /// Returns an error if the state can't be read. This fails the check.
    fn snapshot_state(&self, snapshot: &Snapshot) -> Result<Bytes, Self::Error> {
        Ok(snapshot.data.clone())
    }

    /// Saves a snapshot that the application made of its own state, at a committed index of the log.
    ///
    /// From then on the log may be compacted up to that index, and the node restarts with the configuration
    /// of the snapshot.
    ///
    /// # Errors
    /// Returns an error if the snapshot can't be saved. This fails the check.
    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), Self::Error>;

    /// Allows the storage to drop the entries up to and including this index.
    ///
    /// A snapshot of that index or a later one has been saved. Your storage may keep the entries if it has
    /// its own policy.
    ///
    /// # Errors
    /// Returns an error if this fails, which fails the check.
    fn compact(&mut self, index: Index) -> Result<(), Self::Error>;

    /// Waits until the entries are available for which the storage returned
    /// [`Fetching`](raft_core::StorageError::Fetching).
    fn wait_until_fetched(&mut self) {}
}

/// Number of random scenarios.
const RANDOM_SCENARIOS: u64 = 25;

/// Checks the storages that `create` returns. Each must be new and empty, for a node with the given initial
/// configuration.
///
/// # Errors
/// Returns the first violation of a rule.
pub fn check<T: StorageUnderTest>(
    mut create: impl FnMut(&ConfState) -> Result<T, T::Error>,
) -> Result<(), Box<Failure>> {
    for (name, steps) in scenarios() {
        run(&mut create, name, &steps)?;
    }
    for seed in 1..=RANDOM_SCENARIOS {
        run(&mut create, &format!("random scenario {seed}"), &random_scenario(seed))?;
    }
    Ok(())
}

fn run<T: StorageUnderTest>(
    create: &mut impl FnMut(&ConfState) -> Result<T, T::Error>,
    scenario: &str,
    steps: &[Step],
) -> Result<(), Box<Failure>> {
    let failure = |broken: Broken, taken: usize| {
        let steps = steps[..taken].iter().map(|step| format!("{step:?}")).collect();
        Box::new(Failure { scenario: scenario.to_owned(), steps, broken })
    };
    let conf_state = ConfState::of_voters((1..=3).filter_map(NodeId::new));
    let mut subject = create(&conf_state).map_err(|error| failure(Broken::refused("create", error), 0))?;
    let mut model = Model::new(conf_state);
    compare_fully(&mut subject, model.now()).map_err(|broken| failure(broken, 0))?;
    for (at, step) in steps.iter().enumerate() {
        take(&mut subject, &mut model, step).map_err(|broken| failure(broken, at + 1))?;
    }
    Ok(())
}

/// Takes a step, then compares the storage with the model.
fn take<T: StorageUnderTest>(subject: &mut T, model: &mut Model, step: &Step) -> Result<(), Broken> {
    match *step {
        Step::Write(ref what) => {
            let ready = ready(subject, model, what)?;
            start_fetches(subject, model.now());
            subject.write(&ready).map_err(|error| Broken::refused("write", error))?;
            model.write(&ready);
        }
        Step::SaveSnapshot { lag } => {
            let Some(metadata) = model.metadata_to_save(lag) else { return Ok(()) };
            let snapshot = receive(subject, metadata)?;
            subject.save_snapshot(&snapshot).map_err(|error| Broken::refused("save_snapshot", error))?;
            model.save_snapshot(snapshot);
        }
        Step::Compact { keep } => {
            let Some(index) = model.to_compact(keep) else { return Ok(()) };
            subject.compact(index).map_err(|error| Broken::refused("compact", error))?;
            model.compact(index);
        }
        Step::Sync => {
            subject.sync().map_err(|error| Broken::refused("sync", error))?;
            model.sync();
        }
        Step::Crash => {
            subject.crash().map_err(|error| Broken::refused("crash", error))?;
            return survive(subject, model);
        }
        Step::CrashWhileWriting(ref what) => {
            let ready = ready(subject, model, what)?;
            subject
                .crash_while_writing(&ready)
                .map_err(|error| Broken::refused("crash_while_writing", error))?;
            model.write(&ready);
            return survive(subject, model);
        }
    }
    compare_fully(subject, model.now())?;
    model.note_first(first_index(subject)?)
}

/// Reads some of the last entries without waiting for them. A storage that has to fetch them must not answer
/// the next read with entries that were replaced in the meantime.
fn start_fetches<T: StorageUnderTest>(subject: &T, state: &State) {
    for entry in state.entries.iter().rev().take(8) {
        let _ = subject.storage().entries(entry.index..entry.index.next(), u64::MAX);
    }
}

/// Returns a `Ready` with the data to write.
fn ready<T: StorageUnderTest>(subject: &mut T, model: &mut Model, what: &Write) -> Result<Ready, Broken> {
    let mut ready = model.ready(what);
    if let Some(metadata) = model.metadata_to_receive(what) {
        ready.snapshot = Some(receive(subject, metadata)?);
    }
    Ok(ready)
}

/// Passes a snapshot to the storage, and checks that its state can be read back.
fn receive<T: StorageUnderTest>(subject: &mut T, metadata: SnapshotMetadata) -> Result<Snapshot, Broken> {
    let state = Bytes::from_static(b"a state");
    let received = subject.receive_snapshot(Snapshot { metadata, data: state.clone() });
    let snapshot = received.map_err(|error| Broken::refused("receive_snapshot", error))?;
    match subject.snapshot_state(&snapshot) {
        Ok(found) if found == state => Ok(snapshot),
        Ok(found) => {
            Err(Broken::new(Rule::State, format!("snapshot_state is {state:?}"), format!("{found:?}")))
        }
        Err(error) => Err(Broken::refused("snapshot_state", error)),
    }
}

/// Checks that after a crash the storage is in one of the states since the last sync.
fn survive<T: StorageUnderTest>(subject: &mut T, model: &mut Model) -> Result<(), Broken> {
    let possible = model.possible();
    let mut newest = None;
    for (at, state) in possible.iter().enumerate().rev() {
        match compare_fully(subject, state) {
            Ok(()) => {
                model.restart_at(at);
                return model.note_first(first_index(subject)?);
            }
            Err(broken) => newest = newest.or(Some(broken)),
        }
    }
    let only_synced = possible.len() == 1;
    let older = |state: &State| compare_fully(subject, state).is_ok();
    let rule = if only_synced || model.older().iter().any(older) { Rule::Durable } else { Rule::Whole };
    Err(newest.map_or_else(|| Broken::new(rule, "a state", "none"), |broken| broken.after_a_crash(rule)))
}

/// Compares the storage of a simulated node with `expected` after a crash. Returns the hard state that it
/// holds.
///
/// Only the commit index may have been written without a sync, so the storage may hold any value between the
/// last synced one and the newest.
pub(crate) fn compare_after_crash<T: StorageUnderTest>(
    subject: &mut T,
    expected: &Expected,
) -> Result<HardState, String> {
    let found = subject.storage().initial_state().map_err(|error| format!("initial_state: {error}"))?;
    let state = State::of(expected, found.hard_state.commit);
    compare_briefly(subject, &state).map_err(|broken| broken.to_string())?;
    Ok(state.hard_state)
}

/// Checks that the log of a storage ends like that of another.
pub(crate) fn compare_end(storage: &impl Storage, own: &MemoryStorage) -> Result<(), String> {
    let (Ok(last), Ok(found)) = (own.last_index(), storage.last_index()) else {
        return Err("last_index fails".to_owned());
    };
    if found != last {
        return Err(format!("last_index is {found}, not {last}"));
    }
    match (own.term(last), storage.term(last)) {
        (Ok(term), Ok(found)) if term == found => Ok(()),
        (term, found) => Err(format!("the term of {last} is {found:?}, not {term:?}")),
    }
}
