//! A simulated node: its process, and what outlives that.

use std::ops::Range;

use raft_proto::NodeId;

use super::connections::Connections;
use super::files::Files;
use super::history::History;
use super::log::Log;
use super::replica::Replica;
use super::settings::{Program, QUICK, Settings};
use crate::disk::Unusable;
use crate::handshake::Identity;
use crate::health::NodeHealth;
use crate::machine::Machine;
use crate::repair::{Manifest, Repair};

/// A process that runs its groups.
pub(super) struct Process<M: Machine> {
    pub(super) replicas: Vec<Replica<M>>,
    pub(super) log: Log,
    pub(super) connections: Connections,
    pub(super) manifest: Manifest,
    pub(super) ticks: u64,
}

/// A process that can't use its files, and waits for a healthy majority.
pub(super) struct Waiting {
    pub(super) repair: Repair,
    pub(super) unusable: Unusable,
    pub(super) own: Identity,
}

pub(super) enum State<M: Machine> {
    Down,
    Running(Box<Process<M>>),
    Waiting(Box<Waiting>),
}

pub(super) struct Node<M: Machine> {
    pub(super) state: State<M>,
    pub(super) program: Program,
    pub(super) files: Files,
    /// The log of each group, now and in the copy of the files.
    pub(super) histories: Vec<History>,
    pub(super) copied: Option<Vec<History>>,
    /// Whether it is started as an initial voter, which the documentation forbids after a lost disk.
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
    /// The time until which the appliers do nothing.
    pub(super) stalled_until: u64,
}

impl<M: Machine> Node<M> {
    pub(super) fn new(id: NodeId, files: Files, settings: &Settings, commands: u32) -> Node<M> {
        Node {
            state: State::Down,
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
            stalled_until: 0,
        }
    }

    pub(super) fn process(&self) -> Option<&Process<M>> {
        if let State::Running(process) = &self.state { Some(process) } else { None }
    }

    pub(super) fn process_mut(&mut self) -> Option<&mut Process<M>> {
        if let State::Running(process) = &mut self.state { Some(process) } else { None }
    }

    pub(super) fn identity(&self) -> Option<&Identity> {
        match &self.state {
            State::Down => None,
            State::Running(process) => Some(&process.connections.own),
            State::Waiting(waiting) => Some(&waiting.own),
        }
    }

    /// Returns the health of all its groups, if they run.
    pub(super) fn health(&self) -> Option<NodeHealth> {
        let mut groups = self.process()?.replicas.iter().map(|replica| replica.driver.health());
        let mut health = groups.next()?;
        groups.for_each(|group| health.merge(group));
        Some(health)
    }

    /// Describes why it isn't healthy, in words that continue a sentence about it.
    pub(super) fn fault(&self) -> Option<String> {
        match &self.state {
            State::Down => Some("is down".to_owned()),
            State::Waiting(waiting) => {
                Some(format!("waits for its repair ({:?})", waiting.repair.verdict().err()))
            }
            State::Running(_) => Some(format!("isn't healthy ({:?})", self.health()?.fault()?)),
        }
    }
}
