//! Checks that unsuitable directories and invalid writes are rejected with the right error and change
//! nothing.

use super::*;

#[test]
fn a_directory_of_another_node_or_cluster_is_rejected() {
    let dir = scratch();
    drop(open(dir.path()).unwrap());
    let refused = |identity: Identity| Disk::open(dir.path(), &identity, options()).unwrap_err();

    let other = refused(Identity { node: id(2), ..identity() });
    assert!(matches!(other, DiskError::WrongNode { .. }), "{other}");
    assert!(other.to_string().contains("belongs to node 1, not to node 2"), "{other}");

    let other = refused(Identity { cluster: "else\nwhere".to_owned(), ..identity() });
    assert!(matches!(other, DiskError::WrongCluster { .. }), "{other}");
    open(dir.path()).unwrap();
}

#[test]
fn any_text_can_name_a_cluster() {
    for cluster in ["", "a\nb\nchecksum 0", "checksum x", "Ü\u{1F600}\0", "\"b\" 'c' \\u{1}\t\r"] {
        let dir = scratch();
        let identity = Identity { node: id(7), cluster: cluster.to_owned() };
        drop(Disk::open(dir.path(), &identity, options()).unwrap());
        assert_eq!(Disk::open_existing(&dir).unwrap().1, identity);
    }
}

#[test]
fn a_directory_is_locked_until_all_parts_are_dropped() {
    let (dir, disk) = written(&[]);
    let in_use = open(dir.path()).unwrap_err();
    // On Windows, a locked file can't be read.
    let me = std::fs::read(dir.path().join("LOCK")).is_ok().then(std::process::id);
    assert!(matches!(in_use, DiskError::Locked { holder, .. } if holder == me), "{in_use}");
    let reader = disk.reader.clone();
    drop(disk);
    assert!(matches!(open(dir.path()), Err(DiskError::Locked { .. })));
    drop(reader);
    open(dir.path()).unwrap();
}

#[test]
fn a_directory_with_other_files_is_rejected_and_unchanged() {
    let dir = scratch();
    fs::write(dir.path().join("thesis.txt"), "years of work").unwrap();
    let error = open(dir.path()).unwrap_err();
    assert!(matches!(&error, DiskError::NotADataDir { stranger, .. } if stranger == "thesis.txt"), "{error}");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
#[cfg(unix)]
fn a_directory_with_a_link_is_rejected() {
    let ((dir, _), elsewhere) = (written(&[]), scratch());
    let [link, target] = [&dir, &elsewhere].map(|it| it.path().join("log-1"));
    fs::rename(&link, &target).unwrap();
    std::os::unix::fs::symlink(target, &link).unwrap();
    assert!(matches!(open(dir.path()), Err(DiskError::Link { path }) if path == link));
}

#[test]
fn a_later_format_is_rejected_but_a_damaged_identity_does_not_prevent_a_recovery() {
    let (dir, disk) = written(&[batch(1..4)]);
    drop(disk);
    let path = dir.path().join(IDENTITY);
    let text = fs::read_to_string(&path).unwrap().replace("format 3", "format 4");
    let (body, _) = text.split_once("checksum").unwrap();
    let checksum = xxhash_rust::xxh3::xxh3_64(body.as_bytes());
    fs::write(&path, format!("{body}checksum {checksum:016x}\n")).unwrap();
    for error in [open(dir.path()).unwrap_err(), Remains::read(&dir).unwrap_err()] {
        assert!(matches!(error, DiskError::UnknownFormat { found: 4, supported: 3, .. }), "{error}");
    }
    for damaged in [&text.replace("node 1", "node 3"), body] {
        fs::write(&path, damaged).unwrap();
        let remains = Remains::read(&dir).unwrap();
        assert_eq!((remains.identity(), remains.last(GroupId::FIRST)), (None, at(1, 3)));
    }
}

#[test]
fn a_directory_that_lost_a_file_is_not_taken_for_a_new_one() {
    for lost in ["IDENTITY", "log-1", "ACKNOWLEDGED"] {
        let (dir, disk) = written(&[appended(1, 1..=3, 3)]);
        drop(disk);
        fs::remove_file(dir.path().join(lost)).unwrap();
        let error = open(dir.path()).unwrap_err();
        let missing = match &error {
            DiskError::Corrupt { what: Corruption::Missing(name), .. } => *name == lost,
            DiskError::Corrupt { what: Corruption::NoLog, .. } => lost == "log-1",
            _ => false,
        };
        assert!(missing, "{lost}: {error}");
        assert!(error.to_string().contains("Keep the files"), "{error}");
    }
}

#[test]
fn an_incompletely_created_directory_is_created_again() {
    for present in
        [&["LOCK"][..], &["LOCK", "log-1.tmp"], &["LOCK", "log-1"], &["LOCK", "log-1", "ACKNOWLEDGED"]]
    {
        let whole = bootstrapped();
        let dir = scratch();
        for name in present {
            match *name {
                "log-1.tmp" => fs::write(dir.path().join(name), [0; 100]).unwrap(),
                _ => drop(fs::copy(whole.path().join(name), dir.path().join(name)).unwrap()),
            }
        }
        let disk = open(dir.path()).unwrap();
        assert_eq!(disk.reader.initial_state(), (HardState::default(), ConfState::default()));
    }
}

#[test]
fn a_path_that_is_not_a_directory_causes_an_io_error() {
    let dir = scratch();
    let file = dir.path().join("file");
    fs::write(&file, "").unwrap();
    assert!(matches!(open(&file), Err(DiskError::Io { .. })));
}

#[test]
fn an_invalid_write_changes_nothing() {
    let (dir, mut disk) = written(&[appended(2, 1..=9, 9)]);
    let snapshot = compact(&mut disk, GroupId::FIRST, at(2, 9));

    let nowhere = Snapshot { metadata: metadata(at(2, 30)), data: Bytes::from_static(b"KVS1?") };
    let mut never_made = snapshot.clone();
    never_made.metadata.index = index(12);
    let mut other_members = snapshot.clone();
    other_members.metadata.conf_state.voters.pop();
    let mut gap = appended(2, 10..=12, 9);
    let all_but_one = gap.entries.iter().filter(|entry| entry.index != index(11)).cloned();
    gap.entries = all_but_one.collect::<Vec<_>>().into();
    let installs =
        |snapshot: &Snapshot| WriteBatch { snapshot: Some(snapshot.clone()), ..WriteBatch::default() };
    let cases = [
        (appended(2, 12..=13, 9), WriteRefusal::Gap { last: index(10), first: index(12) }),
        (appended(2, 3..=12, 9), WriteRefusal::Compacted(index(3))),
        (gap, WriteRefusal::NotContiguous(index(12))),
        (appended(1, 10..=12, 9), WriteRefusal::TermDescends(index(10))),
        (appended(2, 10..=12, 13), WriteRefusal::CommitBeyondLog { commit: index(13), last: index(12) }),
        (voted(hard_state(1, 9)), WriteRefusal::TermGoesBack { from: Term::new(2), to: Term::new(1) }),
        (
            voted(HardState { vote: NodeId::new(3), ..hard_state(2, 9) }),
            WriteRefusal::SecondVote(Term::new(2)),
        ),
        (
            WriteBatch { entries: entries(3, 11..=11).into(), ..WriteBatch::default() },
            WriteRefusal::TermBehindLog(index(11)),
        ),
        (installs(&other_members), WriteRefusal::SnapshotDescriptor),
        (installs(&nowhere), WriteRefusal::SnapshotDescriptor),
        (installs(&never_made), WriteRefusal::SnapshotDescriptor),
        (installs(&make_snapshot(&disk.snapshots, at(2, 8), b"")), WriteRefusal::SnapshotOutdated(at(2, 8))),
    ];
    for (batch, expected) in cases {
        // A valid batch before it isn't written either.
        let error = disk.writer.write(&[appended(2, 10..=10, 9), batch], true).unwrap_err();
        assert!(matches!(error, DiskError::Refused(why) if why == expected), "{error}, expected {expected}");
    }
    assert_eq!(read_all(&disk.reader), entries(2, 6..=9));
    disk.writer.write(&[appended(3, 10..=10, 10)], true).unwrap();
    drop(disk);
    assert_eq!(read_all(&open(dir.path()).unwrap().reader).last(), entries(3, [10]).last());
}

/// The operator deletes the directory of a running node, and starts another process there.
#[test]
fn writes_to_a_deleted_directory_fail() {
    let parent = scratch();
    let dir = parent.path().join("data");
    let mut disk = open(&dir).unwrap();
    disk.writer.write(&[appended(1, 1..=3, 3)], true).unwrap();
    fs::remove_dir_all(&dir).unwrap();
    let _second = open(&dir).unwrap();
    let error = disk.writer.write(&[appended(1, 4..=5, 5)], true).unwrap_err();
    assert!(matches!(error, DiskError::Deleted { .. }), "{error}");
}

#[test]
fn a_deleted_lock_file_costs_no_data() {
    let (dir, mut disk) = written(&[appended(1, 1..=3, 3)]);
    fs::remove_file(dir.path().join("LOCK")).unwrap();
    let error = disk.writer.write(&[appended(1, 4..=5, 5)], true).unwrap_err();
    assert!(error.to_string().contains("leave any remaining files in place"), "{error}");
    drop(disk);
    assert!(read_all(&open(dir.path()).unwrap().reader).starts_with(&entries(1, 1..=3)));
}

/// The directory can't be examined for another reason, so its data must not be given up.
#[test]
#[cfg(unix)]
fn a_directory_that_is_out_of_reach_is_not_taken_for_a_deleted_one() {
    let parent = scratch();
    let dir = parent.path().join("data");
    let mut disk = open(&dir).unwrap();
    disk.writer.write(&[appended(1, 1..=3, 3)], true).unwrap();
    fs::rename(&dir, parent.path().join("moved")).unwrap();
    // This link leads nowhere but to itself.
    std::os::unix::fs::symlink(&dir, &dir).unwrap();
    let error = disk.writer.write(&[appended(1, 4..=5, 5)], true).unwrap_err();
    assert!(matches!(error, DiskError::Io { .. }) && error.to_string().contains("LOCK"), "{error}");
}
