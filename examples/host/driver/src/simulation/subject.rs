//! The user's state machine, as the simulation sees it.

use std::fmt::Debug;
use std::io;
use std::path::Path;

use bytes::Bytes;
use fastrand::Rng;

use crate::machine::{Envelope, Machine};

/// A copy of a state that can be compared and shown.
pub(super) trait Comparable: PartialEq + Debug {}

impl<V: PartialEq + Debug> Comparable for V {}

type Function<'a, A, T> = Box<dyn Fn(&A) -> T + 'a>;

/// The functions that describe the state machine under test.
pub(super) struct Subject<'a, M: Machine, V> {
    pub(super) open: Function<'a, Path, io::Result<M>>,
    pub(super) command: Box<dyn Fn(&mut Rng) -> Bytes + 'a>,
    pub(super) view: Function<'a, M::State, V>,
    pub(super) version: Option<Function<'a, Bytes, u32>>,
}

impl<M: Machine, V> Subject<'_, M, V> {
    pub(super) fn view_of(&self, machine: &M) -> V {
        M::lend_state(machine, &self.view)
    }

    /// Returns the version of a command with or without a request id, or zero if versions aren't simulated.
    pub(super) fn version_of(&self, command: &Bytes) -> u32 {
        let inner = Envelope::open(command).filter(|_| M::OUTPUTS.is_some()).map(|(_, inner)| inner);
        self.version.as_ref().map_or(0, |version| version(inner.as_ref().unwrap_or(command)))
    }
}
