//! Runs the commands in the READMEs of raft-kv and the lab, and in the reference pages.

use std::path::Path;

use crate::curl::Curl;
use crate::harness::{Cluster, program};
use crate::output::Run;

fn pages() -> String {
    let read = |page| std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(page)).unwrap();
    ["README.md", "docs/http-api.md", "docs/cli.md", "../lab/README.md"].map(read).concat()
}

#[test]
fn the_curl_commands_work_in_order() {
    let cluster = Cluster::steady(3, &[]);
    let text = pages();
    let curls: Vec<Curl> = text.lines().filter_map(Curl::parse).collect();
    assert!(curls.len() >= 7, "{curls:?}");
    let mut read = Vec::new();
    for curl in &curls {
        // The pages use the default ports of `raft-kv cluster`.
        let node = usize::from(curl.addr.port()).checked_sub(7001).and_then(|place| cluster.nodes.get(place));
        let node = node.unwrap_or_else(|| panic!("{} isn't an address of the cluster", curl.addr));
        let answer = curl.succeeds(node.http);
        if answer.status == 200 && curl.target.starts_with("/kv/") {
            read.push(answer.text().to_string());
        }
    }
    assert_eq!(read, ["hello", "hello"]);
}

#[test]
fn the_raft_kv_commands_are_valid() {
    let text = pages();
    let commands = ["cargo kv ", "cargo run --release -p raft-kv -- "];
    let arguments =
        text.lines().filter_map(|line| commands.iter().find_map(|start| line.strip_prefix(start)));
    let mut count = 0;
    for arguments in arguments {
        count += 1;
        program().args(arguments.split(' ')).arg("--help").succeeds();
    }
    assert_eq!(count, 10);
}
