//! The types that [`Node`](crate::Node) and raft-host's `Host` share, such as a group's [`Status`].

// These modules connect the parts, and decide what concerns several of them, such as sleep. `events` has the
// order in which the parts see each event.
mod events;
mod setup;

mod admin;
mod apply;
mod comparisons;
mod connections;
mod groups;
mod pipeline;
mod requests;
mod sleep;
mod status;
#[cfg(test)]
mod tests;
mod types;

use std::sync::Arc;

use futures_channel::oneshot;
use raft_core::{Pending, RawNode, ReadError};
use raft_disk::{GroupId, LogReader};
use slog::Logger;

use crate::answer::Answer;
use crate::applier::Mailbox;
use crate::health::Problem;
use crate::parts::capacity::Capacities;
use crate::parts::delivery::Delivery;
use crate::parts::disk_state::DiskState;
use crate::parts::divergence::Divergence;
use crate::parts::divergence::digests::Digests;
use crate::parts::forwarding::Forwarding;
use crate::parts::forwarding::screening::Screening;
use crate::parts::health::machine::MachineHealth;
use crate::parts::health::reporting::Reporting;
use crate::parts::health::stages::Stages;
use crate::parts::leadership::Leadership;
use crate::parts::leadership::succession::Succession;
use crate::parts::leadership::transfers::Transfers;
use crate::parts::listing::Listing;
use crate::parts::membership::Membership;
use crate::parts::membership::barrier::Barrier;
use crate::parts::peers::Peers;
use crate::parts::roster::Roster;
use crate::parts::sleep::Clock;
use crate::parts::snapshots::Snapshots;
use crate::parts::snapshots::late::LateSnapshot;
use crate::parts::snapshots::offers::Offering;
use crate::parts::upgrades::Upgrades;
use crate::parts::write_trace::WriteTrace;
use crate::protocol::relay::Outbox;

pub use crate::applier::Shared;
pub use crate::fatal::Fatal;
pub use crate::parts::leadership::LeaderPolicy;
pub use crate::parts::membership::steps::Member;
pub use crate::protocol::report::{Capacity, PROTOCOL};
pub use crate::request::admin::{AdminError, Changed};
pub use crate::write::{Applied, WriteError};
pub(crate) use pipeline::Pipeline;
pub use raft_status::{ElectionTimer, Lost, Members, Progress, Status, role_name};
pub use types::View;

pub(crate) use types::{DiskWrite, DriverOptions, Work};

/// The writes that a leader has appended, with their numbers, and the batches of reads.
type Callers = Pending<(u64, Answer), Vec<oneshot::Sender<Result<(), ReadError>>>>;

/// The decisions of one group, around its core, its state machine and the callers that wait.
///
/// ```text
///   ticks, messages, finished disk writes ──┐               ┌──► messages to send
///                                           ├──► Driver ────┼──► data to store
///   commands, reads, membership changes ────┘       │       └──► answers to the callers
///                                                   ▼
///                                             state machine
/// ```
pub(crate) struct Driver {
    group: GroupId,
    raft: RawNode<Offering<LogReader>>,
    /// The core's setting of that name.
    commit_on_followers: bool,
    ticks: u64,
    outbox: Outbox,
    log: Logger,

    // The facts that parts may read.
    roster: Roster,
    peers: Peers,
    disk: DiskState,

    // Writes and reads.
    callers: Callers,
    forwarding: Forwarding,
    screening: Screening,
    timing: pipeline::Timing,
    trace: WriteTrace,

    // The state machine.
    delivery: Delivery,
    snapshots: Snapshots,
    late_snapshot: LateSnapshot,
    machine: Shared<()>,
    mailbox: Arc<Mailbox>,

    // The members.
    membership: Membership,
    barrier: Barrier,
    upgrades: Upgrades,
    divergence: Divergence,
    digests: Digests,

    // The leader.
    leadership: Leadership,
    transfers: Transfers,
    succession: Succession,

    // The health.
    stages: Stages,
    machine_health: MachineHealth,
    reporting: Reporting,
    capacities: Capacities,
    raised: Vec<Problem>,

    // Many groups.
    clock: Clock,
    listing: Listing,
    awaits_bootstrap: bool,
}
