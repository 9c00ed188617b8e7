//! Random faults and simulated clients for a cluster of programs.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use fastrand::Rng;
use raft_core::Index;

use crate::Failure;
use crate::invariant::Invariant;
use crate::network::NetworkConditions;
use crate::parts::{CLIENTS, Command, StateMachine};
use crate::program::{Cluster, Program};
use crate::random::AnyIndex;
use crate::violation::{Check, broken};

/// A program that answers clients.
#[doc(hidden)]
pub trait Service: Program {
    /// Handles a client's request, which has this number.
    fn request(&mut self, number: u64, command: Bytes);

    /// Takes the answers since the last call, with the numbers of their requests. `None` makes the client
    /// repeat its command on another node.
    fn answers(&mut self) -> Vec<(u64, Option<Bytes>)>;
}

/// The time that the repaired cluster has to answer all clients, in microseconds.
const PATIENCE: u64 = 60_000_000;

/// Runs a seed: clients send the commands of a [`StateMachine`] for this many simulated seconds, while nodes
/// crash, lose their connections, and lose messages. Then everything is repaired. Returns the number of
/// answers.
///
/// `disks` makes the disks of a new cluster, and `machine` a state machine that has applied nothing. Each
/// answer must be the one that this machine gives at the command's place in the log.
///
/// # Errors
/// Returns the first violation: a wrong answer, a program that fails, nodes that apply different commands, or
/// a repaired cluster that doesn't answer for a minute.
#[deprecated(note = "implement `EventLoop`, and call `Plan::run`")]
#[doc(hidden)]
pub fn run<P: Service, M: StateMachine>(
    seed: u64,
    seconds: u64,
    disks: impl Fn() -> Vec<P::Disk>,
    machine: impl Fn() -> M,
) -> Result<u64, Box<Failure>> {
    run_through::<P, M>(seed, disks, machine, |run| run.suffer(seconds * 1_000_000))
}

/// Lets `faults` disturb a new cluster, repairs it, and waits for the answers. Returns their number.
pub(super) fn run_through<P: Service, M: StateMachine>(
    seed: u64,
    disks: impl Fn() -> Vec<P::Disk>,
    machine: impl Fn() -> M,
    faults: impl Fn(&mut Run<P, M>) -> Check,
) -> Result<u64, Box<Failure>> {
    let attempt = |remember| attempt(seed, disks(), machine(), &faults, remember);
    // Remembering events is slow, so only a second run of a failed seed does it.
    attempt(false).map_err(|failure| attempt(true).err().unwrap_or(failure))
}

fn attempt<P: Service, M: StateMachine>(
    seed: u64,
    disks: Vec<P::Disk>,
    machine: M,
    faults: impl Fn(&mut Run<P, M>) -> Check,
    remember: bool,
) -> Result<u64, Box<Failure>> {
    let _salt = raft_kit::parts::Salt::set(seed);
    let fail = |at, violation, trail| Box::new(Failure { seed, at, violation, trail, schedule: None });
    let mut cluster = Cluster::<P>::new(seed, disks).map_err(|violation| fail(0, *violation, Vec::new()))?;
    if remember {
        cluster.remember();
    }
    let mut run = Run {
        cluster,
        rng: Rng::with_seed(!seed),
        machine,
        expected: BTreeMap::new(),
        answered: Index::ZERO,
        answers: 0,
        clients: [const { Client { sequence: 0, request: None } }; CLIENTS],
        requests: 0,
        repairs: Vec::new(),
    };
    match faults(&mut run).and_then(|()| run.recover()) {
        Ok(()) => Ok(run.answers),
        Err(violation) => Err(fail(run.cluster.now(), *violation, run.cluster.trail())),
    }
}

/// A cluster with its clients.
pub(super) struct Run<P: Program, M> {
    pub(super) cluster: Cluster<P>,
    rng: Rng,
    machine: M,
    /// The right answer to each command in the log.
    expected: BTreeMap<Index, Bytes>,
    /// The last index whose command was answered.
    answered: Index,
    answers: u64,
    clients: [Client; CLIENTS],
    requests: u64,
    /// The nodes to start and connect again, with the time.
    repairs: Vec<(u64, usize)>,
}

struct Client {
    sequence: u32,
    request: Option<Request>,
}

struct Request {
    number: u64,
    /// The last index that was answered when the client sent the command first.
    after: Index,
    /// The time at which the client gives up waiting for the answer.
    until: u64,
}

impl<P: Service, M: StateMachine> Run<P, M> {
    /// Runs with random faults for this long.
    fn suffer(&mut self, micros: u64) -> Check {
        let end = self.cluster.now() + micros;
        while self.cluster.now() < end {
            self.make_trouble()?;
            self.step()?;
        }
        Ok(())
    }

    /// Repairs the cluster, and runs until each client has got another answer.
    fn recover(&mut self) -> Check {
        self.cluster.repair()?;
        let (end, wanted) =
            (self.cluster.now() + PATIENCE, self.clients.each_ref().map(|it| it.sequence + 2));
        while self.clients.iter().zip(wanted).any(|(client, wanted)| client.sequence < wanted) {
            if self.cluster.now() > end {
                return broken(Invariant::Convergence, "a client gets no answer for a minute");
            }
            self.step()?;
        }
        Ok(())
    }

    /// Lets all clients send their commands to random nodes, and lets some milliseconds pass.
    pub(super) fn step(&mut self) -> Check {
        (0..CLIENTS).try_for_each(|client| self.send(client, None))?;
        let pause = self.rng.u64(1_000..20_000);
        self.wait(pause)
    }

    /// Lets time pass, and checks the answers.
    pub(super) fn wait(&mut self, micros: u64) -> Check {
        self.cluster.run_for(micros)?;
        for at in 0..self.cluster.size() {
            for (number, answer) in self.cluster.call(at, P::answers)?.unwrap_or_default() {
                self.receive(number, answer)?;
            }
        }
        Ok(())
    }

    /// Lets a client send its command to a node, or to a random one, unless it waits for the answer.
    pub(super) fn send(&mut self, client: usize, to: Option<usize>) -> Check {
        let now = self.cluster.now();
        let Client { sequence, request } = &mut self.clients[client];
        if request.as_ref().is_some_and(|request| request.until > now) {
            return Ok(());
        }
        let after = request.as_ref().map_or(self.answered, |request| request.after);
        *sequence += u32::from(request.is_none());
        self.requests += 1;
        let number = self.requests;
        *request = Some(Request { number, after, until: now + 1_000_000 });
        let command = self.command(client);
        let at = to.unwrap_or_else(|| self.rng.index(0..self.cluster.size()));
        self.cluster.call(at, |program| program.request(number, command))?;
        Ok(())
    }

    fn command(&self, client: usize) -> Bytes {
        M::write(Command { client: client as u8, sequence: self.clients[client].sequence }, 0)
    }

    fn receive(&mut self, number: u64, answer: Option<Bytes>) -> Check {
        let asked = |client: &Client| client.request.as_ref().is_some_and(|request| request.number == number);
        let Some(client) = self.clients.iter().position(asked) else { return Ok(()) };
        let (Some(answer), Some(request)) = (answer, &mut self.clients[client].request) else {
            self.clients[client].request.iter_mut().for_each(|request| request.until = 0);
            return Ok(());
        };
        let after = request.after;
        for (index, command) in self.cluster.history().range((Bound::Excluded(self.last()), Bound::Unbounded))
        {
            let answer = self.machine.apply(*index, command.clone());
            self.expected.insert(*index, answer);
        }
        let command = self.command(client);
        let mut places = self.cluster.history().range((Bound::Excluded(after), Bound::Unbounded));
        let place = places.find(|(index, known)| **known == command && self.expected[index] == answer);
        let Some((index, _)) = place else {
            return broken(
                Invariant::Linearizability,
                format!("{answer:?} isn't the answer to {command:?} at any index after {after}"),
            );
        };
        self.answered = self.answered.max(*index);
        self.answers += 1;
        self.clients[client].request = None;
        Ok(())
    }

    /// Returns the last index whose answer is known.
    fn last(&self) -> Index {
        self.expected.last_key_value().map_or(Index::ZERO, |(index, _)| *index)
    }

    /// Sometimes crashes or disconnects a node for up to three seconds, or changes the network or the disks.
    fn make_trouble(&mut self) -> Check {
        let now = self.cluster.now();
        let (due, later) = self.repairs.drain(..).partition(|(time, _)| *time <= now);
        self.repairs = later;
        let due: Vec<(u64, usize)> = due;
        for (_, at) in due {
            self.cluster.connect(at);
            self.cluster.start(at)?;
        }
        let at = self.rng.index(0..self.cluster.size());
        match self.rng.u32(0..200) {
            0 => self.cluster.crash(at)?,
            1 => self.cluster.disconnect(at),
            2 => self.cluster.conditions = NetworkConditions::any(&mut self.rng),
            3 => self.cluster.slowest_write = self.rng.u64(1_000..100_000),
            _ => return Ok(()),
        }
        self.repairs.push((now + self.rng.u64(0..3_000_000), at));
        Ok(())
    }
}
