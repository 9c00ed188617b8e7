//! The setting `commit_on_followers`, on nodes that are far apart. The first node leads.

use super::*;

/// Returns the delay between two regions. The second is 62 ms from the first and back, and the third 70 ms.
fn between(from: usize, to: usize) -> Duration {
    match from.max(to) {
        _ if from == to => ms(1) / 2,
        1 => ms(31),
        _ => ms(35),
    }
}

fn three_regions() -> Costs {
    Costs { sync: ms(1), distance: Some(between), ..Costs::default() }
}

/// Starts one group on as many voters as there are `settings`.
fn start(costs: Costs, settings: &'static [bool]) -> Plant {
    let tune = |it: &mut NodeSettings| it.commit_on_followers = settings[it.id as usize - 1];
    Plant::tuned(costs, settings.len(), 1, Box::new(tune))
}

/// The sorted times of each node's requests, and the number of datagrams that the nodes have sent meanwhile.
struct Times {
    writes: Vec<Vec<Duration>>,
    reads: Vec<Vec<Duration>>,
    datagrams: u64,
}

/// Makes this many writes on each node, and as many reads if there is a `mode`. They begin at random times,
/// on average once in each `interval`.
fn measure(mut plant: Plant, count: usize, interval: Duration, mode: Option<ReadMode>) -> Times {
    let (nodes, before, mut rng) =
        (plant.nodes.len(), plant.site.sent_datagrams, fastrand::Rng::with_seed(1));
    let (sender, ended) = channel();
    let (mut begun, mut times) = (0, [(); 2].map(|()| vec![Vec::new(); nodes]));
    let kinds = if mode.is_some() { 2 } else { 1 };
    let mut starts = Vec::from_iter((0..count * nodes * kinds).map(|number| {
        (plant.now + interval.mul_f64(count as f64 * rng.f64()), number % nodes, number / nodes % kinds)
    }));
    starts.sort_unstable();
    while times.iter().flatten().map(Vec::len).sum::<usize>() < starts.len() {
        while let Some(&(_, node, kind)) = starts.get(begun).filter(|it| it.0 <= plant.now) {
            let (sender, now) = (sender.clone(), plant.now);
            let done = move |is_ok| sender.send((node, kind, now, is_ok)).unwrap();
            let request = match mode.filter(|_| kind == 1) {
                Some(mode) => Request::read(mode, move |it| done(it.is_ok())),
                None => Request::write("", move |it| done(it.is_ok())),
            };
            plant.ask(node, request);
            begun += 1;
        }
        // Each delay is a multiple of this step, so a request ends at the start of one.
        let now = plant.now;
        plant.pass(ms(1) / 10);
        for (node, kind, began, is_ok) in ended.try_iter() {
            assert!(is_ok, "a request on node {node} has failed");
            times[kind][node].push(now - began);
        }
    }
    times.iter_mut().flatten().for_each(|times| times.sort_unstable());
    let [writes, reads] = times;
    Times { writes, reads, datagrams: plant.site.sent_datagrams - before }
}

fn percentile(times: &[Vec<Duration>], percent: usize) -> Vec<Duration> {
    times.iter().map(|times| times[times.len() * percent / 100]).collect()
}

/// Asserts that each node's median is at most 1 ms above these milliseconds, and its p99 at most 2 ms.
#[track_caller]
fn assert_times(times: &[Vec<Duration>], expected: &[u64]) {
    println!("median {:?}, p99 {:?}", percentile(times, 50), percentile(times, 99));
    for (percent, slack) in [(50, 1), (99, 2)] {
        for (time, expected) in percentile(times, percent).into_iter().zip(expected) {
            assert!((ms(*expected)..=ms(expected + slack)).contains(&time), "p{percent} is {time:?}");
        }
    }
}

#[test]
fn each_of_three_regions_writes_and_reads_in_one_round_trip() {
    let run = |settings| measure(start(three_regions(), settings), 200, ms(20), Some(ReadMode::Quorum));
    let (off, on) = (run(&[false; 3]), run(&[true; 3]));
    assert_times(&off.writes, &[63, 125, 133]);
    assert_times(&on.writes, &[63, 63, 71]);
    assert_times(&on.reads, &[62, 62, 70]);
    assert_eq!(percentile(&on.reads, 50), percentile(&off.reads, 50));
    println!("{} datagrams instead of {}", on.datagrams, off.datagrams);
    assert!(on.datagrams <= off.datagrams);
}

#[test]
fn each_of_five_voters_in_three_regions_writes_in_one_round_trip() {
    let costs = Costs { distance: Some(|from, to| between(from / 2, to / 2)), ..three_regions() };
    let run = |settings| measure(start(costs, settings), 200, ms(20), None);
    let (off, on) = (run(&[false; 5]), run(&[true; 5]));
    assert_times(&off.writes, &[63, 64, 125, 125, 133]);
    assert_times(&on.writes, &[63, 64, 64, 64, 72]);
    println!("{} datagrams instead of {}", on.datagrams, off.datagrams);
    assert!(on.datagrams * 5 <= off.datagrams * 6);
}

#[test]
fn rare_and_frequent_writes_need_at_most_a_fifth_more_datagrams() {
    for (count, interval) in [(10, ms(500)), (500, ms(5)), (1_000, ms(1)), (2_000, ms(1) / 2)] {
        let run = |settings| measure(start(three_regions(), settings), count, interval, None);
        let (off, on) = (run(&[false; 3]), run(&[true; 3]));
        assert_times(&on.writes, &[63, 63, 71]);
        println!("{} datagrams instead of {}", on.datagrams, off.datagrams);
        assert!(on.datagrams * 5 <= off.datagrams * 6, "a write in each {interval:?}");
    }
}

#[test]
fn a_follower_gains_only_if_its_leader_has_the_setting_too() {
    for (settings, expected) in
        [(&[true, true, false], [63, 63, 133]), (&[false, true, true], [63, 125, 133])]
    {
        assert_times(&measure(start(three_regions(), settings), 20, ms(20), None).writes, &expected);
    }
}

#[test]
fn lease_reads_suspend_the_gain() {
    let times = measure(start(three_regions(), &[true; 3]), 100, ms(20), Some(ReadMode::Lease));
    assert!(percentile(&times.writes, 50)[1] >= ms(125));
    assert_eq!(percentile(&times.reads, 50)[0], Duration::ZERO);
}

/// A further group replaces its core when it is bootstrapped, and sleeps while it is idle.
#[test]
fn a_further_group_has_the_setting_and_sleeps_between_its_writes() {
    let mut plant = Plant::tuned(three_regions(), 3, 2, Box::new(|it| it.commit_on_followers = true));
    for _ in 0..2 {
        plant.pass(ms(5_000));
        assert!(plant.nodes.values().all(|node| node.status(SECOND).unwrap().asleep));
        let (sender, result) = channel();
        plant.ask(1, Request::write("", move |it| sender.send(it).unwrap()).in_group(SECOND));
        plant.pass(ms(64));
        assert_eq!(result.try_recv(), Ok(Ok(())));
    }
}

/// The reads by which a node measures its round trip wait for the writes in flight, too.
#[test]
fn the_backlog_of_a_slow_link_does_not_pass_for_its_round_trip() {
    for node in [0, 1] {
        let costs = Costs { delay: ms(1), link_byte: ms(1) / 100, ..Costs::default() };
        let mut plant = Plant::tuned(costs, 3, 2, Box::new(|it| it.commit_on_followers = true));
        plant.site.timeouts = vec![ms(5_000)];
        let tally = offer(&mut plant, (20, 200), 1_000, &[node]);
        assert!(tally.succeeded > 1_800 && tally.urgent[node] <= ms(800), "{tally:?}");
    }
}
