//! Waits for changes of a group: its leader, its members, and the progress of its state machine.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_core::ReadMode;
use raft_driver::Machine;
use raft_driver::driver::View;
use raft_driver::internal::{Progress, Query, Untyped};
use raft_proto::{ConfState, Index, Term};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::host::handle::{Boxed, Host, RETRY, Tenure};
use crate::host::shared_group::Published;

/// How often [`Host::ready`] polls the voters for the same index. While clients write, a follower is always a
/// little behind the latest one.
const POLLS: u32 = 10;
/// The timeout of the first poll. Later ones get longer, in case the network is that slow.
const POLL: Duration = Duration::from_secs(1);

/// A change of a group on this node: see [`Host::events`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The role, the term or the leader has changed.
    View(View),
    /// The members have changed.
    Members(ConfState),
    /// A snapshot from another node has replaced the state, up to this index. The state machine hasn't seen
    /// the commands in between, so discard anything that you have derived from the earlier state.
    Restored(Index),
    /// The state machine includes the log up to this index.
    Applied(Index),
}

/// A stream of [`Event`]s, from [`Host::events`].
#[derive(Debug)]
pub struct Events {
    published: watch::Receiver<Published>,
    progress: watch::Receiver<Progress>,
    /// The last event of each kind.
    view: Option<View>,
    members: Option<ConfState>,
    restored: Index,
    applied: Option<Index>,
    follows_progress: bool,
}

impl Events {
    /// Leaves out [`Event::Applied`] and [`Event::Restored`], so that writes don't wake the receiver.
    #[must_use]
    pub fn without_progress(self) -> Events {
        Events { follows_progress: false, ..self }
    }

    /// Waits for the next event. Returns `None` once the node has ended; the last view before that has no
    /// leader. No event is lost if you cancel the call.
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            let Published { summary: now, has_ended, .. } = self.published.borrow_and_update().clone();
            let Progress { applied, restored } = *self.progress.borrow_and_update();
            if self.view.replace(now.view) != Some(now.view) {
                return Some(Event::View(now.view));
            } else if self.members.as_ref() != Some(&now.members) {
                return Some(Event::Members(self.members.insert(now.members).clone()));
            } else if self.follows_progress && std::mem::replace(&mut self.restored, restored) != restored {
                return Some(Event::Restored(restored));
            } else if self.follows_progress && self.applied.replace(applied) != Some(applied) {
                return Some(Event::Applied(applied));
            } else if has_ended {
                return None;
            }
            tokio::select! {
                // An error means that the node has ended, which the next round finds.
                _ = self.published.changed() => {}
                _ = self.progress.changed(), if self.follows_progress => {}
            }
        }
    }
}

/// # Following the cluster
impl<M: Machine> Host<M> {
    /// Waits until the cluster can lose any one node, and this node has applied all earlier writes. Call this
    /// on a new cluster, and in a rolling update before you stop the next node. It has no timeout.
    ///
    /// It asks the voters whether they are [healthy](crate::health) in this group and have applied those
    /// writes, and needs one more of them than a majority. A group with one or two voters can't lose a node,
    /// so it needs all of them. In the first group, neither they nor this node may be catching up in any
    /// other. [`cluster_health`](Host::cluster_health) covers all problems of all groups.
    ///
    /// # Errors
    /// Returns the reason if the node has ended.
    pub async fn ready(&self) -> Result<(), String> {
        ready(self.untyped()).await
    }

    async fn can_lose_a_node(&self) -> Option<bool> {
        self.confirm_once(ReadMode::Quorum, self.deadline()).await.ok()?;
        let commit = self.query(Query::Commit).await?;
        let members = self.group.published.borrow().summary.members.clone();
        let mut missing = members.voters.clone();
        let spared = missing.len().saturating_sub(missing.len() / 2 + 2);
        let has_other_groups = self.has_other_groups().await;
        if has_other_groups && !self.has_all_data(self.node.directory.id).await {
            sleep(self.node.settings.tick).await;
            return Some(false);
        }
        for round in 1..=POLLS {
            let mut polls = JoinSet::new();
            for voter in missing.clone() {
                let (host, until) = (self.clone(), Instant::now() + POLL * round);
                let poll = move |answer| Query::Poll { member: voter, commit, answer };
                polls.spawn(async move {
                    timeout_at(until, host.query(poll)).await.ok()??.ok()?;
                    (!has_other_groups || host.has_all_data(voter).await).then_some(voter)
                });
            }
            while let Some(polled) = polls.join_next().await {
                missing.retain(|voter| !matches!(polled, Ok(Some(fit)) if fit == *voter));
                if missing.len() <= spared {
                    return Some(members.voters_outgoing.is_empty());
                }
            }
            sleep(self.node.settings.tick).await;
        }
        Some(false)
    }

    /// Runs a job while this node leads and has applied all entries of earlier terms. The job is dropped when
    /// the leadership ends, and started again with the next one. A [`LeaderPolicy`](crate::LeaderPolicy)
    /// doesn't wait for the job, so a long job should write its progress.
    ///
    /// The job gets a handle and the term. **Write through that handle**: it and its clones write to this
    /// group only in that term, and fail with [`WriteError::Deposed`](crate::WriteError::Deposed) afterwards.
    /// They forward no membership change either. A leader learns late that it was replaced, so the jobs of
    /// two nodes can overlap for a moment. Give other systems the term as a fencing token.
    ///
    /// Returns the output of the first job that finishes without such a failure, or `None` when the node has
    /// ended.
    pub async fn while_leading<F: Future>(
        &self,
        mut job: impl FnMut(Host<M>, Term) -> F,
    ) -> Option<F::Output> {
        loop {
            let view = self.when(|now| now.is_established).await?;
            let tenure =
                Arc::new(Tenure { group: self.group.id, term: view.term, has_refused: false.into() });
            let run = async {
                let output = job(Host { tenure: Some(tenure.clone()), ..self.clone() }, view.term).await;
                (!tenure.has_refused.load(Ordering::Acquire)).then_some(output)
            };
            tokio::select! {
                biased;
                _ = self.when(|now| now.view != view) => {}
                Some(output) = run => return Some(output),
            }
        }
    }

    /// Returns a stream of the group's events, which ends with the node. It begins with the present view,
    /// members and applied index.
    ///
    /// The node never waits for you and queues nothing: if you are slow, you get only the latest event of
    /// each kind.
    pub fn events(&self) -> Events {
        let (published, progress) = (self.group.published.subscribe(), self.group.progress.subscribe());
        let restored = progress.borrow().restored;
        Events {
            published,
            progress,
            view: None,
            members: None,
            restored,
            applied: None,
            follows_progress: true,
        }
    }

    /// Returns the current role, term and leader. A node that has ended is a follower without a leader.
    pub fn view(&self) -> View {
        self.group.published.borrow().summary.view
    }
}

fn ready(host: Host<Untyped>) -> Boxed<'static, Result<(), String>> {
    Box::pin(async move {
        loop {
            let before = host.view();
            if host.can_lose_a_node().await == Some(true) {
                return Ok(());
            }
            let _ = timeout(RETRY, host.when(|now| now.view != before)).await;
            if host.when(|now| now.view.leader.is_some()).await.is_none() {
                break;
            }
        }
        host.ended().await.and(Err("the node has stopped".to_owned()))
    })
}
