//! The requests and faults of a run, from bytes or from text.

use std::fmt;
use std::str::FromStr;

use crate::choices::{Choices, padded};

/// The number of nodes: three initial voters, and two that can join.
pub(super) const NODES: usize = 5;

/// The least and the most bytes from which a plan is made.
const MIN_BYTES: usize = 128;
const MAX_BYTES: usize = 512;

/// The most bytes that are added to a command. It exceeds the default of `Config::max_message_bytes`.
const MAX_PADDING: u32 = 1_100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Write,
    Repeat,
    Read,
    Change,
    Crash,
    Tear,
    Kill,
    FailSync,
    Wipe,
    Isolate,
    Batch,
    Pause,
    Deafen,
    FailDirectorySync,
    FailWrite,
    Fill,
    Shorten,
    Stall,
}

const ACTIONS: [(Action, &str); 18] = [
    (Action::Write, "write"),
    (Action::Repeat, "repeat"),
    (Action::Read, "read"),
    (Action::Change, "change"),
    (Action::Crash, "crash"),
    (Action::Tear, "tear"),
    (Action::Kill, "kill"),
    (Action::FailSync, "fail-sync"),
    (Action::Wipe, "wipe"),
    (Action::Isolate, "isolate"),
    (Action::Batch, "batch"),
    (Action::Pause, "pause"),
    (Action::Deafen, "deafen"),
    (Action::FailDirectorySync, "fail-directory-sync"),
    (Action::FailWrite, "fail-write"),
    (Action::Fill, "fill"),
    (Action::Shorten, "shorten"),
    (Action::Stall, "stall"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// An action on the node with this number, from 0, or on the leader.
    On(Action, Option<usize>),
    Wait(u8),
    Elect,
    Lose(u8),
    Heal,
    Begin(u32),
    Limit(u32),
    Lag,
    Settle,
    Pad(u32),
    Flood(u8),
}

/// The requests and faults of a run. Its text, such as `seed 7, elect, write leader, crash 2`, can be parsed.
///
/// A node is an id from 1 to 5, or `leader`. Steps that aren't possible at their moment are skipped.
///
/// | step | effect |
/// |---|---|
/// | `seed N` | comes first, and decides timeouts, delays and what a crash loses |
/// | `begin N`, `limit N` | come next: the cluster [begins](super::EventLoop::empty_snapshot) at index N, and sizes are [limited](super::Io::limit) to N bytes |
/// | `wait N` | N tenths of an election timeout pass, at most 255 |
/// | `elect` | time passes until a connected node leads, at most five election timeouts |
/// | `write NODE`, `repeat NODE`, `read NODE` | a client sends a new command, its last one, or a read |
/// | `flood N` | the leader gets N new commands at once, at most 255 |
/// | `pad N` | the next command is [padded](super::EventLoop::padded) with N bytes |
/// | `change NODE` | the operator adds a learner, promotes it, or replaces or removes this voter |
/// | `crash NODE` | the machine crashes and stays down |
/// | `tear NODE`, `kill NODE` | during its next write, the machine crashes or the process is killed; it restarts |
/// | `fail-write NODE`, `fail-sync NODE`, `fail-directory-sync NODE` | one of the next such operations fails; it restarts if it stops |
/// | `fill NODE` | its disk becomes full; it restarts with free space if it stops |
/// | `shorten NODE` | its writes are short |
/// | `lag` | until `settle`, the background threads of all nodes run late |
/// | `stall NODE` | one of its background threads stops for up to 60 inputs |
/// | `wipe NODE` | it restarts with an empty disk, if the cluster can recover from that |
/// | `isolate NODE` | it is partitioned from all others |
/// | `deafen NODE` | it still sends messages, but receives none |
/// | `batch NODE` | it gets several inputs in each turn |
/// | `pause NODE` | its clock stops, unless it uses leases |
/// | `lose N` | the network loses N percent of the messages, and delays and duplicates others |
/// | `heal` | all nodes run, and all other faults end |
/// | `settle` | like `heal`; then all members must catch up, and all requests must get their replies |
#[derive(Clone, PartialEq, Eq)]
pub struct Plan {
    pub(super) seed: u64,
    pub(super) steps: Vec<Step>,
}

impl Plan {
    /// Makes a plan from a fuzzer's input. A short input is continued with random bytes that depend on it,
    /// so even an empty one gives a long run. Bytes after the first 512 are ignored.
    pub fn from_bytes(data: &[u8]) -> Plan {
        let data = padded(&data[..data.len().min(MAX_BYTES)], MIN_BYTES);
        let mut choices = Choices::new(&data);
        let mut plan = Plan { seed: choices.below(1 << 16) as u64, steps: Vec::new() };
        plan.steps.extend(opening(&mut choices));
        while !choices.is_empty() {
            plan.steps.extend(episode(&mut choices));
        }
        plan
    }

    /// Makes a random plan, for tests without a fuzzer.
    pub fn from_seed(seed: u64) -> Plan {
        Plan::from_bytes(&seed.to_le_bytes()[..(8 - seed.leading_zeros() as usize / 8)])
    }
}

/// Makes the first steps from five bytes. Each of the expensive ones is in few runs.
fn opening(choices: &mut Choices<'_>) -> Vec<Step> {
    use Step::{Begin, Elect, Flood, Lag, Limit, On, Pad, Settle, Wait};

    let mut steps = Vec::new();
    steps.extend([240, 990, 65_520, u32::MAX - 15].map(Begin).get(choices.below(16)));
    steps.extend([1, 60, 200].map(Limit).get(choices.below(9)));
    // Most runs begin without faults, where the cause of a failure is clearest.
    if choices.below(8) != 7 {
        steps.extend([Elect, On(Action::Write, None), Wait(1)]);
    }
    match choices.below(64) {
        0..4 => steps.extend([Flood(30), Wait(1)].repeat(9)),
        4..8 => steps.push(Pad(70_000)),
        8..10 => steps.extend([Pad(MAX_PADDING), On(Action::Write, None), Settle]),
        _ => {}
    }
    steps.extend((choices.below(3) > 0).then_some(Lag));
    steps
}

/// Makes a few related steps from three bytes. A fault alone rarely meets the request that shows its effect.
fn episode(choices: &mut Choices<'_>) -> Vec<Step> {
    use Action::{
        Batch, Change, Crash, Deafen, FailDirectorySync, FailSync, FailWrite, Fill, Isolate, Kill, Pause,
        Read, Repeat, Shorten, Stall, Tear, Wipe, Write,
    };
    use Step::{Elect, Flood, Heal, Lose, On, Pad, Wait};

    let kind = choices.below(32);
    let node =
        choices.pick([None, None, Some(0), Some(1), Some(2), Some(0), Some(1), Some(2), Some(3), Some(4)]);
    let amount = choices.pick([1, 1, 2, 3, 5, 12]);
    let (write, writes) = (On(Write, None), vec![On(Write, None); amount.into()]);
    let disk_fault = |fault| vec![On(fault, node), write, Wait(1), Flood(amount), Wait(1), Elect];
    match kind {
        0 => [&writes[..], &[Wait(1)]].concat(),
        // A partitioned leader's clock may lag, so it can get a read after its successor has committed.
        1 => {
            vec![Heal, Elect, On(Isolate, node), On(Pause, node), Elect, write, Wait(1), On(Read, node), Heal]
        }
        2 => vec![On(Write, node), On(Read, node)],
        3 => vec![write, Wait(1), On(Read, node), On(Repeat, None)],
        4 => vec![Wait(amount)],
        5..9 => vec![Heal, Elect, Wait(2)],
        9..12 => vec![On(Change, node), Wait(amount)],
        12 => vec![On(Crash, node), Elect],
        13 => vec![On(Tear, node), write, Wait(1), Elect],
        14 => vec![On(Kill, node), write, Wait(1), Elect],
        15 => disk_fault(FailSync),
        16 => vec![On(Wipe, node), Elect, write, Wait(amount)],
        17 => vec![On(Read, node), On(Isolate, node), Elect],
        18 => vec![On(Batch, node)],
        19 => vec![Lose(amount * 3)],
        // A follower that has fallen behind gets a read.
        20 => [&[On(Isolate, node)], &writes[..], &[Wait(1), Heal, On(Read, node), Wait(1)]].concat(),
        // A leader is deposed with a write that the others have received.
        21 => {
            let deposed = [Heal, Elect, On(Deafen, None), write, Wait(1), On(Isolate, None), Elect, Wait(12)];
            [&deposed, &writes[..], &writes[..], &[Wait(1), Heal]].concat()
        }
        22 => disk_fault(FailDirectorySync),
        23 => disk_fault(FailWrite),
        24 => disk_fault(Fill),
        25 => disk_fault(Shorten),
        // A node with queued work gets a snapshot, or the entries of a new leader.
        27 => {
            let queued =
                [Heal, Elect, On(Stall, node), write, Wait(1), On(Isolate, node), write, Wait(12), Elect];
            [&queued[..], &[Flood(4 * amount.min(4)), Wait(1), Heal, Wait(2)]].concat()
        }
        26 => vec![On(Stall, node), write, Wait(1), write, On(Read, node)],
        28 => vec![Pad(300 * u32::from(amount)), write],
        // A leader is deposed with a log that reaches past its successor's snapshot.
        29 if amount > 2 => vec![
            Heal,
            Elect,
            On(Isolate, None),
            Flood(40),
            Elect,
            Wait(12),
            Flood(12 + amount),
            Wait(2),
            Heal,
            Wait(2),
        ],
        // A leader is deposed with requests that no other node knows.
        _ => {
            let deposed = [Heal, Elect, On(Isolate, None), write, write, write, On(Read, None), Elect];
            [&deposed, &writes[1..], &[Wait(1), Heal, Wait(2)]].concat()
        }
    }
}

/// Returns a strategy for plans, which shrinks by leaving out steps. Requires the feature `proptest`.
///
/// The [module documentation](crate::program) has an example.
#[cfg(feature = "proptest")]
pub fn plans() -> impl proptest::strategy::Strategy<Value = Plan> {
    use proptest::prelude::{Strategy, any};

    let episodes = any::<[u8; 3]>().no_shrink().prop_map(|bytes| episode(&mut Choices::new(&bytes)));
    let first = any::<[u8; 5]>().no_shrink().prop_map(|bytes| opening(&mut Choices::new(&bytes)));
    (
        any::<u16>().no_shrink(),
        proptest::option::of(first),
        proptest::collection::vec(episodes, 0..MIN_BYTES / 2),
    )
        .prop_map(|(seed, first, episodes)| Plan {
            seed: seed.into(),
            steps: first.into_iter().chain(episodes).flatten().collect(),
        })
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}", self.seed)?;
        self.steps.iter().try_for_each(|step| match *step {
            Step::On(action, None) => write!(f, ", {} leader", ACTIONS[action as usize].1),
            Step::On(action, Some(at)) => write!(f, ", {} {}", ACTIONS[action as usize].1, at + 1),
            Step::Wait(time) => write!(f, ", wait {time}"),
            Step::Lose(percent) => write!(f, ", lose {percent}"),
            Step::Begin(index) => write!(f, ", begin {index}"),
            Step::Limit(bytes) => write!(f, ", limit {bytes}"),
            Step::Pad(bytes) => write!(f, ", pad {bytes}"),
            Step::Flood(writes) => write!(f, ", flood {writes}"),
            Step::Settle => f.write_str(", settle"),
            Step::Lag => f.write_str(", lag"),
            Step::Elect => f.write_str(", elect"),
            Step::Heal => f.write_str(", heal"),
        })
    }
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{self}\"")
    }
}

impl FromStr for Plan {
    type Err = String;

    fn from_str(text: &str) -> Result<Plan, String> {
        let mut parts = text.split(',').map(str::trim);
        let seed = parts.next().and_then(|first| first.strip_prefix("seed ")?.parse().ok());
        let step =
            |part| parse_step(part).ok_or(format!("{part:?} isn't a step: see `raft_sim::program::Plan`"));
        Ok(Plan {
            seed: seed.ok_or("a plan must begin with `seed` and a number")?,
            steps: parts.map(step).collect::<Result<_, _>>()?,
        })
    }
}

fn parse_step(text: &str) -> Option<Step> {
    let action = |word| ACTIONS.iter().find(|(_, name)| *name == word).map(|(action, _)| *action);
    Some(match text.split_whitespace().collect::<Vec<_>>()[..] {
        ["elect"] => Step::Elect,
        ["heal"] => Step::Heal,
        ["settle"] => Step::Settle,
        ["lag"] => Step::Lag,
        ["begin", index] => Step::Begin(index.parse().ok().filter(|index| *index > 0)?),
        ["limit", bytes] => Step::Limit(bytes.parse().ok().filter(|bytes| *bytes > 0)?),
        ["pad", bytes] => Step::Pad(bytes.parse().ok().filter(|bytes| *bytes <= MAX_PADDING)?),
        ["flood", writes] => Step::Flood(writes.parse().ok()?),
        ["wait", time] => Step::Wait(time.parse().ok()?),
        ["lose", percent] => Step::Lose(percent.parse().ok()?),
        [word, "leader"] => Step::On(action(word)?, None),
        [word, id] => Step::On(action(word)?, Some((1..=NODES).position(|it| id.parse() == Ok(it))?)),
        _ => return None,
    })
}
