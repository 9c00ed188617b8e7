//! The requests of clients and of the operator.

use std::fmt::Debug;

use bytes::Bytes;
use fastrand::Rng;
use raft_core::ReadMode;
use raft_proto::{ConfChangeKind, ConfChangeSingle, NodeId};

use super::clients::Ended;
use super::cluster::Cluster;
use super::outcome::Check;
use super::subject::Comparable;
use crate::driver::{AdminError, Change, Changed, Member, SetMember, Transfer};
use crate::machine::{Machine, RequestId};
use crate::oneshot::{self, Receiver};

/// The number of clients that use `write_once`.
pub(super) const CLIENTS: usize = 3;

/// The number of commands in a row that `check` may refuse.
const REFUSALS: usize = 1_000;

/// The number of ticks after which the operator gives up adding a member.
const OPERATOR_TICKS: u64 = 100;

/// A client that uses `write_once`.
#[derive(Default)]
struct Client {
    serial: u64,
    /// Its latest command with its id, until that is acknowledged.
    unfinished: Option<Bytes>,
}

/// Makes requests, and remembers those that are repeated or take several steps.
pub(super) struct Requests<'a, M: Machine, V> {
    pub(super) cluster: Cluster<'a, M, V>,
    /// The random numbers for the user's commands.
    rng: Rng,
    clients: [Client; CLIENTS],
    /// The driver drops a request for which no receiver waits.
    member_change: Option<Receiver<Result<Changed, AdminError>>>,
}

impl<'a, M: Machine<Output: Debug>, V: Comparable> Requests<'a, M, V> {
    pub(super) fn new(cluster: Cluster<'a, M, V>) -> Self {
        Requests {
            rng: Rng::with_seed(!cluster.settings.seed),
            cluster,
            clients: Default::default(),
            member_change: None,
        }
    }

    /// Writes new commands on a node, in one batch. `variant` lets a fuzzer vary them.
    pub(super) fn write(&mut self, id: NodeId, count: usize, variant: u64) -> Check {
        let commands = (0..count).filter_map(|_| self.command(id, variant).transpose());
        let commands = commands.collect::<Check<_>>()?;
        self.submit(id, commands)
    }

    /// Lets a client repeat its unfinished `write_once` on a node, or begin the next one. Writes without an
    /// id if the machine has no codec.
    pub(super) fn write_once(&mut self, id: NodeId, client: usize, variant: u64) -> Check {
        if M::OUTPUTS.is_none() {
            return self.write(id, 1, variant);
        }
        if self.clients[client].unfinished.is_none() {
            let Some(command) = self.command(id, variant)? else { return Ok(()) };
            let Client { serial, unfinished } = &mut self.clients[client];
            *serial += 1;
            *unfinished = Some(RequestId { client: client as u64, serial: *serial }.wrap(&command));
        }
        self.submit(id, self.clients[client].unfinished.iter().cloned().collect())
    }

    /// Lets a client continue with its next `write_once`, although the last one may still take effect.
    pub(super) fn give_up(&mut self, client: usize) {
        self.clients[client].unfinished = None;
    }

    /// Returns a client whose latest `write_once` isn't acknowledged.
    pub(super) fn unfinished(&self) -> Option<usize> {
        self.clients.iter().position(|client| client.unfinished.is_some())
    }

    /// Lets time pass. Returns the calls that have ended since the last time, each with its node.
    pub(super) fn wait(&mut self, micros: u64) -> Check<Vec<(NodeId, Ended)>> {
        self.cluster.run_for(micros)?;
        for (_, ended) in &self.cluster.ended {
            let Ended::Write(_, command, Ok(_)) = ended else { continue };
            for client in &mut self.clients {
                client.unfinished.take_if(|unfinished| unfinished == command);
            }
        }
        Ok(std::mem::take(&mut self.cluster.ended))
    }

    /// Returns a command that the node's `check` accepts, or `None` if the node is down.
    fn command(&mut self, id: NodeId, variant: u64) -> Check<Option<Bytes>> {
        let (draw, mut rng) = (self.cluster.subject.command, Rng::with_seed(self.rng.u64(..) ^ variant));
        let Some(process) = self.cluster.process(id) else { return Ok(None) };
        let mut commands = std::iter::repeat_with(|| draw(&mut rng)).take(REFUSALS);
        let accepted = commands.find(|command| process.applier.machine.check(command).is_ok());
        accepted.map(Some).ok_or_else(|| format!("`check` refuses {REFUSALS} commands in a row on node {id}"))
    }

    /// Asks the leader to make a node a voter or a learner.
    pub(super) fn set_member(&mut self, member: Member) -> Check {
        let Some(leader) = self.cluster.leader() else { return Ok(()) };
        let role = if member.votes { "voter" } else { "learner" };
        self.cluster.note(format_args!("node {leader} is asked to make node {} a {role}", member.id));
        let member = Member { addr: Some(format!("node-{}:1", member.id)), ..member };
        let (answer, outcome) = oneshot::channel();
        self.member_change = Some(outcome);
        self.cluster
            .with(leader, |it| it.driver.set_member(SetMember { member, ticks: OPERATOR_TICKS, answer }))
    }

    /// Passes commands to a node, which forwards them if it doesn't lead.
    fn submit(&mut self, id: NodeId, commands: Vec<Bytes>) -> Check {
        let Some(process) = self.cluster.process(id) else { return Ok(()) };
        let is_forwarded = process.driver.view().leader != Some(id);
        let mut writes = Vec::new();
        for command in commands {
            let write =
                self.cluster.clients.write(id, command.clone(), self.cluster.reference.last(), is_forwarded);
            let number = write.number;
            match RequestId::unwrap(&command) {
                Some((once, inner)) => {
                    self.cluster.note(format_args!("write {number} on node {id}: {inner:?}, {once:?}"))
                }
                None => self.cluster.note(format_args!("write {number} on node {id}: {command:?}")),
            }
            writes.push(write);
        }
        self.cluster.with(id, |process| process.driver.submit(writes, true))
    }

    /// Begins a linearizable read on a node.
    pub(super) fn read(&mut self, id: NodeId, mode: ReadMode) -> Check {
        if self.cluster.process(id).is_none() {
            return Ok(());
        }
        let read = self.cluster.clients.read(id, mode, self.cluster.reference.last_effect());
        self.cluster.with(id, |process| process.driver.read(vec![read]))
    }

    /// Asks the leader to remove a node.
    pub(super) fn remove(&mut self, id: NodeId) -> Check {
        let Some(leader) = self.cluster.leader() else { return Ok(()) };
        self.cluster.note(format_args!("node {leader} is asked to remove node {id}"));
        let changes = vec![ConfChangeSingle { kind: ConfChangeKind::Remove, node: Some(id) }];
        let change = Change { changes, book: Default::default(), force: false, answer: oneshot::channel().0 };
        self.cluster.with(leader, |process| process.driver.change(change))
    }

    /// Asks the leader to transfer leadership to a node.
    pub(super) fn transfer(&mut self, id: NodeId) -> Check {
        let Some(leader) = self.cluster.leader() else { return Ok(()) };
        self.cluster.note(format_args!("node {leader} is asked to transfer leadership to node {id}"));
        self.cluster
            .with(leader, |it| it.driver.transfer(Transfer { to: Some(id), answer: oneshot::channel().0 }))
    }
}
