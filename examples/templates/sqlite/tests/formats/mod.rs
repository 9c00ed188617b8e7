//! Opens the data that `make` has kept from each release: a database with raft-host's records, and its log.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

#[test]
fn the_data_of_each_release_opens() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats").read_dir().unwrap();
    let samples: Vec<_> =
        samples.map(|it| it.unwrap().path()).filter(|it| it.join("raft").is_dir()).collect();
    assert!(!samples.is_empty());
    for sample in samples {
        let directory = tempfile::tempdir().unwrap();
        let copy = directory.path().join("1");
        assert!(Command::new("cp").arg("-R").args([&sample, &copy]).status().unwrap().success());
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-example-sqlite"));
        command.args(["start", "1"]).arg(copy).arg("1=127.0.0.1:0");
        let mut node = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(cases::captured::output())
            .spawn()
            .unwrap();
        let mut responses = BufReader::new(node.stdout.take().unwrap()).lines().skip(1);
        for (request, response) in [
            ("ready", "the cluster can lose a node"),
            // The repeated write returns its stored output, and adds no row.
            ("once 1 1 0 INSERT INTO t VALUES (1) RETURNING n;", "client 1: [[1]]"),
            ("execute INSERT INTO t VALUES (1101) RETURNING n;", "[[1101]]"),
            ("query SELECT count(*), count(DISTINCT n) FROM t;", "[[1101,1101]]"),
        ] {
            writeln!(node.stdin.as_ref().unwrap(), "{request}").unwrap();
            assert_eq!(responses.next().unwrap().unwrap(), response, "{}", sample.display());
        }
        assert!(node.wait().unwrap().success());
    }
}
