//! Judges a service in worlds that nobody chose. A seed [draws](draw) one, and a [trial] measures it.
//!
//! - **No trace:** some time after the disturbance, each cost is back where it was.
//! - **Never worse:** below its capacity, no cost is clearly higher than without admission. Above it, the
//!   service does most of what it can.
//!
//! `WORLDS="FIRST COUNT"` chooses the seeds. A further word, `all`, adds what admission doesn't achieve in
//! every world: the second judgement, and the first [beyond its limits](World::exceeds_admission).

mod draw;
mod trial;

use std::sync::Mutex;
use std::time::Duration;

use self::draw::{Disturbance, World};
use self::trial::{Bill, Bills};
use super::ms;

/// The share of its capacity that an overloaded service must reach.
const MIN_RATE: f64 = 0.85;

/// Names the costs that are over twice as high as the others, plus an amount that no user would notice.
fn excesses(world: &World, own: &Bill, other: &Bill) -> Vec<String> {
    let millis = |time: Duration| time.as_millis() as u64;
    let slack = millis(ms(20) + world.latency());
    // Heartbeats and digests come in bulk, for each group.
    let (groups, writes) = (world.groups, other.succeeded.max(1));
    let costs = [
        ("failed writes", own.refused + own.unknown, other.refused + other.unknown, 2 + writes / 1_000),
        (
            "the longest pause",
            millis(own.longest_pause),
            millis(other.longest_pause),
            slack + millis(world.interval),
        ),
        ("p99 of writes", millis(own.write_p99), millis(other.write_p99), slack),
        ("p99 of reads", millis(own.read_p99), millis(other.read_p99), slack),
        ("bytes for each write", own.sent_per_write, other.sent_per_write, 100 + 5_000 * groups / writes),
        ("file reads", own.file_reads, other.file_reads, 100 * groups),
        ("elections", own.elections, other.elections, groups),
    ];
    let found = costs.into_iter().filter(|(_, own, other, slack)| *own > 2 * other + slack);
    found.map(|(name, own, other, _)| format!("{name}: {own}, against {other}")).collect()
}

fn traces(world: &World, own: &Bills) -> Vec<String> {
    let found = excesses(world, &own.after, &own.before);
    found.iter().map(|it| format!("a trace remains in {it}")).collect()
}

fn regressions(world: &World, own: &Bills) -> Vec<String> {
    let twin = trial::run(world, true);
    let mut found = excesses(world, &own.before, &twin.before);
    if let Disturbance::Overload(_) = world.disturbance {
        let rate = (world.work() * own.served as u32).div_duration_f64(world.length);
        found.extend((rate < MIN_RATE).then(|| format!("the share of the capacity: {rate:.2}")));
    } else if twin.during.refused + twin.during.unknown == 0 {
        // Otherwise the disturbance has exceeded the capacity, and the twins fail in different ways.
        found.extend(
            excesses(world, &own.during, &twin.during).iter().map(|it| format!("the disturbance, {it}")),
        );
        if own.catch_up > 2 * twin.catch_up + ms(20) + world.latency() + world.interval {
            found.push(format!("catching up: {:?}, against {:?}", own.catch_up, twin.catch_up));
        }
    }
    found.iter().map(|it| format!("admission is worse in {it}")).collect()
}

/// Returns a line that repeats the world, if it fails.
fn judge(seed: u64, is_all: bool) -> Option<String> {
    let world = Some(World::draw(seed)).filter(|it| is_all || !it.exceeds_admission())?;
    let own = trial::run(&world, false);
    let mut found = traces(&world, &own);
    if is_all {
        found.extend(regressions(&world, &own));
    }
    let all = if is_all { " all" } else { "" };
    let command = format!("WORLDS='{seed} 1{all}' cargo test -p raft-driver --lib worlds");
    (!found.is_empty()).then(|| format!("{command}  # {}, in {world:?}", found.join("; ")))
}

#[test]
fn trouble_leaves_no_trace() {
    let chosen = std::env::var("WORLDS").unwrap_or_else(|_| format!("1 {}", cases::of(12)));
    let words = Vec::from_iter(chosen.split_whitespace());
    let [first, count] = [0, 1].map(|at| {
        words.get(at).and_then(|it| it.parse::<u64>().ok()).expect("WORLDS must be `FIRST COUNT [all]`")
    });
    let seeds = Mutex::new(first..first + count);
    let next = || seeds.lock().unwrap().next();
    let failed: usize = std::thread::scope(|scope| {
        let work = || {
            let lines = std::iter::from_fn(next).filter_map(|seed| judge(seed, words.contains(&"all")));
            lines.inspect(|line| println!("{line}")).count()
        };
        [scope.spawn(work), scope.spawn(work)].map(|it| it.join().unwrap()).iter().sum()
    });
    assert_eq!(failed, 0, "of {count} worlds");
}
