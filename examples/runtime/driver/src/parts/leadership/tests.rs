//! Runs the policies of several nodes for hours, with conditions that a test sets.

use fastrand::Rng;

use super::*;
use crate::health::sync_times::SyncTimes;

const TICK: Duration = Duration::from_millis(500);
const HOUR: Duration = Duration::from_secs(3_600);

struct Node {
    leadership: Leadership,
    syncs: SyncTimes,
    sync_ms: u64,
    report: Report,
    /// The report that the others have, which is up to a period old.
    sent: Report,
}

#[derive(Default)]
struct Model {
    nodes: Vec<Node>,
    leader: usize,
    now: Duration,
    is_idle: bool,
    transfers_fail: bool,
    /// The number of transfers that an operator has requested.
    drains: u64,
    /// The time, the leader and its target, and the reason.
    requests: Vec<(Duration, [usize; 2], Reason)>,
}

impl Model {
    fn new(policies: impl IntoIterator<Item = (LeaderPolicy, u32)>) -> Model {
        let node = |(policy, election_ticks)| {
            let mut leadership = Leadership::new(election_ticks);
            leadership.set_policy(policy, TICK);
            let report = Report { priority: leadership.priority(), ..Report::default() };
            Node { leadership, syncs: SyncTimes::default(), sync_ms: 1, sent: report.clone(), report }
        };
        Model { nodes: policies.into_iter().map(node).collect(), ..Model::default() }
    }

    fn with_priorities(priorities: [i32; 3]) -> Model {
        Model::new(priorities.map(|priority| (LeaderPolicy::new().priority(priority), 2)))
    }

    /// Returns two to five nodes whose settings differ.
    fn random(rng: &mut Rng) -> Model {
        Model::new((0..rng.usize(2..=5)).map(|_| {
            let policy = LeaderPolicy::new().return_after(Duration::from_secs(rng.u64(0..30)));
            (policy.priority(rng.i32(-1..3)), rng.u32(1..5))
        }))
    }

    fn change_a_node(&mut self, rng: &mut Rng) {
        let at = rng.usize(..self.nodes.len());
        let (Node { report, sync_ms, .. }, fault) = (&mut self.nodes[at], rng.u32(0..12));
        *sync_ms = [1, 1, 1, 9, 39, 41, 170, 800][rng.usize(..8)];
        (report.disk_full, report.unreadable, report.lagging) = (fault == 0, fault == 1, fault == 2);
        report.applied = Index::new((!report.lagging).into());
        (report.disk_wait, report.machine_wait) = ((fault == 3).into(), (fault == 4).into());
    }

    fn term(&self) -> Term {
        Term::new(1 + self.drains + self.requests.len() as u64)
    }

    /// Moves leadership from the first node to the second, as an operator would.
    fn drain(&mut self) {
        (self.leader, self.drains) = (1, self.drains + 1);
        self.nodes[0].report.requested_term = self.term();
        self.run(3);
    }

    fn run(&mut self, seconds: u64) {
        (0..2 * seconds).for_each(|_| self.tick());
    }

    fn tick(&mut self) {
        self.now += TICK;
        let sent: Vec<_> = self.nodes.iter().map(|node| node.sent.clone()).collect();
        let (leader, term) = (self.leader, self.term());
        for (at, node) in self.nodes.iter_mut().enumerate() {
            if !self.is_idle {
                node.syncs.record(self.now, Duration::from_millis(node.sync_ms));
            }
            (node.report.sync, node.report.term) = (node.syncs.summary(), term);
            node.leadership.set_uptime(self.now);
            if node.leadership.now.is_multiple_of(node.leadership.period) {
                node.sent = node.report.clone();
            }
            if !node.leadership.tick(at == leader, &node.report, sent.iter()) {
                continue;
            }
            let follower = |(other, report)| Follower {
                id: NodeId::new(other as u64 + 1).unwrap(),
                matched: Index::new(2),
                stranded: 0,
                report: Some(report),
            };
            let situation = Situation {
                own: &node.report,
                durable: Index::ZERO,
                is_write_late: false,
                applying: Index::ZERO,
                is_transferring: false,
                is_occupied: false,
                followers: sent.iter().enumerate().filter(|(other, _)| *other != at).map(follower).collect(),
            };
            if let Some((to, reason)) = node.leadership.decide(&situation) {
                let to = to.get() as usize - 1;
                self.requests.push((self.now, [at, to], reason));
                self.leader = if self.transfers_fail { at } else { to };
            }
        }
    }
}

#[test]
fn no_faults_and_no_settings_exceed_the_bound() {
    let mut most = 0;
    for seed in 0..8 {
        let mut rng = Rng::with_seed(seed);
        let mut model = Model::random(&mut rng);
        while model.now < 2 * HOUR {
            model.change_a_node(&mut rng);
            (model.is_idle, model.transfers_fail) = (rng.u32(0..4) == 0, rng.u32(0..8) == 0);
            model.run(rng.u64(1..4 + 6 * seed));
        }
        for (at, (start, pair, _)) in model.requests.iter().enumerate() {
            let later = || model.requests[at..].iter().filter(|it| it.1 == *pair);
            assert!(later().nth(1).is_none_or(|next| (next.0 - *start).as_secs() >= 10), "seed {seed}");
            most = most.max(later().filter(|it| it.0 < *start + HOUR && it.2 != Reason::Full).count());
            assert!(most <= 11, "seed {seed}");
        }
    }
    assert!(most >= 9, "the faults are too rare to test the bound: {most}");
}

#[test]
fn under_steady_conditions_no_node_leads_twice_and_the_preferred_one_wins() {
    for seed in 0..100 {
        let mut rng = Rng::with_seed(seed);
        let mut model = Model::random(&mut rng);
        (0..6).for_each(|_| model.change_a_node(&mut rng));
        model.run(8);
        model.requests.clear();
        for _ in 0..10 {
            model.is_idle = rng.bool();
            model.run(20);
        }
        for (at, (_, [from, _], _)) in model.requests.iter().enumerate() {
            assert!(model.requests[at..].iter().all(|(_, [_, to], _)| to != from), "seed {seed}");
        }
        let leader = &model.nodes[model.leader].report;
        for other in model.nodes.iter().filter(|it| fitness(Some(&it.report)) == Fitness::Healthy) {
            assert!(fitness(Some(leader)) < Fitness::Unreadable, "seed {seed}");
            assert!(leader.priority >= other.report.priority, "seed {seed}");
        }
    }
}

#[test]
fn idle_time_does_not_clear_a_slow_disk() {
    let mut model = Model::with_priorities([1, 0, 0]);
    model.nodes[0].sync_ms = 300;
    model.run(8);
    model.is_idle = true;
    model.run(4_000);
    assert_eq!((model.leader, model.requests.len()), (1, 1));
    (model.is_idle, model.nodes[0].sync_ms) = (false, 1);
    model.run(15);
    assert_eq!(model.leader, 0);
}

#[test]
fn a_pause_passes_while_the_group_sleeps() {
    let mut model = Model { transfers_fail: true, ..Model::with_priorities([0, 0, 0]) };
    model.nodes[0].report.machine_wait = 1;
    model.run(700);
    (model.now, model.transfers_fail) = (model.now + HOUR, false);
    model.run(3);
    assert_ne!(model.leader, 0);
}

/// The nodes share a disk whose speed changes, and each has bursts of its own.
#[test]
fn noise_causes_no_transfer() {
    let (mut model, mut rng) = (Model::with_priorities([0, 0, 0]), Rng::with_seed(1));
    while model.now < 4 * HOUR {
        let shared = [1, 5, 30, 100, 400][rng.usize(..5)];
        for _ in 0..rng.u32(3..20) {
            model.nodes.iter_mut().for_each(|node| node.sync_ms = rng.u64(shared..=2 * shared));
            model.run(1);
        }
        if shared < 30 {
            model.nodes[rng.usize(..3)].sync_ms = rng.u64(100..900);
            model.run(rng.u64(0..3));
        }
        model.is_idle = true;
        model.run(rng.u64(0..10));
        model.is_idle = false;
    }
    assert_eq!(model.requests, []);
}

/// Gives a node each problem that doesn't stop its group, and each that does.
const SLOWING: [fn(&mut Node); 3] = [
    |it| it.sync_ms = 300,
    |it| it.report.lagging = true,
    |it| (it.report.command_cost, it.report.commit) = (Some(Duration::from_millis(500)), Index::new(2)),
];
const STOPPING: [fn(&mut Node); 5] = [
    |it| it.report.disk_full = true,
    |it| it.report.disk_wait = 1,
    |it| it.report.machine_wait = 1,
    |it| it.report.unreadable = true,
    |it| (it.report.lagging, it.report.commit) = (true, Index::new(2)),
];

/// Returns nodes whose first is preferred but drained. The second has applied less than the others.
fn drained() -> Model {
    let mut model = Model::with_priorities([1, 0, 0]);
    for (Node { report, .. }, index) in model.nodes.iter_mut().zip([2, 1, 2].map(Index::new)) {
        (report.commit, report.applied) = (index, index);
        report.command_cost = Some(Duration::from_millis(1));
    }
    model.run(3);
    model.drain();
    model
}

#[test]
fn a_drained_node_is_passed_over_also_by_the_next_leader_until_the_time_is_up() {
    for (number, problem) in SLOWING.iter().chain(&STOPPING).enumerate() {
        let mut model = drained();
        problem(&mut model.nodes[1]);
        model.run(290);
        assert_eq!((model.leader, model.requests.len()), (2, 1), "problem {number}");
        model.run(10);
        assert_eq!(model.leader, 0, "problem {number}");
    }
}

#[test]
fn a_drained_node_leads_again_only_if_the_group_cannot_work_otherwise() {
    for (number, problem) in SLOWING.iter().chain(&STOPPING).enumerate() {
        let mut model = drained();
        model.nodes[2].report.catching_up = true;
        model.run(2);
        problem(&mut model.nodes[1]);
        model.run(20);
        assert_eq!(model.leader, usize::from(number < SLOWING.len()), "problem {number}");
    }
}

#[test]
fn a_long_replay_returns_leadership_to_a_drained_node_as_soon_as_to_any_other() {
    for (seconds_of_work, leader) in [(8, 1), (40, 0)] {
        let mut model = drained();
        model.nodes[2].report.catching_up = true;
        model.run(2);
        let report = &mut model.nodes[1].report;
        (report.lagging, report.commit) = (true, Index::new(2));
        report.command_cost = Some(Duration::from_secs(seconds_of_work));
        model.run(3);
        assert_eq!(model.leader, leader, "{seconds_of_work} s");
    }
}

#[test]
fn a_drained_node_counts_again_after_its_restart() {
    let mut model = drained();
    model.nodes[0].report.requested_term = Term::ZERO;
    model.run(13);
    assert_eq!(model.leader, 0);
}

#[test]
fn a_preferred_node_that_is_slow_gets_leadership_back_only_once_it_is_no_longer_busy() {
    let mut model = Model::with_priorities([1, 0, 0]);
    for (Node { report, .. }, millis) in model.nodes.iter_mut().zip([500, 50, 50]) {
        (report.commit, report.command_cost) = (Index::new(1), Some(Duration::from_millis(millis)));
    }
    model.run(3_600);
    assert_eq!((model.leader, model.requests.len()), (1, 1));
    model.nodes[0].report.applied = Index::new(1);
    model.run(12);
    assert_eq!(model.leader, 0);
}
