//! Scenarios in which several parts meet, on the simulation's cluster.

mod divergence;
mod follower;
mod health;
mod leading;
mod listing;
mod membership;
mod snapshots;
mod succession;
mod waiting;

use raft_core::{ReadMode, RoleKind};
use raft_proto::{Body, ConfChangeV2, Index, Message, Term};

use super::*;
use crate::disk::{AddressBook, Uid};
use crate::fixtures::id;
use crate::request::admin::{Change, Transfer};
use crate::simulation::scripted::{Cluster, Plan, Program, SECOND, Sum};

const CURRENT: Program = Program { detects_divergence: false, policy: None, commits_on_followers: false };

type Outcome<T, E = AdminError> = oneshot::Receiver<Result<T, E>>;

/// Returns the plan for three voters.
fn three(program: Program) -> Plan {
    Plan { programs: vec![program; 3], takes_snapshots: true, ..Plan::default() }
}

/// Returns a cluster that has settled, and its voters with the leader first.
fn led(plan: Plan) -> (Cluster, [u64; 3]) {
    let mut cluster = Cluster::start(plan);
    let leader = cluster.settle();
    (cluster, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

impl Cluster {
    fn run(&mut self, ticks: u64) {
        self.within(ticks, |_| false);
    }

    #[track_caller]
    fn until(&mut self, is_done: impl FnMut(&mut Cluster) -> bool) {
        assert!(self.within(60 * SECOND, is_done), "the condition doesn't hold after a minute");
    }

    /// Waits for a leader, and then long enough for an idle group to fall asleep. Returns the leader.
    #[track_caller]
    fn settle(&mut self) -> u64 {
        self.until(|it| it.leader().is_some());
        self.run(4 * SECOND);
        self.leader().unwrap()
    }

    /// Partitions the leader, and returns the next one as soon as it is elected.
    fn depose(&mut self, leader: u64) -> u64 {
        self.isolate(leader);
        self.until(|it| it.leader().is_some_and(|next| next != leader));
        self.leader().unwrap()
    }

    fn restart_all(&mut self) {
        self.voters().for_each(|node| self.kill(node));
        self.voters().for_each(|node| self.revive(node));
    }

    fn is_asleep(&mut self) -> bool {
        self.voters().all(|node| self.driver(node).is_asleep())
    }

    fn last_index(&mut self, node: u64) -> Index {
        self.driver(node).raft.inspect().last_index()
    }

    /// Writes commands in one batch, and allows the time for them and for a snapshot.
    fn write_many(&mut self, on: u64, count: u32) {
        (0..count).for_each(|_| drop(self.write(on)));
        self.run(3);
    }

    fn change(
        &mut self,
        on: u64,
        ConfChangeV2 { changes, .. }: ConfChangeV2,
        force: bool,
    ) -> Outcome<Changed> {
        let (answer, outcome) = oneshot::channel();
        self.driver(on).change(Change { changes, book: AddressBook::default(), force, answer });
        outcome
    }

    fn transfer(&mut self, from: u64, to: Option<u64>) -> Outcome<()> {
        let (answer, outcome) = oneshot::channel();
        self.driver(from).transfer(Transfer { to: to.map(id), answer });
        outcome
    }

    #[track_caller]
    fn result_of<T, E>(&mut self, mut outcome: Outcome<T, E>) -> Result<T, E> {
        let mut result = None;
        self.until(|_| {
            result = outcome.try_recv().unwrap();
            result.is_some()
        });
        result.unwrap()
    }
}
