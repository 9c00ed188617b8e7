//! The interface between the simulation and a library.

use bytes::Bytes;

use super::model::Model;

/// A message, with the receiver's number and its encoded length.
pub struct Packet<M> {
    pub to: usize,
    pub bytes: u64,
    pub message: M,
}

/// The contents of a `Ready`. Its entries are already in the storage, but count as durable only after the
/// sync.
pub struct Work<M> {
    pub packets: Vec<Packet<M>>,
    /// The index of a received snapshot.
    pub restored: Option<u64>,
    /// The commands of the committed entries, which are acknowledged as applied. Other entries are empty.
    pub applied: Vec<Bytes>,
    /// The index and the context of each confirmed read.
    pub reads: Vec<(u64, Bytes)>,
    pub write: Write<M>,
}

/// The part of a `Ready` that waits for the disk.
pub struct Write<M> {
    pub number: u64,
    pub must_sync: bool,
    pub packets: Vec<Packet<M>>,
}

/// Something that a world may need, and that not every library has.
#[derive(Clone, Copy, PartialEq)]
pub enum Feature {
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
pub enum Seat {
    Voter,
    Learner,
    Removed,
}

/// A node. Its number is one less than its id.
pub trait Replica {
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
