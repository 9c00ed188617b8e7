//! A simulated node: its process, and what outlives that.

use std::ops::Range;

use raft_disk::Damage;
use raft_disk::internal::simulated::Fault;
use raft_proto::NodeId;

use super::files::Files;
use super::history::History;
use super::settings::{Program, QUICK, Settings};
use crate::health::NodeHealth;
use crate::machine::Untyped;
use crate::node::Job;

/// The real node, and the state of the runtime around it.
pub(super) struct Process {
    pub(super) node: crate::node::Node<Untyped>,
    /// The time at which the runtime polls the node without an input.
    pub(super) alarm: u64,
    pub(super) writing: Option<LogJob>,
    /// Set while the disk is full.
    pub(super) fault: Option<Fault>,
}

impl Process {
    /// Returns damage that the node has found, and hasn't healed yet.
    pub(super) fn damage(&self) -> Option<Damage> {
        self.node.engine.directory()?.reader.damage().pop()
    }
}

/// The write in flight.
pub(super) struct LogJob {
    pub(super) job: Job,
    pub(super) syncs: bool,
    pub(super) duration: u64,
}

pub(super) struct Node {
    /// `None` while the node is down.
    pub(super) process: Option<Box<Process>>,
    /// The members in its settings.
    pub(super) members: Vec<NodeId>,
    pub(super) program: Program,
    pub(super) files: Files,
    /// The log of each group, now and in the copy of the files.
    pub(super) histories: Vec<History>,
    pub(super) copied: Option<Vec<History>>,
    /// Whether it starts the further groups with their initial voters.
    pub(super) bootstraps: bool,
    /// Whether it has lost its disk, and then asks to be the only voter of each further group.
    pub(super) is_wiped: bool,
    /// Whether a fault has changed its files, and it isn't known to have recovered.
    pub(super) is_damaged: bool,
    /// Whether any of its files was ever damaged, if only in data that it no longer needs.
    pub(super) is_harmed: bool,
    /// Whether it has stopped because it has diverged.
    pub(super) is_quarantined: bool,
    /// The latest version of commands that its program knows.
    pub(super) commands: u32,
    /// Whether its program is older than the commands that the cluster uses.
    pub(super) is_rolled_back: bool,
    /// The time that a sync takes.
    pub(super) sync_time: Range<u64>,
    /// The longest time that a task of an applier takes.
    pub(super) slowest_task: u64,
    /// The further time for each command, and the time until which the last batches take.
    pub(super) command_cost: u64,
    pub(super) busy_until: u64,
    /// The time until which the appliers do nothing.
    pub(super) stalled_until: u64,
    /// The time until which the whole process does nothing.
    pub(super) suspended_until: u64,
    pub(super) is_disk_hung: bool,
}

impl Node {
    pub(super) fn new(id: NodeId, files: Files, settings: &Settings, commands: u32) -> Node {
        Node {
            process: None,
            members: settings.ids().collect(),
            program: settings.program(id),
            files,
            histories: vec![History::default(); settings.setup.groups],
            copied: None,
            bootstraps: settings.voters().contains(&id),
            is_wiped: false,
            is_damaged: false,
            is_harmed: false,
            is_quarantined: false,
            commands,
            is_rolled_back: false,
            sync_time: 0..QUICK,
            slowest_task: QUICK,
            command_cost: 0,
            busy_until: 0,
            stalled_until: 0,
            suspended_until: 0,
            is_disk_hung: false,
        }
    }

    /// Returns the process, unless it waits for its repair.
    pub(super) fn running(&self) -> Option<&Process> {
        self.process.as_deref().filter(|_| !self.is_waiting())
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.node.engine.waiting().is_some())
    }

    /// Returns the health of all its groups, if they run.
    pub(super) fn health(&self) -> Option<NodeHealth> {
        Some(self.running()?.node.health())
    }

    /// Describes why it isn't healthy, in words that continue a sentence about it.
    pub(super) fn fault(&self) -> Option<String> {
        let Some(process) = &self.process else { return Some("is down".to_owned()) };
        Some(format!("isn't healthy ({:?})", process.node.health().fault()?))
    }
}
