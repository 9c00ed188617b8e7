//! Opens the data directories and backups that `make` has kept, one for each format from 3 on and for
//! each release.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use raft_etcd::Keys;
use raft_host::Settings;
use raft_kv::backup;
use raft_kv::command::{ClientId, Command, Operation, Session};
use raft_kv::machine::{Machine, Outcome};

use crate::harness::{Cluster, request, wait_until};
use crate::output::Run;

/// Returns the directories that `make` has made.
fn kept() -> Vec<PathBuf> {
    let place = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats");
    let all = fs::read_dir(place).unwrap().map(|entry| entry.unwrap().path());
    let kept: Vec<PathBuf> = all.filter(|path| path.join("data").is_dir()).collect();
    assert!(!kept.is_empty());
    kept
}

/// Returns a copy of a kept data directory, and the settings for its node.
fn copy_of(kept: &Path) -> (tempfile::TempDir, Settings) {
    let dir = tempfile::tempdir().unwrap();
    for entry in fs::read_dir(kept.join("data")).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), dir.path().join(entry.file_name())).unwrap();
    }
    let mut settings = Settings::new(1, dir.path(), [(1, "127.0.0.1:0")]);
    (settings.cluster, settings.tick) = ("raft-kv".to_owned(), Duration::from_millis(10));
    settings.log = slog::Logger::root(slog::Discard, slog::o!());
    (dir, settings)
}

/// Checks the data that `make` has written to `dir`.
fn check(machine: &Machine, dir: &Path) {
    let mut expected: Vec<(String, &str)> = (1..1500).map(|n| (format!("key-{n}"), "a value")).collect();
    expected.push(("account".to_owned(), "120"));
    expected.sort();
    let found = machine.range(b"", None).map(|(key, value)| (&key[..], &value.value[..]));
    assert!(found.eq(expected.iter().map(|(key, value)| (key.as_bytes(), value.as_bytes()))));
    assert_eq!(machine.sessions(), 1);

    // Format 3 had no revisions.
    assert_eq!(machine.view().is_none(), dir.ends_with("3"));
    let Some(view) = machine.view() else { return };
    let key = Bytes::from("key-1");
    assert_eq!(view.leases()[&7].keys, BTreeSet::from([key.clone()]));
    let mut events = view.events(view.compacted().max(1)..=i64::MAX, Keys::new(&key, b""), true).unwrap();
    let values = [events.next(), events.next()].map(|event| event.unwrap().kv.unwrap().value);
    assert_eq!((values, events.next()), (["an earlier value", "a value"].map(Bytes::from), None));
}

/// Checks the state that a data directory has, and a backup leaves out.
fn check_clock_and_settings(machine: &Machine) {
    let settings = machine.settings();
    assert_eq!((settings.limit, &settings.alarms), (Some(1_000_000_000), &BTreeSet::from([1])));
    assert_eq!(settings.client_urls[&1], "http://127.87.0.1:2379");
    let [renewed, running] = [7, 8].map(|id| 9_000_000_000 - machine.time_left(id).unwrap().as_secs());
    assert!(renewed < running && (3..600).contains(&running), "{renewed} s and {running} s have passed");
}

#[test]
fn backups_of_each_format_can_be_read() {
    for dir in kept() {
        check(&backup::open(&dir.join("backup")).unwrap(), &dir);
    }
}

/// A node that forgot its label would set its files aside again at the next start.
#[test]
fn the_labels_of_repairs_can_be_read() {
    let repaired: Vec<_> = kept().iter().map(|dir| dir.join("repaired")).filter(|dir| dir.is_dir()).collect();
    assert!(!repaired.is_empty());
    for dir in repaired {
        let manifest = raft_host::disk::internal::Marks::of(&dir).manifest();
        assert_eq!((manifest.restored(), manifest.is_repaired()), (Some("monday"), true));
    }
}

#[tokio::test]
async fn marker_files_keep_their_meaning() {
    let marked: Vec<_> = kept().into_iter().filter(|dir| dir.join("markers").is_dir()).collect();
    assert!(!marked.is_empty());
    for kept in marked {
        let marks = raft_host::disk::internal::Marks::of(&kept.join("markers"));
        assert!(marks.is_established());
        assert!(marks.damage().unwrap().contains("another data directory"));

        let (dir, settings) = copy_of(&kept);
        fs::copy(kept.join("markers/DIVERGED"), dir.path().join("DIVERGED")).unwrap();
        let error = settings.start(Machine::new()).await.unwrap_err().to_string();
        assert!(error.contains("has diverged"), "{error}");
    }
}

#[tokio::test]
async fn data_directories_of_each_format_can_be_opened() {
    for kept in kept() {
        let (_dir, mut settings) = copy_of(&kept);
        // At another address, the node would count as a copy, and ignore the address of its learner.
        settings.advertise = Some("127.87.0.1:7101".to_owned());
        let node = settings.start(Machine::new()).await.unwrap();

        // The second write of the client is recognised, so the value isn't compared again.
        let session = Session { client: ClientId::new("alice").unwrap(), serial: 2, stamp: None };
        let (expected, new) = (Some("100".into()), Some("120".into()));
        let operation = Operation::CompareAndSet { key: "account".into(), expected, new };
        let again = Command { session: Some(session), operation }.encode().unwrap();
        let outcome = node.write(again).await.unwrap();
        assert_eq!(outcome, Outcome::Swapped);

        node.read_stale(|machine| check(machine, &kept));
        let is_one_of = |names: &[&str]| names.iter().any(|name| kept.ends_with(name));
        let later = node.read_stale(|machine| (machine.staged(), machine.shows_identity()));
        assert_eq!(later, if is_one_of(&["3", "4"]) { (None, false) } else { (Some(1), true) });
        if !is_one_of(&["3", "4", "5"]) {
            node.read_stale(check_clock_and_settings);
        }
        let status = node.inspect().await.unwrap().status;
        assert!(status.snapshot > 1_000 && status.last > status.snapshot, "{status:?}");
        assert_eq!((status.conf_state.voters, status.conf_state.learners), (vec![1], vec![2]));
        let links = node.links();
        assert_eq!(links[0].raft_addr.as_deref(), Some("127.87.0.2:7101"));
        node.stop().await.unwrap();
    }
}

/// A directory may have enabled only earlier commands, and its learner never connects to report a version.
#[test]
fn a_server_grants_locks_and_restores_on_data_of_each_format() {
    for kept in kept() {
        let ((dir, _), mut cluster) = (copy_of(&kept), Cluster::new(1, &[]));
        let node = &mut cluster.nodes[0];
        let etcd = node.serve_etcd();
        node.use_dir(dir.path());
        node.start();
        for (path, body) in [
            ("/v3/maintenance/alarm", r#"{"action": "DEACTIVATE", "memberID": 1, "alarm": "NOSPACE"}"#),
            ("/v3/lock/lock", r#"{"name": "Z2F0ZQ=="}"#),
        ] {
            wait_until(&format!("{path} in {}", kept.display()), || {
                request(etcd, "POST", path, &[], body.as_bytes()).is_ok_and(|it| it.status == 200)
            });
        }
        node.command(&["restore", "--merge", kept.join("backup").to_str().unwrap()]).succeeds();
        node.kill();
    }
}
