//! The state of a node, for its operators.

use std::sync::PoisonError;
use std::time::Duration;

use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use raft_driver::driver::Status;
use raft_driver::internal::{Query, Untyped};
use raft_driver::{GroupId, Machine, Uid};
use raft_proto::{Index, NodeId};

use crate::admin::{Inspection, ListedMember, MemberList, Role};
use crate::host::handle::{Boxed, Host};
use crate::host::metrics::register_health;
use crate::transport::PeerLink;

/// Timeout for [`Host::inspect`].
const STATUS: Duration = Duration::from_secs(1);

/// # Monitoring
impl<M: Machine> Host<M> {
    /// Returns the state of the node and of this group, or `None` if the node doesn't respond within a
    /// second.
    pub async fn inspect(&self) -> Option<Inspection> {
        Some(Inspection {
            status: self.group_status().await?,
            links: self.links(),
            cluster_uid: self.cluster_uid(),
            command_version: self.command_version(),
            is_upgrade_held: self.holds_upgrade(),
            stalled_write: self.stalled_write_age(),
        })
    }

    /// Returns only [`Inspection::status`], or `None` if the node doesn't respond within a second.
    pub(crate) async fn group_status(&self) -> Option<Status> {
        group_status(self.untyped()).await
    }

    /// Returns the members of this group as far as this node has applied them, or `None` if it doesn't
    /// respond within a second. Call [`confirm`](Host::confirm) first to include every acknowledged change.
    pub async fn members(&self) -> Option<MemberList> {
        let Status { conf_state: now, leader, applied, .. } = self.group_status().await?;
        let roles = [
            (Role::Voter, now.voters),
            (Role::Learner, now.learners),
            (Role::OutgoingVoter, now.voters_outgoing),
        ];
        let mut members = Vec::new();
        for (role, ids) in roles {
            for id in ids.into_iter().filter_map(NodeId::new) {
                let (raft_addr, service_addr) = (self.node.transport.raft_addr(id), self.service_addr(id));
                members.push(ListedMember { id, role, raft_addr, service_addr });
            }
        }
        // A voter in both halves of a joint configuration keeps its first role.
        members.sort_by_key(|member| member.id);
        members.dedup_by_key(|member| member.id);
        Some(MemberList { leader: leader.and_then(NodeId::new), applied: Index::new(applied), members })
    }

    /// Returns the random identity of the cluster. It is the same on all nodes and never changes, and a
    /// cluster that is rebuilt or recovered gets another one. `None` until this node has applied the first
    /// leader's record.
    pub fn cluster_uid(&self) -> Option<Uid> {
        self.group.machine.facts.cluster()
    }

    /// Returns the age of the disk write in progress, if it takes longer than an election timeout.
    pub(crate) fn stalled_write_age(&self) -> Option<Duration> {
        let settings = &self.node.settings;
        let age = self.node.measured.unfinished_write();
        (age > settings.tick.saturating_mul(settings.election_ticks)).then_some(age)
    }

    /// Returns the metrics of the node and of this group, or `None` if it doesn't respond within a second.
    /// Add those of your service, and encode them for Prometheus with the re-exported [`prometheus_client`].
    ///
    /// Those of the first group include the [health of the cluster](Host::cluster_health), which takes a
    /// second if a member has just stopped responding.
    pub async fn metrics(&self) -> Option<Registry> {
        metrics(self.untyped()).await
    }

    /// Returns the state of the connections to the other nodes. Includes the last node that couldn't be
    /// added.
    pub fn links(&self) -> Vec<PeerLink> {
        let mut links = self.node.transport.links();
        let stranger = self.node.stranger.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let Some(stranger) = stranger else { return links };
        match links.iter_mut().find(|link| link.id == stranger.id) {
            // The transport may still list a node that was refused, without the reason.
            Some(link) if !link.member && link.error.is_none() => link.error = stranger.error,
            Some(_) => {}
            None => links.push(stranger),
        }
        links
    }

    /// Returns the address at which clients reach this node or another one: its
    /// [`Settings::service_addr`](crate::NodeSettings::service_addr).
    /// `None` if the node hasn't connected yet.
    pub fn service_addr(&self, id: NodeId) -> Option<String> {
        self.node.transport.service_addr(id)
    }
}

fn group_status(host: Host<Untyped>) -> Boxed<'static, Option<Status>> {
    Box::pin(async move { tokio::time::timeout(STATUS, host.query(Query::Status)).await.ok()?? })
}

fn metrics(host: Host<Untyped>) -> Boxed<'static, Option<Registry>> {
    Box::pin(async move {
        let status = host.group_status().await?;
        let backlog = tokio::time::timeout(STATUS, host.query(Query::Backlog)).await.ok()???;
        let queued = host.node.inputs.max_capacity().saturating_sub(host.node.inputs.capacity());
        let mut all = host.node.measured.registry(&status, backlog, &host.node.transport.links(), queued);
        all.register(
            "etcd_network_peer_round_trip_time_seconds",
            "Time from a heartbeat to the peer's reply. Only a leader measures it",
            host.node.transport.round_trips.times.clone(),
        );
        if let Some(at) = host.node.transport.certificate_expires() {
            let help = "When this node's certificate or its CA expires, in seconds since 1970";
            all.register("raft_certificate_expires_timestamp_seconds", help, ConstGauge::new(at));
        }
        if host.group.id == GroupId::FIRST {
            let own = host.health().await;
            register_health(&mut all, &own, &host.cluster_health_with(own.clone()).await);
        }
        Some(all)
    })
}
