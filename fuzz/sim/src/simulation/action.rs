//! The actions that make up a run. An action that isn't possible has no effect, so any part of a run can be
//! left out when a failure is shrunk.

use bytes::Bytes;
use raft_core::{ConfChangeKind, ConfChangeSingle, ConfChangeTransition, ConfChangeV2, Message, NodeId};

use crate::cancel::CANCELLED;
use crate::cluster::{CrashPoint, Occasion};
use crate::disk::ReadFault;
use crate::network::Kind;

/// Identifies a message by its sender, receiver, type and number. Nodes are counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageId {
    /// The sender.
    pub from: usize,
    /// The receiver.
    pub to: usize,
    /// The type of the message.
    pub kind: Kind,
    /// How many messages of this type the sender had sent to the receiver before.
    pub number: u32,
}

/// A message in flight.
#[derive(Clone, Debug)]
pub(super) struct Sent {
    pub(super) id: MessageId,
    pub(super) message: Message,
}

/// A membership change of up to four steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// How the change passes through the joint configuration.
    pub transition: ConfChangeTransition,
    /// The steps.
    pub steps: [Option<(ConfChangeKind, NodeId)>; 4],
    /// Whether the nodes cancel it once it is committed.
    pub is_cancelled: bool,
}

impl Change {
    /// Leaves a joint configuration.
    pub const LEAVE: Change =
        Change { transition: ConfChangeTransition::Auto, steps: [None; 4], is_cancelled: false };

    /// Returns a change of one node.
    pub fn of(kind: ConfChangeKind, id: NodeId) -> Change {
        Change { steps: [Some((kind, id)), None, None, None], ..Change::LEAVE }
    }

    /// Converts the change to the core's type.
    pub fn to_v2(self) -> ConfChangeV2 {
        let step = |(kind, id)| ConfChangeSingle { kind, node: Some(id) };
        let changes = self.steps.into_iter().flatten().map(step).collect();
        let context = if self.is_cancelled { CANCELLED } else { Bytes::new() };
        ConfChangeV2 { transition: self.transition, changes, context }
    }
}

/// Settings that can be changed while a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of entries in a message.
    pub message: u64,
    /// Messages in flight to a peer.
    pub inflight: u32,
    /// Bytes in flight to a peer.
    pub inflight_bytes: u64,
    /// Bytes of committed entries in a `Ready`.
    pub committed: u64,
    /// Bytes of proposals that aren't applied yet.
    pub uncommitted: u64,
    /// The node's election priority.
    pub priority: i64,
}

/// An event in a run. Nodes and clients are counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Ticks a node's clock.
    Tick(usize),
    /// Delivers a message.
    Deliver(MessageId),
    /// Completes up to `count` pending writes of a node.
    Complete { at: usize, count: usize },
    /// Applies a batch of committed entries on a node.
    Apply(usize),
    /// Crashes a node. `keep` pending writes reach the disk first. If `torn` is set, the next one is
    /// interrupted halfway.
    Crash { at: usize, keep: usize, torn: bool },
    /// Makes a node crash at this point of handling its next `Ready`.
    SetCrashPoint { at: usize, point: CrashPoint },
    /// Makes a node that writes in steps crash during its next write of this kind. `cut` decides the point.
    SetTear { at: usize, occasion: Occasion, cut: usize },
    /// Starts a node.
    Start(usize),
    /// Corrupts a node's disk and stops the node.
    CorruptDisk(usize),
    /// Starts a node whose disk was corrupt with an empty one.
    Replace(usize),
    /// Wipes a node's disk, though other nodes rely on it. The new disk names no members, or the first ones
    /// if `as_founder` is set and that is safe.
    Wipe { at: usize, as_founder: bool },
    /// Makes a corrupt disk readable again and starts its node.
    Repair(usize),
    /// Removes the vote from the disk of a node that isn't running.
    LoseVote(usize),
    /// Makes the next reads of a node's disk fail.
    FailReads { at: usize, count: u32, fault: ReadFault },
    /// Makes a node's storage fetch every entry, from its next start on.
    ColdLog(usize),
    /// Makes a node's snapshots for peers take long, from its next start on.
    SlowSnapshots(usize),
    /// Completes the fetch that a node's disk had to make.
    Fetched(usize),
    /// Sends a client's commands, padded with `padding` extra bytes.
    Write { at: usize, client: usize, first: u32, count: u32, padding: usize },
    /// Sends a client's read.
    Read { at: usize, client: usize, lease: bool },
    /// Lets a client stop waiting.
    GiveUp(usize),
    /// Proposes a membership change, in the older format if `old_format` is set and the format allows it.
    Change { at: usize, change: Change, old_format: bool },
    /// Delivers a forwarded proposal with `ahead` plain entries and two membership changes. Other
    /// implementations may send such proposals.
    Changes { at: usize, from: usize, ahead: u32, changes: [Change; 2] },
    /// Transfers leadership, to the best follower if `to` is `None`.
    Transfer { at: usize, to: Option<usize> },
    /// Makes a node campaign.
    Campaign(usize),
    /// Makes a node forget its leader.
    Forget(usize),
    /// Makes a leader send heartbeats.
    Ping(usize),
    /// Reports a peer as unreachable.
    Unreachable { at: usize, peer: usize },
    /// Tells a node the commit index of a peer, unless that peer has a later term.
    Committed { at: usize, peer: usize },
    /// Reports the result of sending a snapshot.
    Report { at: usize, peer: usize, finished: bool },
    /// Changes a node's limits.
    Reconfigure { at: usize, limits: Limits },
    /// Changes the number of messages that may be in flight to one peer.
    Window { at: usize, peer: usize, messages: u32 },
    /// Pauses or resumes the entries for one peer.
    Pause { at: usize, peer: usize, is_paused: bool },
    /// Sets a node's next election timeout.
    SetElectionTimeout { at: usize, ticks: u32 },
    /// Keeps a leader's caller from looking for a `Ready` after the next tick or request.
    Busy(usize),
    /// Releases the memory of a node's empty buffers.
    Shrink(usize),
    /// Makes a snapshot on a node, and drops the log before it.
    Compact(usize),
    /// Proposes `count` entries of `bytes` bytes each, for which no client waits.
    Propose { at: usize, count: u32, bytes: usize },
    /// Damages a node's state machine, so that the node requests a snapshot.
    Damage(usize),
    /// Withdraws that request.
    Withdraw(usize),
    /// Sets a node's commit groups: the nodes whose bits are set in `second`, and the others. `None` removes
    /// the groups.
    Groups { at: usize, second: Option<u16> },
    /// Keeps a message in flight beyond the end of the faults.
    Linger(MessageId),
    /// Ends the faults. When a run is replayed, the checks of liveness follow.
    Heal,
}

impl Action {
    /// Returns the node on which an action happens, if there is one.
    pub fn node(self) -> Option<usize> {
        match self {
            Action::Deliver(id) => Some(id.to),
            Action::Tick(at)
            | Action::Apply(at)
            | Action::Start(at)
            | Action::CorruptDisk(at)
            | Action::Replace(at)
            | Action::Wipe { at, .. }
            | Action::Repair(at)
            | Action::LoseVote(at)
            | Action::ColdLog(at)
            | Action::SlowSnapshots(at)
            | Action::Fetched(at)
            | Action::Campaign(at)
            | Action::Forget(at)
            | Action::Ping(at)
            | Action::Busy(at)
            | Action::Shrink(at)
            | Action::Compact(at)
            | Action::Damage(at)
            | Action::Withdraw(at)
            | Action::SetElectionTimeout { at, .. }
            | Action::Propose { at, .. }
            | Action::Complete { at, .. }
            | Action::Crash { at, .. }
            | Action::SetCrashPoint { at, .. }
            | Action::SetTear { at, .. }
            | Action::FailReads { at, .. }
            | Action::Write { at, .. }
            | Action::Read { at, .. }
            | Action::Change { at, .. }
            | Action::Changes { at, .. }
            | Action::Transfer { at, .. }
            | Action::Unreachable { at, .. }
            | Action::Committed { at, .. }
            | Action::Report { at, .. }
            | Action::Reconfigure { at, .. }
            | Action::Window { at, .. }
            | Action::Pause { at, .. }
            | Action::Groups { at, .. } => Some(at),
            Action::GiveUp(_) | Action::Linger(_) | Action::Heal => None,
        }
    }
}
