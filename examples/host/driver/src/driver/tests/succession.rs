//! A leader is replaced when it has gone, or when it transfers leadership.

use raft_proto::{ConfChangeKind, ConfChangeSingle};

use super::*;

/// While everything sleeps, only the lost connection tells the others that their leader is gone.
#[test]
fn a_group_wakes_up_when_its_leader_is_gone() {
    for seed in 0..20 {
        let mut cluster = Cluster::new(seed);
        cluster.settle();
        let term = |cluster: &Cluster| {
            cluster.nodes[cluster.leader().unwrap()].driver.as_ref().unwrap().raft().term()
        };
        let (leader, before) = (cluster.leader().unwrap(), term(&cluster));
        if seed % 2 == 0 {
            cluster.nodes[leader].driver = None;
        } else {
            cluster.cut_off = Some(cluster.nodes[leader].id);
        }
        cluster.report(leader);
        for _ in 0..20_000 {
            match cluster.rng.u32(0..3) {
                0 => (0..3).for_each(|at| cluster.tick(at)),
                1 => cluster.learn(),
                _ if cluster.network.is_empty() => {}
                _ => {
                    let message = cluster.network.remove(0);
                    cluster.deliver(message);
                }
            }
            (0..3).for_each(|at| {
                cluster.work(at);
                cluster.persist(at);
            });
        }
        assert!(term(&cluster) > before && cluster.leader() != Some(leader), "seed {seed}: no other leader");
        cluster.settle();
    }
}

impl Cluster {
    fn learn_all(&mut self) {
        while !self.news.is_empty() {
            self.learn();
        }
    }

    /// Counts a tick. Each message and each write takes a moment, but less than that.
    fn whole_tick(&mut self) {
        (0..3).for_each(|at| self.tick(at));
        for _ in 0..10 {
            (0..3).for_each(|at| {
                self.work(at);
                self.persist(at);
            });
            std::mem::take(&mut self.network).into_iter().for_each(|sent| self.deliver(sent));
        }
    }

    /// Ends the leader's process, and starts another one at once if it `restarts`. Returns the number of
    /// ticks until the next leader is elected.
    fn replace_leader(&mut self, restarts: bool) -> u32 {
        let leader = self.leader().unwrap();
        self.nodes[leader].driver = None;
        self.report(leader);
        self.learn_all();
        if restarts {
            let restarted = self.nodes[leader].id;
            self.nodes.iter_mut().flat_map(|node| &mut node.driver).for_each(|it| it.on_restarted(restarted));
            self.start(leader);
            self.learn_all();
        }
        let mut ticks = 0;
        while self.leader().is_none() {
            self.whole_tick();
            ticks += 1;
        }
        ticks
    }
}

/// The connections of a process that ends close at once, so no voter waits for an election timeout.
#[test]
fn a_leader_that_disconnects_is_replaced_within_a_few_ticks() {
    for seed in 0..20 {
        for restarts in [false, true] {
            let mut cluster = Cluster::new(seed);
            cluster.settle();
            // The group is awake when its leader fails.
            cluster.call(0);
            let ticks = cluster.replace_leader(restarts);
            assert!(ticks <= 3, "seed {seed}, restarts: {restarts}: {ticks} ticks");
        }
    }
}

/// After a lease read, the followers are bound by their promises.
#[test]
fn after_a_lease_read_a_leader_is_replaced_once_the_promises_have_expired() {
    for seed in 0..20 {
        for (mode, expected) in [(ReadMode::Quorum, 1..=3), (ReadMode::Lease, 9..=12)] {
            let mut cluster = Cluster::with(seed, true);
            // The first election needs all votes, so it may take several terms.
            for _ in 0..100 {
                if cluster.leader().is_none() {
                    cluster.whole_tick();
                }
            }
            (0..40).for_each(|_| cluster.whole_tick());
            let leader = cluster.leader().unwrap();
            let (answer, mut answered) = oneshot::channel();
            cluster.nodes[leader].driver.as_mut().unwrap().read(vec![Read { mode, answer }]);
            cluster.whole_tick();
            assert_eq!(answered.try_recv(), Ok(Ok(())));
            let ticks = cluster.replace_leader(false);
            assert!(expected.contains(&ticks), "seed {seed}, {mode:?}: {ticks} ticks");
        }
    }
}

/// Losing the connection to one node doesn't cost a leader its office.
#[test]
fn a_leader_that_works_survives_a_lost_connection() {
    for seed in 0..20 {
        let mut cluster = Cluster::new(seed);
        cluster.settle();
        let leader = cluster.leader().unwrap();
        let (lost, term) =
            (id(leader as u64 + 1), cluster.nodes[leader].driver.as_ref().unwrap().raft().term());
        let follower = (leader + 1) % 3;
        cluster.nodes[follower].driver.as_mut().unwrap().on_disconnected(lost);
        for _ in 0..30 {
            cluster.call(leader);
            cluster.round();
        }
        let raft = cluster.nodes[leader].driver.as_ref().unwrap().raft();
        assert_eq!((raft.role(), raft.term()), (RoleKind::Leader, term), "seed {seed}");
    }
}

/// A node can't campaign between the commit of a membership change and its application.
#[test]
fn a_transfer_succeeds_while_a_membership_change_is_in_progress() {
    for seed in 0..20 {
        let mut cluster = Cluster::new(seed);
        cluster.settle();
        (0..3).for_each(|_| cluster.whole_tick());
        let leader = cluster.leader().unwrap();
        let (own, next) = (cluster.nodes[leader].id, cluster.nodes[(leader + 1) % 3].id);
        let driver = cluster.nodes[leader].driver.as_mut().unwrap();
        let ((changed, mut change), (transferred, mut transfer)) = (oneshot::channel(), oneshot::channel());
        let changes = vec![ConfChangeSingle { kind: ConfChangeKind::Update, node: Some(own) }];
        driver.change(Change { changes, book: AddressBook::default(), force: false, answer: changed });
        driver.transfer(Transfer { to: Some(next), answer: transferred });
        // The nodes work in any order, and each may receive several messages at once.
        for _ in 0..50 {
            let at = cluster.rng.usize(0..3);
            cluster.work(at);
            cluster.persist(at);
            std::mem::take(&mut cluster.network).into_iter().for_each(|sent| cluster.deliver(sent));
        }
        (0..30).for_each(|_| cluster.whole_tick());
        assert!(matches!(change.try_recv(), Ok(Ok(_))), "seed {seed}");
        assert_eq!(transfer.try_recv(), Ok(Ok(())), "seed {seed}");
    }
}
