//! The requests of clients and of the operator.

use std::fmt::Debug;

use bytes::Bytes;
use fastrand::Rng;
use raft_core::ReadMode;
use raft_proto::{ConfChangeKind, ConfChangeSingle, NodeId};

use super::clients::Ended;
use super::cluster::{Cluster, Group};
use super::outcome::Check;
use super::place::Place;
use super::service::{self, Service};
use super::settings::address;
use super::subject::Comparable;
use crate::driver::{AdminError, Change, Changed, Member, SetMember, Transfer, WriteError, WriteRetries};
use crate::machine::{Envelope, Machine, RequestId};
use crate::oneshot::{self, Receiver, error::TryRecvError};

/// The number of clients that use `write_once`.
pub(super) const CLIENTS: usize = 3;

/// The number of commands in a row that `check` may refuse.
const REFUSALS: usize = 1_000;

/// The number of ticks after which the operator gives up adding a member.
const OPERATOR_TICKS: u64 = 100;

/// A client that uses `write_once`.
#[derive(Default)]
struct Client {
    /// The id of its latest write, unless it needs a new identity.
    last: Option<RequestId>,
    /// Its latest command with its id, until that is acknowledged or has expired.
    unfinished: Option<Bytes>,
}

/// Makes requests, and remembers those that are repeated or take several steps.
pub(super) struct Requests<'a, M: Machine, V> {
    pub(super) cluster: Cluster<'a, M, V>,
    service: Option<&'a Service<'a, M>>,
    /// The random numbers for the user's commands.
    rng: Rng,
    /// The clients of each group.
    clients: Vec<[Client; CLIENTS]>,
    /// The driver drops a request for which no receiver waits.
    member_change: Option<Receiver<Result<Changed, AdminError>>>,
}

impl<'a, M: Machine<Output: Debug>, V: Comparable> Requests<'a, M, V> {
    pub(super) fn new(cluster: Cluster<'a, M, V>, service: Option<&'a Service<'a, M>>) -> Self {
        Requests {
            rng: Rng::with_seed(!cluster.settings.seed),
            clients: cluster.settings.groups().map(|_| Default::default()).collect(),
            cluster,
            service,
            member_change: None,
        }
    }

    /// Writes new commands on a node, in one batch. `variant` lets a fuzzer vary them.
    pub(super) fn write(&mut self, at: Place, count: usize, variant: u64) -> Check {
        let commands = (0..count).filter_map(|_| self.command(at, variant).transpose());
        let commands = commands.collect::<Check<_>>()?;
        self.submit(at, commands)
    }

    /// Lets a client repeat its unfinished `write_once` on a node, or begin the next one. Writes without an
    /// id if the machine has no codec.
    pub(super) fn write_once(&mut self, at: Place, client: usize, variant: u64) -> Check {
        if M::OUTPUTS.is_none() {
            return self.write(at, 1, variant);
        }
        if self.clients[at.group][client].unfinished.is_none() {
            let Some(command) = self.command(at, variant)? else { return Ok(()) };
            self.clients[at.group][client].unfinished = self.identify(at, client, &command);
        }
        self.submit(at, self.clients[at.group][client].unfinished.iter().cloned().collect())
    }

    /// Puts a client's next id in front of a command, unless the node isn't ready for that. Some requests
    /// have a key of their own, and some reuse an id by mistake.
    fn identify(&mut self, at: Place, client: usize, command: &Bytes) -> Option<Bytes> {
        let (last, mut write) = (&mut self.clients[at.group][client].last, WriteRetries::default());
        write.id = Some(match (*last, self.rng.u8(..8)) {
            (None, _) | (_, 0..3) => RequestId { client: self.rng.u64(..), serial: 1 },
            (Some(id), 3) => id,
            (Some(id), _) => RequestId { serial: id.serial + 1, ..id },
        });
        *last = write.id;
        // Half of the runs have tiny tables, with settings that differ between the nodes.
        write.clients = self.cluster.settings.seed.is_multiple_of(2).then_some(1 + at.id.get() as u32 % 2);
        let applier = self.cluster.replica(at)?.applier();
        write.prepare(&applier.machine, applier.applied(), command).ok()
    }

    /// Lets a client continue with its next `write_once`, although the last one may still take effect.
    pub(super) fn give_up(&mut self, at: Place, client: usize) {
        self.clients[at.group][client].unfinished = None;
    }

    /// Returns a client whose latest `write_once` isn't acknowledged.
    pub(super) fn unfinished(&self, group: usize) -> Option<usize> {
        self.clients[group].iter().position(|client| client.unfinished.is_some())
    }

    /// Lets time pass. Returns the calls that have ended since the last time, each with its node.
    pub(super) fn wait(&mut self, micros: u64) -> Check<Vec<(Place, Ended)>> {
        service::run_for(&mut self.cluster, self.service, micros, false)?;
        for (at, ended) in &self.cluster.ended {
            let Ended::Write(
                _,
                command,
                outcome @ (Ok(_) | Err(WriteError::Expired(_) | WriteError::IdReused)),
            ) = ended
            else {
                continue;
            };
            for client in &mut self.clients[at.group] {
                if client.unfinished.take_if(|unfinished| unfinished == command).is_some() && outcome.is_err()
                {
                    client.last = None;
                }
            }
        }
        Ok(std::mem::take(&mut self.cluster.ended))
    }

    /// Returns a command that the replica's `check` and version allow, or `None` if its node is down.
    pub(super) fn command(&mut self, at: Place, variant: u64) -> Check<Option<Bytes>> {
        let (subject, mut rng) = (self.cluster.subject, Rng::with_seed(self.rng.u64(..) ^ variant));
        let Some(machine) = self.cluster.replica(at).map(|it| &it.machine) else { return Ok(None) };
        let version = machine.command_version().min(self.cluster.node(at.id).commands);
        let mut commands = std::iter::repeat_with(|| (subject.command)(&mut rng)).take(REFUSALS);
        // The first call reports a panic, which a node would turn into a refusal.
        let is_valid =
            |it: &Bytes| M::check_command(&machine.read(), it).is_ok() && machine.check(it).is_ok();
        let accepted = commands.find(|it| is_valid(it) && subject.version_of(it) <= version);
        accepted.map(Some).ok_or_else(|| format!("`check` refuses {REFUSALS} commands in a row on {at}"))
    }

    /// Passes commands to a replica, which forwards them if it doesn't lead.
    fn submit(&mut self, at: Place, commands: Vec<Bytes>) -> Check {
        let Some(is_forwarded) = self.cluster.replica(at).map(|it| !it.leads()) else { return Ok(()) };
        let mut writes = Vec::new();
        for command in commands {
            let Group { clients, reference } = &mut self.cluster.groups[at.group];
            let write = clients.write(at, command.clone(), reference.last(), is_forwarded);
            let number = write.number;
            match Envelope::open(&command) {
                Some((once, inner)) => {
                    self.cluster.note(format_args!("write {number} on {at}: {inner:?}, {once:?}"))
                }
                None => self.cluster.note(format_args!("write {number} on {at}: {command:?}")),
            }
            writes.push(write);
        }
        self.cluster.with(at, |replica| writes.into_iter().for_each(|write| replica.write(write, true)))
    }

    /// Begins a linearizable read on a replica.
    pub(super) fn read(&mut self, at: Place, mode: ReadMode) -> Check {
        if self.cluster.replica(at).is_none() {
            return Ok(());
        }
        let Group { clients, reference } = &mut self.cluster.groups[at.group];
        let read = clients.read(at, mode, reference.last_effect());
        self.cluster.with(at, |replica| replica.read(read))
    }

    /// Asks a group's leader to make a node a voter or a learner. A new node joins the first group first.
    pub(super) fn set_member(&mut self, group: usize, member: Member) -> Check {
        let members = self.cluster.members();
        let group = if members.contains(&Place { id: member.id, group: 0 }) { group } else { 0 };
        let is_needed = |id| group == 0 && members.iter().any(|at| at.id == id && at.group > 0);
        let replaces = member.replaces.filter(|id| !is_needed(*id));
        let votes =
            |id| if id == member.id { Some(member.votes) } else { (Some(id) == replaces).then_some(false) };
        let Some(leader) = self.leader_for_change(group, votes) else { return Ok(()) };
        // A node that was removed with its damage would be a second bad machine.
        if self.cluster.node(member.id).is_damaged && !members.iter().any(|at| at.id == member.id) {
            return Ok(());
        }
        // The operator starts a node before adding it, which tells the leader the node's version.
        let is_greeted =
            self.cluster.node(leader.id).running().is_some_and(|it| it.node.connected(member.id).is_some());
        if !is_greeted && self.cluster.node(member.id).commands < M::KNOWN_COMMANDS {
            return Ok(());
        }
        let role = if member.votes { "voter" } else { "learner" };
        self.cluster.note(format_args!("{leader} is asked to make node {} a {role}", member.id));
        let member = Member { addr: Some(address(member.id)), replaces, ..member };
        let (answer, outcome) = oneshot::channel();
        self.member_change = Some(outcome);
        self.cluster
            .with(leader, |it| it.driver.set_member(SetMember { member, ticks: OPERATOR_TICKS, answer }))
    }

    /// Asks for the removal of a node from the last of its groups, so that it leaves the first one last.
    pub(super) fn remove(&mut self, id: NodeId) -> Check {
        let group = self.cluster.members().iter().rfind(|at| at.id == id).map_or(0, |at| at.group);
        let Some(leader) = self.leader_for_change(group, |it| (it == id).then_some(false)) else {
            return Ok(());
        };
        self.cluster.note(format_args!("{leader} is asked to remove node {id}"));
        let changes = vec![ConfChangeSingle { kind: ConfChangeKind::Remove, node: Some(id) }];
        let change = Change { changes, book: Default::default(), force: false, answer: oneshot::channel().0 };
        self.cluster.with(leader, |replica| replica.driver.change(change))
    }

    /// Returns the leader to ask for a change, after which each node `votes` or stays as it is. With several
    /// groups or bad machines, the operator makes one change at a time, and keeps enough voters.
    fn leader_for_change(&mut self, group: usize, votes: impl Fn(NodeId) -> Option<bool>) -> Option<Place> {
        let settings = self.cluster.settings;
        if settings.setup.groups > 1 || settings.setup.bad_machines {
            let all: Vec<_> =
                settings.groups().map(|it| self.cluster.settled_voters(it)).collect::<Option<_>>()?;
            let voters = settings.ids().filter(|id| votes(*id).unwrap_or(all[group].contains(id)));
            if voters.count() < settings.setup.min_voters() || self.changes_members() {
                return None;
            }
        }
        self.cluster.leader(group)
    }

    /// Returns whether the operator waits for a change of a member.
    pub(super) fn changes_members(&mut self) -> bool {
        self.member_change.take_if(|outcome| !matches!(outcome.try_recv(), Err(TryRecvError::Empty)));
        self.member_change.is_some()
    }

    /// Asks the leader to transfer leadership to a replica.
    pub(super) fn transfer(&mut self, Place { id, group }: Place) -> Check {
        let Some(leader) = self.cluster.leader(group) else { return Ok(()) };
        self.cluster.note(format_args!("{leader} is asked to transfer leadership to node {id}"));
        self.cluster
            .with(leader, |it| it.driver.transfer(Transfer { to: Some(id), answer: oneshot::channel().0 }))
    }
}
