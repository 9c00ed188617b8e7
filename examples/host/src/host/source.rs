//! The state machine with which a node starts, in memory or on disk.

use std::path::PathBuf;
use std::{fmt, io};

use raft_driver::{DurableMachine, Machine, OnDisk, StateMachine};

/// The argument of [`Settings::start`](crate::Settings::start): a [`StateMachine`], or the result of
/// [`on_disk`].
pub struct MachineSource<'a, M> {
    /// The files that a repair sets aside. `None` if they are unknown.
    pub(super) files: Option<Vec<PathBuf>>,
    pub(super) open: Box<dyn FnMut() -> io::Result<M> + Send + 'a>,
    pub(super) is_damage: fn(&io::Error) -> bool,
}

impl<M: Machine> MachineSource<'_, M> {
    /// Wraps a machine that can't be opened again.
    pub(super) fn of(machine: M) -> Self {
        let mut machine = Some(machine);
        MachineSource {
            files: (!M::IS_ON_DISK).then(Vec::new),
            open: Box::new(move || machine.take().ok_or_else(|| io::Error::other("start the node again"))),
            is_damage: |_| false,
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
        f.debug_struct("MachineSource").field("files", &self.files).finish_non_exhaustive()
    }
}

/// Describes a [`DurableMachine`] for [`Settings::start`](crate::Settings::start). A repair replaces its files
/// if they are lost, [damaged](DurableMachine::is_damage) or don't fit the log.
///
/// `files` lists the files or directories of the machines of all groups, and no mount point. `open` opens the
/// machine of the first group, or creates it if its files are missing. A repair calls it again.
/// Open the machines of other groups only after the start.
pub fn on_disk<'a, D: DurableMachine>(
    files: impl IntoIterator<Item = PathBuf>,
    mut open: impl FnMut() -> io::Result<D> + Send + 'a,
) -> MachineSource<'a, OnDisk<D>> {
    MachineSource {
        files: Some(files.into_iter().collect()),
        open: Box::new(move || open().map(OnDisk::new)),
        is_damage: D::is_damage,
    }
}
