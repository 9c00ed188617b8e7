//! Replicas of new groups that start empty, because their machine has lost its disk or has missed the split.

use std::collections::BTreeMap;

use raft_core::{Index, MemoryStorage, NodeId};
use raft_example_split::{Command, FIRST, GroupId, Machine};

const NEW: GroupId = 2;
const WIPED: usize = 2;

#[derive(Default)]
struct Cluster {
    machines: BTreeMap<usize, Machine>,
    disks: [BTreeMap<GroupId, MemoryStorage>; 3],
    starts: u64,
    /// The number of writes after which the wiped machine crashes.
    crash_after: Option<u32>,
}

impl Cluster {
    /// Returns three machines whose first group has a leader.
    fn bootstrapped() -> Cluster {
        let voters: Vec<NodeId> = (1..=3).filter_map(NodeId::new).collect();
        let mut cluster = Cluster::default();
        for at in 0..3 {
            let first = cluster.disks[at].entry(FIRST).or_insert_with(MemoryStorage::joining);
            first.persist(&Machine::bootstrap(&voters).unwrap()).unwrap();
            cluster.start(at);
        }
        cluster.run(&[FIRST]);
        cluster
    }

    fn start(&mut self, at: usize) {
        self.starts += 1;
        let id = NodeId::new(at as u64 + 1).unwrap();
        self.machines.insert(at, Machine::start(id, self.starts << 8, self.disks[at].clone()).unwrap());
    }

    /// Runs long enough for a lost snapshot to be sent again, and delivers the messages of these groups.
    fn run(&mut self, groups: &[GroupId]) {
        'turns: for at in (0..3).cycle().take(600) {
            let Some(machine) = self.machines.get_mut(&at) else { continue };
            machine.tick();
            let work = machine.work().unwrap();
            for (group, ready) in work.writes {
                self.disks[at].entry(group).or_insert_with(MemoryStorage::joining).persist(&ready).unwrap();
                if let (WIPED, Some(left), Some(_)) = (at, self.crash_after, ready.hard_state) {
                    self.crash_after = left.checked_sub(1);
                    if left == 0 {
                        self.start(at);
                        continue 'turns;
                    }
                }
            }
            for (group, message) in work.messages.into_iter().filter(|(group, _)| groups.contains(group)) {
                if let Some(to) = self.machines.get_mut(&(message.to.get() as usize - 1)) {
                    to.step(group, message);
                }
            }
        }
    }

    /// Returns the groups of which the last machine has a state.
    fn groups(&self) -> Vec<GroupId> {
        let states = self.machines[&WIPED].states();
        states.filter(|(_, index, _)| !index.is_zero()).map(|(group, ..)| group).collect()
    }
}

/// The machine must not bootstrap a group again, even if it applies the group's split.
#[test]
fn a_wiped_machine_joins_every_group_wherever_it_crashes() {
    for writes in 0.. {
        let mut cluster = Cluster::bootstrapped();
        let split = Command::Split { key: "m".to_owned(), group: NEW };
        cluster.machines.values_mut().for_each(|machine| machine.request(1, FIRST, &split).unwrap());
        cluster.run(&[FIRST, NEW]);
        assert_eq!(cluster.groups(), [FIRST, NEW]);

        cluster.disks[WIPED].clear();
        cluster.crash_after = Some(writes);
        for _ in 0..2 {
            cluster.start(WIPED);
            cluster.run(&[FIRST]);
            assert_eq!(cluster.groups(), [FIRST], "with a crash after write {writes}");
        }
        cluster.run(&[FIRST, NEW]);
        assert_eq!(cluster.groups(), [FIRST, NEW]);
        let states: Vec<_> = cluster.disks[WIPED].values().map(MemoryStorage::hard_state).collect();
        assert!(states.iter().all(|state| !state.catching_up), "after write {writes}: {states:?}");
        if cluster.crash_after.is_some() {
            return;
        }
    }
}

/// The votes of a machine that has lost nothing must count, although snapshots have replaced the splits.
#[test]
fn a_machine_that_has_missed_splits_helps_to_elect_the_first_leaders() {
    const NEWER: GroupId = 3;
    let mut cluster = Cluster::bootstrapped();
    cluster.machines.remove(&2);
    cluster.run(&[FIRST]);
    let splits = [("m", NEW), ("f", NEWER)].map(|(key, group)| Command::Split { key: key.to_owned(), group });
    let writes = (1..200).map(|sequence| Command::Increment { key: "a".to_owned(), client: 1, sequence });
    for command in splits.into_iter().chain(writes) {
        cluster.machines.get_mut(&0).unwrap().request(1, FIRST, &command).unwrap();
    }
    cluster.run(&[FIRST]);

    cluster.machines.remove(&1);
    for _ in 0..2 {
        cluster.start(2);
        cluster.run(&[FIRST]);
        assert_eq!(cluster.groups(), [FIRST], "the machine applies no split");
    }
    cluster.run(&[FIRST, NEW, NEWER]);
    assert_eq!(cluster.groups(), [FIRST, NEW, NEWER]);
    assert!(cluster.machines[&2].states().all(|(_, applied, _)| applied > Index::new(1)));
}
