//! Lets a fuzzer decide what happens in a cluster.

use std::collections::VecDeque;

use raft_core::{ConfChangeKind, NodeId};

use super::action::{Action, Change, MessageId};
use super::failure::Failure;
use super::replay;
use super::report::{Options, Report};
use crate::choices::{Choices, padded};
use crate::cluster::CrashPoint;
use crate::disk::ReadFault;
use crate::oracle::{Clients, Request};
use crate::parts::{CLIENTS, Own, Parts};

/// The number of nodes. Some of them aren't members if the membership changes.
const NODES: usize = 7;

/// The length to which a shorter input is continued.
const MIN_BYTES: usize = 1_000;

/// The time between two ticks, in simulated microseconds.
const TICK: u64 = 100_000;

/// Runs a cluster in which `data` decides when messages arrive, clocks tick, writes complete, nodes crash,
/// disks are wiped and clients call. The first bytes choose the nodes and their settings. An input of less
/// than 1,000 bytes is continued with random ones that depend on it. Returns what happened.
///
/// # Errors
/// Returns the first violation of an invariant, with the schedule that led to it.
pub fn run_bytes(data: &[u8]) -> Result<Report, Box<Failure>> {
    run_bytes_with(data, &Own)
}

/// Runs the cluster of [`run_bytes`] on nodes made of a user's [`Parts`]. Call it from a fuzz target to fuzz
/// your own state machine or storage.
///
/// # Errors
/// Returns the first violation of an invariant, with the last events and the schedule that led to it. The
/// same bytes always fail in the same way, if the parts are deterministic.
pub fn run_bytes_with<P: Parts>(data: &[u8], parts: &P) -> Result<Report, Box<Failure>> {
    let data = padded(data, MIN_BYTES);
    let mut choices = Choices::new(&data);
    let changes = choices.flag();
    let options = Options { changes: Some(changes), ..Options::default() };
    let seed = choices.below(1 << 16) as u64;
    let mut now = 0;
    // A single action rarely leads far. So some choices let the cluster work undisturbed for a while.
    let mut quiet: VecDeque<Action> = (0..NODES).map(Action::Start).collect();
    let mut undisturbed = 0;
    replay::drive(seed, &options, parts, &mut |in_flight, clients| {
        if let Some(action) = quiet.pop_front() {
            return Some((now, action));
        }
        if undisturbed > 0 {
            undisturbed -= 1;
            return Some((
                now,
                match in_flight.first() {
                    Some(id) => Action::Deliver(*id),
                    None => Action::Complete { at: undisturbed % NODES, count: usize::MAX },
                },
            ));
        }
        if choices.is_empty() {
            return None;
        }
        if choices.below(4) == 0 {
            now += TICK;
            quiet.extend((0..NODES).map(Action::Tick).chain((0..NODES).map(Action::Apply)));
            undisturbed = choices.pick([0, 10, 60]);
            return Some((now, Action::Start(choices.below(NODES))));
        }
        now += choices.pick([0, TICK / 100, TICK / 10]);
        Some((now, choices.action(in_flight, clients, changes)))
    })
}

impl Choices<'_> {
    fn action(&mut self, in_flight: &[MessageId], clients: &Clients, changes: bool) -> Action {
        let at = self.below(NODES);
        match self.below(32) {
            0..6 => Action::Tick(at),
            // Usually one of the newest messages, so that most of them arrive at some time.
            6..16 if !in_flight.is_empty() => {
                let back = self.below(in_flight.len().min(32));
                Action::Deliver(in_flight[in_flight.len() - 1 - back])
            }
            6..19 => Action::Complete { at, count: usize::MAX },
            19 => Action::Complete { at, count: 1 },
            20 | 21 => Action::Apply(at),
            22 | 23 => {
                let (client, count) = (self.below(CLIENTS), self.pick([1, 3]));
                let (first, count) = match clients.request(client) {
                    // A client that waits repeats its commands, which must take effect only once.
                    Some((Request::Write { first, count }, _)) => (first, count),
                    _ => (clients.next_command(client), count),
                };
                Action::Write { at, client, first, count, padding: self.pick([0, 300]) }
            }
            24 => Action::Read { at, client: self.below(CLIENTS), lease: false },
            25 => Action::GiveUp(self.below(CLIENTS)),
            26 => Action::Crash { at, keep: self.pick([0, 1, usize::MAX]), torn: self.flag() },
            27 => Action::Start(at),
            28 => Action::Compact(at),
            29 if changes => self.operator(at),
            _ => self.rare(at),
        }
    }

    /// Returns an action of the cluster's operator.
    fn operator(&mut self, at: usize) -> Action {
        let peer = self.below(NODES);
        let kind = match self.below(6) {
            0 => return Action::Transfer { at, to: None },
            1 => return Action::Transfer { at, to: Some(peer) },
            2 => return Action::Change { at, change: Change::LEAVE, old_format: false },
            3 => ConfChangeKind::Remove,
            4 => ConfChangeKind::AddLearner,
            _ => ConfChangeKind::AddVoter,
        };
        let change = NodeId::new(peer as u64 + 1).map_or(Change::LEAVE, |id| Change::of(kind, id));
        Action::Change { at, change, old_format: self.flag() }
    }

    fn rare(&mut self, at: usize) -> Action {
        let peer = self.below(NODES);
        match self.below(13) {
            0 => Action::Campaign(at),
            1 => Action::Ping(at),
            2 => Action::Unreachable { at, peer },
            3 => Action::Report { at, peer, finished: self.flag() },
            4 => Action::Window { at, peer, messages: self.pick([1, 2, 256]) },
            5 => Action::SetElectionTimeout { at, ticks: self.pick([1, 5, 30]) },
            6 => Action::Busy(at),
            7 => Action::Shrink(at),
            8 => Action::Damage(at),
            9 => Action::Withdraw(at),
            10 => Action::FailReads {
                at,
                count: self.pick([1, 5]),
                fault: self.pick([ReadFault::Fetching, ReadFault::Error]),
            },
            12 => Action::Wipe { at, as_founder: false },
            _ => Action::SetCrashPoint { at, point: self.pick(CrashPoint::ALL) },
        }
    }
}
