//! Offers more writes than a cluster can take.

mod limit;
mod plant;
mod regions;
mod seams;
mod worlds;

use self::plant::{Costs, Plant, ms};
use super::*;

const SECOND: GroupId = GroupId(1);
const STEP: Duration = ms(100);

/// Allows for 100 commands a second.
fn slow_machines() -> Costs {
    Costs { apply: [ms(10); 3], delay: ms(1), ..Costs::default() }
}

#[derive(Debug, Default)]
struct Tally {
    /// The successes on each node while the load lasted.
    in_time: [usize; 3],
    succeeded: usize,
    refused: usize,
    /// The time for which the first refused write has waited.
    first_wait: Option<Duration>,
    unknown: usize,
    /// The times at which the first and the last write with an unknown outcome began.
    unknown_between: Option<(Duration, Duration)>,
    /// The longest times, on each node.
    read: [Duration; 3],
    urgent: [Duration; 3],
    other_group: [Duration; 3],
    /// The time from the end of the load to the last answer.
    recovery: Duration,
}

enum Ended {
    Write(Result<(), WriteError>),
    Probe(fn(&mut Tally) -> &mut [Duration; 3], bool),
}

/// Offers this many writes in each of these steps, on these nodes in turn. Each node also gets a read, an
/// urgent write and a write to the second group every other second.
fn offer(plant: &mut Plant, (writes, steps): (usize, u32), bytes: usize, nodes: &[usize]) -> Tally {
    let ((sender, ended), mut tally, command) = (channel(), Tally::default(), Bytes::from(vec![1; bytes]));
    let (end, mut open, mut nodes) = (plant.now + STEP * steps, 0, nodes.iter().copied().cycle());
    let view = plant.node(0).view(FIRST);
    for step in 0.. {
        let now = plant.now;
        let mut report = |node: usize| {
            let sender = sender.clone();
            open += 1;
            move |result| drop(sender.send((node, now, result)))
        };
        for node in nodes.by_ref().take(if now < end { writes } else { 0 }) {
            let done = report(node);
            let write = Request::write(command.clone(), move |result| done(Ended::Write(result)));
            plant.site.timeouts.rotate_left(1);
            plant.ask(node, write.deadline(now + plant.site.timeouts[0]));
        }
        for node in (0..3).filter(|_| now < end && step % 20 == 10) {
            let [read, urgent, other] = [(); 3].map(|()| report(node));
            let policy = WritePolicy::new().urgent(true);
            plant.ask(
                node,
                Request::read(ReadMode::Quorum, move |it| read(Ended::Probe(|it| &mut it.read, it.is_ok()))),
            );
            plant.ask(
                node,
                Request::write_with("", policy, move |it| {
                    urgent(Ended::Probe(|it| &mut it.urgent, it.is_ok()))
                }),
            );
            let write =
                Request::write("", move |it| other(Ended::Probe(|it| &mut it.other_group, it.is_ok())));
            plant.ask(node, write.in_group(SECOND));
        }
        plant.pass(STEP);
        for (node, began, result) in ended.try_iter() {
            open -= 1;
            match result {
                Ended::Write(Ok(())) => {
                    tally.succeeded += 1;
                    tally.in_time[node] += usize::from(plant.now <= end);
                }
                Ended::Write(Err(WriteError::Overloaded)) => {
                    tally.refused += 1;
                    tally.first_wait.get_or_insert(plant.now - began);
                }
                Ended::Write(Err(WriteError::Unknown(_))) => {
                    tally.unknown += 1;
                    let (first, last) = tally.unknown_between.unwrap_or((began, began));
                    tally.unknown_between = Some((first.min(began), last.max(began)));
                }
                Ended::Write(Err(other)) => panic!("{other}"),
                Ended::Probe(field, is_ok) => {
                    let longest = &mut field(&mut tally)[node];
                    *longest = if is_ok { (plant.now - began).max(*longest) } else { Duration::MAX };
                }
            }
        }
        if plant.now >= end && open == 0 {
            break;
        }
    }
    assert_eq!(plant.node(0).view(FIRST), view);
    Tally { recovery: plant.now - end, ..tally }
}

/// Overloads a cluster that can take this many writes in a step.
fn holds_up(costs: Costs, capacity: usize, bytes: usize) {
    for (tenths, steps, nodes) in [(20, 240, &[1][..]), (12, 600, &[0]), (100, 240, &[0, 1, 2])] {
        let mut plant = Plant::new(costs);
        let tally = offer(&mut plant, (capacity * tenths / 10, steps), bytes, nodes);
        let possible = capacity * steps as usize;
        println!("{tenths} tenths of {possible}: {tally:?}");
        assert!(tally.in_time.iter().sum::<usize>() * 100 >= possible * 85);
        assert!(nodes.iter().all(|node| tally.in_time[*node] * 20 > possible));
        assert!(
            tally.first_wait >= Some(plant.site.timeouts[0] * 9 / 10),
            "only a timeout shows an overload"
        );
        // Until then, the node admits writes in doubt. That may cost a second's work, once.
        let (first, last) = tally.unknown_between.unwrap_or_default();
        assert!(tally.unknown < 10 * capacity && last - first <= ms(1_500));
        assert!(tally.read.iter().all(|time| *time <= ms(2_000)) && tally.recovery <= ms(9_000));
        assert!(tally.urgent.iter().chain(&tally.other_group).all(|time| *time <= ms(4_000)));
        plant.pass(ms(1_000));
        let after = offer(&mut plant, (3, 1), bytes, &[0, 1, 2]);
        assert!(after.succeeded == 3 && after.recovery < ms(200), "{after:?}");
        let applied = plant.node(0).machine(FIRST).unwrap().with_state(|count| count.0);
        assert!(applied <= tally.succeeded + tally.unknown + 3 * (steps as usize / 20) + 6);
    }
}

#[test]
fn a_slow_machine_keeps_its_rate() {
    holds_up(slow_machines(), 10, 8);
}

#[test]
fn a_machine_that_works_in_its_commit_keeps_its_rate() {
    holds_up(Costs { is_hidden: true, ..slow_machines() }, 10, 8);
}

#[test]
fn a_slow_check_keeps_its_rate() {
    // The leader checks each command twice.
    holds_up(Costs { check: ms(5), delay: ms(1), ..Costs::default() }, 10, 8);
}

/// The backlog waits for the leader's checks, where no follower's log shows it. A node that took this wait
/// for a long link would admit more, and make the others believe the same.
#[test]
fn a_backlog_before_the_log_of_the_leader_does_not_grow() {
    for (check, writes) in [(25, 10), (50, 5)] {
        let mut plant = Plant::new(Costs { check: ms(check), spread: 0.3, delay: ms(1), ..Costs::default() });
        let tally = offer(&mut plant, (writes, 600), 8, &[0, 1, 2]);
        let all = tally.in_time.iter().sum::<usize>();
        assert!(tally.in_time.iter().all(|count| *count * 20 > all), "{check} ms: {tally:?}");
        assert!(tally.urgent.iter().all(|time| *time <= ms(2_500)), "{check} ms: {tally:?}");
    }
}

/// The leader checks in order of arrival, so a node with few writes in flight would keep its low rate.
#[test]
fn a_flood_before_the_log_of_the_leader_leaves_room_for_the_other_nodes() {
    let mostly_one = &[1, 1, 1, 1, 1, 1, 1, 1, 0, 2][..];
    for (check, nodes) in [(10, mostly_one), (10, &[0, 1, 2]), (25, mostly_one)] {
        let mut plant = Plant::new(Costs { check: ms(check), spread: 0.1, delay: ms(1), ..Costs::default() });
        let tally = offer(&mut plant, (20, 600), 8, nodes);
        let all = tally.in_time.iter().sum::<usize>();
        println!("{check} ms: {tally:?}");
        assert!(tally.in_time.iter().all(|count| *count * 7 > all));
    }
}

#[test]
fn a_slow_disk_keeps_its_rate() {
    holds_up(Costs { sync: ms(5), disk_byte: ms(1) / 500, ..Costs::default() }, 5, 10_000);
}

#[test]
fn a_slow_link_keeps_its_rate() {
    holds_up(Costs { delay: ms(20), link_byte: ms(1) / 500, ..Costs::default() }, 5, 10_000);
}

/// Reads wait behind the backlog here, so it passes for a long link. It must still stop growing.
#[test]
fn a_slow_link_with_a_single_lane_keeps_its_rate() {
    let costs = Costs { delay: ms(20), link_byte: ms(1) / 500, has_one_lane: true, ..Costs::default() };
    for nodes in [&[0][..], &[0, 1, 2]] {
        let tally = offer(&mut Plant::new(costs), (10, 400), 10_000, nodes);
        println!("{tally:?}");
        assert!(tally.in_time.iter().sum::<usize>() >= 1_700 && tally.unknown < 100, "{tally:?}");
        assert!(tally.urgent.iter().all(|time| *time <= ms(4_000)), "{tally:?}");
    }
}

/// The queue grows so slowly that its writes are late for many seconds before one times out in it.
#[test]
fn a_slight_overload_costs_few_unknown_outcomes() {
    let mut plant = Plant::new(Costs { delay: ms(20), link_byte: ms(1) / 50, ..Costs::default() });
    plant.site.timeouts = vec![ms(3_000)];
    let tally = offer(&mut plant, (5, 800), 1_000, &[1]);
    println!("{tally:?}");
    assert!(tally.refused > 0 && tally.unknown < 25, "{tally:?}");
}

/// The burst is the first write of its group, so only a read shows that the round trip is short.
#[test]
fn the_time_of_a_slow_burst_does_not_pass_for_the_round_trip() {
    let mut plant = Plant::new(Costs { delay: ms(1), link_byte: ms(1) / 100, ..Costs::default() });
    let unknown = [150, 1_500].map(|writes| {
        let (sender, results) = channel();
        for sender in vec![sender; writes] {
            let write = Request::write(vec![1; 2_000], move |it| drop(sender.send(it)));
            plant.ask(0, write.in_group(SECOND));
        }
        let mut ended = Vec::new();
        while ended.len() < writes {
            plant.pass(STEP);
            ended.extend(results.try_iter());
        }
        ended.iter().filter(|it| matches!(it, Err(WriteError::Unknown(_)))).count()
    });
    assert!(unknown[0] == 0 && unknown[1] < 30, "{unknown:?}");
}

#[test]
fn busy_nodes_share_the_capacity() {
    let costs = Costs { apply: [ms(50); 3], spread: 0.5, delay: ms(1) / 2, sync: ms(1), ..Costs::default() };
    let tally = offer(&mut Plant::new(costs), (8, 600), 8, &[0, 1, 2]);
    assert!(tally.in_time.iter().all(|count| *count > 240), "a fifth of 1,200 for each: {tally:?}");
}

#[test]
fn many_groups_on_one_machine_keep_its_rate_and_share_it() {
    // Both allow for 400 writes in the second half. A check runs twice, and its jobs queue twice.
    for (apply, check, least) in [(50, 0, 340), (0, 25, 300)] {
        let costs = Costs { apply: [ms(apply); 3], check: ms(check), is_shared: true, ..Costs::default() };
        let (mut plant, (sender, results)) = (Plant::of(costs, 1, 100), channel());
        let mut rng = fastrand::Rng::with_seed(1);
        for step in 0..1_600 {
            let (sender, group) = (sender.clone(), rng.u64(..100));
            let write = Request::write("", move |result| drop(sender.send((step, group, result))));
            plant.ask(0, write.in_group(GroupId(group)));
            plant.pass(ms(25));
        }
        plant.pass(ms(10_000));
        let late = Vec::from_iter(results.try_iter().filter(|(step, ..)| *step >= 800));
        let served = Vec::from_iter(late.iter().filter(|it| it.2.is_ok()).map(|it| it.1));
        assert!(late.iter().all(|it| matches!(it.2, Ok(()) | Err(WriteError::Overloaded))), "{check} ms");
        assert!(served.len() >= least, "{check} ms: {}", served.len());
        assert!(std::collections::BTreeSet::from_iter(served).len() > 90, "{check} ms");
    }
}

#[test]
fn groups_that_hang_do_not_hold_up_another() {
    let (mut plant, (sender, results)) = (Plant::of(slow_machines(), 1, 6), channel());
    // A simulated batch reports its time in advance, and a group's first batch sets its cost at once.
    (1..=5).for_each(|group| plant.ask(0, Request::write("", drop).in_group(GroupId(group))));
    plant.pass(ms(1_000));
    for group in (1..=5).map(GroupId) {
        plant.site.stalls[0] = Some(ms(60_000));
        (0..10).for_each(|_| plant.ask(0, Request::write("", drop).in_group(group)));
        plant.pass(ms(20));
    }
    plant.pass(ms(3_000));
    for _ in 0..50 {
        let sender = sender.clone();
        plant.ask(0, Request::write("", move |result| drop(sender.send(result))));
        plant.pass(STEP);
    }
    assert_eq!(results.try_iter().filter(Result::is_ok).count(), 50);
}

#[test]
fn health_warns_while_a_node_refuses_all_writes() {
    let mut plant = Plant::of(slow_machines(), 1, 1);
    let warns_after = |plant: &mut Plant, steps| {
        for _ in 0..steps {
            plant.ask(0, Request::write("", drop).deadline(plant.now + ms(1_000)));
            plant.pass(STEP);
            plant.site.costs = slow_machines();
        }
        plant.node(0).health().problems.iter().any(|it| it.kind == ProblemKind::Overloaded)
    };
    plant.site.costs.apply = [ms(10_000); 3];
    assert_eq!([30, 60, 30].map(|steps| warns_after(&mut plant, steps)), [false, true, false]);
}

/// The hasty writes time out behind the patient ones, and never get to the front of the queue.
#[test]
fn health_warns_while_a_node_refuses_a_large_share_of_its_writes() {
    for (writes, timeouts) in [(20, vec![ms(1_000)]), (10, vec![ms(500), ms(60_000), ms(60_000)])] {
        let mut plant = Plant::of(slow_machines(), 1, 1);
        let warns_after = |plant: &mut Plant, writes, steps| {
            for _ in 0..steps {
                for timeout in timeouts.iter().cycle().take(writes) {
                    plant.ask(0, Request::write("", drop).deadline(plant.now + *timeout));
                }
                plant.pass(STEP);
            }
            assert!(plant.node(0).health().is_healthy());
            plant.node(0).health().has(ProblemKind::Overloaded)
        };
        (0..900).for_each(|_| plant.ask(0, Request::write("", drop).deadline(plant.now + ms(60_000))));
        assert!(!warns_after(&mut plant, writes, 40));
        assert!(warns_after(&mut plant, writes, 160));
        assert!(!warns_after(&mut plant, 1, 200));
    }
}

#[test]
fn urgent_writes_stay_quick_and_the_shares_even_if_all_nodes_are_overloaded() {
    let tally = offer(&mut Plant::new(slow_machines()), (30, 100), 8, &[0, 1, 2]);
    assert!(tally.urgent.iter().all(|time| *time <= ms(800)), "{tally:?}");
    assert!(tally.in_time.iter().all(|count| *count > 200), "{tally:?}");
}

#[test]
fn writes_with_short_deadlines_succeed_or_are_refused() {
    for (timeout, writes) in [(300, 30), (500, 12), (500, 30), (1_000, 30)] {
        let mut plant = Plant::new(slow_machines());
        plant.site.timeouts = vec![ms(timeout)];
        let tally = offer(&mut plant, (writes, 200), 8, &[0, 1, 2]);
        println!("{timeout} {writes}: {tally:?}");
        assert!(tally.succeeded > 1_700 && tally.unknown < writes * 2);
    }
}

#[test]
fn a_deadline_just_above_the_round_trip_is_enough_without_overload() {
    let mut plant = Plant::new(Costs { delay: ms(70), ..Costs::default() });
    plant.site.timeouts = vec![ms(310)];
    offer(&mut plant, (1, 1), 8, &[1]);
    let tally = offer(&mut plant, (10, 30), 8, &[1]);
    assert_eq!(tally.succeeded, 300, "{tally:?}");
}

#[test]
fn hasty_callers_do_not_lengthen_the_queue() {
    let mut plant = Plant::new(slow_machines());
    plant.site.timeouts = [10_000, 10_000, 10_000, 1_000].map(ms).into();
    let tally = offer(&mut plant, (60, 250), 8, &[0, 1, 2]);
    assert!(tally.recovery < ms(4_000) && tally.unknown < 20, "{tally:?}");
}

#[test]
fn a_burst_that_fits_into_its_timeout_succeeds() {
    for nodes in [&[0][..], &[1], &[0, 1, 2]] {
        let tally = offer(&mut Plant::new(slow_machines()), (990, 1), 8, nodes);
        assert_eq!(tally.succeeded, 990, "{tally:?}");
    }
}

#[test]
fn bursts_that_fit_succeed_again_after_one_that_does_not() {
    let mut plant = Plant::new(slow_machines());
    assert!(offer(&mut plant, (1_200, 1), 8, &[0]).refused > 0);
    for _ in 0..2 {
        plant.pass(ms(2_000));
        assert_eq!(offer(&mut plant, (440, 1), 8, &[0]).succeeded, 440);
    }
}

#[test]
fn a_stall_that_ends_within_the_timeout_costs_no_write() {
    for (stall, timeout) in [(9_500, 10_000), (850, 1_000)] {
        let mut plant = Plant::of(Costs { apply: [ms(0); 3], ..slow_machines() }, 3, 1);
        plant.site.costs.apply = [ms(stall); 3];
        let (sender, results) = channel();
        for _ in 0..timeout / 20 {
            let sender = sender.clone();
            let write = Request::write("", move |result| drop(sender.send(result)));
            plant.ask(1, write.deadline(plant.now + ms(timeout)));
            plant.pass(ms(20));
            plant.site.costs.apply = [ms(0); 3];
        }
        plant.pass(STEP);
        assert_eq!(results.try_iter().filter(Result::is_ok).count() as u64, timeout / 20);
    }
}

#[test]
fn a_long_link_or_sync_is_no_overload() {
    for costs in [Costs { delay: ms(75), ..Costs::default() }, Costs { sync: ms(300), ..Costs::default() }] {
        let mut plant = Plant::new(costs);
        let single = offer(&mut plant, (3, 30), 8, &[0, 1, 2]);
        let many = offer(&mut plant, (300, 30), 8, &[0, 1, 2]);
        assert!(many.succeeded == 9_000 && many.recovery <= single.recovery + STEP, "{single:?} {many:?}");
    }
}

/// Lets all nodes write steadily for 40 s, and changes the costs early on. Returns the number of failed
/// writes.
fn failures_after_a_change([usual, later]: [Costs; 2], groups: u64, bytes: usize) -> usize {
    let (mut plant, (sender, failures)) = (Plant::of(usual, 3, groups), channel());
    let (command, mut rng) = (Bytes::from(vec![1; bytes]), fastrand::Rng::with_seed(1));
    for step in 0..2_400 {
        if step == 200 {
            plant.site.costs = later;
        }
        let sender = sender.clone();
        let write = Request::write(command.clone(), move |it| drop(sender.send(it)));
        plant.ask(rng.usize(..3), write.in_group(GroupId(rng.u64(..groups))));
        plant.pass(ms(17));
    }
    plant.pass(ms(11_000));
    let results = Vec::from_iter(failures.try_iter());
    assert_eq!(results.len(), 2_400);
    results.iter().filter(|it| it.is_err()).count()
}

/// No write is ever alone, so the nodes must learn the new base in another way.
#[test]
fn a_link_sync_or_batch_that_slows_down_under_a_steady_load_is_no_overload() {
    let usual = Costs { delay: ms(50), ..Costs::default() };
    let (long, far) = (Costs { delay: ms(300), ..usual }, Costs { far: ms(400), ..usual });
    let sync = |millis| Costs { sync: ms(millis), ..usual };
    let disks = |millis: [u64; 3]| Costs { slow_disks: millis.map(ms), ..usual };
    let batch = |millis| Costs { batch: ms(millis), apply: [ms(3); 3], ..usual };
    for (costs, groups, bytes) in [
        (batch(400), 10, 0),
        (Costs { is_shared: true, ..batch(40) }, 20, 0),
        (batch(600), 1, 20_000),
        (batch(1_100), 1, 0),
        (disks([0, 0, 800]), 10, 0),
        (disks([0, 1_100, 1_100]), 1, 0),
        (disks([600, 600, 0]), 1, 20_000),
        (sync(1_100), 1, 20_000),
        (long, 10, 2_000),
        (Costs { delay: ms(400), ..usual }, 1, 0),
        (far, 1, 2_000),
        (sync(700), 10, 2_000),
    ] {
        let failures = failures_after_a_change([usual, costs], groups, bytes);
        assert_eq!(failures, 0, "{bytes} bytes in {groups} groups: {costs:?}");
    }
}

/// Only the election timeout tells a long link from the backlog of a single lane.
#[test]
fn a_round_trip_that_grows_to_a_fraction_of_the_election_timeout_is_no_overload() {
    let usual = Costs { delay: ms(50), election_ticks: Some(30), ..Costs::default() };
    for (delay, groups, bytes) in [(365, 1, 2_000), (450, 10, 20_000)] {
        let failures = failures_after_a_change([usual, Costs { delay: ms(delay), ..usual }], groups, bytes);
        assert_eq!(failures, 0, "{bytes} bytes in {groups} groups, with a delay of {delay} ms");
    }
}

/// Batches of half a second allow for 3,450 writes.
#[test]
fn a_machine_with_a_slow_commit_gets_full_batches() {
    for node in [0, 1] {
        let mut plant = Plant::new(Costs { batch: ms(80), ..slow_machines() });
        let tally = offer(&mut plant, (12, 400), 8, &[node]);
        println!("{node}: {tally:?}");
        assert!(tally.in_time[node] > 3_100 && tally.read.iter().all(|time| *time <= ms(2_000)), "{tally:?}");
    }
}

#[test]
fn a_slow_follower_refuses_only_its_own_clients() {
    let mut plant = Plant::new(Costs { apply: [10, 10, 40].map(ms), ..slow_machines() });
    let tally = offer(&mut plant, (30, 300), 8, &[0, 1, 2]);
    assert!(tally.in_time[0] + tally.in_time[1] > 2_700 && tally.unknown < 30, "{tally:?}");
}

#[test]
fn an_idle_group_takes_writes_again_after_a_slow_command() {
    for node in [0, 1] {
        let mut plant = Plant::new(Costs { apply: [ms(3_000); 3], ..slow_machines() });
        plant.ask(node, Request::write("", drop));
        plant.pass(ms(1_000));
        plant.site.costs.apply = [ms(1); 3];
        // These writes queue up behind the slow command, and the queue is never empty afterwards.
        let (sender, results) = channel();
        for step in 0..600 {
            let sender = sender.clone();
            let write = Request::write("", move |result| drop(sender.send((step, result))));
            plant.ask(node, write.deadline(plant.now + ms(1_000)));
            plant.pass(ms(17));
        }
        plant.pass(ms(1_000));
        let last_failure =
            results.try_iter().filter(|(_, result)| result.is_err()).map(|(step, _)| step).max();
        assert!(last_failure.is_some_and(|step| step * 17 < 2_500), "{last_failure:?}");
    }
}

#[test]
fn an_idle_group_admits_a_write_although_its_last_commands_took_longer_than_the_timeout() {
    let mut plant = Plant::new(Costs { apply: [ms(1_500); 3], ..slow_machines() });
    plant.site.costs = slow_machines();
    plant.site.timeouts = vec![ms(1_000)];
    assert_eq!(offer(&mut plant, (1, 10), 8, &[0]).succeeded, 10);
}

#[test]
fn a_leader_that_replays_a_long_log_transfers_its_leadership() {
    let mut plant = Plant::new(Costs { apply: [20, 0, 0].map(ms), ..slow_machines() });
    plant.ask(1, Request::transfer(Some(id(2)), drop));
    plant.pass(ms(1_000));
    (0..2_000).for_each(|_| plant.ask(1, Request::write("", drop)));
    plant.pass(ms(2_000));
    // The machines are equal, but node 1 has 38 s of commands to apply, as after a restart.
    plant.site.costs.apply = [ms(20); 3];
    plant.ask(1, Request::write("", drop));
    plant.ask(1, Request::transfer(Some(id(1)), drop));
    plant.pass(ms(500));
    assert_eq!(plant.leader(), Some(id(1)));
    let (sender, results) = channel();
    for _ in 0..50 {
        let sender = sender.clone();
        plant.ask(2, Request::write("", move |result| drop(sender.send(result))));
        plant.pass(STEP);
    }
    assert_eq!(results.try_iter().filter(Result::is_ok).count(), 50);
}

#[test]
fn a_slow_leader_is_replaced_by_a_voter_that_keeps_up() {
    for (cost, writes) in [(20, 15), (10, 12), (100, 2)] {
        let mut plant = Plant::new(Costs { apply: [cost, 1, 1].map(ms), ..slow_machines() });
        let (sender, results) = channel();
        for step in 0..120 {
            for _ in 0..writes {
                let sender = sender.clone();
                plant.ask(2, Request::write("", move |result| drop(sender.send((step, result)))));
            }
            plant.pass(STEP);
        }
        let late = results.try_iter().filter(|(step, result)| *step >= 100 && result.is_ok());
        assert_eq!(late.count(), 20 * writes, "{cost} ms");
        assert_ne!(plant.leader(), Some(id(1)));
    }
}

#[test]
fn leadership_stays_if_all_nodes_are_equally_slow() {
    // The leader also checks the commands that it gets from its followers.
    for (apply, check, writes) in [([300; 3], 0, 2), ([24, 20, 20], 20, 6), ([700; 3], 0, 1)] {
        let mut plant = Plant::new(Costs { apply: apply.map(ms), check: ms(check), ..slow_machines() });
        offer(&mut plant, (writes, 300), 8, &[1, 2]);
        assert_eq!(plant.leader(), Some(id(1)));
    }
}

#[test]
fn followers_do_not_leave_a_slow_leader_behind_that_none_can_replace() {
    let mut plant = Plant::new(Costs { apply: [10, 2, 2].map(ms), ..slow_machines() });
    for learner in [2, 3] {
        plant.ask(0, Request::set_member(Member::new(id(learner), false), drop));
        plant.pass(ms(1_000));
    }
    plant.nodes.get_mut(&1).unwrap().engine.groups.with(FIRST, |group| group.driver.trust_command_versions());
    let tally = offer(&mut plant, (20, 400), 8, &[1, 2]);
    assert!(tally.succeeded > 3_400 && tally.read[0] <= ms(2_000), "{tally:?}");
}

#[test]
fn the_members_change_and_stay_healthy_under_overload() {
    let (mut plant, (sender, changed)) = (Plant::new(slow_machines()), channel());
    for step in 0..200 {
        (0..30).for_each(|at| plant.ask(at % 3, Request::write("", drop)));
        if let 100 | 150 = step {
            let (member, sender) = (Member::new(id(3), step == 150), sender.clone());
            plant.ask(1, Request::set_member(member, move |result| drop(sender.send(result))));
        }
        plant.pass(STEP);
        assert_eq!(plant.nodes.values().find_map(|node| node.health().fault().cloned()), None);
    }
    assert_eq!(Vec::from_iter(changed.try_iter().map(|it| it.unwrap().now.voters.len())), [2, 3]);
    assert!(plant.node(1).backlog(FIRST).unwrap().writes > 100);
}

#[test]
fn the_writes_that_wait_for_a_leader_are_bounded_in_bytes_and_leave_room_for_others() {
    let (mut world, command) = (World::new(3), Bytes::from(vec![1; 1 << 20]));
    world.nodes.retain(|node, _| *node == 1);
    world.run(5);
    let writes =
        Vec::from_iter((0..2_000).map(|_| world.begin(1, |done| Request::write(command.clone(), done))));
    assert_eq!(writes.iter().filter(|it| it.try_recv() == Ok(Err(WriteError::Overloaded))).count(), 976);
    assert_eq!(world.nodes[&1].status(FIRST).unwrap().waiting_writes, 1_024);
    assert_eq!(world.read(1), Err(ReadError::NoLeader));
}
