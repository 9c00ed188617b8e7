//! A state machine and its applier, for the code that doesn't know their type.
//!
//! A node holds only these, so it is compiled once, and not in each user's crate.

use std::any::Any;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_disk::{AddressBook, GroupId, LogReader, SnapshotStore, Uid};
use raft_proto::{Index, SnapshotMetadata};
use slog::Logger;

use super::{Applier, CheckOwn, Mailbox, OpenError, Shared};
use crate::machine::{Machine, Profile};

/// The calls of an [`Applier`] that a node needs. Each waits for the task in progress.
pub(crate) trait AnyApplier: Any + Send + Sync {
    fn run_next(&self) -> bool;
    fn load(
        &self,
        log: &LogReader,
        snapshots: &SnapshotStore,
    ) -> Result<Option<(SnapshotMetadata, AddressBook)>, OpenError>;
    fn applied(&self) -> Index;
    fn set_simulated_cost(&self, cost: Option<Duration>);
    fn set_check_own(&self, check: CheckOwn);
}

struct Typed<M: Machine> {
    shared: Shared<M>,
    /// Locked by the thread that has claimed the mailbox.
    applier: Mutex<Applier<M>>,
}

impl<M: Machine> Typed<M> {
    fn lock(&self) -> MutexGuard<'_, Applier<M>> {
        self.applier.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<M: Machine> AnyApplier for Typed<M> {
    fn run_next(&self) -> bool {
        self.lock().run_next()
    }

    fn load(
        &self,
        log: &LogReader,
        snapshots: &SnapshotStore,
    ) -> Result<Option<(SnapshotMetadata, AddressBook)>, OpenError> {
        self.lock().load(log, snapshots)
    }

    fn applied(&self) -> Index {
        self.lock().applied()
    }

    fn set_simulated_cost(&self, cost: Option<Duration>) {
        self.lock().simulated_cost = cost;
    }

    fn set_check_own(&self, check: CheckOwn) {
        self.lock().check_own = check;
    }
}

/// A handle to the state machine of a group.
#[derive(Clone)]
pub struct AnyMachine {
    /// The facts that need no lock, such as the version of commands.
    pub facts: Shared<()>,
    /// The tasks of its applier.
    pub mailbox: Arc<Mailbox>,
    pub(crate) applier: Arc<dyn AnyApplier>,
}

impl AnyMachine {
    pub(crate) fn new<M: Machine>(applier: Applier<M>) -> AnyMachine {
        AnyMachine {
            facts: applier.machine.without_state(),
            mailbox: applier.mailbox.clone(),
            applier: Arc::new(Typed { shared: applier.machine.clone(), applier: Mutex::new(applier) }),
        }
    }

    /// Runs the next task in the mailbox. Returns whether there was one.
    pub fn run_next(&self) -> bool {
        self.applier.run_next()
    }

    /// Lets a runtime check the commands of its clients on further threads. A machine on disk takes one call
    /// at a time, so it keeps checking them in turn.
    pub fn check_in_parallel(&self, check: CheckOwn) {
        if !self.facts.profile().is_on_disk {
            self.applier.set_check_own(check);
        }
    }

    /// Returns the state machine.
    ///
    /// # Panics
    /// Panics unless `M` is its type. The public handles have the same `M` for all groups and requests.
    pub fn shared<M: Machine>(&self) -> &Shared<M> {
        &self.typed().shared
    }

    /// Returns the applier, for a test that injects faults.
    #[cfg(feature = "simulation")]
    pub(crate) fn lock<M: Machine>(&self) -> MutexGuard<'_, Applier<M>> {
        self.typed().lock()
    }

    #[expect(clippy::expect_used, reason = "the types of the public handles rule it out")]
    fn typed<M: Machine>(&self) -> &Typed<M> {
        let applier: &dyn Any = &*self.applier;
        applier.downcast_ref().expect("all groups of a node have one type of state machine")
    }
}

/// A state machine that belongs to no group yet.
pub struct NewMachine {
    pub(crate) profile: Profile,
    assign: Box<dyn FnOnce(Uid, GroupId, Logger) -> AnyMachine + Send>,
}

impl NewMachine {
    /// Hides the type of a state machine.
    pub fn new<M: Machine>(machine: M) -> NewMachine {
        let assign = |directory, group, log| AnyMachine::new(Applier::new(machine, directory, group, log));
        NewMachine { profile: Profile::of::<M>(), assign: Box::new(assign) }
    }

    /// Makes it the state machine of a group in a data directory.
    pub(crate) fn assign(self, directory: Uid, group: GroupId, log: Logger) -> AnyMachine {
        (self.assign)(directory, group, log)
    }
}
