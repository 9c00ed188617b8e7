//! The user's state machine, as the simulation sees it.

use std::fmt::Debug;
use std::io;
use std::path::Path;

use bytes::Bytes;
use fastrand::Rng;

use crate::machine::Machine;

/// A copy of a state that can be compared and shown.
pub(super) trait Comparable: PartialEq + Debug {}

impl<V: PartialEq + Debug> Comparable for V {}

/// The functions that describe the state machine under test.
pub(super) struct Subject<'a, M: Machine, V> {
    pub(super) open: &'a dyn Fn(&Path) -> io::Result<M>,
    pub(super) command: &'a dyn Fn(&mut Rng) -> Bytes,
    pub(super) view: &'a dyn Fn(&M::State) -> V,
}

impl<M: Machine, V> Subject<'_, M, V> {
    pub(super) fn view_of(&self, machine: &M) -> V {
        M::lend_state(machine, self.view)
    }
}
