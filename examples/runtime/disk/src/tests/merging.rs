//! Writes random histories of Raft to three directories, damages them, and reads what is left.

use super::harm::{Harm, contents, rot, spoil, used};
use super::*;
use crate::address_book::AddressBook;

struct Node {
    dir: TempDir,
    disk: Option<Disk>,
    /// Includes the compacted entries.
    log: Vec<Entry>,
    term: u64,
    commit: usize,
}

impl Node {
    fn new() -> Node {
        let (dir, disk) = written(&[]);
        Node { dir, disk: Some(disk), log: Vec::new(), term: 0, commit: 0 }
    }

    fn last(&self) -> Option<LogPosition> {
        self.log.last().map(Entry::position)
    }

    /// Accepts the start of a leader's log, as entries or as a snapshot.
    fn accept(&mut self, group: GroupId, term: u64, log: &[Entry], commit: usize, as_snapshot: bool) {
        let same = self.log.iter().zip(log).take_while(|(own, new)| own == new).count();
        (self.term, self.commit) = (term, self.commit.max(commit.min(log.len())));
        let mut batch = WriteBatch { group, ..voted(hard_state(term, self.commit as u64)) };
        let disk = self.disk.as_mut().unwrap();
        if same < log.len() {
            self.log = log.to_vec();
            if as_snapshot {
                batch.snapshot =
                    Some(make_snapshot(&disk.snapshots.group(group), log[log.len() - 1].position(), b""));
            } else {
                batch.entries = log[same..].to_vec().into();
            }
        }
        disk.writer.write(&[batch], true).unwrap();
    }

    fn compact(&mut self, group: GroupId, book: Bytes) {
        let (Some(disk), Some(last)) = (&mut self.disk, self.log[..self.commit].last()) else { return };
        let file = disk.snapshots.group(group).create(metadata(last.position()), book).unwrap();
        disk.writer.record_snapshot(group, &file.finish().unwrap(), None).unwrap();
    }
}

/// Returns the nodes, the log of each leader by its term, and the committed entries.
fn history(group: GroupId, random: &mut Rng) -> ([Node; 3], BTreeMap<u64, Vec<Entry>>, Vec<Entry>) {
    let (mut nodes, mut logs, mut committed) = ([(); 3].map(|()| Node::new()), BTreeMap::new(), Vec::new());
    for term in 1..random.u64(2..10) {
        let leader = random.usize(..3);
        let voter = (leader + random.usize(1..3)) % 3;
        let (leader, voter) =
            if nodes[leader].last() < nodes[voter].last() { (voter, leader) } else { (leader, voter) };
        nodes[voter].accept(group, term, &[], 0, false);
        let (mut log, mut commit) = (nodes[leader].log.clone(), nodes[leader].commit);
        for _ in 0..random.u8(1..5) {
            let next = log.len() as u64 + 1;
            log.extend(entries(term, next..next + random.u64(1..4)));
            nodes[leader].accept(group, term, &log, commit, false);
            let (to, as_snapshot) = (random.usize(..3), random.u8(..8) == 0);
            let len = if as_snapshot { commit } else { log.len().saturating_sub(random.usize(..4)) };
            nodes[to].accept(group, term, &log[..len], commit, as_snapshot);
            if to != leader && len > commit && log[len - 1].term.get() == term {
                (commit, committed) = (len, log[..len].to_vec());
            }
            match random.u8(..10) {
                0 => nodes[to].compact(group, Bytes::new()),
                1..4 if group != GroupId::FIRST => {
                    let disk = nodes[to].disk.as_mut().unwrap();
                    let next = disk.reader.last_index().get() + 1;
                    disk.writer.write(&[batch(next..next + 2)], true).unwrap();
                }
                _ => {}
            }
        }
        logs.insert(term, log);
    }
    (nodes, logs, committed)
}

fn remains(nodes: &mut [Node]) -> Vec<Remains> {
    nodes.iter_mut().for_each(|node| node.disk = None);
    let read = |node: &Node| match Remains::read(&node.dir) {
        Err(DiskError::NoNode { .. }) => None,
        read => Some(read.unwrap()),
    };
    nodes.iter().filter_map(read).collect()
}

fn seeds() -> impl Iterator<Item = (Rng, GroupId)> {
    (0..cases::of(SEEDS)).map(|seed| {
        println!("seed {seed}");
        (Rng::with_seed(seed), if seed % 2 == 0 { GroupId::FIRST } else { OTHER })
    })
}

const SEEDS: u64 = 100;

#[test]
fn a_merge_is_the_start_of_a_leaders_log_and_admits_each_loss() {
    let (mut complete, mut incomplete) = (0, 0);
    for (mut random, group) in seeds() {
        let (mut nodes, logs, committed) = history(group, &mut random);
        for round in 0..5 {
            let remains = remains(&mut nodes);
            let merged = Merged::of(&remains, group).unwrap();
            let (last, lost) = (merged.last().index.get() as usize, merged.lost());
            let log = logs.get(&merged.last().term.get()).map_or(&[][..], |log| &log[..last]);
            let first = merged.snapshot().unwrap().map_or(0, |file| file.metadata().index.get() as usize);
            assert_eq!(merged.entries().flat_map(Result::unwrap).collect::<Vec<_>>(), log[first..]);
            let commit = merged.commit().get() as usize;
            assert!(log.starts_with(&committed[..commit.min(last)]));
            assert!(last >= commit || lost.as_ref().is_some_and(|lost| lost.contains(&merged.commit())));
            if lost.is_none() && remains.iter().filter(|dir| dir.has_end(group)).count() >= 2 {
                assert!(
                    log.starts_with(&committed),
                    "{:?}",
                    remains.iter().map(Remains::damage).collect::<Vec<_>>()
                );
                complete += u64::from(round > 0);
            }
            incomplete += u64::from(lost.is_some());
            if round == 0 {
                assert_eq!((Some(merged.last()), lost), (nodes.iter().filter_map(Node::last).max(), None));
            }
            (0..2 + round * 2).for_each(|_| spoil(nodes[random.usize(..3)].dir.path(), &mut random));
        }
    }
    assert!(u64::min(complete, incomplete) > cases::of(50), "{complete} complete, {incomplete} incomplete");
}

#[test]
fn a_start_with_damage_fails_or_has_lost_nothing() {
    let mut salvaged = 0;
    for (mut random, group) in seeds() {
        for mut node in history(group, &mut random).0 {
            node.compact(group, Bytes::new());
            node.disk = None;
            spoil(node.dir.path(), &mut random);
            let opened = Disk::open_healing(&node.dir, &identity(), options());
            let Ok(disk) = opened.inspect_err(|error| assert!(error.is_damage(), "{error}")) else {
                continue;
            };
            let log = disk.reader.group(group, &members());
            assert_eq!(read_all(&log), node.log[log.first_index().get() as usize - 1..]);
            assert_eq!(log.initial_state().0.term.get(), node.term);
            salvaged += log.damage().len() as u64;
        }
    }
    assert!(salvaged > cases::of(10), "{salvaged}");
}

#[test]
fn one_intact_copy_of_each_entry_is_enough_and_no_file_changes() {
    for (mut random, group) in seeds().take(20) {
        let log = [entries(1, 1..6), entries(2, 6..8), entries(4, 8..20)].concat();
        let mut nodes = [(); 3].map(|()| Node::new());
        for node in &mut nodes {
            node.accept(group, 1, &entries(1, 1..random.u64(6..25)), 3, false);
            for len in (6..=log.len()).filter(|len| *len == log.len() || random.bool()) {
                node.accept(group, 4, &log[..len], 3, false);
            }
            node.accept(group, 4, &log, log.len(), false);
        }
        for entry in log.iter().skip(random.usize(..3)).step_by(5) {
            rot(nodes[random.usize(..3)].dir.path(), entry.index.get(), entry.term.get());
        }
        let before = nodes.each_ref().map(|node| contents(node.dir.path()));
        let merged = Merged::of(&remains(&mut nodes), group).unwrap();
        assert_eq!((merged.lost(), merged.entries().flat_map(Result::unwrap).collect()), (None, log));
        assert!(before == nodes.each_ref().map(|node| contents(node.dir.path())));
    }
}

#[test]
fn an_overwritten_entry_does_not_fill_a_gap() {
    let (group, log) = (GroupId::FIRST, [entries(1, 1..4), entries(2, 4..7)].concat());
    let mut nodes = [Node::new(), Node::new()];
    nodes.iter_mut().for_each(|node| node.accept(group, 1, &entries(1, 1..10), 3, false));
    (4..=6).for_each(|len| nodes[0].accept(group, 2, &log[..len], len - 1, false));
    rot(nodes[0].dir.path(), 4, 2);
    let merged = Merged::of(&remains(&mut nodes), group).unwrap();
    let [four, six] = [4, 6].map(Index::new);
    assert_eq!((merged.last(), merged.lost()), (log[2].position(), Some(four..=six)));
    assert_eq!(merged.gaps(), [four..=four]);
}

#[test]
fn the_other_entries_of_a_damaged_write_outlast_a_new_term() {
    let (group, mut nodes) = (GroupId::FIRST, [Node::new()]);
    nodes[0].accept(group, 1, &entries(1, 1..6), 0, false);
    nodes[0].accept(group, 2, &[entries(1, 1..6), entries(2, 6..7)].concat(), 6, false);
    rot(nodes[0].dir.path(), 4, 1);
    assert_eq!(Merged::of(&remains(&mut nodes), group).unwrap().gaps(), [Index::new(4)..=Index::new(4)]);
}

#[test]
fn other_clusters_and_other_histories_are_refused() {
    let merge = |histories: [(u64, u64); 2]| {
        let mut nodes = histories.map(|(cluster, term)| {
            let mut node = Node::new();
            node.accept(GroupId::FIRST, term, &entries(term, 1..4), 3, false);
            node.compact(GroupId::FIRST, AddressBook::founded_by(identity().node, Uid(cluster)).encode());
            node
        });
        Merged::of(&remains(&mut nodes), GroupId::FIRST).err()
    };
    assert_eq!(merge([(5, 1), (5, 1)]), None);
    assert!(matches!(merge([(5, 1), (6, 1)]), Some(MergeError::DifferentClusters(_))));
    assert!(matches!(merge([(5, 1), (5, 2)]), Some(MergeError::Diverged(..))));
}

#[test]
fn entries_that_a_shorter_log_or_a_snapshot_has_replaced_stay_replaced() {
    for as_snapshot in [false, true] {
        let mut nodes = [Node::new()];
        nodes[0].accept(OTHER, 1, &entries(1, 1..10), 3, false);
        nodes[0].accept(OTHER, 2, &[entries(1, 1..4), entries(2, 4..7)].concat(), 6, as_snapshot);
        let merged = Merged::of(&remains(&mut nodes), OTHER).unwrap();
        assert_eq!((merged.last(), merged.lost()), (at(2, 6), None));
    }
}

#[test]
fn a_snapshot_without_its_log_rules_out_the_entries_that_it_has_replaced() {
    let mut nodes = [Node::new(), Node::new()];
    nodes[0].accept(OTHER, 1, &entries(1, 1..10), 3, false);
    nodes[1].accept(OTHER, 2, &[entries(1, 1..4), entries(2, 4..7)].concat(), 6, true);
    fs::remove_file(nodes[1].dir.path().join("log-1")).unwrap();
    assert_eq!(Merged::of(&remains(&mut nodes), OTHER).unwrap().last(), at(2, 6));
}

#[test]
#[cfg(unix)]
fn a_snapshot_that_can_not_be_opened_counts_as_damaged_unless_a_permission_is_missing() {
    let (dir, mut disk) = written(&[batch(1..4)]);
    let file = SnapshotDescriptor::of(&compact(&mut disk, GroupId::FIRST, at(1, 2))).unwrap();
    drop(disk);
    let path = dir.path().join(file.name(GroupId::FIRST));
    fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o000)).unwrap();
    // Root needs no permission.
    assert_eq!(Remains::read(&dir).is_ok(), fs::read(&path).is_ok());
    fs::remove_file(&path).unwrap();
    std::os::unix::fs::symlink(&path, &path).unwrap();
    assert_eq!(Remains::read(&dir).unwrap().damage().len(), 1);
}

#[test]
fn a_truncated_write_keeps_its_group_and_its_first_entries() {
    let (dir, _) = written(&[WriteBatch { group: OTHER, ..batch(1..6) }]);
    let log = dir.path().join("log-1");
    Harm::Truncated.apply(&log, used(&fs::read(&log).unwrap()) - 100);
    assert_eq!(Remains::read(&dir).unwrap().last(OTHER), at(1, 4));
}

#[test]
fn a_missing_first_log_file_is_damage() {
    let (dir, _) = written(&[batch(1..30), batch(30..31)]);
    assert_eq!(Remains::read(&dir).unwrap().damage(), []);
    fs::remove_file(dir.path().join("log-1")).unwrap();
    assert_eq!(Remains::read(&dir).unwrap().damage(), [Damage::new(names::ANY_LOG, "missing")]);
}
