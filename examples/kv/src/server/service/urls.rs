//! The URLs at which the members serve etcd's clients.
//!
//! Each node publishes its own through the log, so that it is known while the node is down. While a member
//! runs commit c124a9a9, no node can publish. Nodes then ask each other, and remember the responses.

use std::collections::HashMap;
use std::future::pending;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use axum::http::Method;
use futures_util::future::join_all;
use raft_core::{ReadMode, RoleKind};
use raft_host::Event;
use raft_kv::command::settings::{MAX_URL, SINCE, Setting};
use raft_proto::NodeId;
use slog::info;
use tokio::time::{Instant, timeout};

use super::replicated::AGAIN;
use super::state::Service;
use crate::access::Right;
use crate::server::peers::Outgoing;

/// The time between two checks of the published URLs.
const INTERVAL: Duration = Duration::from_secs(1);
/// The time limit for asking a node.
const PATIENCE: Duration = Duration::from_millis(500);

impl Service {
    fn asked(&self) -> MutexGuard<'_, HashMap<u64, String>> {
        self.asked_urls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn published(&self, id: u64) -> Option<String> {
        self.node.read_stale(|machine| machine.settings().client_urls.get(&id).cloned())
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
            let response = self.ask(id, token).await;
            let mut asked = self.asked();
            asked.extend(response.map(|url| (id, url)));
            asked.get(&id).filter(|url| !url.is_empty()).cloned()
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
        let response = self.peers.send(&addr, &request, pending()).await.ok()?;
        String::from_utf8(response.body().to_vec()).ok().filter(|_| response.status().is_success())
    }

    /// Keeps this node's URL published. On the leader, also removes the URLs of former members.
    pub(super) async fn publish_urls(&self) {
        let (start, mut events) = (Instant::now(), self.node.events().without_progress());
        loop {
            let view = self.node.view();
            let is_known = self.node.command_version() >= SINCE;
            // The nodes of a new cluster learn each other's version within moments.
            let is_early = !is_known && start.elapsed() < INTERVAL;
            if view.leader.is_some() && !is_early {
                match is_known {
                    true => self.update_urls(view.role == RoleKind::Leader).await,
                    false => self.ask_new_members().await,
                };
            }
            match timeout(if is_early { AGAIN } else { INTERVAL }, events.next()).await {
                Ok(Some(Event::Members(now))) => {
                    let members = [now.voters, now.learners, now.voters_outgoing].concat();
                    self.asked().retain(|id, _| members.iter().any(|member| member.get() == *id));
                }
                Ok(None) => return,
                Ok(Some(_)) | Err(_) => {}
            }
        }
    }

    /// Returns the ids of all members.
    async fn member_ids(&self) -> Option<Vec<u64>> {
        let members = self.node.status().await?.conf_state;
        Some([members.voters, members.learners, members.voters_outgoing].concat())
    }

    async fn ask_new_members(&self) -> Option<()> {
        self.settings.etcd_url.as_ref()?;
        let mut ids = self.member_ids().await?;
        ids.retain(|id| !self.asked().contains_key(id));
        self.client_urls(&ids, None).await;
        Some(())
    }

    /// Returns `None` after a failure. The next round tries again.
    async fn update_urls(&self, leads: bool) -> Option<()> {
        let (own, url) = (self.settings.id.get(), self.settings.etcd_url.clone());
        let url = url.filter(|url| url.len() <= MAX_URL);
        let publish = |id, url| {
            self.node.write_by(self.deadline(), self.node.next_write(), Setting::ClientUrl(id, url).encode())
        };
        if self.published(own) != url && self.member_ids().await?.contains(&own) {
            // After a restart, the entry may not be applied yet.
            self.confirm(ReadMode::Quorum, self.deadline()).await.ok()?;
            if self.published(own) != url {
                publish(own, url.unwrap_or_default()).await.ok()?;
            }
        }
        let listed: Vec<u64> =
            self.node.read_stale(|machine| machine.settings().client_urls.keys().copied().collect());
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
