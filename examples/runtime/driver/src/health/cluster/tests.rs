use fastrand::Rng;

use super::*;

fn id(id: u32) -> NodeId {
    NodeId::new(id.into()).unwrap()
}

/// Returns the nodes of a set, in which node 1 is the lowest bit.
fn ids(set: u32) -> Vec<NodeId> {
    (0..6).filter(|bit| set >> bit & 1 == 1).map(|bit| id(bit + 1)).collect()
}

fn report(id: NodeId, group: u64, voters: [u32; 2], is_healthy: bool) -> NodeHealth {
    let view = GroupView { is_healthy, voters: voters.map(ids), ..GroupView::default() };
    NodeHealth { version: Some("1".into()), groups: vec![(view, vec![group])], ..NodeHealth::new(id, None) }
}

fn three() -> Vec<NodeHealth> {
    ids(7).into_iter().map(|id| report(id, 0, [7, 0], true)).collect()
}

#[test]
fn the_tolerance_agrees_with_trying_every_set_of_failures() {
    for seed in 0..500 {
        let mut rng = Rng::with_seed(seed);
        let mut most = || (rng.u32(1..64) | rng.u32(0..64), rng.u32(0..64));
        let mut group = |_| {
            let ((voters, coin), (outgoing, _), (healthy, more)) = (most(), most(), most());
            ([voters, outgoing * (coin & 1)], healthy | more)
        };
        let groups: Vec<([u32; 2], u32)> = (0..=seed % 3).map(&mut group).collect();
        let mut nodes: Vec<_> = ids(63).into_iter().map(|id| NodeHealth::new(id, None)).collect();
        for node in &mut nodes {
            for (group, (voters, healthy)) in (0..).zip(&groups) {
                node.merge(report(node.id, group, *voters, ids(*healthy).contains(&node.id)));
            }
        }
        let sent = serde_json::to_vec(&nodes).unwrap();
        let cluster = ClusterHealth::of(&serde_json::from_slice::<Vec<_>>(&sent).unwrap());

        let survives = |(voters, healthy): &([u32; 2], u32), failed: u32| {
            voters
                .iter()
                .all(|all| *all == 0 || (all & healthy & !failed).count_ones() * 2 > all.count_ones())
        };
        let fatal = (0..64).filter(|failed| !groups.iter().all(|group| survives(group, *failed)));
        let fewest = fatal.map(u32::count_ones).min().unwrap() as usize;
        assert_eq!(cluster.tolerance, fewest.checked_sub(1), "seed {seed}");
        for member in &cluster.members {
            let bit = 1 << (member.id.get() - 1);
            let is_spare = groups.iter().all(|it| (it.0[0] | it.0[1]) & bit == 0 || survives(it, bit));
            assert_eq!(cluster.can_stop(member.id).is_ok(), is_spare, "seed {seed}");
        }
    }
}

#[test]
fn a_dead_voter_is_listed_and_named_as_the_reason() {
    let cluster = ClusterHealth::of(&three()[..2]);
    assert_eq!(cluster.to_string(), "the cluster survives no further failure");
    assert_eq!(cluster.can_stop(id(3)), Ok(()));
    assert!(cluster.can_stop(id(33)).is_err(), "no such member");
    let why = "the cluster has no healthy majority without node 1; node 3 doesn't respond";
    assert_eq!(cluster.can_stop(id(1)).unwrap_err(), why);
    assert!(cluster.warning_for_new_voter(id(4), None).unwrap().starts_with("voter 3 isn't healthy"));
    assert_eq!(cluster.warning_for_new_voter(id(4), Some(id(3))), None);
    assert!(ClusterHealth::of(&[]).can_stop(id(1)).is_err(), "nothing is known");
}

#[test]
fn a_fault_of_the_whole_node_lowers_the_tolerance_and_a_warning_does_not() {
    for (kind, tolerance) in [(ProblemKind::Repaired, 1), (ProblemKind::Diverged, 0)] {
        let mut nodes = three();
        nodes[2].add(Problem::new(kind, ""));
        assert_eq!(ClusterHealth::of(&nodes).tolerance, Some(tolerance));
    }
}

#[test]
fn a_node_of_an_earlier_release_counts_unless_its_leader_objects() {
    let mut nodes = three();
    nodes[2] = NodeHealth::new(id(3), None);
    assert_eq!(ClusterHealth::of(&nodes).tolerance, Some(1));
    let leader = &mut nodes[0].groups[0].0;
    (leader.leads, leader.behind) = (true, vec![(id(3), ProblemKind::Lagging)]);
    let cluster = ClusterHealth::of(&nodes);
    assert_eq!((cluster.tolerance, cluster.members[2].problems[0].kind), (Some(0), ProblemKind::Lagging));
}

#[test]
fn a_fault_of_a_later_version_stays_a_fault() {
    let problem: Problem = serde_json::from_str(r#"{"kind":"new","is_fault":true,"detail":""}"#).unwrap();
    assert_eq!(NodeHealth::new(id(1), Some(problem)).fault().unwrap().kind, ProblemKind::Unknown);
}

#[test]
fn ten_thousand_groups_need_a_few_bytes_each() {
    let mut node = NodeHealth::new(id(1), None);
    (0..10_000).for_each(|group| node.merge(report(id(1), group, [1, 0], group != 7_000)));
    assert!(serde_json::to_vec(&node).unwrap().len() < 50_000);
    assert_eq!(ClusterHealth::of(&[node]).to_string(), "group 7000 has no healthy majority");
}

#[test]
fn an_election_causes_no_advice_to_remove_a_voter_and_hides_no_dead_one() {
    let mut nodes = three();
    nodes[0].add(Problem::new(ProblemKind::NoLeader, ""));
    let warning = |nodes| ClusterHealth::of(nodes).warning_for_new_voter(id(4), None);
    assert_eq!(warning(&nodes), None);
    assert!(warning(&nodes[..2]).unwrap().starts_with("voter 3 isn't healthy"));
}

#[test]
fn with_any_links_down_the_remaining_voters_can_elect_a_leader() {
    let pairs: Vec<u32> = (0..32).filter(|set: &u32| set.count_ones() == 2).collect();
    for choice in 0..1 << pairs.len() {
        let down: Vec<u32> =
            (0..pairs.len()).filter(|at| choice >> at & 1 == 1).map(|at| pairs[at]).collect();
        let mut nodes: Vec<_> = ids(31).into_iter().map(|id| report(id, 0, [31, 0], true)).collect();
        for pair in &down {
            nodes[pair.trailing_zeros() as usize].disconnected.insert(ids(*pair)[1]);
        }
        let cluster = ClusterHealth::of(&nodes);
        let elects = |set: u32| set.count_ones() > 2 && down.iter().all(|pair| set & pair != *pair);
        let survives = |failed: u32| (0..32).any(|set| elects(set & !failed));
        let fewest = (1..32).filter(|failed| !survives(*failed)).map(u32::count_ones).min().unwrap();
        assert!(cluster.tolerance.unwrap() < fewest as usize, "{down:?}");
        assert!(down.len() != 1 || cluster.tolerance == Some(1), "{down:?}");
        for bit in 0..5 {
            assert_eq!(cluster.can_stop(id(bit + 1)).is_ok(), survives(1 << bit), "{down:?}");
        }
    }
}
