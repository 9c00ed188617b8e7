//! A new cluster from the data directories of a lost one.

use std::io::{self, Read};

use raft_host::{StateMachine, Survivor, WriteSnapshot};

use super::*;

/// The indexes of all applied commands.
#[derive(Debug, Default, PartialEq, Eq)]
struct Applied(Vec<u8>);

impl StateMachine for Applied {
    type Output = ();

    fn apply(&mut self, index: Index, _: &Bytes) {
        self.0.push(u8::try_from(index.get()).unwrap());
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let applied = self.0.clone();
        Box::new(move |to| to.write_all(&applied))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Applied> {
        let mut applied = Vec::new();
        from.read_to_end(&mut applied).map(|_| Applied(applied))
    }
}

#[test]
fn a_new_cluster_has_everything_that_the_survivor_has() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (dir.path().join("old"), dir.path().join("new"));
    let mut disk = open(&old).unwrap();
    disk.writer.write(&[appended(1, 1..=5, 4)], true).unwrap();
    let snapshot = make_snapshot(&disk.snapshots, at(1, 3), &[1, 2, 3]);
    disk.writer.record_snapshot(GroupId::FIRST, &snapshot, None).unwrap();
    assert!(matches!(
        Survivor::open(&old).unwrap_err(),
        raft_host::StartError::Disk(DiskError::Locked { .. })
    ));
    drop(disk);

    let survivor = Survivor::open(&old).unwrap();
    assert_eq!((survivor.id(), survivor.last(), survivor.commit()), (node(1), at(1, 5), index(4)));
    assert_eq!(survivor.cluster(), identity().cluster);
    assert!(!survivor.is_majority(&[node(1)]) && survivor.is_majority(&[node(1), node(3)]));
    // The last entry may have been acknowledged, although this node didn't know.
    let mut machine = survivor.state_machine(Applied::default()).unwrap();
    assert_eq!(machine, Applied(vec![1, 2, 3, 4, 5]));
    // An interrupted attempt keeps an empty node from starting, but is no obstacle to the next one.
    std::fs::create_dir(dir.path().join("new.unfinished")).unwrap();
    let refusal = raft_host::disk::Disk::open(&new, &identity(), Default::default()).unwrap_err();
    assert!(refusal.to_string().contains("is unfinished"), "{refusal}");
    survivor.begin_cluster(&mut machine, &new).unwrap();
    assert!(survivor.begin_cluster(&mut machine, &new).is_err(), "nothing may be replaced");

    let begun = Survivor::open(&new).unwrap();
    assert_eq!((begun.last(), begun.voters()), (at(1, 5), &[node(1)][..]));
    assert_eq!(begun.state_machine(Applied::default()).unwrap(), machine);
    assert!(matches!(
        Survivor::open(dir.path()).unwrap_err(),
        raft_host::StartError::Disk(DiskError::NoNode { .. })
    ));
}
