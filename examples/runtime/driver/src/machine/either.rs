//! One interface to both kinds of state machine.

use std::io::{self, Read};
use std::sync::{PoisonError, RwLock, TryLockError};

use bytes::Bytes;
use raft_core::sessions::Record;

use super::batch::Batch;
use super::codec::Codec;
use super::durable::{DurableMachine, OnDisk};
use super::in_memory::{StateMachine, WriteSnapshot};
use crate::fatal::Fatal;

mod sealed {
    pub trait Sealed {}
}

/// A state machine that a `Host` can run: any [`StateMachine`], or a [`DurableMachine`] in [`OnDisk`].
/// Implement one of those traits, not this one.
// The hidden items take no `self` and have names of their own, so that they can't be confused with those of
// the other traits.
pub trait Machine: sealed::Sealed + Sized + Send + Sync + 'static {
    /// The answer to a command.
    type Output: Send + 'static;
    /// The type that reads get.
    type State;

    #[doc(hidden)]
    const KNOWN_COMMANDS: u32;
    #[doc(hidden)]
    const DIGESTS: u32;
    #[doc(hidden)]
    const OUTPUTS: Option<Codec<Self::Output>>;
    #[doc(hidden)]
    const IS_ON_DISK: bool;

    #[doc(hidden)]
    fn lend_state<T>(this: &Self, read: impl FnOnce(&Self::State) -> T) -> T;
    /// Returns `None` instead of waiting for a reader.
    #[doc(hidden)]
    fn try_lend_state<T>(this: &Self, read: impl FnOnce(&Self::State) -> T) -> Option<T>;
    #[doc(hidden)]
    fn try_check_command(this: &Self, command: &Bytes) -> Option<Result<(), String>>;
    #[doc(hidden)]
    fn check_command(this: &Self, command: &Bytes) -> Result<(), String>;
    #[doc(hidden)]
    fn apply_batch(this: &mut Self, batch: &mut Batch<'_, Self::Output>) -> Result<(), Fatal>;
    #[doc(hidden)]
    fn stored_records(this: &mut Self) -> io::Result<Vec<Record>>;
    #[doc(hidden)]
    fn holds_data(_: &mut Self) -> io::Result<bool> {
        Ok(false)
    }
    #[doc(hidden)]
    fn sync_state(this: &mut Self) -> io::Result<()>;
    #[doc(hidden)]
    fn freeze_state(this: &mut Self) -> io::Result<WriteSnapshot>;
    #[doc(hidden)]
    fn freeze_digest(this: &mut Self) -> io::Result<Option<WriteSnapshot>>;
    #[doc(hidden)]
    fn replace_state(this: &RwLock<Self>, from: &mut dyn Read) -> io::Result<()>;
}

impl<M: StateMachine> sealed::Sealed for M {}

impl<M: StateMachine> Machine for M {
    type Output = <M as StateMachine>::Output;
    type State = M;

    const KNOWN_COMMANDS: u32 = M::COMMAND_VERSION;
    const DIGESTS: u32 = M::DIGEST_VERSION;
    const OUTPUTS: Option<Codec<<M as StateMachine>::Output>> = M::OUTPUT_CODEC;
    const IS_ON_DISK: bool = false;

    fn lend_state<T>(this: &M, read: impl FnOnce(&M) -> T) -> T {
        read(this)
    }

    fn try_lend_state<T>(this: &M, read: impl FnOnce(&M) -> T) -> Option<T> {
        Some(read(this))
    }

    fn try_check_command(this: &M, command: &Bytes) -> Option<Result<(), String>> {
        Some(this.check(command))
    }

    fn check_command(this: &M, command: &Bytes) -> Result<(), String> {
        this.check(command)
    }

    fn apply_batch(this: &mut M, batch: &mut Batch<'_, <M as StateMachine>::Output>) -> Result<(), Fatal> {
        batch.run_in_memory(|index, command| {
            this.check(command).map_err(|reason| Fatal::UnknownCommand { index, reason })?;
            Ok(this.apply(index, command))
        })
    }

    fn stored_records(_: &mut M) -> io::Result<Vec<Record>> {
        Ok(Vec::new())
    }

    fn sync_state(_: &mut M) -> io::Result<()> {
        Ok(())
    }

    fn freeze_state(this: &mut M) -> io::Result<WriteSnapshot> {
        Ok(this.snapshot())
    }

    fn freeze_digest(this: &mut M) -> io::Result<Option<WriteSnapshot>> {
        Ok(this.digest())
    }

    fn replace_state(this: &RwLock<M>, from: &mut dyn Read) -> io::Result<()> {
        // Reads continue while the new state is built, and while the old one is freed.
        let new = M::restore(from)?;
        let _old = std::mem::replace(&mut *this.write().unwrap_or_else(PoisonError::into_inner), new);
        Ok(())
    }
}

impl<D> OnDisk<D> {
    fn get_mut(&mut self) -> &mut D {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<D: DurableMachine> sealed::Sealed for OnDisk<D> {}

impl<D: DurableMachine> Machine for OnDisk<D> {
    type Output = D::Output;
    type State = D;

    const KNOWN_COMMANDS: u32 = D::COMMAND_VERSION;
    const DIGESTS: u32 = D::DIGEST_VERSION;
    const OUTPUTS: Option<Codec<D::Output>> = D::OUTPUT_CODEC;
    const IS_ON_DISK: bool = true;

    fn lend_state<T>(this: &Self, read: impl FnOnce(&D) -> T) -> T {
        read(&this.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn try_lend_state<T>(this: &Self, read: impl FnOnce(&D) -> T) -> Option<T> {
        match this.0.try_lock() {
            Ok(machine) => Some(read(&machine)),
            Err(TryLockError::Poisoned(machine)) => Some(read(&machine.into_inner())),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    fn try_check_command(this: &Self, command: &Bytes) -> Option<Result<(), String>> {
        Self::try_lend_state(this, |machine| machine.check(command))
    }

    fn check_command(this: &Self, command: &Bytes) -> Result<(), String> {
        Self::lend_state(this, |machine| machine.check(command))
    }

    fn apply_batch(this: &mut Self, batch: &mut Batch<'_, D::Output>) -> Result<(), Fatal> {
        let machine = this.get_mut();
        batch.check_ahead(|index, command| {
            machine.check(command).map_err(|reason| Fatal::UnknownCommand { index, reason })
        })?;
        machine.apply(batch).map_err(|error| {
            let is_damage = D::is_damage(&error);
            let failure = Fatal::machine("apply commands")(error);
            if is_damage { Fatal::Damaged { reason: failure.to_string() } } else { failure }
        })
    }

    fn stored_records(this: &mut Self) -> io::Result<Vec<Record>> {
        this.get_mut().records()
    }

    fn holds_data(this: &mut Self) -> io::Result<bool> {
        this.get_mut().has_data()
    }

    fn sync_state(this: &mut Self) -> io::Result<()> {
        this.get_mut().sync()
    }

    fn freeze_state(this: &mut Self) -> io::Result<WriteSnapshot> {
        this.get_mut().snapshot()
    }

    fn freeze_digest(this: &mut Self) -> io::Result<Option<WriteSnapshot>> {
        this.get_mut().digest()
    }

    fn replace_state(this: &RwLock<Self>, from: &mut dyn Read) -> io::Result<()> {
        this.write().unwrap_or_else(PoisonError::into_inner).get_mut().install(from)
    }
}
