//! The URLs at which the members serve etcd's clients.
//!
//! Each node publishes its own through the log, so that it is known while the node is down. A node that
//! hasn't published yet is asked directly.

use std::time::Duration;

use axum::http::Method;
use futures_util::future::join_all;
use raft_core::RoleKind;
use raft_host::WriteOptions;
use raft_kv::command::settings::{MAX_URL, SINCE, Setting};
use raft_proto::NodeId;
use slog::info;
use tokio::time::{Instant, timeout};

use super::state::Service;
use crate::access::Right;
use crate::server::peers::Outgoing;

/// The time between two checks of the published URLs.
const INTERVAL: Duration = Duration::from_secs(1);
/// The time limit for asking a node.
const PATIENCE: Duration = Duration::from_millis(500);

impl Service {
    fn published(&self, id: u64) -> Option<String> {
        self.store(|machine| machine.settings().client_urls.get(&id).cloned())
    }

    /// Returns the URL of each of these members, if it has one. `token` is that of the client that asks.
    pub(in crate::server) async fn client_urls(
        &self,
        ids: &[u64],
        token: Option<&[u8]>,
    ) -> Vec<Option<String>> {
        join_all(ids.iter().map(|&id| async move {
            if id == self.settings.id.get() {
                return self.settings.etcd_url.clone();
            }
            if let Some(url) = self.published(id) {
                return Some(url);
            }
            self.ask(id, token).await.filter(|url| !url.is_empty())
        }))
        .await
    }

    /// Asks a node for its URL, which is empty if the node has none.
    async fn ask(&self, id: u64, token: Option<&[u8]>) -> Option<String> {
        let credentials = self.settings.credentials.borrow().clone();
        let token = credentials.tokens.as_ref().and_then(|tokens| {
            token.filter(|sent| tokens.right_of(sent).is_some()).or(tokens.with_right(Right::Read))
        });
        let request = Outgoing::new(Method::GET, "/etcd/url".to_owned(), token, Instant::now() + PATIENCE);
        let addr = self.node.service_addr(NodeId::new(id)?)?;
        let response = self.peers.send(&addr, &request).await.ok()?;
        String::from_utf8(response.body().to_vec()).ok().filter(|_| response.status().is_success())
    }

    /// Keeps this node's URL published. On the leader, also removes the URLs of former members.
    pub(super) async fn publish_urls(&self) {
        let mut events = self.node.events().without_progress();
        loop {
            let view = self.node.view();
            if view.leader.is_some() && self.await_version(SINCE, self.deadline()).await.is_ok() {
                self.update_urls(view.role == RoleKind::Leader).await;
            }
            if let Ok(None) = timeout(INTERVAL, events.next()).await {
                return;
            }
        }
    }

    /// Returns the ids of all members.
    pub(super) async fn member_ids(&self) -> Option<Vec<u64>> {
        let members = self.node.inspect().await?.status.conf_state;
        Some([members.voters, members.learners, members.voters_outgoing].concat())
    }

    /// Returns `None` after a failure. The next round tries again.
    async fn update_urls(&self, leads: bool) -> Option<()> {
        let (own, url) = (self.settings.id.get(), self.settings.etcd_url.clone());
        let url = url.filter(|url| url.len() <= MAX_URL);
        let publish = |id, url| {
            let options = WriteOptions::new().deadline(self.deadline()).single_attempt(true);
            self.node.write_with(Setting::ClientUrl(id, url).encode(), options)
        };
        if self.published(own) != url && self.member_ids().await?.contains(&own) {
            // After a restart, the entry may not be applied yet.
            self.confirm(self.deadline()).await.ok()?;
            if self.published(own) != url {
                publish(own, url.unwrap_or_default()).await.ok()?;
            }
        }
        let listed: Vec<u64> = self.store(|machine| machine.settings().client_urls.keys().copied().collect());
        if leads && !listed.is_empty() {
            // A node publishes only after it was added, so the members must be read second.
            let members = self.member_ids().await?;
            for id in listed.into_iter().filter(|id| !members.contains(id)) {
                publish(id, String::new()).await.ok()?;
                info!(self.settings.log, "forgot the URL of a former member"; "member" => id);
            }
        }
        Some(())
    }
}
