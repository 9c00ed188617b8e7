//! Makes plans from a fuzzer's bytes.

use super::plan::{Action, MAX_PADDING, Plan, Step};
use crate::choices::{Choices, padded};

/// The least and the most bytes from which a plan is made.
const MIN_BYTES: usize = 128;
const MAX_BYTES: usize = 512;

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
    use Step::{Elect, Flood, Heal, Lose, On, Pad, Resume, Wait};

    let kind = choices.below(36);
    let node =
        choices.pick([None, None, Some(0), Some(1), Some(2), Some(0), Some(1), Some(2), Some(3), Some(4)]);
    let amount = choices.pick([1, 1, 2, 3, 5, 12]);
    let (write, writes) = (On(Write, None), vec![On(Write, None); amount.into()]);
    let disk_fault = |fault| vec![On(fault, node), write, Wait(1), Flood(amount), Wait(1), Elect];
    let voter = node.map(|at| at % 3);
    // The node's threads have queued work while these steps happen.
    let stalled = |steps: &[Step]| {
        [&[Heal, Elect, On(Stall, voter), write, Wait(1)], steps, &[Resume, Wait(3)]].concat()
    };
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
            let deposed = [Heal, Elect, On(Deafen, None), write, Wait(1), On(Isolate, None), Elect, Wait(12)];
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
            On(Isolate, None),
            Flood(40),
            Elect,
            Wait(12),
            Flood(12 + amount),
            Wait(2),
            Heal,
            Wait(2),
        ],
        // A snapshot arrives.
        30 | 31 => {
            let missed = [On(Isolate, voter), Wait(22), Elect, Flood(16), Wait(3), Heal, Wait(8)];
            stalled(&[&[Flood(amount), On(Read, voter), Wait(2)], &missed[..]].concat())
        }
        // Entries are replaced while their write is queued.
        32 => vec![
            Heal,
            Elect,
            On(Stall, None),
            On(Isolate, None),
            write,
            Flood(4),
            Elect,
            Heal,
            Wait(4),
            Resume,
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
