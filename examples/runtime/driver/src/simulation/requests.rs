//! The requests of clients.

use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use raft_core::ReadMode;
use raft_core::sessions::envelope::{Envelope, Stamp, WriteKey};
use raft_proto::Index;
use raft_sim::choices::Choices;

use super::clients::{Ended, unstamped};
use super::cluster::{Cluster, Group};
use super::operator::Operator;
use super::outcome::Check;
use super::place::Place;
use super::service::{self, Service};
use crate::node::{Input, WritePolicy};
use crate::write::WriteError;

/// The number of clients that use `write_once`.
pub(super) const CLIENTS: usize = 3;

/// The number of commands in a row that `check` may refuse.
const REFUSALS: usize = 1_000;

/// A client that uses `write_once`.
#[derive(Default)]
struct Client {
    /// The id of its latest write, unless it needs a new identity.
    last: Option<WriteKey>,
    /// Its latest command with its id, until that is acknowledged or has expired.
    unfinished: Option<Bytes>,
}

/// Makes requests, and remembers those that are repeated or take several steps.
pub(super) struct Requests<'a> {
    pub(super) cluster: Cluster<'a>,
    service: Option<&'a Service<'a>>,
    rng: Rng,
    /// The random numbers for the user's commands.
    commands: Rng,
    /// The clients of each group.
    clients: Vec<[Client; CLIENTS]>,
    pub(super) operator: Operator,
}

impl<'a> Requests<'a> {
    pub(super) fn new(cluster: Cluster<'a>, service: Option<&'a Service<'a>>) -> Self {
        Requests {
            rng: Rng::with_seed(!cluster.settings.seed),
            commands: Rng::with_seed(cluster.settings.seed),
            clients: cluster.settings.groups().map(|_| Default::default()).collect(),
            cluster,
            service,
            operator: Operator::default(),
        }
    }

    /// Lets the next commands depend only on the first bytes of their action, so that shrinking keeps them.
    pub(super) fn vary_commands(&mut self, mut action: Choices<'_>) {
        self.commands.seed(self.cluster.settings.seed << 16 | action.below(1 << 16) as u64);
    }

    /// Writes new commands on a node, in one batch. `variant` lets a fuzzer vary them.
    pub(super) fn write(&mut self, at: Place, count: usize, variant: u64) -> Check {
        let commands = (0..count).filter_map(|_| self.command(at, variant).transpose());
        let commands = commands.collect::<Check<_>>()?;
        self.submit(at, commands, WritePolicy::new())
    }

    /// Writes a new command that has this timeout.
    pub(super) fn write_within(&mut self, at: Place, timeout: Duration) -> Check {
        let Some(command) = self.command(at, 0)? else { return Ok(()) };
        let request = self.cluster.write_request(at, &command, WritePolicy::new());
        self.cluster.input(at.id, Input::Request(request.deadline(self.cluster.clock() + timeout)))
    }

    /// Returns whether the service writes too, which takes an unknown part of the capacity.
    pub(super) fn has_service(&self) -> bool {
        self.service.is_some()
    }

    /// Lets a client repeat its unfinished `write_once` on a node, or begin the next one. Writes without an
    /// id if the machine has no codec.
    pub(super) fn write_once(&mut self, at: Place, client: usize, variant: u64) -> Check {
        if !self.cluster.subject.profile().has_codec {
            return self.write(at, 1, variant);
        }
        if self.clients[at.group][client].unfinished.is_none() {
            let Some(command) = self.command(at, variant)? else { return Ok(()) };
            self.identify(at, client, &command);
        }
        let (Client { unfinished, .. }, mut policy) = (&self.clients[at.group][client], WritePolicy::new());
        // Half of the runs have tiny tables, with settings that differ between the nodes.
        if self.cluster.settings.seed.is_multiple_of(2) {
            policy = policy.remembered_clients(1 + at.id.get() as u32 % 2);
        }
        self.submit(at, unfinished.iter().cloned().collect(), policy)
    }

    /// Gives a client's next command an id. Some have a key of their own, and some reuse an id by mistake.
    fn identify(&mut self, at: Place, client: usize, command: &Bytes) {
        let client = &mut self.clients[at.group][client];
        let id = match (client.last, self.rng.u8(..8)) {
            (None, _) | (_, 0..3) => WriteKey { client: self.rng.u64(..), serial: 1 },
            (Some(id), 3) => id,
            (Some(id), _) => WriteKey { serial: id.serial + 1, ..id },
        };
        let since = self.cluster.replica(at).map_or(Index::ZERO, |replica| replica.machine.applier.applied());
        let stamp = Some(Stamp { since, clients: 0 });
        *client = Client { last: Some(id), unfinished: Some(Envelope { id, stamp }.wrap(command)) };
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
        self.operator.check(&self.cluster)?;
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
                if client.unfinished.take_if(|unfinished| unstamped(unfinished) == command).is_some()
                    && outcome.is_err()
                {
                    client.last = None;
                }
            }
        }
        Ok(std::mem::take(&mut self.cluster.ended))
    }

    /// Returns a command that the replica's `check` and version allow, or `None` if its node is down.
    pub(super) fn command(&mut self, at: Place, variant: u64) -> Check<Option<Bytes>> {
        let (subject, mut rng) = (self.cluster.subject, Rng::with_seed(self.commands.u64(..) ^ variant));
        let Some(machine) = self.cluster.replica(at).map(|it| it.machine.clone()) else {
            return Ok(None);
        };
        let version = machine.facts.command_version().min(self.cluster.node(at.id).commands);
        for _ in 0..REFUSALS {
            let command = subject.command(&mut rng);
            if !subject.accepts(&machine, &command) {
                self.cluster.report.refused_by_check += 1;
            } else if subject.version_of(&command) <= version {
                return Ok(Some(command));
            }
        }
        Err(format!(
            "`check` refuses {REFUSALS} commands in a row on {at}. Either `command` returns no valid ones, \
             or `check` reads the state, which it must not"
        ))
    }

    /// Passes commands to a replica. Some get a single attempt without a deadline, which must end by itself.
    fn submit(&mut self, at: Place, commands: Vec<Bytes>, policy: WritePolicy) -> Check {
        if self.cluster.replica(at).is_none() {
            return Ok(());
        }
        let is_single = self.rng.bool();
        let policy = policy.single_attempt(is_single).urgent(self.rng.u8(..16) == 0);
        let mut inputs = Vec::new();
        for command in commands {
            let request = self.cluster.write_request(at, &command, policy);
            inputs.push(Input::Request(if is_single { request.deadline(Duration::MAX) } else { request }));
        }
        self.cluster.inputs(at.id, inputs)
    }

    /// Begins a linearizable read on a replica.
    pub(super) fn read(&mut self, at: Place, mode: ReadMode) -> Check {
        if self.cluster.replica(at).is_none() {
            return Ok(());
        }
        let Group { clients, reference } = &mut self.cluster.groups[at.group];
        let answer = clients.read(at, reference.last_effect());
        let request = self.cluster.subject.read(mode, answer);
        self.cluster.input(at.id, Input::Request(request.in_group(at.group_id())))
    }
}
