//! The only part of a run that knows the user's types.

use std::any::Any;
use std::fmt::Debug;
use std::io;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};

use bytes::Bytes;
use fastrand::Rng;
use futures_channel::oneshot::Sender;
use raft_core::{ReadError, ReadMode};
use raft_disk::{GroupId, Uid};
use raft_proto::{Index, LogPosition};

use super::difference::Difference;
use super::subject::{AnyWriteResult, Bug, Model, Output, Subject, hide_output, is_known};
use crate::applier::{AnyMachine, NewMachine};
use crate::backup::{BackupError, NewCluster, Recovery};
use crate::fatal::Fatal;
use crate::machine::{Batch, Bookmark, Command, Envelope, Machine, Profile, Sessions, Untyped};
use crate::node::{Request, WritePolicy};

type Function<'a, A, T> = Box<dyn Fn(&A) -> T + 'a>;

/// The functions that describe the state machine under test.
pub(super) struct Functions<'a, M: Machine, V> {
    pub(super) open: Function<'a, Path, io::Result<M>>,
    pub(super) command: Box<dyn Fn(&mut Rng) -> Bytes + 'a>,
    pub(super) view: Function<'a, M::State, V>,
    pub(super) version: Option<Function<'a, Bytes, u32>>,
}

impl<M: Machine, V> Functions<'_, M, V> {
    fn view_of(&self, machine: &M) -> V {
        M::lend_state(machine, &self.view)
    }
}

impl<M: Machine<Output: Debug>, V: PartialEq + Debug> Subject for Functions<'_, M, V> {
    fn profile(&self) -> Profile {
        Profile::of::<M>()
    }

    fn command(&self, rng: &mut Rng) -> Bytes {
        (self.command)(rng)
    }

    fn has_versions(&self) -> bool {
        self.version.is_some()
    }

    fn version_of(&self, command: &Bytes) -> u32 {
        let Some(version) = &self.version else { return 0 };
        match Envelope::open(command) {
            Some((_, inner)) if M::OUTPUTS.is_some() => version(&inner),
            _ => version(command),
        }
    }

    fn open_model(&self, directory: &Path) -> io::Result<Box<dyn Model + '_>> {
        let machine = (self.open)(directory)?;
        let states = vec![(Index::ZERO, self.view_of(&machine))];
        Ok(Box::new(TypedModel { functions: self, machine: RwLock::new(machine), states }))
    }

    fn recover(
        &self,
        cluster: NewCluster<'_>,
        recovery: &Recovery,
        machines: &dyn Fn(GroupId) -> io::Result<PathBuf>,
    ) -> Result<(), BackupError> {
        cluster.recover(recovery, |_, group| (self.open)(&machines(group)?)).map(drop)
    }

    fn write(&self, command: Bytes, policy: WritePolicy, answer: Sender<AnyWriteResult>) -> Request<Untyped> {
        Request::<M>::write_with(command, policy, |result| drop(answer.send(result.map(hide_output))))
            .untyped()
    }

    fn read(&self, mode: ReadMode, answer: Sender<Result<(), ReadError>>) -> Request<Untyped> {
        Request::<M>::read(mode, |state| _ = answer.send(state.map(|_| ()))).untyped()
    }

    fn accepts(&self, machine: &AnyMachine, command: &Bytes) -> bool {
        let machine = machine.shared::<M>();
        // The first call reports a panic, which a node would turn into a refusal.
        M::check_command(&machine.read(), command).is_ok() && machine.check(command).is_ok()
    }

    fn has_digest(&self, machine: &AnyMachine) -> bool {
        matches!(M::freeze_digest(&mut machine.shared::<M>().write()), Ok(Some(_)))
    }

    fn are_equal(&self, machines: [&AnyMachine; 2]) -> bool {
        let [first, second] = machines.map(|machine| self.view_of(&machine.shared::<M>().read()));
        first == second
    }

    fn plant(&self, machine: &AnyMachine, bug: Bug) {
        let mut applier = machine.lock::<M>();
        match bug {
            Bug::KnowsHalf => {
                applier.check_command =
                    |_, command| if is_known(command) { Ok(()) } else { Err("unknown".into()) };
            }
            Bug::Panics => {
                applier.apply_batch = |machine, batch| {
                    M::apply_batch(machine, batch)?;
                    resume_unwind(Box::new("a bug"))
                };
            }
            Bug::Fails => {
                applier.apply_batch = |machine, batch| {
                    M::apply_batch(machine, batch)?;
                    Err(Fatal::machine("apply")("a fault"))
                };
            }
        }
    }

    fn apply(&self, machine: &AnyMachine, position: LogPosition, command: Bytes) -> Result<(), Fatal> {
        machine.lock::<M>().replay(position, command)
    }

    fn read_error(&self, machine: &AnyMachine) -> Option<String> {
        Some(machine.shared::<M>().try_read(|_| ()).err()?.to_string())
    }
}

struct TypedModel<'a, M: Machine, V> {
    functions: &'a Functions<'a, M, V>,
    /// Only a restore needs the lock.
    machine: RwLock<M>,
    /// The state before the first command, and after each one that took effect.
    states: Vec<(Index, V)>,
}

impl<M: Machine, V> TypedModel<'_, M, V> {
    fn get(&mut self) -> &mut M {
        self.machine.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    fn view(&mut self) -> V {
        self.functions.view_of(self.get())
    }
}

fn compare<V: PartialEq + Debug>(found: &V, right: &V) -> Option<Difference> {
    if found == right { None } else { Some(Difference::of(found, right)) }
}

impl<M: Machine<Output: Debug>, V: PartialEq + Debug> Model for TypedModel<'_, M, V> {
    fn machine(&mut self) -> &dyn Any {
        self.get()
    }

    fn accepts(&mut self, command: &Bytes) -> bool {
        M::check_command(self.get(), command).is_ok()
    }

    fn apply(&mut self, position: LogPosition, bytes: Bytes) -> Result<Option<Box<dyn Output>>, Fatal> {
        let commands = [Command { position, bytes, caller: None }];
        let mut sessions = Sessions::default();
        let bookmark = Bookmark { directory: Uid(0), group: GroupId::FIRST, position };
        let mut batch = Batch::new(&commands, &mut sessions, None, bookmark);
        M::apply_batch(self.get(), &mut batch)?;
        let Some(Ok(output)) = batch.finish().unwrap_or_default().pop() else { return Ok(None) };
        Ok(Some(Box::new(output)))
    }

    fn remember(&mut self, index: Index) {
        debug_assert!(self.states.last().is_some_and(|(last, _)| *last < index));
        let state = self.view();
        self.states.push((index, state));
    }

    fn compare(&self, machine: &AnyMachine, applied: Index) -> Option<Difference> {
        let (_, right) = &self.states[self.states.partition_point(|(index, _)| *index <= applied) - 1];
        compare(&self.functions.view_of(&machine.shared::<M>().read()), right)
    }

    fn open_replica(&self, directory: &Path) -> io::Result<(NewMachine, Option<Difference>)> {
        let machine = (self.functions.open)(directory)?;
        let difference =
            if M::IS_ON_DISK { None } else { compare(&self.functions.view_of(&machine), &self.states[0].1) };
        Ok((NewMachine::new(machine), difference))
    }

    fn snapshot(&mut self, to: &mut dyn io::Write) -> io::Result<()> {
        M::freeze_state(self.get())?(to)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<Option<Difference>> {
        let before = self.view();
        M::replace_state(&self.machine, from)?;
        Ok(compare(&self.view(), &before))
    }
}
