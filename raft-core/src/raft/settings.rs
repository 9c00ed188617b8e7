//! Settings that the caller can change while a node runs.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use raft_proto::NodeId;

use super::common::Groups;
use super::{Raft, Role};
use crate::config::{Config, ConfigError};
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    /// Changes settings at run time.
    pub(crate) fn reconfigure(&mut self, config: Config) -> Result<(), ConfigError> {
        config.validate()?;
        let now = &self.common.config;
        let fixed = |config: &Config| {
            (
                config.id,
                config.election_ticks,
                config.heartbeat_ticks,
                config.async_writes,
                config.lease_reads,
                config.seed,
            )
        };
        if fixed(now) != fixed(&config) {
            return Err(ConfigError::FixedAtStart);
        }
        self.common.log.set_limits(&config);
        self.common.clock.wake();
        let before = core::mem::replace(&mut self.common.config, config);
        if let Role::Leader(leader) = &mut self.role {
            leader.on_reconfigured(&mut self.common, &before);
        }
        Ok(())
    }

    /// Sets the commit groups, or removes them.
    pub(crate) fn set_commit_groups(&mut self, groups: Option<BTreeMap<NodeId, u64>>) {
        self.common.groups = groups.map(|groups| Box::new(Groups(groups)));
        if let Role::Leader(leader) = &mut self.role {
            leader.recount(&mut self.common);
        }
    }

    pub(crate) fn is_group_consistent(&self) -> Option<bool> {
        self.leader()?.is_group_consistent(&self.common)
    }

    /// Pauses or resumes the entries and snapshots for a peer.
    pub(crate) fn pause_entries(&mut self, peer: NodeId, is_paused: bool) {
        let common = &mut self.common;
        if peer == common.id() || is_paused == common.is_paused(peer) {
            return;
        }
        let paused = common.paused.get_or_insert_default();
        if is_paused {
            paused.0.insert(peer);
            return;
        }
        paused.0.remove(&peer);
        common.paused.take_if(|paused| paused.0.is_empty());
        if let Role::Leader(leader) = &mut self.role {
            leader.send_to_all(common);
        }
    }

    /// Sets how many messages may be in flight to a peer. Returns false if this node doesn't lead, if it
    /// doesn't know the peer, or if the number is zero.
    pub(crate) fn set_max_inflight(&mut self, peer: NodeId, messages: u32) -> bool {
        match &mut self.role {
            Role::Leader(leader) => leader.set_max_inflight(&mut self.common, peer, messages),
            Role::Follower(_) | Role::Candidate(_) => false,
        }
    }
}
