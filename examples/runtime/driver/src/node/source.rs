//! The state machine with which a node starts, in memory or on disk.

use std::marker::PhantomData;
use std::path::{Path, PathBuf, absolute};
use std::{fmt, io};

use super::error::StartError;
use crate::applier::NewMachine;
use crate::machine::{DurableMachine, Machine, OnDisk, Profile, StateMachine};

/// The state machine for a start: a [`StateMachine`], or the result of [`on_disk`].
pub struct MachineSource<'a, M> {
    pub(crate) any: AnySource<'a>,
    machine: PhantomData<fn() -> M>,
}

/// A [`MachineSource`] without the type of its machine.
pub struct AnySource<'a> {
    pub(super) profile: Profile,
    /// The files that a repair sets aside. `None` if they are unknown.
    pub(crate) files: Option<Vec<PathBuf>>,
    open: Box<dyn FnMut() -> io::Result<NewMachine> + Send + 'a>,
    is_damage: fn(&io::Error) -> bool,
}

impl<'a, M> From<MachineSource<'a, M>> for AnySource<'a> {
    fn from(source: MachineSource<'a, M>) -> AnySource<'a> {
        source.any
    }
}

impl<M: Machine> MachineSource<'_, M> {
    fn of(machine: M) -> Self {
        MachineSource { any: AnySource::of(NewMachine::new(machine)), machine: PhantomData }
    }
}

#[cfg(feature = "simulation")]
impl MachineSource<'_, crate::machine::Untyped> {
    pub(crate) fn untyped(machine: NewMachine) -> Self {
        MachineSource { any: AnySource::of(machine), machine: PhantomData }
    }
}

impl AnySource<'_> {
    /// Returns whether it is a [`DurableMachine`].
    pub fn is_on_disk(&self) -> bool {
        self.profile.is_on_disk
    }

    /// Wraps a machine that can't be opened again.
    pub fn of(machine: NewMachine) -> Self {
        let profile = machine.profile;
        let mut machine = Some(machine);
        AnySource {
            profile,
            files: (!profile.is_on_disk).then(Vec::new),
            open: Box::new(move || machine.take().ok_or_else(|| io::Error::other("start the node again"))),
            is_damage: |_| false,
        }
    }

    /// Returns the files that a repair sets aside, which must not contain the data directory.
    pub fn files_beside(&self, data_dir: &Path) -> Result<Option<Vec<PathBuf>>, StartError> {
        let data_dir = absolute(data_dir).unwrap_or_default();
        match self.files.iter().flatten().find(|path| absolute(path).is_ok_and(|it| data_dir.starts_with(it)))
        {
            Some(path) => Err(StartError::Options(format!(
                "{} contains the data directory: list only the machine's files",
                path.display()
            ))),
            None => Ok(self.files.clone()),
        }
    }

    /// Returns the machine, or else the damage of its files. The outer error is one that no repair fixes.
    pub(super) fn open(&mut self) -> Result<Result<NewMachine, StartError>, StartError> {
        let unopened = |error| StartError::Machine(format!("its files can't be opened: {error}"));
        match (self.open)() {
            Err(error) if !(self.is_damage)(&error) => Err(unopened(error)),
            opened => Ok(opened.map_err(unopened)),
        }
    }
}

impl<M: StateMachine> From<M> for MachineSource<'_, M> {
    fn from(machine: M) -> Self {
        MachineSource::of(machine)
    }
}

impl<M> fmt::Debug for MachineSource<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MachineSource").field("files", &self.any.files).finish_non_exhaustive()
    }
}

/// Describes a [`DurableMachine`] for the start of a node. A repair replaces its files if they are lost,
/// [damaged](DurableMachine::is_damage) or don't fit the log.
///
/// `files` lists the files or directories of the machines of all groups, and no mount point. `open` opens the
/// machine of the first group, or creates it if its files are missing. A repair calls it again.
/// Open the machines of other groups only after the start.
pub fn on_disk<'a, D: DurableMachine>(
    files: impl IntoIterator<Item = PathBuf>,
    mut open: impl FnMut() -> io::Result<D> + Send + 'a,
) -> MachineSource<'a, OnDisk<D>> {
    let any = AnySource {
        profile: Profile::of::<OnDisk<D>>(),
        files: Some(files.into_iter().collect()),
        open: Box::new(move || Ok(NewMachine::new(OnDisk::new(open()?)))),
        is_damage: D::is_damage,
    };
    MachineSource { any, machine: PhantomData }
}
