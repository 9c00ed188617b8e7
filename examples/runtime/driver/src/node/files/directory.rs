//! The open data directory of a node: restores its groups, and marks it after a failure.

use std::sync::Arc;

use raft_disk::{DiskError, GroupId, LogReader, SnapshotStore};
use raft_proto::{ConfState, NodeId};
use slog::o;

use crate::applier::NewMachine;
use crate::driver::{Driver, DriverOptions};
use crate::fatal::Fatal;
use crate::node::error::{StartError, not_opened};
use crate::node::settings::NodeSettings;
use crate::node::state::group::Group;
use crate::parts::forwarding::OutputMemory;

/// A handle for any thread. Its methods block.
#[derive(Clone, Debug)]
pub struct Directory {
    pub id: NodeId,
    /// The log and the snapshots of the first group.
    pub reader: LogReader,
    pub snapshots: SnapshotStore,
    pub(crate) settings: Arc<NodeSettings>,
    /// Whether the node has ever set its files aside.
    pub(crate) is_repaired: bool,
    pub(crate) output_memory: OutputMemory,
}

impl Directory {
    /// Restores a group from its snapshot and its log. A new one has this state, and asks for these voters.
    pub fn open_group(
        &self,
        id: GroupId,
        mut voters: Vec<NodeId>,
        machine: NewMachine,
    ) -> Result<Box<Group>, StartError> {
        let settings @ NodeSettings { tuning, log, .. } = &*self.settings;
        let options = DriverOptions {
            group: id,
            config: settings.config(self.id, id),
            directory: self.reader.uid(),
            snapshot_every: settings.snapshot_every,
            commit_on_followers: settings.commit_on_followers,
            output_memory: self.output_memory.clone(),
            log: if id == GroupId::FIRST { log.clone() } else { log.new(o!("group" => id.0)) },
        };
        let reader = self.reader.group(id, &ConfState::default());
        // A directory that has joined may replace a lost one, whatever a leftover setting says.
        let vouches = settings.vouch && reader.is_bootstrapped() && !self.is_repaired;
        let machine = machine.assign(options.directory, id, options.log.clone());
        let mut driver =
            Driver::open(options, reader, &self.snapshots.group(id), &machine).map_err(not_opened)?;
        machine.applier.set_simulated_cost(tuning.command_cost);
        let awaits_bootstrap = !voters.is_empty() && driver.await_bootstrap();
        if vouches && !awaits_bootstrap {
            driver.vouch_for_storage();
        }
        if tuning.detects_divergence {
            driver.detect_divergence();
        }
        driver.knows_commands(self.id, machine.facts.profile().commands.min(tuning.max_commands));
        driver.assume_command_version(settings.assumed_command_version);
        if settings.trust_command_versions {
            driver.trust_command_versions();
        }
        if settings.upgrade_without_absent_members {
            driver.upgrade_without_absent_members();
        }
        if settings.manual_upgrades {
            driver.upgrade_manually();
        }
        if tuning.has_policy {
            driver.set_leader_policy(self.settings.leader_policy, self.settings.tick);
        }
        voters.sort_unstable();
        voters.dedup();
        Ok(Group::new(id, driver, machine, awaits_bootstrap.then_some(voters)))
    }

    /// Returns whether a repair would let a further group start that has failed with this error.
    pub fn repair_helps(&self, error: &StartError) -> bool {
        self.settings.repairs() && (error.is_damage() || matches!(error, StartError::Machine(_)))
    }

    /// Keeps a node that has diverged from starting again, because the next leader might not notice. Requests
    /// a repair for one that is damaged. Returns the reason to report.
    pub fn mark(&self, failure: Fatal) -> Fatal {
        let marked = match &failure {
            Fatal::Damaged { reason } => self.snapshots.marks().damaged(reason),
            _ if failure.is_divergence() => self.snapshots.quarantine().impose(&failure.to_string()),
            _ => Ok(()),
        };
        with_mark(failure, marked)
    }

    /// Returns whether the next start repairs the node.
    pub fn needs_repair(&self) -> bool {
        self.settings.repairs() && self.snapshots.marks().damage().is_some()
    }

    /// Returns whether a failed node should start again. Its first group had this many voters.
    pub fn restart_helps(&self, voters: usize) -> bool {
        // A volume was mounted late, or wiped. Without peers, a new start would only hide the loss.
        let has_peers = !self.settings.peers().is_empty() || voters > 1;
        self.needs_repair() || (has_peers && self.reader.is_displaced())
    }
}

/// Adds to a failure that its mark couldn't be written.
pub(crate) fn with_mark(failure: Fatal, marked: Result<(), DiskError>) -> Fatal {
    match marked {
        Ok(()) => failure,
        Err(unmarked) => Fatal::Other { reason: format!("{failure} (and {unmarked})") },
    }
}
