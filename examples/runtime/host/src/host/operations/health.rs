//! Collects the [health](crate::health) of this node and of the others.

use std::time::Duration;

use raft_driver::Machine;
use raft_driver::disk::internal::Quarantine;
use raft_driver::driver::Capacity;
use raft_driver::health::{ClusterHealth, NodeHealth, Problem, ProblemKind};
use raft_driver::internal::handshake::Refusal;
use raft_driver::internal::{HostEvent, Query, Untyped, oneshot};
use raft_proto::NodeId;
use slog::warn;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::host::handle::{Boxed, Host, SyncBoxed};
use crate::host::input::LoopInput;

/// The time after which a node counts as unreachable.
const TIMEOUT: Duration = Duration::from_secs(1);

/// # Health
impl<M: Machine> Host<M> {
    /// Returns the [health](crate::health) of this node, with all of its groups. Asks no other node, and
    /// doesn't wait for a state machine. A node that has ended or doesn't respond within a second is
    /// [`Unreachable`](ProblemKind::Unreachable).
    ///
    /// Restart a node only for that problem: a restart doesn't bring back a majority.
    pub async fn health(&self) -> NodeHealth {
        health(self.untyped()).await
    }

    /// Shows the warning [`ReloadFailed`](ProblemKind::ReloadFailed) with this text in the node's health, or
    /// ends it with `None`. Use it while your service can't load its changed
    /// [certificates](Host::set_certificates) or settings. Everyone who may ask for the health sees the text.
    pub async fn set_reload_failure(&self, detail: Option<String>) {
        // A node that has ended has no warnings.
        let _ = self.node.inputs.send(LoopInput::Event(HostEvent::ReloadFailed(detail))).await;
    }

    /// Returns the size of the state for which a majority of the voters has room, or `None` if the node has
    /// ended. `memory` is the size of the state that fits into this node's memory, or `u64::MAX`.
    ///
    /// Use it for a state in memory that clients can grow. Refuse such writes once the state of all groups
    /// has this size, so that the nodes can still delete data and take a snapshot. Decide that before the
    /// write, and never in `apply`, because the result differs between nodes.
    ///
    /// Call it on every node, about once a second, because each call also renews the figure that this node
    /// reports to its peers. A voter that has never called it has no limit. The call waits for no other node.
    pub async fn capacity(&self, memory: u64) -> Option<Capacity> {
        self.first().query(|answer| Query::Capacity { memory, answer }).await
    }

    /// Adds a refused connection to the reasons for having no leader. To the driver, that peer is silent.
    fn with_refusal(&self, mut health: NodeHealth) -> NodeHealth {
        let kinds = [ProblemKind::NoLeader, ProblemKind::Bootstrapping];
        if let Some(problem) = health.problems.iter_mut().find(|it| kinds.contains(&it.kind)) {
            let refusal = self.node.transport.links().into_iter().find_map(|link| {
                let error = link.error?;
                Some(format!("; node {} refuses it: {}", link.id, error.strip_prefix(Refusal::BY_PEER)?))
            });
            problem.detail.extend(refusal);
        }
        health
    }

    /// Returns the health of all members in all groups, how many more failures the cluster survives, and
    /// which nodes [can be stopped](ClusterHealth::can_stop). Works on any node, also without a leader.
    ///
    /// It asks each member, and counts one as failed if it doesn't respond to this node within a second. It
    /// doesn't see a group whose members all fail to respond.
    pub async fn cluster_health(&self) -> ClusterHealth {
        cluster_health(self.untyped()).await
    }

    pub(crate) async fn cluster_health_with(&self, own: NodeHealth) -> ClusterHealth {
        let mut inquiries = JoinSet::new();
        for link in self.node.transport.links().into_iter().filter(|link| link.member && link.connected) {
            let host = self.clone();
            inquiries
                .spawn(async move { timeout(TIMEOUT, host.health_of(NodeId::new(link.id)?)).await.ok()? });
        }
        let mut nodes = vec![own];
        while let Some(reply) = inquiries.join_next().await {
            nodes.extend(reply.ok().flatten());
        }
        ClusterHealth::of(&nodes)
    }

    /// Returns whether a node responds, and doesn't catch up in any group. A new group has no data to lack.
    pub(crate) async fn has_all_data(&self, id: NodeId) -> bool {
        let health = if id == self.node.directory.id {
            Some(self.health().await).filter(|own| !own.has(ProblemKind::Unreachable))
        } else {
            timeout(self.node.settings.timeout, self.health_of(id)).await.ok().flatten()
        };
        health.is_some_and(|health| {
            let group_with = |kind| health.problem(kind).map(|problem| problem.group);
            !health.has(ProblemKind::CatchingUp)
                || group_with(ProblemKind::CatchingUp) == group_with(ProblemKind::Bootstrapping)
        })
    }

    async fn health_of(&self, id: NodeId) -> Option<NodeHealth> {
        let reply = self.first().query(|answer| Query::Health { of: id, answer }).await?.ok()?;
        serde_json::from_slice(&reply).ok()
    }

    /// Logs a warning in the background if a voter other than this new one isn't healthy.
    pub(crate) fn check_other_voters(&self, new: NodeId) {
        let host = Host { stop_guard: None, ..self.clone() };
        self.node.transport.spawn(async move {
            if let Some(reason) = host.cluster_health().await.warning_for_new_voter(new, None) {
                let log = &host.node.settings.log;
                warn!(log, "added a voter while another one is unhealthy"; "reason" => reason,
                    "remedy" => "repair or remove the unhealthy voter, because it still raises the quorum");
            }
        });
    }

    /// Returns whether this node knows the members of this group, and isn't one of them. This is cheap enough
    /// for every request.
    pub fn is_removed(&self) -> bool {
        self.group.published.borrow().summary.is_removed
    }

    /// Waits until this node [is removed](Host::is_removed). Never returns if the node ends before.
    pub async fn removed(&self) {
        // This handle keeps the sender alive.
        let _ = self.group.published.subscribe().wait_for(|now| now.summary.is_removed).await;
    }

    /// Waits until this node has known no leader for this long, including the time before the call. Use it to
    /// end streams whose clients should move to another node.
    pub async fn leaderless_for(&self, time: Duration) {
        leaderless_for(self.untyped(), time).await
    }
}

fn health(host: Host<Untyped>) -> Boxed<'static, NodeHealth> {
    Box::pin(async move {
        let (answer, answered) = oneshot::channel();
        let asked = async {
            host.node.inputs.send(LoopInput::Health(answer)).await.ok()?;
            answered.await.ok().map(|health| host.with_refusal(health))
        };
        timeout(TIMEOUT, asked).await.ok().flatten().unwrap_or_else(|| {
            let (id, ended) = (host.node.directory.id, host.node.ended.borrow().clone());
            let silent = |detail| NodeHealth::new(id, Some(Problem::new(ProblemKind::Unreachable, detail)));
            let Some(Err(reason)) = ended else { return silent("the node doesn't respond".to_owned()) };
            let mut health = silent(format!("the node has failed: {reason}"));
            if Quarantine::is_imposed(&host.node.settings.data_dir) {
                health.add(Problem::new(ProblemKind::Diverged, reason));
            }
            health
        })
    })
}

fn cluster_health(host: Host<Untyped>) -> Boxed<'static, ClusterHealth> {
    Box::pin(async move { host.cluster_health_with(host.health().await).await })
}

fn leaderless_for(host: Host<Untyped>, time: Duration) -> SyncBoxed<'static, ()> {
    Box::pin(async move {
        let mut published = host.group.published.subscribe();
        loop {
            let since = published.borrow_and_update().leaderless_since;
            let left = since.map_or(Duration::MAX, |since| time.saturating_sub(since.elapsed()));
            if timeout(left, published.changed()).await.is_err() {
                return;
            }
        }
    })
}
