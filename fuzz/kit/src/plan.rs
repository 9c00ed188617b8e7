//! The requests and faults of a run, and their text.

use std::fmt;
use std::str::FromStr;

/// Raise this whenever a released plan would give another run. A test of raft-mistakes notices that.
const VERSION: &str = "v5";

/// The number of nodes: three initial voters, and two that can join.
pub(crate) const NODES: usize = 5;

/// The most bytes that are added to a command. It exceeds the default of `Config::max_message_bytes`.
pub(crate) const MAX_PADDING: u32 = 1_100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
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
    Delay,
}

const ACTIONS: [(Action, &str); 19] = [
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
    (Action::Delay, "delay"),
];

/// The node that an action concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Leader,
    /// The first running voter other than the leader.
    Follower,
    /// The node with this number, from 0.
    Node(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    On(Action, Target),
    Wait(u8),
    Elect,
    Lose(u8),
    Heal,
    Begin(u32),
    Limit(u32),
    Commands(u64),
    ReuseNumbers,
    Lag,
    Resume,
    Settle,
    Pad(u32),
    Flood(u8),
}

/// The requests and faults of a run. Its text, such as `seed 7, elect, write leader, crash 2`, can be parsed.
///
/// A node is an id from 1 to 5, `leader`, or `follower` for the first other voter that runs. Steps that
/// aren't possible at their moment are skipped.
///
/// | step | effect |
/// |---|---|
/// | `seed N` | comes first, and decides timeouts, delays and what a crash loses |
/// | `begin N`, `limit N` | come next: the cluster [begins](crate::EventLoop::empty_snapshot) at index N, and sizes are [limited](crate::Io::limit) to N bytes |
/// | `commands N` | follows these, and varies [`Command::rng`](crate::Command::rng) in the whole run |
/// | `reuse-numbers` | from now on, the [numbers of requests](crate::Input#request-numbers) repeat on other nodes and after a restart |
/// | `wait N` | N tenths of an election timeout pass, at most 255 |
/// | `elect` | time passes until a connected node leads, at most five election timeouts |
/// | `write NODE`, `repeat NODE`, `read NODE` | a client sends a new command, its last one, or a read |
/// | `flood N` | the leader gets N new commands at once, at most 255 |
/// | `pad N` | the next command is [padded](crate::EventLoop::padded) with N bytes |
/// | `change NODE` | the operator adds a learner, promotes it, or replaces or removes this voter |
/// | `crash NODE` | the machine crashes and stays down |
/// | `tear NODE`, `kill NODE` | during its next write, the machine crashes or the process is killed; it restarts |
/// | `fail-write NODE`, `fail-sync NODE`, `fail-directory-sync NODE` | one of the next such operations fails; it restarts if it stops |
/// | `fill NODE` | its disk becomes full; it restarts with free space if it stops |
/// | `shorten NODE` | its writes are short |
/// | `lag` | until `settle`, the background threads of all nodes run late |
/// | `stall NODE`, `resume` | one or two of its background threads stop; all threads continue |
/// | `wipe NODE` | it restarts with an empty disk, if the cluster can recover from that |
/// | `isolate NODE` | it is partitioned from all others |
/// | `deafen NODE` | it still sends messages, but receives none |
/// | `delay NODE` | the messages that it sends before `heal` stay in flight until `resume` |
/// | `batch NODE` | it gets several inputs in each turn |
/// | `pause NODE` | its clock stops, unless it uses leases |
/// | `lose N` | the network loses N percent of the messages, and delays and duplicates others |
/// | `heal` | all nodes run, and all other faults end |
/// | `settle` | like `resume` and `heal`; then all members must catch up, and all requests must get their replies |
///
/// # Versions
///
/// The kit prints a version after the seed, as in `seed 7 v5`. With the same loop, such a plan always gives
/// the same faults at the same moments. A later release that can't repeat them refuses to parse it. A plan
/// without a version runs in every release, but its timing may change. One of `v1` or `v2` counts as such.
#[derive(Clone, PartialEq, Eq)]
pub struct Plan {
    pub(crate) has_version: bool,
    pub(crate) seed: u64,
    pub(crate) steps: Vec<Step>,
}

impl Plan {
    pub(crate) fn new(seed: u64, steps: Vec<Step>) -> Plan {
        Plan { has_version: true, seed, steps }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}", self.seed)?;
        if self.has_version {
            write!(f, " {VERSION}")?;
        }
        self.steps.iter().try_for_each(|step| write!(f, ", {step}"))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Step::On(action, Target::Leader) => write!(f, "{} leader", ACTIONS[action as usize].1),
            Step::On(action, Target::Follower) => write!(f, "{} follower", ACTIONS[action as usize].1),
            Step::On(action, Target::Node(at)) => write!(f, "{} {}", ACTIONS[action as usize].1, at + 1),
            Step::Wait(time) => write!(f, "wait {time}"),
            Step::Lose(percent) => write!(f, "lose {percent}"),
            Step::Begin(index) => write!(f, "begin {index}"),
            Step::Limit(bytes) => write!(f, "limit {bytes}"),
            Step::Commands(salt) => write!(f, "commands {salt}"),
            Step::Pad(bytes) => write!(f, "pad {bytes}"),
            Step::Flood(writes) => write!(f, "flood {writes}"),
            Step::Settle => f.write_str("settle"),
            Step::Resume => f.write_str("resume"),
            Step::ReuseNumbers => f.write_str("reuse-numbers"),
            Step::Lag => f.write_str("lag"),
            Step::Elect => f.write_str("elect"),
            Step::Heal => f.write_str("heal"),
        }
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
        let first: Vec<&str> = parts.next().unwrap_or_default().split_whitespace().collect();
        let seed = match first[..] {
            ["seed", seed] | ["seed", seed, "v1" | "v2" | VERSION] => seed.parse().ok(),
            ["seed", _, version] if version.starts_with('v') => {
                return Err(format!(
                    "this release runs plans of {VERSION}, and can't repeat the faults of {version}. Undo your \
                     fix, and run the plan without `{version}`, or search again. Paste the plan of that report"
                ));
            }
            _ => None,
        };
        let step = |part| {
            parse_step(part)
                .ok_or(format!("{part:?} isn't a step of `raft_kit::Plan`, with nodes from 1 to 5"))
        };
        Ok(Plan {
            has_version: first.get(2) == Some(&VERSION),
            seed: seed.ok_or("a plan must begin like `seed 7,` or `seed 7 v1,`")?,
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
        ["resume"] => Step::Resume,
        ["reuse-numbers"] => Step::ReuseNumbers,
        ["lag"] => Step::Lag,
        ["begin", index] => Step::Begin(index.parse().ok().filter(|index| *index > 0)?),
        ["limit", bytes] => Step::Limit(bytes.parse().ok().filter(|bytes| *bytes > 0)?),
        ["commands", salt] => Step::Commands(salt.parse().ok()?),
        ["pad", bytes] => Step::Pad(bytes.parse().ok().filter(|bytes| *bytes <= MAX_PADDING)?),
        ["flood", writes] => Step::Flood(writes.parse().ok()?),
        ["wait", time] => Step::Wait(time.parse().ok()?),
        ["lose", percent] => Step::Lose(percent.parse().ok()?),
        [word, "leader"] => Step::On(action(word)?, Target::Leader),
        [word, "follower"] => Step::On(action(word)?, Target::Follower),
        [word, id] => Step::On(action(word)?, Target::Node((1..=NODES).position(|it| id.parse() == Ok(it))?)),
        _ => return None,
    })
}
