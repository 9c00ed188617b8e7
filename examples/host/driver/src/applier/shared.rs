//! The lock around a state machine.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, TryLockError};

use bytes::Bytes;

use crate::address_book::{FIRST_VERSION, Uid};
use crate::machine::{Machine, RequestId};
use crate::write::WriteError;

/// A handle to a driver's state machine, for reading it on any thread.
pub struct Shared<M> {
    pub(super) machine: Arc<RwLock<M>>,
    /// The version of commands that all members know.
    commands: Arc<AtomicU32>,
    /// The identity of the cluster, once it is known.
    pub(crate) cluster: Arc<OnceLock<Uid>>,
}

impl<M> Clone for Shared<M> {
    fn clone(&self) -> Shared<M> {
        Shared {
            machine: self.machine.clone(),
            commands: self.commands.clone(),
            cluster: self.cluster.clone(),
        }
    }
}

impl<M> Shared<M> {
    pub(super) fn new(machine: M) -> Shared<M> {
        Shared {
            machine: Arc::new(RwLock::new(machine)),
            commands: Arc::new(AtomicU32::new(FIRST_VERSION)),
            cluster: Arc::default(),
        }
    }

    /// Returns the state machine. No commands are applied until the result is dropped.
    pub fn read(&self) -> RwLockReadGuard<'_, M> {
        self.machine.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the latest version of commands that all members know: see
    /// [`StateMachine::COMMAND_VERSION`](crate::StateMachine::COMMAND_VERSION).
    pub fn command_version(&self) -> u32 {
        self.commands.load(Ordering::Acquire)
    }

    /// Returns the identity of the cluster, once this node knows it.
    pub fn cluster(&self) -> Option<Uid> {
        self.cluster.get().copied()
    }

    pub(crate) fn set_command_version(&self, version: u32) {
        self.commands.store(version, Ordering::Release);
    }

    /// Returns the state machine, unless there is another handle.
    #[doc(hidden)]
    pub fn into_inner(self) -> Option<M> {
        Some(Arc::into_inner(self.machine)?.into_inner().unwrap_or_else(PoisonError::into_inner))
    }

    #[doc(hidden)]
    pub fn write(&self) -> RwLockWriteGuard<'_, M> {
        self.machine.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<M: Machine> Shared<M> {
    /// Calls `read` with the state of a machine in memory or on disk. No commands are applied meanwhile.
    pub fn with_state<T>(&self, read: impl FnOnce(&M::State) -> T) -> T {
        M::lend_state(&self.read(), read)
    }

    /// Checks a client's command before you [`submit`](crate::driver::Driver::submit) it. Waits while a batch
    /// is applied, so call this on the client's thread.
    ///
    /// # Errors
    /// Returns [`WriteError::Refused`] if the state machine's `check` refuses the command.
    pub fn check(&self, command: &Bytes) -> Result<(), WriteError> {
        refuse_envelope::<M>(command)?;
        M::check_command(&self.read(), command).map_err(WriteError::Refused)
    }

    /// Like [`check`](Shared::check), but returns `None` instead of waiting for the state machine.
    pub fn try_check(&self, command: &Bytes) -> Option<Result<(), WriteError>> {
        let machine = match self.machine.try_read() {
            Ok(machine) => machine,
            Err(TryLockError::Poisoned(machine)) => machine.into_inner(),
            Err(TryLockError::WouldBlock) => return None,
        };
        if let Err(error) = refuse_envelope::<M>(command) {
            return Some(Err(error));
        }
        Some(M::try_check_command(&machine, command)?.map_err(WriteError::Refused))
    }
}

/// Keeps a client from passing its bytes off as a request id and another command, which nothing has checked.
fn refuse_envelope<M: Machine>(command: &Bytes) -> Result<(), WriteError> {
    if M::OUTPUTS.is_some() && RequestId::unwrap(command).is_some() {
        return Err(WriteError::Refused("its first eight bytes are reserved for request ids".to_owned()));
    }
    Ok(())
}
