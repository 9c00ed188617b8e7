//! Measures raft-kv beside etcd, with etcd's own client. `main.go` describes the method.
//!
//! ```text
//! cargo bench -p raft-kv --bench beside_etcd [-- [OPTION]… [DIR]]
//! ```
//!
//! This binary only passes the server that cargo has built to the script `run`. `-help` lists the options.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/beside_etcd/run");

fn main() -> ExitCode {
    let server = env::var_os("RAFT_KV").unwrap_or_else(|| env!("CARGO_BIN_EXE_raft-kv").into());
    let error = Command::new(SCRIPT)
        // `cargo bench` adds an option of its own.
        .args(env::args_os().skip(1).filter(|argument| argument != "--bench"))
        .env("RAFT_KV", server)
        .env("CARGO_TARGET_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).join(".."))
        .exec();
    eprintln!("can't run {SCRIPT}: {error}");
    ExitCode::FAILURE
}
