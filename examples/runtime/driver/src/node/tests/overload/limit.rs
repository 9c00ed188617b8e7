//! The setting `max_writes_in_flight`.

use super::*;

fn limited(costs: Costs, voters: usize, groups: u64, limit: usize) -> Plant {
    Plant::tuned(costs, voters, groups, Box::new(move |it| it.max_writes_in_flight = Some(limit)))
}

/// Begins writes on a node, in these groups. Returns their results, in the order in which they end.
fn write(
    plant: &mut Plant,
    node: usize,
    groups: impl IntoIterator<Item = u64>,
) -> Receiver<Result<(), WriteError>> {
    let (sender, results) = channel();
    for group in groups {
        let sender = sender.clone();
        plant.ask(node, Request::write("", move |it| drop(sender.send(it))).in_group(GroupId(group)));
    }
    results
}

/// Returns the writes of a node that have left its queues, and have no result yet.
fn in_flight(plant: &Plant, node: usize, groups: u64) -> usize {
    let node = plant.node(node);
    let of_group = |group| node.status(group).unwrap().waiting_writes - node.backlog(group).unwrap().writes;
    (0..groups).map(GroupId).map(of_group).sum()
}

#[test]
fn a_burst_waits_for_the_limit_of_all_groups_together_and_succeeds() {
    for (node, groups, limit) in [(0, 1, 1), (1, 1, 20), (1, 3, 20), (0, 8, 5), (1, 8, 50)] {
        let mut plant = limited(Costs { delay: ms(10), ..Costs::default() }, 3, groups, limit);
        let results = write(&mut plant, node, (0..200).map(|number| number % groups));
        let mut most = 0;
        for _ in 0..1_000 {
            plant.pass(ms(5));
            most = most.max(in_flight(&plant, node, groups));
        }
        assert_eq!((most, results.try_iter().filter(Result::is_ok).count()), (limit, 200), "{groups} groups");
    }
}

/// No estimate knows the cost of the first flood on a slow link.
#[test]
fn a_flood_is_refused_instead_of_ending_as_unknown_and_an_urgent_write_passes() {
    for node in [1, 0] {
        let costs = Costs { delay: ms(1), link_byte: ms(1) / 100, ..Costs::default() };
        let tally = offer(&mut limited(costs, 3, 2, 50), (200, 15), 1_000, &[node]);
        assert!(tally.succeeded > 850 && tally.unknown < 50, "{tally:?}");
        assert!(tally.urgent.iter().all(|time| *time <= ms(1_500)), "{tally:?}");
    }
}

#[test]
fn stuck_groups_leave_room_for_another_and_take_no_more() {
    let mut plant = limited(slow_machines(), 1, 3, 16);
    // A simulated batch reports its time in advance, and a group's first batch sets its cost at once.
    write(&mut plant, 0, [1, 2]);
    plant.pass(ms(1_000));
    // It also answers at once, so each group has one result.
    for (group, stuck) in [(1, 16 - 1), (2, 16 + 8 - 2)] {
        plant.site.stalls[0] = Some(ms(60_000));
        write(&mut plant, 0, [group; 100]);
        plant.pass(ms(2_500));
        assert_eq!(in_flight(&plant, 0, 3), stuck);
    }
    let results = write(&mut plant, 0, [0; 100]);
    plant.pass(ms(2_000));
    assert_eq!((results.try_iter().filter(Result::is_ok).count(), in_flight(&plant, 0, 3)), (100, 22));
}

#[test]
fn a_group_works_however_many_others_are_stuck_with_urgent_writes() {
    let mut plant = limited(slow_machines(), 1, 4, 16);
    write(&mut plant, 0, 1..4);
    plant.pass(ms(1_000));
    for (group, least) in [(1, 8), (2, 1), (3, 1)] {
        plant.site.stalls[0] = Some(ms(60_000));
        for _ in 0..100 {
            let urgent = Request::write_with("", WritePolicy::new().urgent(true), drop);
            plant.ask(0, urgent.in_group(GroupId(group)));
        }
        plant.pass(ms(2_000));
        let before = in_flight(&plant, 0, 4);
        let results = write(&mut plant, 0, [0; 20]);
        plant.pass(ms(1));
        assert!(in_flight(&plant, 0, 4) + results.try_iter().count() >= before + least, "{group} stuck");
        plant.pass(ms(1_000));
        assert_eq!(in_flight(&plant, 0, 4), before);
    }
}

#[test]
fn a_stall_of_all_groups_admits_twice_the_limit_and_then_one_write_at_a_time() {
    // A group counts as stuck after 1.5 s, which happens five times.
    for (groups, most) in [(1, 10), (20, 2 * 10 + 5)] {
        let mut plant = limited(Costs { delay: ms(1), ..Costs::default() }, 3, groups, 10);
        plant.site.disks_stall_until = plant.now + ms(9_000);
        for step in 0..80 {
            write(&mut plant, 1, (0..5).map(|number| (5 * step + number) % groups));
            plant.pass(STEP);
            assert!(in_flight(&plant, 1, groups) <= most, "{groups} groups, step {step}");
        }
    }
}

#[test]
fn writes_count_although_the_reply_of_the_leader_is_overdue() {
    let mut plant = limited(Costs { delay: ms(1), ..Costs::default() }, 3, 1, 10);
    plant.site.costs.link_byte = ms(1) / 20;
    for _ in 0..30 {
        plant.ask(1, Request::write(vec![0; 10_000], drop));
    }
    for _ in 0..45 {
        plant.pass(STEP);
        assert_eq!(in_flight(&plant, 1, 1), 10);
    }
}

#[test]
fn a_limit_of_zero_is_refused_with_the_reason() {
    let dir = scratch();
    let mut settings = NodeSettings::new(1, dir.path(), [(1, "node:1")]);
    settings.max_writes_in_flight = Some(0);
    let error = Node::start(settings, Text::default(), Duration::ZERO).err().unwrap();
    assert!(error.to_string().contains("would admit no write"), "{error}");
}
