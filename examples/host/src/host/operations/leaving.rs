//! Takes a node out of all other groups, before it leaves the first one.
//!
//! No node need run all groups. So the caller asks each node to change those that it leads, in rounds, until
//! each group's leader has confirmed that the node is no member.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::ReadMode;
use raft_driver::driver::{AdminError, Member};
use raft_driver::internal::members;
use raft_driver::{AddressBook, GroupId, Machine};
use raft_proto::{ConfChangeV2, NodeId};
use serde::{Deserialize, Serialize};
use slog::info;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::catch_up::{CatchUp, Furthest};
use crate::host::handle::{Forwarding, Host};
use crate::host::remote::{self, Leave, Operation};

/// The maximum number of groups that a node changes in one round.
const MAX_BATCH: usize = 128;
/// The pause after a round that has finished no group.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

const NO_LEADER: &str =
    "no reachable node of this release leads it: start or upgrade its nodes, or delete it";

/// A leader's result for one group.
#[derive(Serialize, Deserialize)]
pub(crate) enum Outcome {
    Done,
    /// The reason, and the progress of the new node.
    Unfinished(String, Option<CatchUp>),
}

impl<M: Machine> Host<M> {
    /// Returns whether this is the first group, and the node knows of others.
    pub(crate) async fn has_other_groups(&self) -> bool {
        self.group.id == GroupId::FIRST
            && (self.query(|driver| driver.groups().iter().next().is_some()).await == Some(true)
                || self.running_groups().await.len() > 1)
    }

    /// Gives a new voter the roles that the one it replaces has in the other groups.
    pub(crate) async fn replace_in_groups(
        &self,
        member: &Member,
        deadline: Option<Instant>,
        report: impl FnMut(&CatchUp),
    ) -> Result<(), AdminError> {
        // The first group refuses the invalid requests that this skips.
        let Some(old) = member.replaces.filter(|old| member.votes && *old != member.id) else {
            return Ok(());
        };
        if !self.has_other_groups().await {
            return Ok(());
        }
        // This also brings the voters up to date.
        self.groups().await?;
        let voters = self.group.published.borrow().members.voters.clone();
        if !voters.contains(&old) {
            return Ok(());
        }
        let mut added = member.clone();
        (added.votes, added.replaces) = (voters.contains(&member.id), None);
        self.set_own_member(added, deadline.unwrap_or(self.deadline())).await?;
        self.leave_groups(old, Some(member.id), deadline, report).await
    }

    /// Removes or replaces a node in all other groups. Gives up at the deadline, or after the node's timeout
    /// without progress.
    pub(crate) async fn leave_groups(
        &self,
        old: NodeId,
        new: Option<NodeId>,
        deadline: Option<Instant>,
        mut report: impl FnMut(&CatchUp),
    ) -> Result<(), AdminError> {
        if !self.has_other_groups().await {
            return Ok(());
        }
        if self.forwarding != Forwarding::All && !self.leads() {
            return Err(AdminError::NotLeader);
        }
        let (mut done, mut stalls_at) = (BTreeSet::new(), self.deadline());
        let (mut reasons, mut furthest) = (BTreeMap::new(), BTreeMap::<u64, Furthest>::new());
        loop {
            let listed = self.groups().await?.iter().map(|group| group.0);
            let groups: BTreeSet<u64> = listed.filter(|group| !done.contains(group)).collect();
            let Some(next) = groups.first() else { return Ok(()) };
            if Instant::now() >= deadline.unwrap_or(stalls_at).min(stalls_at) {
                let (why, left) = (reasons.get(next).map_or(NO_LEADER, String::as_str), groups.len());
                return Err(AdminError::NotDone(format!(
                    "node {old} hasn't left group {next} ({why}); repeat the request to continue (groups \
                     done: {}, left: {left})",
                    done.len()
                )));
            }
            info!(self.node.settings.log, "a node leaves its groups"; "peer" => old.get(),
                "done" => done.len(), "left" => groups.len());
            let (before, until) = (done.len(), deadline.unwrap_or(self.deadline()).min(self.deadline()));
            for (group, outcome) in self.ask_leaders(Leave { old, new, groups }, until).await {
                let has_moved = match outcome {
                    Outcome::Done => done.insert(group),
                    Outcome::Unfinished(why, progress) => {
                        reasons.insert(group, why);
                        let progress = progress.inspect(&mut report);
                        progress.is_some_and(|now| furthest.entry(group).or_default().is_progress(&now))
                    }
                };
                if has_moved {
                    stalls_at = self.deadline();
                }
            }
            if done.len() == before {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Runs one round on all nodes. The groups of a node that doesn't reply are missing in the result.
    async fn ask_leaders(&self, leave: Leave, deadline: Instant) -> Vec<(u64, Outcome)> {
        let time = deadline.saturating_duration_since(Instant::now()) / 2;
        let (request, mut calls) = (Operation::Leave(leave.clone()).encode(time), JoinSet::new());
        let peers = self.node.transport.links().into_iter().filter(|link| link.member);
        for id in peers.filter_map(|link| NodeId::new(link.id)) {
            let (host, request) = (self.clone(), request.clone());
            calls.spawn(async move {
                let reply = host.admin(deadline, move |it, answer| it.call_member(id, request, answer)).await;
                remote::from_json::<Vec<(u64, Outcome)>>(&remote::decode_reply(reply?)?)
            });
        }
        let mut outcomes = self.leave_here(leave, Instant::now() + time).await;
        outcomes.extend(calls.join_all().await.into_iter().flatten().flatten());
        outcomes
    }

    /// Changes some of the groups that this node leads.
    pub(crate) async fn leave_here(&self, leave: Leave, deadline: Instant) -> Vec<(u64, Outcome)> {
        let (Leave { old, new, groups }, mut changes) = (leave, JoinSet::new());
        let running = self.running_groups().await.into_iter();
        for host in running.filter(|it| it.leads() && groups.contains(&it.group.id.0)).take(MAX_BATCH) {
            changes.spawn(async move {
                let outcome = match (host.leave_group(old, new, deadline).await, new) {
                    (Ok(()), _) => Outcome::Done,
                    (Err(why), None) => Outcome::Unfinished(why, None),
                    (Err(why), Some(new)) => {
                        Outcome::Unfinished(why, host.catch_up_here(new).await.ok().flatten())
                    }
                };
                (host.group.id.0, outcome)
            });
        }
        let mut outcomes = Vec::new();
        while let Some(outcome) = changes.join_next().await {
            outcomes.extend(outcome.ok());
        }
        outcomes
    }

    async fn leave_group(&self, old: NodeId, new: Option<NodeId>, deadline: Instant) -> Result<(), String> {
        self.confirm_once(ReadMode::Quorum, deadline).await.map_err(|error| error.to_string())?;
        let now = self.query(|it| it.raft().inspect().conf_state()).await.ok_or("it has stopped")?;
        let is_member = |id| members(&now).any(|member| member == id);
        if !is_member(old) {
            return Ok(());
        }
        if !now.voters_outgoing.is_empty() {
            return Err("its voters are changing".to_owned());
        }
        let votes = now.voters.contains(&old);
        if let Some(new) = new.filter(|new| votes || !is_member(*new)) {
            let mut member = Member::new(new, votes);
            member.replaces = votes.then_some(old);
            self.set_member_here(member, deadline).await.map_err(|error| error.to_string())?;
            if votes {
                return Ok(());
            }
        }
        if now.voters == [old] {
            return Err("it has no other voter: replace the node, or delete the group".to_owned());
        }
        let removed =
            self.change_here(ConfChangeV2::remove(old).changes, AddressBook::default(), false, deadline);
        removed.await.map(drop).map_err(|error| error.to_string())
    }
}
