//! The interface between the simulation and a library.

use bytes::Bytes;

use super::model::Model;

/// A message, with the receiver's number and its encoded length.
pub(crate) struct Packet<M> {
    pub(crate) to: usize,
    pub(crate) bytes: u64,
    pub(crate) message: M,
}

/// The contents of a `Ready`. Its entries are already in the storage, but count as durable only after the
/// sync.
pub(crate) struct Work<M> {
    pub(crate) packets: Vec<Packet<M>>,
    /// The index of a received snapshot.
    pub(crate) restored: Option<u64>,
    /// The commands of the committed entries, which are acknowledged as applied. Other entries are empty.
    pub(crate) applied: Vec<Bytes>,
    /// The index and the context of each confirmed read.
    pub(crate) reads: Vec<(u64, Bytes)>,
    pub(crate) write: Write<M>,
}

/// The part of a `Ready` that waits for the disk.
pub(crate) struct Write<M> {
    pub(crate) number: u64,
    pub(crate) must_sync: bool,
    pub(crate) packets: Vec<Packet<M>>,
}

/// Something that a world may need, and that not every library has.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Feature {
    /// A cold or compacted [log](super::model::Log).
    SlowStorage,
    /// Followers hold appends that arrive early. Otherwise each small one that passes a large one causes
    /// copies.
    EarlyAppends,
    /// `commit_on_followers`.
    Precommits,
    Pauses,
    MembershipChanges,
}

/// The place of a node in the membership.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Seat {
    Voter,
    Learner,
    Removed,
}

/// A node. Its number is one less than its id.
pub(crate) trait Replica {
    type Message;

    /// Returns whether the library has a feature. If not, the methods for that feature are never called.
    fn has(_feature: Feature) -> bool {
        false
    }
    fn start(number: usize, model: &Model, seed: u64) -> Self;
    /// Starts again from the storage.
    fn restart(&mut self, seed: u64);
    fn tick(&mut self);
    fn step(&mut self, message: Self::Message);
    /// Returns whether the commands were accepted.
    fn propose(&mut self, commands: Vec<Bytes>) -> bool;
    /// A node that knows no leader drops the read.
    fn read(&mut self, context: Bytes);
    fn transfer(&mut self, to: usize);
    fn pause_entries(&mut self, _peer: usize, _is_paused: bool) {}
    /// Returns whether a node has this seat. If not, proposes the change.
    fn seat(&mut self, _node: usize, _seat: Seat) -> bool {
        true
    }
    fn report_unreachable(&mut self, peer: usize);
    fn leads(&self) -> bool;
    /// Returns the number of calls for entries and terms that the storage has had.
    fn storage_reads(&self) -> u64;
    /// Returns whether a cold log waits for its disk.
    fn is_fetching(&self) -> bool {
        false
    }
    fn on_fetched(&mut self) {}
    fn work(&mut self) -> Option<Work<Self::Message>>;
    fn on_persisted(&mut self, number: u64);
}
