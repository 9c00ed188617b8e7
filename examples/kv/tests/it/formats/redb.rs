//! Turns data in the database redb into a backup. `redb/` has the directories of two nodes of three.
//! Commit 9afcf16 wrote them: 50 keys, a session, a snapshot at index 30, and on node 1, an entry that the
//! others never got.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use raft_kv::backup;

use super::convert::run;

fn node(id: u64) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/formats/redb/node-{id}"))
}

/// Runs the documented command with these directories. Returns its report, and the keys and values in the
/// backup.
fn convert(dirs: &[PathBuf]) -> Result<(String, BTreeMap<String, String>), String> {
    let place = tempfile::tempdir().unwrap();
    let to = place.path().join("old.backup");
    let page = include_str!("../../../docs/troubleshooting.md");
    let (_, command) =
        page.split_once("cargo run --release -p raft-kv --example redb_to_backup -- ").unwrap();
    let (options, _) = command.split_once(" node-1 node-2\n").unwrap();
    let options = options.split(' ').map(|word| match word {
        "old.backup" => to.clone().into_os_string(),
        option => option.into(),
    });
    let args = std::iter::once("redb_to_backup".into()).chain(options);
    let report = run(args.chain(dirs.iter().map(OsString::from)));
    assert_eq!(
        fs::read_dir(&place).unwrap().count(),
        usize::from(report.is_ok()),
        "it leaves only the backup"
    );
    let report = report?;
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let machine = backup::open(&to).unwrap();
    Ok((report, machine.range(b"", None).map(|(key, value)| (text(key), text(&value.value))).collect()))
}

/// The keys that a majority stored.
fn confirmed() -> BTreeMap<String, String> {
    let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
    let mut all: BTreeMap<_, _> = (1..50).map(|n| pair(&format!("key-{n}"), &format!("value {n}"))).collect();
    all.extend([pair("greeting", "hello"), pair("account", "120")]);
    all
}

#[test]
fn the_furthest_directory_becomes_a_backup() {
    let (report, found) = convert(&[node(2), node(1)]).unwrap();
    let mut expected = confirmed();
    expected.insert("unconfirmed".to_owned(), "late".to_owned());
    assert_eq!(found, expected);
    assert!(report.contains("Node 1 has the most") && !report.contains("MISSING"), "{report}");

    let (report, found) = convert(&[node(2)]).unwrap();
    assert_eq!(found, confirmed());
    assert!(report.contains("ACKNOWLEDGED WRITES CAN BE MISSING"), "{report}");
}

#[test]
fn damage_is_reported_and_the_directory_stays_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let names: Vec<_> = fs::read_dir(node(1)).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    for damaged in names.iter().filter(|name| *name != "ACKNOWLEDGED") {
        for name in &names {
            fs::copy(node(1).join(name), dir.path().join(name)).unwrap();
        }
        convert(&[dir.path().to_owned()]).unwrap();
        let path = dir.path().join(damaged);
        let mut bytes = fs::read(&path).unwrap();
        let middle = bytes.len() / 2;
        bytes.truncate(middle);
        fs::write(&path, &bytes).unwrap();
        let refused = convert(&[dir.path().to_owned()]).unwrap_err();
        assert!(refused.starts_with(dir.path().to_str().unwrap()), "{damaged:?}: {refused}");
        assert_eq!(fs::read(&path).unwrap(), bytes);
    }
    assert!(convert(&[dir.path().join("missing")]).unwrap_err().contains("IDENTITY"));
}
