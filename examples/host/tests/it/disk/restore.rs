//! Nodes that can't restore their state say which file is to blame, and what to do.

use std::io::{self, Read};

use raft_host::{Host, StateMachine, WriteSnapshot};

use super::*;

/// Reads only a state that consists of zeros.
struct Zeros;

impl StateMachine for Zeros {
    type Output = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&mut self) -> WriteSnapshot {
        Box::new(|to| to.write_all(&[0; 100]))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Zeros> {
        let mut state = Vec::new();
        // The reason doesn't reach the caller, as with many parsers.
        from.read_to_end(&mut state).map_err(|_| io::Error::other("syntax error"))?;
        if state.iter().all(|byte| *byte == 0) {
            Ok(Zeros)
        } else {
            Err(io::Error::other("unknown version 7"))
        }
    }
}

/// Starts a node whose snapshot has this state, after `damage` was done to its file. Returns the error, with
/// `FILE` and `DIR` in place of the paths.
fn error_of(state: &[u8], damage: impl FnOnce(&Path)) -> String {
    let dir = tempfile::tempdir().unwrap();
    let options = raft_host::Options::new(1, dir.path());
    let mut disk = options.open_disk().unwrap();
    let snapshot = make_snapshot(&disk.snapshots, at(1, 5), state);
    disk.writer.write(&[WriteBatch { snapshot: Some(snapshot), ..WriteBatch::default() }], true).unwrap();
    drop(disk);
    let names = std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
    let file = names.into_iter().find(|path| path.to_str().unwrap().contains("snapshot-")).unwrap();
    damage(&file);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let error = runtime.block_on(Host::start(options, Zeros)).unwrap_err().to_string();
    error.replace(file.to_str().unwrap(), "FILE").replace(dir.path().to_str().unwrap(), "DIR")
}

#[test]
fn a_damaged_block_is_reported_like_other_damage() {
    let error = error_of(&[0; 300_000], |file| {
        let mut content = std::fs::read(file).unwrap();
        content[150_000] ^= 1;
        std::fs::write(file, content).unwrap();
    });
    let expected = "DIR is corrupt: the latest snapshot is unusable: the snapshot file is damaged: a chunk has a \
                    wrong checksum. Don't repair it by hand";
    assert!(error.starts_with(expected) && error.contains("Keep the files"), "{error}");
}

#[test]
fn an_intact_state_that_the_program_does_not_know_needs_another_version() {
    let expected =
        "this program can't restore FILE: unknown version 7; start the node with the version that wrote it";
    assert_eq!(error_of(&[7; 300_000], |_| {}), expected);
}
