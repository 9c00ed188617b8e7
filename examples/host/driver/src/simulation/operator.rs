//! The requests of the operator, who asks any member.

use std::fmt::Debug;
use std::time::Duration;

use raft_proto::NodeId;

use super::cluster::Cluster;
use super::outcome::Check;
use super::place::Place;
use super::settings::address;
use super::subject::Comparable;
use crate::driver::{AdminError, Changed, Member};
use crate::machine::Machine;
use crate::node::{Input, Request};
use crate::oneshot::{self, Receiver};

/// The time after which most requests give up.
const PATIENCE: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Operator {
    /// The voter or learner that the last request takes out of the cluster, and the request's outcome.
    departure: Option<(NodeId, Receiver<Result<Changed, AdminError>>)>,
}

impl Operator {
    /// Makes a node a voter or a learner of a group. A new node joins the first group first.
    pub(super) fn set_member<M: Machine<Output: Debug>, V: Comparable>(
        &mut self,
        cluster: &mut Cluster<'_, M, V>,
        group: usize,
        member: Member,
    ) -> Check {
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
        let may_be_down = cluster.node(id).commands == M::KNOWN_COMMANDS && cluster.rng.bool();
        let leaving =
            member.replaces.filter(|old| cluster.settled_voters(0).is_some_and(|it| it.contains(old)));
        let role = if member.votes { "voter" } else { "learner" };
        let place = member.replaces.map(|old| format!(" in place of node {old}")).unwrap_or_default();
        let member = Member { addr: Some(address(id)), may_be_down, ..member };
        let request = Request::set_member(member, self.watch(leaving.filter(|_| group == 0)));
        ask(cluster, group, request, &format!("make node {id} a {role}{place}"))
    }

    /// Removes a node from a further group, or from the cluster.
    pub(super) fn remove<M: Machine<Output: Debug>, V: Comparable>(
        &mut self,
        cluster: &mut Cluster<'_, M, V>,
        Place { id, group }: Place,
    ) -> Check {
        if !self.may_change(cluster, group, Some(id), None)? {
            return Ok(());
        }
        let request = Request::remove(id, self.watch((group == 0).then_some(id)));
        ask(cluster, group, request, &format!("remove node {id}"))
    }

    fn watch(&mut self, leaving: Option<NodeId>) -> impl FnOnce(Result<Changed, AdminError>) + use<> {
        let (answer, outcome) = oneshot::channel();
        self.departure = leaving.map(|id| (id, outcome));
        |result| drop(answer.send(result))
    }

    /// Checks that a node which has left the cluster is in no further group.
    pub(super) fn check<M: Machine<Output: Debug>, V: Comparable>(
        &mut self,
        cluster: &Cluster<'_, M, V>,
    ) -> Check {
        let Some((id, Ok(outcome))) = self.departure.as_mut().map(|(id, it)| (*id, it.try_recv())) else {
            return Ok(());
        };
        self.departure = None;
        let is_left = |at: &Place| at.id == id && at.group > 0 && cluster.settled_voters(at.group).is_some();
        match cluster.members().into_iter().find(is_left) {
            Some(at) if outcome.is_ok() && !cluster.may_diverge() => {
                Err(format!("node {id} has left the cluster, but not group {}", at.group))
            }
            _ => Ok(()),
        }
    }

    /// With several groups or bad machines, the operator makes one change at a time, and keeps enough voters.
    fn may_change<M: Machine<Output: Debug>, V: Comparable>(
        &mut self,
        cluster: &Cluster<'_, M, V>,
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

/// Transfers leadership to a replica.
pub(super) fn transfer<M: Machine<Output: Debug>, V: Comparable>(
    cluster: &mut Cluster<'_, M, V>,
    to: Place,
) -> Check {
    let request = Request::transfer(Some(to.id), drop);
    ask(cluster, to.group, request, &format!("transfer leadership to node {}", to.id))
}

/// Passes a request to a group's leader, or to another of its members.
fn ask<M: Machine<Output: Debug>, V: Comparable>(
    cluster: &mut Cluster<'_, M, V>,
    group: usize,
    mut request: Request<M>,
    what: &str,
) -> Check {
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
