//! Only a bootstrap gives a directory its members, and only once.

use super::*;
use crate::fs::system::simulated::{Fault, Guard, settle, with_fault};
use crate::manifest::Manifest;

fn stored_members(dir: &TempDir) -> ConfState {
    open(dir.path()).unwrap().reader.initial_state().1
}

/// Returns the contents of all files.
fn files(dir: &TempDir) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

/// Checks that a bootstrap is refused and changes no file. Returns the message.
fn refusal(dir: &TempDir, members: ConfState) -> String {
    drop(open(dir.path()).unwrap());
    let before = files(dir);
    let error = Disk::bootstrap(dir, &identity(), members).unwrap_err();
    assert!(matches!(error, DiskError::AlreadyBootstrapped { .. }), "{error}");
    assert!(files(dir) == before);
    error.to_string()
}

#[test]
fn a_second_bootstrap_is_refused() {
    let (dir, alone) = (bootstrapped(), || ConfState::of_voters([id(1)]));
    assert!(refusal(&dir, members()).ends_with("belongs to one already. Just start this node"));
    assert!(refusal(&dir, alone()).contains("with the voters [1, 2, 3]. If that list is wrong"));
    open(dir.path()).unwrap().writer.write(&[batch(1..3)], true).unwrap();
    assert!(refusal(&dir, alone()).ends_with("Just start this node"));
    assert_eq!(stored_members(&dir), members());
}

#[test]
fn a_joining_node_restarts_without_members_and_refuses_a_bootstrap_once_it_has_data() {
    for group in [GroupId::FIRST, OTHER] {
        let dir = scratch();
        (0..2).for_each(|_| assert_eq!(stored_members(&dir), ConfState::default()));
        open(dir.path()).unwrap().writer.write(&[WriteBatch { group, ..batch(1..3) }], true).unwrap();
        assert!(refusal(&dir, members()).ends_with("Just start this node"));
        assert_eq!(stored_members(&dir), ConfState::default());
    }
}

#[test]
fn a_forgotten_bootstrap_can_follow_a_start_and_keeps_its_vote() {
    let dir = scratch();
    open(dir.path()).unwrap().writer.write(&[voted(hard_state(1, 0))], true).unwrap();
    bootstrap(dir.path()).unwrap();
    assert_eq!(open(dir.path()).unwrap().reader.initial_state(), (hard_state(1, 0), members()));
}

#[test]
fn a_running_node_refuses_a_bootstrap() {
    let dir = scratch();
    let _running = open(dir.path()).unwrap();
    assert!(matches!(bootstrap(dir.path()), Err(DiskError::Locked { .. })));
}

#[test]
fn a_repaired_directory_refuses_a_bootstrap() {
    let dir = bootstrapped();
    let manifest = Manifest { cluster: Some(Uid(7)), ..Manifest::default() };
    crate::internal::Marks::of(dir.path()).lock().unwrap().set_aside(&manifest, &[]).unwrap();
    assert!(matches!(bootstrap(dir.path()), Err(DiskError::AlreadyBootstrapped { .. })));
    assert_eq!(stored_members(&dir), ConfState::default());
}

#[test]
fn the_members_must_include_a_voter_and_this_node() {
    let (root, learner) = (scratch(), vec![id(1)]);
    let dir = root.path().join("data");
    let others = ConfState::of_voters([id(2), id(3)]);
    let only_a_learner = ConfState { learners: learner.clone(), ..ConfState::default() };
    for members in [ConfState::default(), only_a_learner, others.clone()] {
        let error = Disk::bootstrap(&dir, &identity(), members).unwrap_err();
        assert!(matches!(error, DiskError::InitialMembers { .. }) && !dir.exists(), "{error}");
    }
    Disk::bootstrap(&dir, &identity(), ConfState { learners: learner, ..others }).unwrap();
}

#[test]
fn a_bootstrap_that_a_crash_interrupts_is_complete_or_can_be_repeated() {
    for (has_started, starts_next) in [(false, false), (false, true), (true, false), (true, true)] {
        let crashes = (0..u8::MAX).take_while(|syncs| {
            let (dir, _system) = (scratch(), Guard::new(1));
            if has_started {
                drop(open(dir.path()).unwrap());
            }
            let has_crashed = with_fault(Some(Fault::EndsAtSync(*syncs)), || bootstrap(dir.path())).is_err();
            settle(dir.path(), || starts_next).unwrap();
            if starts_next {
                assert!([members(), ConfState::default()].contains(&stored_members(&dir)));
            }
            match bootstrap(dir.path()) {
                Ok(()) => assert!(has_crashed),
                Err(error) => assert!(matches!(error, DiskError::AlreadyBootstrapped { .. }), "{error}"),
            }
            assert_eq!(stored_members(&dir), members());
            has_crashed
        });
        assert!(crashes.count() >= 2);
    }
}
