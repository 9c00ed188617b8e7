//! Starts the groups of a node from their stored data.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread;

use raft_core::Config;
use raft_driver::disk::{LogReader, SnapshotStore};
use raft_driver::driver::{Consent, Driver, DriverOptions};
use raft_driver::repair::Manifest;
use raft_driver::{GroupId, Machine, Uid};
use raft_proto::{ConfState, NodeId};
use slog::o;
use tokio::sync::watch;

use super::error::{StartError, not_opened};
use super::group::Group;
use super::settings::Settings;

/// Starts the groups of a node.
#[derive(Debug)]
pub(super) struct Starter {
    pub(super) settings: Arc<Settings>,
    pub(super) node: NodeId,
    pub(super) directory: Uid,
    pub(super) manifest: watch::Sender<Manifest>,
    /// The log and the snapshots of the first group.
    pub(super) reader: LogReader,
    pub(super) snapshots: SnapshotStore,
}

impl Starter {
    /// Restores a group from its snapshot and its log. A new one has this state, and asks for these voters.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the stored data can't be used.
    pub(super) fn start<M: Machine>(
        &self,
        id: GroupId,
        voters: Vec<NodeId>,
        machine: M,
    ) -> Result<Group<M>, StartError> {
        let is_repaired = self.manifest.borrow().is_repaired();
        let reader = self.reader.group(id, &ConfState::default());
        let (config, log) = (self.settings.config(self.node), &self.settings.log);
        let (config, log) = match id {
            GroupId::FIRST => (config, log.clone()),
            _ => (shared(config), log.new(o!("group" => id.0))),
        };
        let options = DriverOptions {
            group: id,
            config,
            directory: self.directory,
            snapshot_every: self.settings.snapshot_every,
            log,
        };
        let open = || Driver::open(options, reader, &self.snapshots.group(id), machine);
        let (mut driver, applier) =
            if M::IS_ON_DISK { on_own_thread(open)? } else { open() }.map_err(not_opened)?;
        let awaits_bootstrap = !voters.is_empty() && driver.await_bootstrap();
        if self.settings.vouch && !is_repaired && !awaits_bootstrap {
            driver.vouch_for_storage();
        }
        if self.settings.protections.detect_divergence {
            driver.detect_divergence();
        }
        driver.assume_command_version(self.settings.assumed_command_version);
        if self.settings.trust_command_versions {
            driver.trust_command_versions();
        }
        if self.settings.upgrade_without_absent_members {
            driver.upgrade_without_absent_members();
        }
        if self.settings.manual_upgrades {
            driver.upgrade_manually();
        }
        driver.set_leader_policy(self.settings.leader_policy, self.settings.tick);
        driver.replace_lost_leaders();
        let protections = self.settings.protections;
        let consent = if protections.manage_groups || protections.self_repair || is_repaired {
            Consent::Required
        } else if protections.joins {
            Consent::IfSupported
        } else {
            Consent::Assumed
        };
        let mut group = Group::new(id, driver, applier, self.manifest.clone());
        (group.bootstrap, group.vouches) =
            (awaits_bootstrap.then_some((voters, consent)), self.settings.vouch);
        Ok(group)
    }
}

/// Runs code that may use blocking functions which tokio forbids within a task.
pub(super) fn on_own_thread<T: Send>(run: impl FnOnce() -> T + Send) -> Result<T, StartError> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("apply".to_owned()).spawn_scoped(scope, run);
        Ok(thread.map_err(StartError::Thread)?.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// Adapts the settings to a group that shares its node with others.
fn shared(config: Config) -> Config {
    Config {
        // A lease relies on a clock that doesn't stop.
        lease_reads: false,
        // The nodes notice the end of a process without them.
        heartbeat_ticks: config.heartbeat_ticks.max(config.election_ticks / 4),
        ..config
    }
}
