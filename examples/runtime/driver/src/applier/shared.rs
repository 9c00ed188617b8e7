//! The lock around a state machine.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, TryLockError};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ReadError;
use raft_disk::internal::FIRST_VERSION;
use raft_disk::{AddressBook, Uid};

use super::failure::{Failure, guard_check};
use super::speed::Speed;
use crate::fatal::Fatal;
use crate::machine::{Envelope, Machine, Profile};
use crate::write::WriteError;

/// A handle to a group's state machine, for reading it on any thread.
pub struct Shared<M> {
    pub(super) machine: Arc<RwLock<M>>,
    facts: Arc<Facts>,
}

/// The facts that callers need without the lock.
struct Facts {
    profile: Profile,
    commands: AtomicU32,
    stamps: AtomicBool,
    is_held: AtomicBool,
    cluster: OnceLock<Uid>,
    failure: OnceLock<Failure>,
    cost_nanos: AtomicU64,
    batch_nanos: AtomicU64,
    fixed_nanos: AtomicU64,
    is_congested: AtomicBool,
}

impl<M> Clone for Shared<M> {
    fn clone(&self) -> Shared<M> {
        Shared { machine: self.machine.clone(), facts: self.facts.clone() }
    }
}

impl<M> Shared<M> {
    pub(super) fn new(machine: M, profile: Profile) -> Shared<M> {
        let facts = Facts {
            profile,
            commands: FIRST_VERSION.into(),
            stamps: false.into(),
            is_held: false.into(),
            cluster: OnceLock::new(),
            failure: OnceLock::new(),
            cost_nanos: 0.into(),
            batch_nanos: 0.into(),
            fixed_nanos: 0.into(),
            is_congested: false.into(),
        };
        Shared { machine: Arc::new(RwLock::new(machine)), facts: Arc::new(facts) }
    }

    /// Returns a handle that shares the facts, but can't reach the state.
    pub(super) fn without_state(&self) -> Shared<()> {
        Shared { machine: Arc::default(), facts: self.facts.clone() }
    }

    pub(crate) fn profile(&self) -> &Profile {
        &self.facts.profile
    }

    /// Lets callers use the versions and the identity in an address book.
    pub(crate) fn publish(&self, book: &AddressBook) {
        self.facts.stamps.store(book.stamps, Ordering::Release);
        self.facts.is_held.store(book.held == Some(true), Ordering::Release);
        if let Some(cluster) = book.cluster {
            self.facts.cluster.get_or_init(|| cluster);
        }
        self.facts.commands.store(book.command_version().min(self.profile().commands), Ordering::Release);
    }

    /// Returns the state machine. No commands are applied until the result is dropped.
    pub fn read(&self) -> RwLockReadGuard<'_, M> {
        self.machine.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the latest version of commands that all members know: see
    /// [`StateMachine::COMMAND_VERSION`](crate::StateMachine::COMMAND_VERSION).
    pub fn command_version(&self) -> u32 {
        self.facts.commands.load(Ordering::Acquire)
    }

    /// Returns the identity of the cluster, once this node knows it.
    pub fn cluster(&self) -> Option<Uid> {
        self.facts.cluster.get().copied()
    }

    /// Returns whether an operator holds back new commands.
    pub fn is_upgrade_held(&self) -> bool {
        self.facts.is_held.load(Ordering::Acquire)
    }

    /// Returns the average time for checking and applying a command.
    pub(crate) fn cost(&self) -> Duration {
        Duration::from_nanos(self.facts.cost_nanos.load(Ordering::Relaxed))
    }

    /// Returns the time of the last batch.
    pub(crate) fn last_batch(&self) -> Duration {
        Duration::from_nanos(self.facts.batch_nanos.load(Ordering::Relaxed))
    }

    /// Returns the time of a batch without commands.
    pub(crate) fn fixed_time(&self) -> Duration {
        Duration::from_nanos(self.facts.fixed_nanos.load(Ordering::Relaxed))
    }

    pub(super) fn set_speed(&self, speed: &Speed) {
        self.facts.fixed_nanos.store(speed.fixed_time().as_nanos() as u64, Ordering::Relaxed);
        self.facts.cost_nanos.store(speed.cost().as_nanos() as u64, Ordering::Relaxed);
        self.facts.batch_nanos.store(speed.last_batch().as_nanos() as u64, Ordering::Relaxed);
    }

    /// Returns whether writes wait for their admission.
    pub(crate) fn is_congested(&self) -> bool {
        self.facts.is_congested.load(Ordering::Relaxed)
    }

    pub(crate) fn set_congested(&self, is_congested: bool) {
        self.facts.is_congested.store(is_congested, Ordering::Relaxed);
    }

    pub(crate) fn has_stamps(&self) -> bool {
        self.facts.stamps.load(Ordering::Acquire)
    }

    /// Returns the error or the panic with which `apply` has ended. It names the entry. The state may include
    /// a part of that entry, so don't use it.
    pub fn failure(&self) -> Option<&Fatal> {
        self.facts.failure.get().map(|failure| &failure.error)
    }

    /// Checks that the state may be read.
    ///
    /// # Errors
    /// Returns an error after a [`failure`](Shared::failure).
    pub fn check_intact(&self) -> Result<(), ReadError> {
        self.facts
            .failure
            .get()
            .map_or(Ok(()), |&Failure { index, .. }| Err(ReadError::MachineFailed { index }))
    }

    /// Ends all reads. The caller must still hold the lock under which the batch has failed.
    pub(super) fn fail(&self, failure: Failure) {
        self.facts.failure.get_or_init(|| failure);
    }

    fn try_lock(&self) -> Option<RwLockReadGuard<'_, M>> {
        match self.machine.try_read() {
            Ok(machine) => Some(machine),
            Err(TryLockError::Poisoned(machine)) => Some(machine.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    #[doc(hidden)]
    pub fn write(&self) -> RwLockWriteGuard<'_, M> {
        self.machine.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<M: Machine> Shared<M> {
    /// Calls `read` with the state of a machine in memory or on disk. No commands are applied meanwhile.
    ///
    /// # Panics
    /// Panics if `apply` has panicked. [`try_read`](Shared::try_read) returns an error instead.
    #[expect(clippy::panic, reason = "the signature has no error, and the state is half applied")]
    pub fn with_state<T>(&self, read: impl FnOnce(&M::State) -> T) -> T {
        let machine = self.read();
        if let Some(Failure { error, is_panic: true, .. }) = self.facts.failure.get() {
            panic!("{error}");
        }
        M::lend_state(&machine, read)
    }

    /// Like [`with_state`](Shared::with_state), but returns `None` instead of waiting for the state machine.
    ///
    /// # Errors
    /// Returns an error after a [`failure`](Shared::failure).
    pub fn try_read<T>(&self, read: impl FnOnce(&M::State) -> T) -> Result<Option<T>, ReadError> {
        let Some(machine) = self.try_lock() else { return Ok(None) };
        self.check_intact().map(|()| M::try_lend_state(&machine, read))
    }

    /// Checks a client's command before you write it. Waits while a batch is applied, so call this on the
    /// client's thread.
    ///
    /// # Errors
    /// Returns [`WriteError::Refused`] if the state machine's `check` refuses the command, or panics.
    pub fn check(&self, command: &Bytes) -> Result<(), WriteError> {
        refuse_envelope::<M>(command)?;
        guard_check(|| M::check_command(&self.read(), command)).map_err(WriteError::Refused)
    }

    /// Like [`check`](Shared::check), but returns `None` instead of waiting for the state machine.
    pub fn try_check(&self, command: &Bytes) -> Option<Result<(), WriteError>> {
        let machine = self.try_lock()?;
        if let Err(error) = refuse_envelope::<M>(command) {
            return Some(Err(error));
        }
        guard_check(|| M::try_check_command(&machine, command).transpose())
            .map_err(WriteError::Refused)
            .transpose()
    }
}

/// Keeps a client from passing its bytes off as a request id and another command, which nothing has checked.
fn refuse_envelope<M: Machine>(command: &Bytes) -> Result<(), WriteError> {
    if M::OUTPUTS.is_some() && Envelope::open(command).is_some() {
        return Err(WriteError::Refused("its first eight bytes are reserved for request ids".to_owned()));
    }
    Ok(())
}
