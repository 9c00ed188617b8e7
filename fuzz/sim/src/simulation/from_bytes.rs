//! Lets a fuzzer decide what happens in a cluster.

use std::collections::VecDeque;

use raft_core::{ConfChangeKind, NodeId};

use super::action::{Action, Change, MessageId};
use super::failure::Failure;
use super::replay;
use super::report::{Options, Report};
use crate::cluster::CrashPoint;
use crate::disk::ReadFault;
use crate::parts::CLIENTS;

/// The number of nodes. Some of them aren't members if the membership changes.
const NODES: usize = 7;

/// The time between two ticks, in simulated microseconds.
const TICK: u64 = 100_000;

/// Runs a cluster in which `data` decides when messages arrive, clocks tick, writes complete, nodes crash and
/// clients call. The first bytes choose the nodes and their settings. Returns what happened.
///
/// # Errors
/// Returns the first violation of an invariant, with the schedule that led to it.
pub fn run_bytes(data: &[u8]) -> Result<Report, Box<Failure>> {
    let mut choices = Choices(data);
    let changes = choices.flag();
    let options = Options { changes: Some(changes), ..Options::default() };
    let seed = choices.below(1 << 16) as u64;
    let (mut now, mut written) = (0, [0; CLIENTS]);
    // A single action rarely leads far. So some choices let the cluster work undisturbed for a while.
    let mut quiet: VecDeque<Action> = (0..NODES).map(Action::Start).collect();
    let mut undisturbed = 0;
    replay::drive(seed, &options, &mut |in_flight| {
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
        if choices.0.is_empty() {
            return None;
        }
        if choices.below(4) == 0 {
            now += TICK;
            quiet.extend((0..NODES).map(Action::Tick).chain((0..NODES).map(Action::Apply)));
            undisturbed = choices.pick([0, 10, 60]);
            return Some((now, Action::Start(choices.below(NODES))));
        }
        now += choices.pick([0, TICK / 100, TICK / 10]);
        Some((now, choices.action(in_flight, changes, &mut written)))
    })
}

/// Reads bytes as decisions. When they run out, each decision is the first choice.
struct Choices<'a>(&'a [u8]);

impl Choices<'_> {
    /// Returns a number below `count`, which must not be zero. Uses two bytes for more than 256 choices.
    fn below(&mut self, count: usize) -> usize {
        let mut number = 0;
        for _ in 0..=usize::from(count > 256) {
            if let Some((first, rest)) = self.0.split_first() {
                (number, self.0) = (number << 8 | usize::from(*first), rest);
            }
        }
        number % count
    }

    fn pick<T: Copy, const N: usize>(&mut self, choices: [T; N]) -> T {
        choices[self.below(N)]
    }

    fn flag(&mut self) -> bool {
        self.below(2) == 1
    }

    fn action(&mut self, in_flight: &[MessageId], changes: bool, written: &mut [u32; CLIENTS]) -> Action {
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
                let first = written[client] + 1;
                written[client] += count;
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
        match self.below(12) {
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
            _ => Action::SetCrashPoint { at, point: self.pick(CrashPoint::ALL) },
        }
    }
}
