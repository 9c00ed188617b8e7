//! What users pay in a world.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::super::plant::ms;
use super::draw::{Disturbance, World};
use super::kinds;
use super::trial::{self, Bill, Bills};

/// The share of its capacity below which an overloaded service does no useful work.
const USELESS: f64 = 0.5;

/// One cost in one world. Less is better. Times are in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Cost {
    pub(super) value: u64,
    /// The amount that no user would notice, or that the moment of a tick decides.
    pub(super) slack: u64,
}

/// The costs of each seed, by name. As JSON, they travel from one build to another.
pub(super) type Records = BTreeMap<u64, BTreeMap<String, Cost>>;

fn count(value: u64, slack: u64) -> Cost {
    Cost { value, slack }
}

fn time(value: Duration, slack: Duration) -> Cost {
    count(value.as_millis() as u64, slack.as_millis() as u64)
}

fn of_phase(world: &World, bill: &Bill) -> [(&'static str, Cost); 8] {
    let delay = ms(20) + world.latency();
    let (groups, writes) = (world.groups, bill.succeeded.max(1));
    [
        ("failed writes", count(bill.refused + bill.unknown, 2 + writes / 1_000)),
        ("unknown outcomes", count(bill.unknown, 2 + writes / 1_000)),
        ("longest pause", time(bill.longest_pause, delay + world.interval)),
        ("p99 of writes", time(bill.write_p99, delay)),
        ("p99 of reads", time(bill.read_p99, delay)),
        // Heartbeats and digests come in bulk, for each group.
        ("bytes for each write", count(bill.sent_per_write, 100 + 5_000 * groups / writes)),
        ("file reads", count(bill.file_reads, 100 * groups)),
        ("elections", count(bill.elections, groups)),
    ]
}

/// Names the costs that are over twice as high as the others, plus their slack.
pub(super) fn excesses(world: &World, own: &Bill, other: &Bill) -> Vec<String> {
    let pairs = of_phase(world, own).into_iter().zip(of_phase(world, other));
    let found = pairs.filter(|((_, own), (_, other))| own.value > 2 * other.value + other.slack);
    found.map(|((name, own), (_, other))| format!("{name}: {}, against {}", own.value, other.value)).collect()
}

/// Returns the share of its capacity that the service has used, if the disturbance offers enough writes.
pub(super) fn useful_share(world: &World, bills: &Bills) -> Option<f64> {
    let served = match world.disturbance {
        Disturbance::Overload(_) | Disturbance::Import(..) => bills.served,
        Disturbance::Flood { earlier, .. } => bills.served.saturating_sub(earlier.into()),
        _ => return None,
    };
    Some((world.work() * served as u32).div_duration_f64(world.length))
}

fn of_trial(world: &World, bills: &Bills) -> BTreeMap<String, Cost> {
    let share = useful_share(world, bills);
    let delay = ms(20) + world.latency() + world.interval;
    let has_trace = !excesses(world, &bills.after, &bills.before).is_empty();
    let whole = [
        ("a trace", count(has_trace.into(), 0)),
        ("no useful work", count(share.is_some_and(|share| share < USELESS).into(), 0)),
        // In thousandths of the time that the first leader needs. It can be replaced by a quicker node.
        ("time for each success", count(share.map_or(0, |share| (1e3 / share.max(0.01)) as u64), 0)),
        ("failed late writes", count(bills.late_failures, 2 + bills.served / 1_000)),
        ("p99 of late writes", time(bills.late_p99, delay)),
        ("time to catch up", time(bills.catch_up, delay)),
        ("slowest urgent write", time(bills.urgent, delay)),
        ("undone transfers", count(bills.returned, 0)),
    ];
    let mut costs = BTreeMap::from(whole.map(|(name, cost)| (name.to_owned(), cost)));
    for (phase, bill) in [("before", &bills.before), ("during", &bills.during), ("after", &bills.after)] {
        costs.extend(of_phase(world, bill).map(|(name, cost)| (format!("{name} {phase}"), cost)));
    }
    costs
}

/// Runs the worlds of these seeds, on all processors.
pub(super) fn record(seeds: &[u64]) -> Records {
    let records = Mutex::new(Records::new());
    cases::pairs::for_each_world(seeds, |seed| {
        let (_, world) = kinds::draw(seed);
        let costs = of_trial(&world, &trial::run(&world));
        records.lock().unwrap().insert(seed, costs);
    });
    records.into_inner().unwrap()
}
