//! Makes plans from a fuzzer's bytes, or from a seed.

use std::iter::repeat_with;

use fastrand::Rng;

use crate::hash::mix_bytes;
use crate::plan::Target::{Follower, Leader, Node};
use crate::plan::{Action, MAX_PADDING, Plan, Step};
use crate::random::AnyIndex;

/// The number of episodes in a random plan, and the most in a fuzzer's.
const EPISODES: usize = 40;

/// The most episodes after the largest command, which slows all of them down.
const EPISODES_IF_LARGE: usize = 3;

/// The number of kinds of episodes.
const KINDS: u8 = 39;

/// The first kind of episode that only ends the faults.
const RECOVERY: u8 = 5;

/// The indexes at which a cluster may begin, and the limits that it may have.
const BEGINNINGS: [u32; 4] = [240, 990, 65_520, u32::MAX - 15];
const LIMITS: [u32; 3] = [1, 60, 200];

impl Plan {
    /// Makes a plan from a fuzzer's input. Each of the first 40 bytes adds a few related steps, so a small
    /// change of the input is a small change of the run. The first byte is also the seed, and chooses the
    /// settings. The first two vary the commands. An input that is empty, or whose last byte is at least 240,
    /// is continued with random bytes.
    pub fn from_bytes(data: &[u8]) -> Plan {
        let Some(first) = data.first() else { return Plan::from_seed(0) };
        let amount = |byte: &u8| Rng::with_seed(u16::from_be_bytes([*first, *byte]).into()).u8(..);
        // The slow sizes belong to bytes that no fuzzer prefers.
        let size = first.wrapping_sub(200);
        let salt = u16::from_be_bytes([*first, data.get(1).copied().unwrap_or(0)]).into();
        let episodes = continued(data).into_iter().map(|byte| episode([byte, byte / KINDS, amount(&byte)]));
        plan((*first).into(), salt, size, episodes)
    }

    /// Makes a long random plan, for tests without a fuzzer. An even seed mixes all faults, one after
    /// another. An odd seed repeats a few kinds, which overlap in half of these plans.
    pub fn from_seed(seed: u64) -> Plan {
        let mut rng = Rng::with_seed(!seed);
        // Any 32 seeds in a row have all sizes.
        let size = (!seed).wrapping_mul(7) as u8 % 32;
        match seed % 4 {
            0 | 2 => plan(seed, seed, size, repeat_with(|| episode(any_episode(&mut rng)))),
            rest => plan(seed, seed, size, swarm(rng, rest == 3)),
        }
    }
}

/// Draws episodes from a few kinds and nodes (swarm testing). Some situations need one fault many times,
/// without the others that undo its effect. Faults overlap if the steps that end them are often left out.
fn swarm(mut rng: Rng, overlaps: bool) -> impl Iterator<Item = Vec<Step>> {
    let few = Vec::from_iter((0..rng.u8(2..=6)).map(|_| any_episode(&mut rng)));
    repeat_with(move || {
        let ([kind, ..], [_, node, _]) = (few[rng.index(..few.len())], few[rng.index(..few.len())]);
        // Without any recovery, a run of crashes would end with its first majority.
        let kind = if rng.u8(..8) == 0 { RECOVERY } else { kind };
        let mut steps = episode([kind, node, rng.u8(..)]);
        let ends_fault =
            |step: &Step| matches!(step, Step::Heal | Step::Resume | Step::Elect | Step::Wait(_));
        steps.retain(|step| !(overlaps && kind != RECOVERY && ends_fault(step) && rng.bool()));
        steps
    })
}

/// Returns short plans with each kind of episode: first alone, then after others. Most mistakes show in one
/// of them, which then needs little shrinking.
pub(crate) fn tour() -> impl Iterator<Item = Plan> {
    let rounds = (0..4).flat_map(|round| (0..KINDS).map(move |kind| (round, kind)));
    rounds.zip(0..).map(|((round, kind), seed)| {
        let mut rng = Rng::with_seed(!seed);
        let size = if round == 1 { KINDS - 1 - kind } else { u8::MAX };
        let earlier = repeat_with(|| any_episode(&mut rng)).take(round.into());
        plan(seed, seed, size, earlier.chain([[kind, round, 5 - round % 2]]).map(episode))
    })
}

/// Changes a fuzzer's input, which is the first `size` bytes of `data`. Returns the new size, which is at
/// most `max_size`. Call it from `fuzz_mutator!`.
///
/// libFuzzer's own mutations suit parsers: they mostly repeat known bytes, and keep inputs very short.
pub fn mutate(data: &mut [u8], size: usize, max_size: usize, seed: u32) -> usize {
    let (mut rng, mut input) = (Rng::with_seed(seed.into()), continued(&data[..size.min(data.len())]));
    let at = rng.index(1..input.len().max(2)).min(input.len());
    // The longer an input, the more often it is cut.
    match rng.index(..12 + input.len()) {
        // Continuing an input tries the most for each step that runs again.
        0..5 => (0..1 << rng.u8(..4)).for_each(|_| input.push(related(&input, &mut rng))),
        5 => input.insert(at, related(&input, &mut rng)),
        6 => _ = input.splice(..at, [rng.u8(..)]),
        // libFuzzer keeps the shortest input that reaches the same code.
        7..10 | 14..22 => _ = input.drain(at..input.len().min(at + 1 + rng.index(..=input.len() / 2))),
        _ => {
            input.truncate(at);
            input.push(related(&input, &mut rng));
        }
    }
    input.truncate(EPISODES.min(max_size).min(data.len()));
    data[..input.len()].copy_from_slice(&input);
    input.len()
}

/// Continues some inputs, so that a fuzzer that keeps them short tries long runs too.
fn continued(data: &[u8]) -> Vec<u8> {
    let mut input = data[..data.len().min(EPISODES)].to_vec();
    if input.last().is_some_and(|last| *last >= 240) {
        let mut rng = Rng::with_seed(mix_bytes(0, &input));
        input.resize_with(EPISODES, || rng.u8(..240));
    }
    input
}

/// Returns the byte of an episode, which often has the kind or the node of an earlier one.
fn related(earlier: &[u8], rng: &mut Rng) -> u8 {
    let mut pick =
        |one_in: usize| earlier.get(rng.index(..=one_in * earlier.len())).copied().unwrap_or(rng.u8(..));
    (pick(2) / KINDS * KINDS).wrapping_add(pick(4) % KINDS)
}

/// Joins episodes. A `size` below 5 adds large commands, or many.
fn plan(seed: u64, salt: u64, size: u8, episodes: impl Iterator<Item = Vec<Step>>) -> Plan {
    use Step::{Begin, Elect, Flood, Lag, Limit, On, Pad, Settle, Wait};

    let (mut rng, mut steps) = (Rng::with_seed(seed), Vec::new());
    steps.extend(BEGINNINGS.map(Begin).get(rng.index(..16)));
    steps.extend(LIMITS.map(Limit).get(rng.index(..9)));
    steps.push(Step::Commands(salt));
    // A short run must pass the round number too.
    let first = if matches!(steps[..], [Begin(_), ..]) { Flood(14) } else { On(Action::Write, Leader) };
    // Most runs begin without faults, where the cause of a failure is clearest.
    if rng.u8(..8) != 7 || size < 5 {
        steps.extend([Elect, first, Wait(1)]);
    }
    match size {
        0 => steps.extend([Pad(MAX_PADDING), On(Action::Write, Leader), Settle]),
        1 | 2 => steps.extend([Flood(30), Wait(1)].repeat(9)),
        3 | 4 => steps.push(Pad(70_000)),
        _ => {}
    }
    steps.extend((rng.u8(..3) > 0).then_some(Lag));
    steps.extend(episodes.take(if size == 0 { EPISODES_IF_LARGE } else { EPISODES }).flatten());
    Plan::new(seed, steps)
}

fn any_episode(rng: &mut Rng) -> [u8; 3] {
    [rng.u8(..KINDS), rng.u8(..), rng.u8(..)]
}

/// Makes a few related steps. A fault alone rarely meets the request that shows its effect.
fn episode([kind, node, amount]: [u8; 3]) -> Vec<Step> {
    use Action::{
        Batch, Change, Crash, Deafen, Delay, FailDirectorySync, FailSync, FailWrite, Fill, Isolate, Kill,
        Pause, Read, Repeat, Shorten, Stall, Tear, Wipe, Write,
    };
    use Step::{Elect, Flood, Heal, Lose, On, Pad, Resume, ReuseNumbers, Settle, Wait};

    let nodes = [Leader, Node(0), Node(1), Node(2), Leader, Node(3), Node(4), Node(0), Node(1), Node(2)];
    let (node, amount) =
        (nodes[usize::from(node) % nodes.len()], [1, 1, 2, 3, 5, 12][usize::from(amount % 6)]);
    let (write, writes) = (On(Write, Leader), vec![On(Write, Leader); amount.into()]);
    let disk_fault = |fault| vec![On(fault, node), write, Wait(1), Flood(amount), Wait(1), Elect];
    let voter = if let Node(at) = node { Node(at % 3) } else { node };
    // The node's threads have queued work while these steps happen.
    let stalled = |steps: &[Step]| {
        [&[Heal, Elect, On(Stall, voter), write, Wait(1)], steps, &[Resume, Wait(3)]].concat()
    };
    match kind % KINDS {
        0 => [&writes[..], &[Wait(1)]].concat(),
        // A partitioned leader's clock may lag, so it can get a read after its successor has committed.
        1 => {
            vec![Heal, Elect, On(Isolate, node), On(Pause, node), Elect, write, Wait(1), On(Read, node), Heal]
        }
        2 => vec![On(Write, node), On(Read, node)],
        3 => vec![write, Wait(1), On(Read, node), On(Repeat, Leader)],
        4 => vec![Wait(amount)],
        RECOVERY..9 => vec![Heal, Elect, Wait(2)],
        9 | 10 => vec![On(Change, node), Wait(amount)],
        11 => stalled(&[On(Change, node), Wait(2)]),
        12 => vec![On(Crash, node), Elect],
        13 => vec![On(Tear, node), write, Wait(1), Elect],
        14 => vec![On(Kill, node), write, Wait(1), Elect],
        15 => disk_fault(FailSync),
        16 => [vec![On(Wipe, node), Elect], [write, Wait(1)].repeat(amount.into())].concat(),
        17 => vec![On(Read, node), On(Isolate, node), Elect],
        18 => vec![On(Batch, node)],
        19 => vec![Lose(amount * 3)],
        // A follower that has fallen behind gets a read.
        20 => [&[On(Isolate, node)], &writes[..], &[Wait(1), Heal, On(Read, node), Wait(1)]].concat(),
        // A leader is deposed with a write that the others have received.
        21 => {
            let deposed =
                [Heal, Elect, On(Deafen, Leader), write, Wait(1), On(Isolate, Leader), Elect, Wait(12)];
            [&deposed, &writes[..], &writes[..], &[Wait(1), Heal]].concat()
        }
        22 => disk_fault(FailDirectorySync),
        23 => disk_fault(FailWrite),
        24 => disk_fault(Fill),
        25 => disk_fault(Shorten),
        26 => stalled(&[write, Wait(1), On(Read, voter), Wait(1)]),
        27 => stalled(&[write, Wait(1), write, Wait(1), On(FailWrite, voter)]),
        28 => vec![Pad(300 * u32::from(amount)), write],
        // A leader is deposed with a log that reaches past its successor's snapshot.
        29 if amount > 2 => vec![
            Heal,
            Elect,
            On(Isolate, Leader),
            Flood(40),
            Elect,
            Wait(12),
            Flood(12 + amount),
            Wait(2),
            Heal,
            Wait(2),
        ],
        // A snapshot arrives while the node still takes an older one of its own.
        31 => {
            let missed = [On(Isolate, voter), Wait(22), Elect, Flood(40), Wait(3), Heal, Wait(8)];
            stalled(&[&[Flood(30), Wait(2)], &missed[..]].concat())
        }
        // A snapshot arrives.
        30 => {
            let missed = [On(Isolate, voter), Wait(22), Elect, Flood(16), Wait(3), Heal, Wait(8)];
            stalled(&[&[Flood(amount), On(Read, voter), Wait(2)], &missed[..]].concat())
        }
        // Entries are replaced while their write is queued.
        32 => vec![
            Heal,
            Elect,
            On(Stall, Leader),
            On(Isolate, Leader),
            write,
            Flood(4),
            Elect,
            Heal,
            Wait(4),
            Resume,
        ],
        // A node learns of a membership change only from a snapshot.
        35 => {
            let missed =
                [On(Isolate, voter), Elect, On(Change, Node(amount as usize % 3)), Wait(22), Flood(16)];
            [&[Heal, Elect, On(Change, Leader), Wait(4)], &missed[..], &[Wait(3), Heal, Wait(8)]].concat()
        }
        // Later requests can hide one that is stuck.
        36 => vec![Settle],
        // A forwarded write is lost while its leader stays, and another node gets a request with its number.
        37 => {
            let lost = [On(Isolate, Follower), On(Write, Follower), Heal];
            [&[ReuseNumbers, Heal, Elect, Wait(2)], &lost[..], &[write, Wait(2)]].concat()
        }
        // A forwarded write arrives after its node has restarted, and has a request with the same number.
        38 => {
            let delayed = [On(Delay, Follower), On(Write, Follower)];
            let restart = [On(Crash, Follower), Heal, Wait(3), Resume];
            [
                &[ReuseNumbers, Heal, Elect, Wait(2)],
                &delayed[..],
                &restart,
                &delayed,
                &[Wait(1), Heal, Resume],
            ]
            .concat()
        }
        // A leader is deposed with requests that no other node knows.
        _ => {
            let deposed = [Heal, Elect, On(Isolate, Leader), write, write, write, On(Read, Leader), Elect];
            [&deposed, &writes[1..], &[Wait(1), Heal, Wait(2)]].concat()
        }
    }
}

/// Returns a strategy for plans, which shrinks by leaving out steps. Requires the feature `proptest`.
///
/// The [front page](crate) of raft-kit has an example.
#[cfg(feature = "proptest")]
pub fn plans() -> impl proptest::strategy::Strategy<Value = Plan> {
    use proptest::prelude::{Strategy, any};

    let episodes = proptest::collection::vec(any::<[u8; 3]>().no_shrink(), 0..=EPISODES);
    (any::<u16>().no_shrink(), 0..32_u8, episodes).prop_map(|(seed, size, episodes)| {
        plan(seed.into(), seed.into(), 31 - size, episodes.into_iter().map(episode))
    })
}
