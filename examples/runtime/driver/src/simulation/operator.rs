//! The requests of the operator, who asks any member.

use std::time::Duration;

use futures_channel::oneshot;
use raft_proto::{ConfChangeKind, ConfChangeSingle, NodeId};

use super::changes::{self, Asked};
use super::cluster::Cluster;
use super::damage;
use super::outcome::Check;
use super::place::Place;
use super::settings::address;
use crate::machine::Untyped;
use crate::node::{Input, Request};
use crate::parts::membership::steps::Member;
use crate::request::admin::{AdminError, Changed};

/// The time after which most requests give up.
const PATIENCE: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Operator {
    /// All requests to change the members.
    asked: Vec<Asked>,
    /// The node that the last request takes out of the cluster, and the further groups in which all members
    /// know of that node. Another group may be skipped on the word of a member that is behind.
    departure: Option<(NodeId, Vec<usize>)>,
}

impl Operator {
    /// Makes a node a voter or a learner of a group. A new node joins the first group first.
    pub(super) fn set_member(&mut self, cluster: &mut Cluster<'_>, group: usize, member: Member) -> Check {
        let (id, members) = (member.id, cluster.members());
        let is_new = !members.contains(&Place { id, group: 0 });
        let group = if is_new { 0 } else { group };
        // A node that was removed with its damage would be a second bad machine.
        if (is_new && cluster.node(id).is_damaged)
            || !self.may_change(cluster, group, member.replaces, Some(&member))?
        {
            return Ok(());
        }
        // Only a node that responds tells the leader its version.
        let may_be_down =
            cluster.node(id).commands == cluster.subject.profile().commands && cluster.rng.bool();
        let leaving =
            member.replaces.filter(|old| cluster.settled_voters(0).is_some_and(|it| it.contains(old)));
        let role = if member.votes { "voter" } else { "learner" };
        let place = member.replaces.map(|old| format!(" in place of node {old}")).unwrap_or_default();
        let what = format!("make node {id} a {role}{place}");
        let done = self.watch(cluster, &what, group, Some(id), member.replaces);
        self.watch_departure(cluster, leaving.filter(|_| group == 0));
        let member = Member { addr: Some(address(id)), may_be_down, ..member };
        ask(cluster, group, Request::set_member(member, done), &what)
    }

    /// Removes a node from a further group, or from the cluster.
    pub(super) fn remove(&mut self, cluster: &mut Cluster<'_>, Place { id, group }: Place) -> Check {
        if !self.may_change(cluster, group, Some(id), None)? {
            return Ok(());
        }
        let what = format!("remove node {id}");
        let done = self.watch(cluster, &what, group, None, Some(id));
        self.watch_departure(cluster, (group == 0).then_some(id));
        ask(cluster, group, Request::remove(id, done), &what)
    }

    /// Notes a request, and returns its callback.
    fn watch(
        &mut self,
        cluster: &Cluster<'_>,
        what: &str,
        group: usize,
        adds: Option<NodeId>,
        removes: Option<NodeId>,
    ) -> Box<dyn FnOnce(Result<Changed, AdminError>) + Send> {
        let (sender, answer) = oneshot::channel();
        let after = cluster.groups.iter().map(|it| it.reference.last()).collect();
        self.asked.push(Asked { what: what.to_owned(), group, adds, removes, after, answer, outcome: None });
        Box::new(|result| drop(sender.send(result)))
    }

    fn watch_departure(&mut self, cluster: &Cluster<'_>, leaving: Option<NodeId>) {
        self.departure = leaving.map(|old| {
            let is_known = |group: &usize| {
                cluster.settings.ids().all(|id| {
                    let replica = cluster.replica(Place { id, group: *group });
                    replica.is_some_and(|it| it.has_member(old) || !it.has_member(id))
                })
            };
            (old, cluster.settings.groups().skip(1).filter(is_known).collect())
        });
    }

    /// Checks that refused requests have had no effect, and that a node which has left the cluster is in no
    /// further group.
    pub(super) fn check(&mut self, cluster: &Cluster<'_>) -> Check {
        for asked in self.asked.iter_mut().filter(|it| it.outcome.is_none()) {
            asked.outcome = asked.answer.try_recv().ok().flatten();
        }
        if cluster.may_diverge() {
            return Ok(());
        }
        for (number, group) in cluster.groups.iter().enumerate() {
            changes::check(&self.asked, number, &group.reference.changes)?;
        }
        let Some(outcome) = self.asked.last().and_then(|it| it.outcome.as_ref()) else { return Ok(()) };
        let Some((id, groups)) = self.departure.take().filter(|_| outcome.is_ok()) else { return Ok(()) };
        let is_left = |at: &Place| {
            at.id == id && groups.contains(&at.group) && cluster.settled_voters(at.group).is_some()
        };
        match cluster.members().into_iter().find(is_left) {
            Some(at) => Err(format!("node {id} has left the cluster, but not group {}", at.group)),
            None => Ok(()),
        }
    }

    /// With several groups or bad machines, the operator makes one change at a time, and keeps enough voters.
    fn may_change(
        &mut self,
        cluster: &Cluster<'_>,
        changed: usize,
        old: Option<NodeId>,
        new: Option<&Member>,
    ) -> Check<bool> {
        self.check(cluster)?;
        let setup = cluster.settings.setup;
        let has_enough = |group| {
            let Some(mut voters) = cluster.settled_voters(group) else { return false };
            if group == changed || (changed == 0 && old.is_some_and(|old| voters.contains(&old))) {
                voters.retain(|id| Some(*id) != old && new.is_none_or(|new| new.id != *id));
                voters.extend(new.filter(|new| new.votes).map(|new| new.id));
            }
            voters.len() >= setup.min_voters()
        };
        let is_careful = setup.groups > 1 || setup.bad_machines;
        Ok(!is_careful || (cluster.settings.groups().all(has_enough) && !cluster.is_administered()))
    }
}

/// Gives a new directory to each learner that was removed from a new cluster before it learned that cluster's
/// identity. The handshake can't tell such a node from one of another cluster, so health advises this.
pub(super) fn renew_former_founders(cluster: &mut Cluster<'_>) -> Check {
    let leader = cluster.leader(0).and_then(|at| cluster.replica(at));
    for id in leader.map(|it| it.conf_state().learners).unwrap_or_default() {
        let removal = ConfChangeSingle { kind: ConfChangeKind::Remove, node: Some(id) };
        let was_removed = cluster.groups[0].reference.changes.iter().any(|(_, change)| *change == removal);
        let learner = cluster.replica(Place { id, group: 0 });
        if was_removed && learner.is_some_and(|it| it.driver.founders().is_some()) {
            cluster.crash(id)?;
            damage::wipe(cluster, id)?;
            cluster.start(id)?;
        }
    }
    Ok(())
}

/// Transfers leadership to a replica.
pub(super) fn transfer(cluster: &mut Cluster<'_>, to: Place) -> Check {
    let request = Request::transfer(Some(to.id), drop);
    ask(cluster, to.group, request, &format!("transfer leadership to node {}", to.id))
}

/// Passes a request to a group's leader, or to another of its members.
fn ask(cluster: &mut Cluster<'_>, group: usize, mut request: Request<Untyped>, what: &str) -> Check {
    let Some(leader) = cluster.leader(group) else { return Ok(()) };
    let other = NodeId::new(cluster.rng.u64(..=cluster.settings.nodes as u64)).map(|id| leader.on(id));
    let at =
        other.filter(|at| cluster.replica(*at).is_some() && cluster.members().contains(at)).unwrap_or(leader);
    cluster.note(format_args!("{at} is asked to {what}"));
    if cluster.rng.u8(..4) > 0 {
        request = request.deadline(cluster.clock() + PATIENCE);
    }
    cluster.input(at.id, Input::Request(request.in_group(at.group_id())))
}
